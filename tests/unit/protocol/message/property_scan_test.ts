// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import {
  emptyDescribedProperties,
  encodeProperties,
  parseProperties,
  Property,
} from "../../../../src/protocol/message/properties.ts";
import { PropertyScan } from "../../../../src/protocol/message/property_scan.ts";
import fc from "../../../harness/fast_check.ts";

const scan = new PropertyScan(100);

/** The scan result for a plain string and its JSON form; undefined if the scan declined. */
function read(text: string) {
  const inside = Buffer.from(text);
  const isPlain = (bytes: Buffer) => scan.readPlain(bytes, 2, bytes.length - 2);
  const plain = readFrom(inside, isPlain, 2, 2 + inside.length);
  const json = Buffer.from(JSON.stringify(text).slice(1, -1));
  const fromJson = readFrom(json, (bytes) => scan.readJson(bytes, 2, bytes.length - 2));
  // Only the copy gets a missing terminator added.
  const hasEnd = text === "" || text.endsWith("\u0002");
  assert.deepEqual(fromJson, plain && { ...plain, stored: hasEnd ? text : `${text}\u0002` });
  assert.equal(plain?.stored ?? text, text);
  return fromJson;
}

function readFrom(inside: Buffer, read: (bytes: Buffer) => boolean, start?: number, end?: number) {
  const source = Buffer.concat([Buffer.from('""'), inside, Buffer.from('""')]);
  if (!read(source)) return undefined;
  const found = emptyDescribedProperties();
  scan.describe(found, start, end);
  const part = (start: number, end: number) => Buffer.from(found.properties).toString("latin1", start, end);
  const uniqueKey = part(found.uniqueKeyStart, found.uniqueKeyEnd);
  if (scan.uniqueKeySource >= 0) {
    const end = scan.uniqueKeySource + uniqueKey.length;
    assert.equal(source.toString("latin1", scan.uniqueKeySource, end), uniqueKey);
  }
  return {
    stored: part(found.propertiesStart, found.propertiesEnd),
    uniqueKey,
    keys: part(found.keysStart, found.keysEnd),
    tags: part(found.tagsStart, found.tagsEnd),
    mayWait: scan.mayWait,
    hasShardingKey: scan.hasShardingKey,
  };
}

describe("plain properties", () => {
  test("are copied, and the recognized ones located", () => {
    const text = encodeProperties([
      ["UNIQ_KEY", "0A0B"],
      ["colour", "red"],
      ["KEYS", "k1 k2"],
      ["TAGS", "a"],
      ["WAIT", "false"],
      ["__SHARDINGKEY", "s"],
    ]);
    assert.deepEqual(read(text), {
      stored: text,
      uniqueKey: "0A0B",
      keys: "k1 k2",
      tags: "a",
      mayWait: false,
      hasShardingKey: true,
    });
  });

  test("may be empty", () => {
    const nothing = { uniqueKey: "", keys: "", tags: "", mayWait: true, hasShardingKey: false };
    assert.deepEqual(read(""), { stored: "", ...nothing });
  });

  test("get a missing final terminator", () => {
    assert.equal(read("a\u0001b")?.stored, "a\u0001b\u0002");
  });

  test("may hold what JSON escapes", () => {
    const text = 'a\u0001"quoted" \\ back/slash\n\r\t\b\f\u0003\u007f\u0002';
    assert.equal(read(text)?.stored, text);
    const hexadecimal = Buffer.from('""a\\u0001\\u0041\\u005a\\u002F""');
    assert.equal(
      readFrom(hexadecimal.subarray(2, -2), (b) => scan.readJson(b, 2, b.length - 2))?.stored,
      "a\u0001AZ/\u0002",
    );
  });

  test("an escaped key has a value but no source offset", () => {
    for (const key of [0, 3, 0x22, 0x5c].map((byte) => String.fromCharCode(byte))) {
      read(`UNIQ_KEY\u0001${key}\u0002`);
    }
    assert.equal(read('UNIQ_KEY\u0001a"b\u0002')?.uniqueKey, 'a"b');
    const bytes = Buffer.from('UNIQ_KEY\\u0001a\\"b\\u0002');
    assert.ok(scan.readJson(bytes, 0, bytes.length));
    assert.equal(scan.uniqueKeySource, -1);
  });

  test("can be appended to", () => {
    assert.ok(read("a\u0001b\u0002"));
    scan.append(Buffer.from("c\u0001d\u0002"));
    assert.equal(scan.bytes.toString("latin1", 0, scan.length), "a\u0001b\u0002c\u0001d\u0002");
  });
});

