// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { importedMessages } from "../../../../src/admin/messages/message_import.ts";

const read = (content) => importedMessages(Buffer.from(content));
const bodiesOf = (content) => read(content).messages.map(({ body }) => String(body));

test("the fields of other clients are read, and the rest is named", () => {
  const line = { body: "x", tag: "paid", key: ["a", "b"], messageGroup: "g", delay: 5, queueId: 1 };
  assert.deepEqual(read(JSON.stringify(line)), {
    messages: [{
      body: Buffer.from("x"),
      tags: "paid",
      keys: ["a", "b"],
      properties: { __SHARDINGKEY: "g" },
    }],
    ignoredFields: ["delay"],
  });
});

test("lines, arrays and indented JSON are read, however they were saved", () => {
  const [one, two] = [{ body: "一" }, { body: "two" }];
  const lines = `${JSON.stringify(one)}\n  \t\n${JSON.stringify(two)}\n`;
  for (const text of [lines, JSON.stringify([one, two]), JSON.stringify([one, two], null, 2)]) {
    const windows = `\ufeff${text.replaceAll("\n", "\r\n")}`;
    for (const content of [text, windows, Buffer.from(windows, "utf16le")]) {
      assert.deepEqual(bodiesOf(content), ["一", "two"]);
    }
  }
  assert.deepEqual(bodiesOf(JSON.stringify(one, null, 2)), ["一"]);
  assert.deepEqual(bodiesOf(" \n"), []);
});

test("a mistake is named with its place and cause", () => {
  const good = '{"body": "x"}\n\n';
  const cases = [
    [`${good}{"body": x}`, /^line 3 can't be imported, so nothing was sent: it is not JSON \(column 10\)/],
    [`${good}"text"`, /^line 3 .*not an object/],
    [`${good}{"body": {"id": 7}}`, /^line 3 .*"body" must be a string/],
    [`${good}{"body": "x", "properties": {"a": 1}}`, /^line 3 .*"properties.a" must be a string/],
    [`${good}{"body": "x", "tag": "a", "tags": "b"}`, /^line 3 .*"tags" and "tag" differ/],
    [Buffer.from(`${good}{"body": "\xd6\xd0"}`, "latin1"), /^line 3 .*not UTF-8/],
    ['[\n{"body": "x"},\n{"tag": "a"}\n]', /^item 2 of the array .*no "body"/],
    ['[\n{"body": "x"}\n{"body": "y"}\n]', /^the input .*not JSON \(line 3\)/],
  ] as const;
  for (const [content, message] of cases) assert.throws(() => read(content), { message });
});
