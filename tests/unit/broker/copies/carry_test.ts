// SPDX-License-Identifier: Apache-2.0
/** Messages that wait in a log file outlast it: on one broker, with a disk in memory that fails and crashes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { DAY_MS, HOUR_MS, OldLog } from "./old_log.ts";

const WAITING = ["delayed", "half", "leased", "timed"];

/** One message of each kind waits in the first log file, and so does a recalled one. */
async function withWaiting(...pairs: string[]): Promise<OldLog> {
  const log = await OldLog.open(...pairs);
  await log.send("leased");
  await log.pop(DAY_MS);
  await log.send("delayed", { DELAY: "2" });
  await log.send("timed", { TIMER_DELAY_MS: `${DAY_MS}` });
  await log.recall(await log.send("recalled", { TIMER_DELAY_MS: `${DAY_MS}` }));
  await log.send("half", { TRAN_MSG: "true", PGROUP: "P" });
  await log.fill();
  return log;
}

async function deliveries(log: OldLog): Promise<string[]> {
  await log.commitOpen();
  await log.skip(DAY_MS);
  return await log.drain();
}

test("a message at a level of seven days outlasts its expired file, and arrives on time", async () => {
  await using log = await OldLog.open();
  await log.send("week", { DELAY: "3" });
  for (let round = 0; round < 2; round++) {
    await log.fill();
    await log.skip(73 * HOUR_MS);
    await log.deleteAt(80);
  }
  await log.skip(21.9 * HOUR_MS);
  assert.deepEqual(await log.drain(), []);
  await log.skip(0.1 * HOUR_MS);
  assert.deepEqual(await log.drain(), ["week"]);
});

for (const percent of [88, 97]) {
  test(`at ${percent} %, each waiting message is carried, counted once, and delivered once when it is due`, async () => {
    await using log = await withWaiting();
    for (let round = 0; round < 2; round++) {
      await log.deleteAt(percent);
      assert.deepEqual(await log.waitingCounts(), { scheduled: 2, undecided: 1 });
      await log.restart();
      await log.fill();
    }
    assert.deepEqual([await log.drain(), await log.waitingCounts()], [[], { scheduled: 2, undecided: 1 }]);
    assert.deepEqual(await deliveries(log), WAITING);
    assert.deepEqual((await log.health()).symptoms.filter(({ kind }) => kind === "deletedForSpace"), []);
  });
}

test("messages that are overdue for lack of room don't keep the disk full", async () => {
  await using log = await withWaiting("cleanFileForciblyEnable=false", "fileReservedTime=48");
  await log.commitOpen();
  assert.deepEqual(await log.drain(), ["half"]);
  log.usedPercent = 97;
  await log.skip(0);
  await log.skip(1.5 * DAY_MS);
  await log.skip(DAY_MS);
  await log.deleteAt(97);
  assert.deepEqual(await log.drain(), ["delayed", "leased", "timed"]);
});

test("without room for copies the file stays, sends name its holder, and consumers go on", async () => {
  await using log = await withWaiting();
  await log.send("plain");
  log.usedPercent = 99;
  await log.skip(0);
  await assert.rejects(log.send("refused"), /99 % full.*the oldest log file is kept for delayed messages/);
  assert.deepEqual([log.isDeleted, await log.drain()], [false, ["plain"]]);
  await log.deleteAt(97);
  assert.deepEqual(await deliveries(log), WAITING);
});

test("with timers off, timed messages keep their file", async () => {
  await using log = await OldLog.open();
  await log.send("timed", { TIMER_DELAY_MS: `${DAY_MS}` });
  await log.fill();
  await log.restart(undefined, "timerWheelEnable=false");
  log.usedPercent = 93;
  await log.skip(0);
  await assert.rejects(log.send("refused"), /kept for timed messages: timerWheelEnable is false/);
  await log.restart();
  await log.deleteAt(93);
  assert.deepEqual(await deliveries(log), ["timed"]);
});

test("a message is recalled after it was carried, and a retry ends with its group or goes to a clone", async () => {
  await using log = await OldLog.open();
  const sent = await log.send("recalled", { TIMER_DELAY_MS: `${DAY_MS}` });
  const offset = `${parseInt((await log.send("retry")).msgId.slice(16), 16)}`;
  for (const group of ["kept", "deleted"]) {
    await log.ask(RequestCode.CONSUMER_SEND_MSG_BACK, { offset, group, delayLevel: "2", unitMode: "false" });
  }
  await log.ask(RequestCode.UPDATE_CONSUMER_OFFSET, {
    consumerGroup: "kept",
    topic: "T",
    queueId: "0",
    commitOffset: "1",
  });
  await log.fill();
  await log.deleteAt(88);
  await log.recall(sent);
  await log.ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "%RETRY%deleted" });
  await log.ask(RequestCode.CLONE_GROUP_OFFSET, {
    srcGroup: "kept",
    destGroup: "clone",
    topic: "T",
    offline: "true",
  });
  const counts = () =>
    Promise.all(["kept", "deleted", "clone"].map((group) => log.countOf(`%RETRY%${group}`)));
  assert.deepEqual(await counts(), [0, 0, 1]);
  assert.equal((await log.statusOf("kept")).retrying, 1);
  assert.deepEqual([await deliveries(log), await counts()], [[], [1, 0, 1]]);
});

