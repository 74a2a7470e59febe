// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import { readJsonHeader } from "../../../src/remoting/json_header.ts";
import { JsonHeaderScan } from "../../../src/remoting/json_header_scan.ts";
import fc from "../../harness/fast_check.ts";

const LETTERS = [..."abcdefghijklmnopqrstuvwxyz"];
const scan = new JsonHeaderScan();

/** As Java clients order and write their members. */
function javaHeader(fields: Record<string, unknown>, more: Record<string, unknown> = {}): string {
  const rest = { flag: 0, language: "JAVA", opaque: 7, serializeTypeCurrentRPC: "JSON", version: 493 };
  return JSON.stringify({ code: 310, extFields: fields, ...rest, ...more });
}

/** The scan's result in the shape of `readJsonHeader`'s; undefined if the header was declined. */
function read(text: string, before = "", behind = "") {
  const bytes = Buffer.from(before + text + behind, "latin1");
  const end = bytes.length - behind.length;
  if (!scan.read(bytes, before.length, end)) return undefined;
  const fields: Record<string, string> = {};
  for (const [letter, name] of LETTERS.entries()) {
    if (!scan.has(letter)) continue;
    fields[name] = JSON.parse(`"${bytes.toString("latin1", scan.start(letter), scan.end(letter))}"`);
  }
  const { code, flag, opaque, version } = scan;
  return { code, flag, opaque, version, fields };
}

/** An accepted header must match the full parser's result. */
function sameAsOrdinary(text: string): boolean {
  const taken = read(text, "xx", '"}');
  if (taken === undefined) return false;
  const bytes = Buffer.from(text, "latin1");
  const { code, flag, opaque, version, fields } = readJsonHeader(bytes, 0, bytes.length, null);
  const letters = Object.entries(fields ?? {}).filter(([name]) => LETTERS.includes(name));
  assert.deepEqual(taken, { code, flag, opaque, version, fields: Object.fromEntries(letters) });
  return true;
}

describe("accepts the headers that clients write", () => {
  test("of Java: members in the order of the alphabet", () => {
    const properties = "UNIQ_KEY\u00010A\u0002WAIT\u0001true\u0002";
    const text = javaHeader({ a: "pg", b: "T", e: "3", i: properties });
    assert.deepEqual(read(text), {
      code: 310,
      flag: 0,
      opaque: 7,
      version: 493,
      fields: { a: "pg", b: "T", e: "3", i: properties },
    });
  });

  test("of Go: members in an order of its own", () => {
    const text =
      '{"code":310,"language":"GO","version":317,"opaque":12,"flag":0,"extFields":{"b":"T","e":"1"}}';
    assert.deepEqual(read(text), {
      code: 310,
      flag: 0,
      opaque: 12,
      version: 317,
      fields: { b: "T", e: "1" },
    });
  });

  test("with a signature beside the fields of one letter", () => {
    const text = javaHeader({ AccessKey: "me", Signature: "abc=", b: "T" });
    assert.deepEqual(read(text)?.fields, { b: "T" });
  });

  test("numbers of fields are read where they are natural", () => {
    const text = javaHeader({ a: "0", b: "123456789012345", c: "-1", d: "1x", e: "", f: "1234567890123456" });
    assert.ok(read(text));
    assert.deepEqual([0, 1, 2, 3, 4, 5, 6].map((letter) => scan.natural(letter)), [
      0,
      123456789012345,
      -1,
      -1,
      -1,
      -1,
      -1,
    ]);
    assert.ok(scan.is(1, Buffer.from("123456789012345")));
    assert.ok(!scan.is(1, Buffer.from("12345678901234")));
  });
});

describe("leaves to the ordinary reader", () => {
  const cases: [string, string][] = [
    ["blanks", '{ "code":310,"extFields":{"a":"b"}}'],
    ["a member that it does not know", javaHeader({ a: "b" }, { codf: 1 })],
    ["a remark", javaHeader({ a: "b" }, { remark: "r" })],
    ["a negative number", javaHeader({ a: "b" }, { opaque: -7 })],
    ["a number beyond an int", javaHeader({ a: "b" }, { opaque: 2 ** 31 })],
    ["a fraction", javaHeader({ a: "b" }, { opaque: 1.5 })],
    ["a number with zeros before it", '{"code":0310,"extFields":{"a":"b"}}'],
    ["a number for a field", javaHeader({ a: 1 })],
    ["null for a field", javaHeader({ a: null })],
    ["no fields", javaHeader({})],
    ["a field twice", '{"code":310,"extFields":{"a":"b","a":"c"}}'],
    ["fields twice", '{"code":310,"extFields":{"a":"b"},"extFields":{"zz":"c"}}'],
    ["a capital letter", javaHeader({ A: "b" })],
    ["letters beyond ASCII", '{"code":310,"extFields":{"a":"\xc3\xa4"}}'],
    ["a line break inside a string", '{"code":310,"extFields":{"a":"\n"}}'],
    ["nothing", ""],
    ["an empty object", "{}"],
    ["an open end", '{"code":310,"extFields":{"a":"b"'],
    ["an open string", '{"code":310,"extFields":{"a":"b}'],
    ["an escape at the end", '{"code":310,"extFields":{"a":"\\}'],
    ["more behind the object", javaHeader({ a: "b" }) + "}"],
    ["a comma without a member", '{"code":310,}'],
  ];
  for (const [what, text] of cases) {
    test(what, () => assert.equal(read(text, "", '"}}"}}'), undefined));
  }
});

test("accepted headers match the full parser's result", () => {
  const name = fc.oneof(fc.constantFrom(...LETTERS), fc.string({ maxLength: 3 }));
  const fields = fc.dictionary(name, fc.string({ unit: "binary-ascii", maxLength: 20 }), { maxKeys: 6 });
  const number = fc.oneof(fc.nat(), fc.integer());
  const members = fc.record({ flag: number, opaque: number, version: number }, { requiredKeys: [] });
  let taken = 0;
  fc.assert(fc.property(fields, members, (fields, more) => {
    if (sameAsOrdinary(javaHeader(fields, more))) taken++;
  }));
  assert.ok(taken > 10, `only ${taken} were taken`);
});

test("mutated headers are parsed identically or declined", () => {
  const text = javaHeader({ a: "pg", b: "T", i: 'K\u0001"v\\\u0002' });
  fc.assert(
    fc.property(fc.nat(text.length - 1), fc.integer({ min: 1, max: 255 }), (at, byte) => {
      const changed = text.slice(0, at) + String.fromCharCode(byte) + text.slice(at + 1);
      sameAsOrdinary(changed);
      sameAsOrdinary(text.slice(0, at));
      sameAsOrdinary(text.slice(0, at) + text.slice(at + 1));
    }),
    { numRuns: 2000 },
  );
});
