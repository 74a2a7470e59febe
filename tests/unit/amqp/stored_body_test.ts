// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { bodyOf } from "../../../src/amqp/message/stored_body.ts";

function delivered(body: Buffer, properties: Record<string, string>): [string, string | undefined] {
  const { sections, model } = bodyOf({ body, properties: new Map(Object.entries(properties)) });
  return [Buffer.concat(sections).toString("hex"), model];
}

const TEXT = "005377b1000000026869";
const BYTES = "005375b0000000026869";

test("the kind of a JMS message is announced only if its body can be of that kind", () => {
  const hi = Buffer.from("hi");
  assert.deepEqual(delivered(hi, { jmsBody: "text", jmsMsgModel: "textMessage" }), [TEXT, "textMessage"]);
  assert.deepEqual(delivered(hi, { jmsMsgModel: "bytesMessage" }), [BYTES, "bytesMessage"]);
  assert.deepEqual(delivered(hi, { jmsBody: "text", jmsMsgModel: "bytesMessage" }), [TEXT, undefined]);
  assert.deepEqual(delivered(hi, { jmsBody: "amqp", jmsMsgModel: "mapMessage" }), [BYTES, undefined]);
  const map = "005377c10100";
  assert.deepEqual(delivered(Buffer.from(map, "hex"), { jmsBody: "amqp", jmsMsgModel: "mapMessage" }), [
    map,
    "mapMessage",
  ]);
});

test("a body can't bring sections of its own, such as a user id", () => {
  const properties = "005373c0050240a00178";
  const [sections] = delivered(Buffer.from(properties + TEXT, "hex"), { jmsBody: "amqp" });
  assert.equal(sections, `005375b000000014${properties}${TEXT}`);
});