test("a leased retry whose file is deleted shows in its group's status, and goes to a clone", async () => {
  await using log = await OldLog.open();
  await log.send("retry");
  await log.pop(1000);
  await log.skip(1000);
  await log.pop(HOUR_MS);
  await log.fill();
  const countsOf = (
    { ready, unacknowledged, retrying }: Record<string, number>,
  ) => [ready, unacknowledged, retrying];
  await log.deleteAt(88);
  await log.restart();
  assert.deepEqual(countsOf(await log.statusOf("G")), [0, 1, 0]);
  await log.ask(RequestCode.CLONE_GROUP_OFFSET, {
    srcGroup: "G",
    destGroup: "H",
    topic: "T",
    offline: "true",
  });
  assert.equal(await log.countOf("%RETRY%H_T"), 1);
});

test("a rebuilt wheel carries no message that was rolled before", async () => {
  await using log = await OldLog.open("timerRollWindowSlot=36000");
  await log.send("timed", { TIMER_DELAY_MS: `${DAY_MS}` });
  await log.fill();
  await log.skip(11 * HOUR_MS);
  const files = log.files.kill();
  files.remove("/store/timerwheel");
  await log.restart(files);
  await log.deleteAt(88);
  assert.deepEqual(await deliveries(log), ["timed"]);
});

test("a damaged timer log is rebuilt before its messages are carried", async () => {
  await using log = await withWaiting();
  const file = log.files.open(`/store/timerlog/${"0".repeat(20)}`);
  file.writeAt(new Uint8Array(8), 0);
  file.close();
  await log.deleteAt(88);
  assert.deepEqual(await deliveries(log), WAITING);
});

test("a receipt outlasts its log file, and an ordered message stays ahead of its successor", async () => {
  await using log = await OldLog.open();
  const inOrder = { order: "true" };
  for (const body of ["acked", "first"]) await log.send(body);
  const [acked] = await log.pop(HOUR_MS, inOrder);
  await log.fill();
  await log.send("second");
  await log.deleteAt(88);
  await log.restart();
  await log.requests.ack(acked, "G");
  assert.deepEqual(await log.pop(HOUR_MS, inOrder), []);
  await log.skip(HOUR_MS);
  assert.deepEqual((await log.pop(HOUR_MS, inOrder)).map(({ body }) => body), ["first", "second"]);
});

test("only the broadcasting member that has not acknowledged a message gets it after its file is deleted", async () => {
  await using log = await OldLog.open();
  const group = { groupName: "G", attributes: { "+delivery": "broadcast", "+member.timeout": "1d" } };
  await log.ask(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, JSON.stringify(group));
  const popAll = () => Promise.all(["a", "b"].map((receiver) => log.pop(HOUR_MS, { receiver })));
  await popAll();
  await log.send("x");
  const [[{ receipt: extraInfo }]] = await popAll();
  await log.fill();
  await log.deleteAt(88);
  await log.ask(RequestCode.ACK_MESSAGE, {
    consumerGroup: "G",
    topic: "T",
    queueId: "0",
    offset: "0",
    extraInfo,
    receiver: "a",
  });
  await log.skip(HOUR_MS);
  assert.deepEqual((await popAll()).map((some) => some.map(({ body }) => body)), [[], ["x"]]);
});

for (const [operation, code] of [["write", "ENOSPC"], ["read", "EIO"]] as const) {
  test(`a ${operation} of the log that fails at any step of the carrying loses and repeats nothing`, async () => {
    let skip = 0;
    for (let hasFailed = true; hasFailed; skip++) {
      await using log = await withWaiting();
      await log.restart();
      const fault = log.files.fail({ operation, code, path: /commitlog/, skip });
      await log.deleteAt(88);
      fault.remove();
      hasFailed = fault.hits > 0;
      assert.deepEqual(await deliveries(log), WAITING, `step ${skip}`);
    }
    assert.ok(skip > 1);
  });
}

for (const end of ["kill", "power cut"]) {
  test(`a ${end} at any step of the carrying loses nothing`, { timeout: 600_000 }, async () => {
    let step = 0;
    for (let hasDied = true; hasDied; step++) {
      await using log = await withWaiting();
      log.files.dieAt(log.files.changeCount + step);
      await log.deleteAt(88);
      hasDied = log.files.isDead;
      await log.restart(end === "kill" ? log.files.kill() : log.files.crash(new SeededRandom(step)));
      // Every other time the file stays, with the originals of what was carried.
      if (step % 2 === 0) await log.deleteAt(88);
      const bodies = await deliveries(log);
      // A power cut may tear a copy from its mark.
      assert.deepEqual(end === "kill" ? bodies : [...new Set(bodies)], WAITING, `step ${step}`);
    }
    assert.ok(step > 5);
  });
}
