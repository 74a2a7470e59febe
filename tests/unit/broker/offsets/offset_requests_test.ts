// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ConsumerOffsets } from "../../../../src/broker/offsets/consumer_offsets.ts";
import { NO_OFFSET } from "../../../../src/broker/offsets/offset_table.ts";
import { consumerOffsetHandlers } from "../../../../src/broker/offsets/offset_requests.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

function setUp(attributes = new Map<string, string>()) {
  const offsets = ConsumerOffsets.open({
    files: new MemoryFiles(),
    directory: "/config",
    clock: new ManualClock(),
    flushIntervalMs: 5000,
  });
  const moved = new DataVersion(0, 1000, 7);
  const state = { minOffset: 0, maxOffset: 9, isHot: true, serverSideResetOffset: true };
  const topic = topicConfig("t", { readQueueNums: 4, writeQueueNums: 8, attributes });
  const table = new Map(consumerOffsetHandlers({
    offsets,
    resets: {
      isUnknownTo: (version, group, _, queueId) =>
        queueId === 1 && group === "g" && version.compare(moved) < 0,
    },
    groups: {
      has: (group) => group === "g",
      find: (group) => group === "other" ? undefined : groupConfig(group),
    },
    topics: { get: (name) => name === "t" ? topic : undefined },
    minOffset: () => state.minOffset,
    maxOffset: () => state.maxOffset,
    isOffsetZeroHot: () => state.isHot,
    settings: () => state,
  }));
  const connection = new MemoryConnection();
  const query = (more: Record<string, string> = {}) =>
    connection.ask(table, {
      code: RequestCode.QUERY_CONSUMER_OFFSET,
      fields: { consumerGroup: "g", topic: "t", queueId: "0", ...more },
    });
  const update = (more: Record<string, string | undefined> = {}) => {
    const fields = { consumerGroup: "g", topic: "t", queueId: "0", commitOffset: "5", ...more };
    return connection.ask(table, {
      code: RequestCode.UPDATE_CONSUMER_OFFSET,
      fields: JSON.parse(JSON.stringify(fields)),
    });
  };
  return { offsets, state, table, connection, query, update };
}

