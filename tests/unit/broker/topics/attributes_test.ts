// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { alterAttributes } from "../../../../src/broker/topics/attributes.ts";
import { GROUP_ATTRIBUTES, TOPIC_ATTRIBUTES } from "../../../../src/protocol/attributes.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";

const alter = (current: Record<string, string> | undefined, changes: Record<string, string>) =>
  Object.fromEntries(
    alterAttributes(
      TOPIC_ATTRIBUTES,
      current && new Map(Object.entries(current)),
      new Map(Object.entries(changes)),
    ),
  );

describe("alterAttributes()", () => {
  test("sets, replaces and removes what is named, and leaves the rest", () => {
    assert.deepEqual(alter(undefined, { "+message.type": "FIFO" }), { "message.type": "FIFO" });
    assert.deepEqual(alter({ "message.type": "FIFO", x: "y" }, { "+message.type": "DELAY" }), {
      "message.type": "DELAY",
      x: "y",
    });
    assert.deepEqual(alter({ "message.type": "FIFO", x: "y" }, { "-message.type": "" }), { x: "y" });
    assert.deepEqual(alter({ x: "y" }, {}), { x: "y" });
    assert.deepEqual(alter(undefined, {}), {});
  });

  test("rejects unsigned, unknown and duplicate keys", () => {
    assert.throws(() => alter({}, { "message.type": "FIFO" }), /wrong format key/);
    assert.throws(() => alter({}, { "+colour": "red" }), /unsupported key: colour/);
    assert.throws(() => alter({ x: "y" }, { "-x": "" }), /unsupported key: x/);
    assert.throws(
      () => alter({ "message.type": "FIFO" }, { "+message.type": "DELAY", "-message.type": "" }),
      {
        remark: "duplication key: message.type",
      },
    );
  });

  test("rejects the removal of a missing attribute", () => {
    assert.throws(() => alter({}, { "-message.type": "" }), /nonexistent key: message.type/);
    assert.throws(() => alter(undefined, { "-message.type": "" }), /only add attribute is supported/);
  });

  test("rejects invalid values", () => {
    assert.throws(() => alter(undefined, { "+message.type": "SOMETHING" }), /is not one of/);
    assert.throws(() => alter(undefined, { "+queue.type": "RoundCQ" }), /is not one of/);
    assert.throws(() => alter(undefined, { "+reserve.time": "soon" }), /a number of hours or a duration/);
  });

  test("preserves attributes inherited from Apache", () => {
    const compacted = { "cleanup.policy": "COMPACTION" };
    assert.deepEqual(alter(compacted, {}), compacted);
    assert.deepEqual(alter(compacted, { "+message.type": "NORMAL" }), {
      ...compacted,
      "message.type": "NORMAL",
    });
    assert.throws(() => alter(compacted, { "-cleanup.policy": "" }), /unchangeable/);
  });

  test("never changes how an existing topic is stored", () => {
    assert.deepEqual(alter(undefined, { "+queue.type": "SimpleCQ" }), { "queue.type": "SimpleCQ" });
    assert.deepEqual(alter(undefined, { "+queue.type": "BatchCQ" }), { "queue.type": "BatchCQ" });
    assert.throws(() => alter({ "queue.type": "BatchCQ" }, { "+queue.type": "SimpleCQ" }), /unchangeable/);
    assert.throws(() => alter({}, { "+queue.type": "SimpleCQ" }), /unchangeable/);
    assert.throws(() => alter({ "cleanup.policy": "DELETE" }, { "-cleanup.policy": "" }), /unchangeable/);
    assert.deepEqual(alter({ "queue.type": "SimpleCQ" }, { "+queue.type": "SimpleCQ" }), {
      "queue.type": "SimpleCQ",
    });
  });

  test("throws SYSTEM_ERROR", () => {
    assert.throws(
      () => alter({}, { "+a": "" }),
      (error) => error instanceof ResponseError && error.code === ResponseCode.SYSTEM_ERROR,
    );
  });

  test("knows the one attribute of groups", () => {
    const set = (value: string) =>
      alterAttributes(GROUP_ATTRIBUTES, undefined, new Map([["+priority.factor", value]])).get(
        "priority.factor",
      );
    assert.equal(set("0"), "0");
    assert.equal(set("100"), "100");
    for (const value of ["-1", "101", "x", ""]) assert.throws(() => set(value), /range\(0, 100\)/);
  });
});
