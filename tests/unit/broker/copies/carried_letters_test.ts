// SPDX-License-Identifier: Apache-2.0
/** An unacknowledged message that has outlasted its log file can still be found, and given up. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { requireRecord } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { DAY_MS, OldLog } from "./old_log.ts";

/** @returns the log offset that the consumer knows */
async function carryLease(log: OldLog): Promise<string> {
  const { msgId } = await log.send("poison");
  await log.pop(DAY_MS, { order: "true" });
  for (let count = 0; count < 2; count++) {
    await log.fill();
    await log.deleteAt(88);
  }
  await log.restart();
  return `${parseInt(msgId.slice(-16), 16)}`;
}

test("its consumer makes a carried message a dead letter", async () => {
  await using log = await OldLog.open();
  const fields = { offset: await carryLease(log), group: "G", delayLevel: "-1", unitMode: "false" };
  await log.ask(RequestCode.CONSUMER_SEND_MSG_BACK, fields);
  assert.equal(await log.countOf("%DLQ%G"), 1);
});

test("an operator makes a carried message a dead letter", async () => {
  await using log = await OldLog.open();
  await carryLease(log);
  const fields = { consumerGroup: "G", topic: "T", queueId: "0", offset: "0", deadLetter: "true" };
  await log.ask(RequestCode.SKIP_MESSAGE, fields);
  assert.equal(await log.countOf("%DLQ%G"), 1);
  await log.skip(DAY_MS);
  assert.deepEqual(await log.drain(), []);
});

test("a proxy finds a carried message by its log offset, until its topic is deleted", async () => {
  await using log = await OldLog.open();
  const fields = { offset: await carryLease(log), onlyIfQueued: "true" };
  const { body } = await log.ask(RequestCode.VIEW_MESSAGE_BY_ID, fields);
  assert.equal(new TextDecoder().decode(requireRecord(body!).body), "poison");
  await log.ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  assert.match((await log.requests.ask(RequestCode.VIEW_MESSAGE_BY_ID, fields)).remark!, /can not find/);
});