describe("QUERY_CONSUMER_OFFSET", () => {
  test("answers what was committed", async () => {
    const { offsets, query } = setUp();
    offsets.commit("g", "t", 0, 5_000_000_000);
    assert.deepEqual(await query(), { code: ResponseCode.SUCCESS, fields: { offset: "5000000000" } });
    offsets.commit("g", "t", 0, 0);
    assert.deepEqual(await query({ setZeroIfNotFound: "false" }), {
      code: ResponseCode.SUCCESS,
      fields: { offset: "0" },
    });
  });

  test("answers 0 to a new group while the queue's first message is still hot", async () => {
    const { query } = setUp();
    assert.deepEqual(await query(), { code: ResponseCode.SUCCESS, fields: { offset: "0" } });
    assert.deepEqual(await query({ setZeroIfNotFound: "true" }), {
      code: ResponseCode.SUCCESS,
      fields: { offset: "0" },
    });
  });

  test("answers the end of an empty queue, so that the client does not ask for it after a send", async () => {
    const { query, state } = setUp();
    for (const end of [0, 7]) {
      Object.assign(state, { isHot: false, minOffset: end, maxOffset: end });
      assert.deepEqual((await query()).fields, { offset: String(end) });
      assert.equal((await query({ setZeroIfNotFound: "false" })).code, ResponseCode.QUERY_NOT_FOUND);
      assert.equal((await query({ topic: "unknown" })).code, ResponseCode.QUERY_NOT_FOUND);
    }
  });

  test("starts a new group of a compacted topic at its oldest key", async () => {
    const { query, state } = setUp(new Map([["cleanup.policy", "COMPACTION"]]));
    Object.assign(state, { isHot: false, minOffset: 3 });
    assert.deepEqual((await query()).fields, { offset: "3" });
    assert.equal((await query({ setZeroIfNotFound: "false" })).code, ResponseCode.QUERY_NOT_FOUND);
  });

  test("answers QUERY_NOT_FOUND to a new group otherwise", async () => {
    const { query, state } = setUp();
    assert.equal((await query({ setZeroIfNotFound: "false" })).code, ResponseCode.QUERY_NOT_FOUND);
    state.isHot = false;
    assert.equal((await query()).code, ResponseCode.QUERY_NOT_FOUND);
    state.isHot = true;
    state.minOffset = 1;
    assert.equal((await query()).code, ResponseCode.QUERY_NOT_FOUND);
    assert.equal(
      (await query({ topic: "unknown", consumerGroup: "unknown" })).code,
      ResponseCode.QUERY_NOT_FOUND,
    );
  });

  test("treats a negative offset as none", async () => {
    const { query, offsets, state } = setUp();
    state.isHot = false;
    offsets.commit("g", "t", 0, -1);
    assert.equal((await query()).code, ResponseCode.QUERY_NOT_FOUND);
  });

  test("returns a pending reset", async () => {
    const { query, offsets } = setUp();
    offsets.commit("g", "t", 0, 9);
    offsets.reset("g", "t", 0, 4);
    offsets.commit("g", "t", 0, 9);
    assert.deepEqual(await query(), { code: ResponseCode.SUCCESS, fields: { offset: "4" } });
    assert.equal(offsets.pendingReset("g", "t", 0), 4);
  });

  test("names the field that is missing", async () => {
    const { connection, table } = setUp();
    const { code, remark } = await connection.ask(table, {
      code: RequestCode.QUERY_CONSUMER_OFFSET,
      fields: { consumerGroup: "g", topic: "t" },
    });
    assert.equal(code, ResponseCode.SYSTEM_ERROR);
    assert.match(remark!, /queueId/);
  });
});

