// SPDX-License-Identifier: Apache-2.0
/** An unacknowledged message outlasts its log file, whenever it was popped and whatever becomes of its group. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { turnEnds } from "../../../harness/memory_broker.ts";
import { DAY_MS, HOUR_MS, OldLog } from "./old_log.ts";

async function withCarried(header = {}): Promise<OldLog> {
  const log = await OldLog.open();
  await log.send("leased", { KEYS: "one two" });
  await log.pop(DAY_MS, header);
  await deleteTwice(log);
  return log;
}

async function deleteTwice(log: OldLog): Promise<void> {
  for (let count = 0; count < 2; count++) {
    await log.fill();
    await log.deleteAt(88);
    await log.restart();
  }
}

for (const order of ["false", "true"]) {
  test(`a message that is popped at any step of its file's deletion comes again (order: ${order})`, async () => {
    await using log = await OldLog.open();
    await log.send("timed", { TIMER_DELAY_MS: `${DAY_MS}` });
    for (let count = 0; count < 200; count++) await log.send(`${count}`, { __SHARDINGKEY: `${count}` });
    await log.fill();
    const header = { order, orderByKey: order };
    const pops = [];
    log.usedPercent = 88;
    log.clock.advance(1000);
    while (!log.isDeleted) {
      assert.ok(pops.length < 200);
      pops.push(log.pop(HOUR_MS, { ...header, maxMsgNums: "1" }));
      await turnEnds();
    }
    const leased = (await Promise.all(pops)).flat().map(({ body }) => body);
    log.usedPercent = 10;
    await log.skip(HOUR_MS);
    assert.ok(leased.length > 1);
    assert.deepEqual((await log.pop(HOUR_MS, header)).map(({ body }) => body).sort(), leased.sort());
  });

  test(`a group's clone gets its carried message (order: ${order})`, async () => {
    await using log = await withCarried({ order });
    await log.ask(RequestCode.CLONE_GROUP_OFFSET, {
      srcGroup: "G",
      destGroup: "H",
      topic: "T",
      offline: "true",
    });
    assert.deepEqual((await log.pop(HOUR_MS, { order, consumerGroup: "H" })).map(({ body }) => body), [
      "leased",
    ]);
  });
}

test("a carried message is found once by its id and its keys, in its own topic and time", async () => {
  await using log = await withCarried();
  const now = `${log.clock.nowMs()}`;
  const query = async (fields: Record<string, string>) => {
    const usual = { topic: "T", key: "two", maxNum: "9", beginTimestamp: "0", endTimestamp: now };
    const { body } = await log.requests.ask(RequestCode.QUERY_MESSAGE, { ...usual, ...fields });
    return decodeRecords(body ? [body] : []).map(({ body }) => new TextDecoder().decode(body));
  };
  assert.deepEqual([await query({}), await query({ key: "leased" })], [["leased"], ["leased"]]);
  assert.deepEqual([await query({ topic: "filler" }), await query({ beginTimestamp: now })], [[], []]);
  assert.deepEqual(await query({ topic: "rmq_sys_delivery~leased" }), []);
  const { body } = await log.ask(RequestCode.LOCATE_MESSAGES, {
    key: "one",
    maxCount: "9",
    fromMs: "0",
    toMs: now,
  });
  const { messages } = JSON.parse(new TextDecoder().decode(body!));
  assert.deepEqual([messages.length, messages[0].groups[0].state], [1, "held"]);
});

test("a carried message becomes a retry when its group starts to pull, once the disk has room", async () => {
  await using log = await withCarried();
  const pull = { consumerGroup: "G", topic: "T", queueId: "0", queueOffset: "1", maxMsgNums: "1" };
  const committing = {
    sysFlag: "5",
    commitOffset: "1",
    subscription: "*",
    subVersion: "0",
    suspendTimeoutMillis: "0",
  };
  const counts = [];
  for (const percent of [99, 10, 10]) {
    log.usedPercent = percent;
    await log.skip(0);
    await log.requests.ask(RequestCode.PULL_MESSAGE, { ...pull, ...committing });
    await log.skip(0);
    counts.push(await log.countOf("%RETRY%G_T"));
  }
  assert.deepEqual(counts, [0, 1, 1]);
});

test("an export for Apache, which reads no copies, makes a carried message a retry", async () => {
  await using log = await withCarried();
  await log.ask(RequestCode.POP_ROLLBACK, {});
  assert.deepEqual(await log.drain(), ["leased"]);
});

test("the message of a checkpoint outlasts its file while the checkpoint is a timer", async () => {
  await using log = await OldLog.open();
  await log.send("leased");
  await log.fill();
  await log.pop(DAY_MS);
  await log.ask(RequestCode.POP_ROLLBACK, {});
  await deleteTwice(log);
  assert.deepEqual(await log.drain(), []);
  await log.skip(DAY_MS);
  assert.deepEqual(await log.drain(), ["leased"]);
});

test("a checkpoint that is due and not settled outlasts its file, with its message", async () => {
  await using log = await OldLog.open(`reviveInterval=${DAY_MS}`);
  await log.send("leased");
  await log.pop(HOUR_MS);
  await log.ask(RequestCode.POP_ROLLBACK, {});
  await log.skip(2 * HOUR_MS);
  await deleteTwice(log);
  assert.deepEqual(await log.drain(), []);
  await log.restart(undefined, "reviveInterval=1000");
  assert.deepEqual(await log.drain(), ["leased"]);
});