describe("the scan declines", () => {
  const plain: readonly string[] = [
    Property.UNIQ_KEY,
    Property.KEYS,
    Property.TAGS,
    Property.WAIT,
    Property.SHARDING_KEY,
  ];
  for (const name of Object.values(Property).filter((name) => !plain.includes(name))) {
    test(`properties with ${name}`, () => {
      assert.equal(read(`a\u0001b\u0002${name}\u00011\u0002`), undefined);
    });
  }

  for (const name of plain) {
    test(`${name} twice`, () => {
      assert.equal(read(`${name}\u0001true\u0002${name}\u0001true\u0002`), undefined);
    });
  }

  const cases: [string, string][] = [
    ["a name without a value", "a\u0001\u0002"],
    ["a value without a name", "\u0001a\u0002"],
    ["an item that is neither", "a\u0002"],
    ["an empty item", "a\u0001b\u0002\u0002"],
    ["a value with the end of a name in it", "a\u0001b\u0001c\u0002"],
    ["a WAIT that is neither true nor false", "WAIT\u0001maybe\u0002"],
    ["a WAIT in capitals", "WAIT\u0001TRUE\u0002"],
    ["letters beyond ASCII", "a\u0001ä\u0002"],
    ["more than a record holds", `a\u0001${"b".repeat(32767)}\u0002`],
  ];
  for (const [what, text] of cases) test(what, () => assert.equal(read(text), undefined));

  for (const escape of ["\\x", "\\u00g0", "\\u00e4", "\\uD83D", "\\u004", "\\", "\\\xee"]) {
    test(`the escape ${JSON.stringify(escape)}`, () => {
      const bytes = Buffer.from(`a\\u0001${escape}`, "latin1");
      assert.equal(scan.readJson(bytes, 0, bytes.length), false);
    });
  }
});

test("a cached layout gives the same result as a scan", () => {
  const name = fc.constantFrom("UNIQ_KEY", "KEYS", "TAGS", "WAIT", "__SHARDINGKEY", "x", "yy");
  const value = fc.constantFrom("true", "fals", "a", "b", "c d", "0A0B0C");
  const byte = fc.oneof(
    fc.constantFrom(0, 1, 2, 3, 0x20, 0x7f, 0x80, 0xff),
    fc.integer({ min: 0, max: 255 }),
  );
  const changes = fc.array(fc.tuple(fc.nat(80), byte), { maxLength: 3 });
  const items = fc.uniqueArray(fc.tuple(name, value), { maxLength: 5, selector: ([name]) => name });
  let taken = 0;
  fc.assert(
    fc.property(items, fc.array(changes, { minLength: 1, maxLength: 5 }), (items, all) => {
      const scan = new PropertyScan(0);
      const first = Buffer.from(`12${encodeProperties(items)}345`);
      scan.readPlain(first, 2, first.length - 3);
      for (const [index, changes] of all.entries()) {
        const next = Buffer.concat([Buffer.alloc(index), first]);
        for (const [at, byte] of changes) if (index + 2 + at < next.length - 3) next[index + 2 + at] = byte;
        const found = (scan: PropertyScan) => {
          if (!scan.readPlain(next, index + 2, next.length - 3)) return undefined;
          const described = emptyDescribedProperties();
          scan.describe(described);
          const { uniqueKeySource, mayWait, hasShardingKey } = scan;
          return { ...described, uniqueKeySource, mayWait, hasShardingKey };
        };
        const expected = found(new PropertyScan(0));
        if (expected !== undefined) taken++;
        assert.deepEqual(found(scan), expected);
      }
    }),
    { numRuns: 300 },
  );
  assert.ok(taken > 50, `only ${taken} were taken`);
});

test("accepted properties agree with parseProperties()", () => {
  const name = fc.oneof(fc.constantFrom("UNIQ_KEY", "KEYS", "TAGS", "WAIT", "DELAY", "x"), fc.string());
  const value = fc.oneof(fc.constantFrom("true", "false", ""), fc.string({ unit: "binary-ascii" }));
  let taken = 0;
  fc.assert(
    fc.property(fc.array(fc.tuple(name, value), { maxLength: 5 }), fc.boolean(), (items, isCut) => {
      const encoded = encodeProperties(items);
      const text = isCut ? encoded.slice(0, -1) : encoded;
      const found = read(text);
      if (found === undefined) return;
      taken++;
      const parsed = parseProperties(text);
      assert.deepEqual(parseProperties(found.stored), parsed);
      assert.equal(found.uniqueKey, parsed.get("UNIQ_KEY") ?? "");
      assert.equal(found.keys, parsed.get("KEYS") ?? "");
      assert.equal(found.tags, parsed.get("TAGS") ?? "");
      assert.equal(found.mayWait, (parsed.get("WAIT") ?? "true") === "true");
    }),
    { numRuns: 500 },
  );
  assert.ok(taken > 50, `only ${taken} were taken`);
});