describe("UPDATE_CONSUMER_OFFSET", () => {
  test("commits, backwards too", async () => {
    const { update, offsets } = setUp();
    assert.deepEqual(await update(), { code: ResponseCode.SUCCESS, fields: {} });
    assert.equal(offsets.query("g", "t", 0), 5);
    assert.equal((await update({ commitOffset: "3" })).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 0), 3);
  });

  test("keeps Long.MAX_VALUE as a number that can be written", async () => {
    const { update, offsets } = setUp();
    await update({ commitOffset: "9223372036854775807" });
    assert.equal(offsets.query("g", "t", 0), Number.MAX_SAFE_INTEGER);
  });

  // Codes and remarks recorded from a 5.4.0 broker.
  test("rejects groups and topics that do not exist, and absent numbers", async () => {
    const { update } = setUp();
    const cases: [Record<string, string | undefined>, number, string][] = [
      [{ consumerGroup: "x" }, ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, "Group x not exist!"],
      [{ consumerGroup: "x", topic: "y" }, ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST, "Group x not exist!"],
      [{ topic: "y" }, ResponseCode.TOPIC_NOT_EXIST, "Topic y not exist!"],
      [{ queueId: undefined }, ResponseCode.INVALID_PARAMETER, "QueueId is null, topic is t"],
      [{ commitOffset: undefined }, ResponseCode.INVALID_PARAMETER, "Offset is null, topic is t"],
    ];
    for (const [fields, code, remark] of cases) assert.deepEqual(await update(fields), { code, remark });
    assert.deepEqual(await update({ consumerGroup: undefined }), {
      code: ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      remark: "Group null not exist!",
    });
    assert.equal((await update({ topic: undefined })).code, ResponseCode.TOPIC_NOT_EXIST);
  });

  test("rejects unknown queues, except those of a topic that has shrunk", async () => {
    const { update, offsets } = setUp();
    assert.equal(
      (await update({ queueId: "7" })).code,
      ResponseCode.SUCCESS,
      "written, though not read any more",
    );
    for (const queueId of ["8", "-1", "2147483647"]) {
      assert.equal((await update({ queueId })).code, ResponseCode.INVALID_PARAMETER);
    }
    assert.equal(offsets.query("g", "t", 8), NO_OFFSET);
    offsets.commit("g", "t", 8, 1);
    assert.equal((await update({ queueId: "8" })).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 8), 5);
  });

  test("ignores commits that predate a reset", async () => {
    const { update, offsets, state } = setUp();
    offsets.reset("g", "t", 0, 2);
    assert.equal((await update()).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 0), 2);
    assert.equal((await update({ queueId: "1" })).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 1), 5);
    offsets.takeReset("g", "t", 0);
    await update();
    assert.equal(offsets.query("g", "t", 0), 5);
    offsets.reset("g", "t", 0, 2);
    state.serverSideResetOffset = false;
    await update();
    assert.equal(offsets.query("g", "t", 0), 5);
  });

  test("completes a reset when the notified client commits its offset", async () => {
    const { update, offsets } = setUp();
    offsets.reset("g", "t", 0, 2);
    await update({ commitOffset: "2" });
    await update();
    assert.equal(offsets.query("g", "t", 0), 2, "it had been there by chance");
    assert.equal(offsets.resetForPull("g", "t", 0, 9, 1), 2);
    await update();
    assert.equal(offsets.query("g", "t", 0), 2);
    await update({ commitOffset: "2" });
    await update();
    assert.equal(offsets.query("g", "t", 0), 5);
  });

  test("rejects a slave's handover that predates a reset", async () => {
    const { update, offsets } = setUp();
    const known = (counter: number) => ({
      queueId: "1",
      knownVersion: JSON.stringify(new DataVersion(0, 1000, counter).toJson()),
    });
    const refusal = {
      code: ResponseCode.ILLEGAL_OPERATION,
      remark: "the offset was reset after this commit",
    };
    assert.deepEqual(await update(known(6)), refusal);
    assert.equal(offsets.query("g", "t", 1), NO_OFFSET);
    assert.equal((await update(known(7))).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 1), 5);
    offsets.reset("g", "t", 1, 2);
    assert.deepEqual(await update(known(9)), refusal, "the group has not been told");
    assert.equal((await update(known(9))).code, ResponseCode.SUCCESS, "the slave has told it");
    assert.equal(offsets.query("g", "t", 1), 5);
    assert.equal((await update({ knownVersion: "no JSON" })).code, ResponseCode.INVALID_PARAMETER);
  });

  test("creates a group that started on a slave", async () => {
    const { update, offsets } = setUp();
    const knownVersion = JSON.stringify(new DataVersion(0, 1000, 9).toJson());
    assert.equal((await update({ consumerGroup: "new" })).code, ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST);
    assert.equal((await update({ consumerGroup: "new", knownVersion })).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("new", "t", 0), 5);
    assert.equal(
      (await update({ consumerGroup: "other", knownVersion })).code,
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      "where groups are not made so",
    );
  });

  test("never rewinds a group on a slave's handover", async () => {
    const { update, offsets } = setUp();
    offsets.commit("g", "t", 0, 8);
    const knownVersion = JSON.stringify(new DataVersion(0, 1000, 9).toJson());
    assert.equal((await update({ knownVersion })).code, ResponseCode.SUCCESS);
    assert.equal(offsets.query("g", "t", 0), 8);
  });

  test("works one-way, as clients send it", () => {
    const { connection, table, offsets } = setUp();
    connection.tell(table, {
      code: RequestCode.UPDATE_CONSUMER_OFFSET,
      fields: { consumerGroup: "g", topic: "t", queueId: "1", commitOffset: "6" },
    });
    assert.equal(offsets.query("g", "t", 1), 6);
    assert.equal(connection.responses.length, 0);
  });
});
