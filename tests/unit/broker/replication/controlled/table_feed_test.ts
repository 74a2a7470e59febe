// SPDX-License-Identifier: Apache-2.0
/** Which answers of a master wait for its slaves' copies of the tables. The test plays the slave. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Watermark } from "../../../../../src/broker/replication/controlled/confirmation.ts";
import { decodeLocks } from "../../../../../src/broker/replication/controlled/lock_copy.ts";
import { TableFeed } from "../../../../../src/broker/replication/controlled/table_feed.ts";
import { HAND_OVER_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { IS_RESET_FIELD } from "../../../../../src/protocol/headers/offset.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { LATER } from "../../../../../src/remoting/request.ts";
import { StoreRefusedError } from "../../../../../src/store/types.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

const {
  UPDATE_AND_CREATE_TOPIC,
  DELETE_TOPIC_IN_BROKER,
  UPDATE_CONSUMER_OFFSET,
  LOCK_BATCH_MQ,
  UNLOCK_BATCH_MQ,
  EXCHANGE_BROKER_HA_INFO,
} = RequestCode;
const COMMIT = { consumerGroup: "G", topic: "T", queueId: "0", commitOffset: "1" };

type Answer = { code: number; fields?: Record<string, string>; body?: Uint8Array };
type Handler = (request: { fields: Record<string, string> }) => unknown;

function newFeed() {
  const clock = new ManualClock();
  const [tables, log] = [new Watermark(0), new Watermark(100)];
  const set = {
    tableVersion: 0,
    confirmation: { tables, log },
    changeTables: () => ++set.tableVersion,
    onTablesCopied: (_: number, version: number) => tables.raise(version),
  };
  const [store, locks] = [{ maxPhysicalOffset: 100 }, {
    changeCount: 0,
    held: () => [["group", "queue", "client"]],
  }];
  const groups = { version: 0 };
  const versions = () => [groups.version];
  const feed = new TableFeed({ clock, set, store, locks, versions, epoch: 7, slaveTimeoutMs: 3000 } as never);
  const handled: object[] = [];
  const own: Handler = (request) => (handled.push(request), { code: Number(request.fields.answer ?? 0) });
  const handlers = new Map<number, Handler>();
  const wrap = (codes: number[], wrapper: (inner: Handler) => Handler) =>
    codes.forEach((code) => handlers.set(code, wrapper(handlers.get(code) ?? own)));
  feed.serve({ wrap } as never);
  /** @returns a function that gives the answer so far */
  const ask = (code: number, fields: Record<string, string> = {}) => {
    let answer: Answer | undefined;
    const respond = (given: unknown) => void (given !== LATER && (answer = given as Answer));
    const request = { command: { code }, fields, respond, release() {}, connection: { onClose() {} } };
    void Promise.try(() => handlers.get(code)!(request)).then(respond, respond);
    return async (afterMs = 0) => (await turns(1), clock.advance(afterMs), await turns(1), answer);
  };
  const report = (version: number, epoch = 7) =>
    ask(EXCHANGE_BROKER_HA_INFO, { memberId: "2", tablesEpoch: `${epoch}`, tablesVersion: `${version}` });
  return { feed, set, groups, log, store, locks, handled, ask, report };
}

test("a change is confirmed once the slaves have its tables and the log so far, and a failure at once", async () => {
  const { log, store, ask, report } = newFeed();
  const offer = report(0);
  assert.deepEqual([(await ask(UPDATE_AND_CREATE_TOPIC, { answer: "1" })())?.code, await offer()], [
    1,
    undefined,
  ]);
  store.maxPhysicalOffset = 101;
  const change = ask(UPDATE_AND_CREATE_TOPIC);
  assert.deepEqual([{ ...(await offer())?.fields }, await change()], [{
    tablesEpoch: "7",
    tablesVersion: "1",
    offsetsVersion: "0",
  }, undefined]);
  report(1);
  assert.equal(await change(), undefined);
  log.raise(101);
  assert.equal((await change())?.code, 0);
  const late = ask(UPDATE_AND_CREATE_TOPIC);
  await late();
  report(2, 6);
  assert.deepEqual([await late(4999), (await late(1))?.code], [undefined, ResponseCode.FLUSH_SLAVE_TIMEOUT]);
  store.maxPhysicalOffset = 102;
  const withoutLog = ask(UPDATE_AND_CREATE_TOPIC);
  await withoutLog();
  report(3);
  assert.equal((await withoutLog(5000))?.code, ResponseCode.FLUSH_SLAVE_TIMEOUT);
});

test("queues are deleted only after the slaves have answered", async () => {
  const { handled, ask, report } = newFeed();
  assert.deepEqual([(await ask(DELETE_TOPIC_IN_BROKER)(5000))?.code, handled.length], [
    ResponseCode.FLUSH_SLAVE_TIMEOUT,
    0,
  ]);
  const deletion = ask(DELETE_TOPIC_IN_BROKER);
  report(2);
  assert.deepEqual([await deletion(), handled.length, (await report(2)())?.fields?.offsetsVersion], [
    undefined,
    1,
    "3",
  ]);
  report(3);
  assert.equal((await deletion())?.code, 0);
});

test("commits wait for the slaves if they are resets, or follow a handover within ten seconds", async () => {
  const { ask, report } = newFeed();
  const waits = async (fields = {}) =>
    await ask(UPDATE_CONSUMER_OFFSET, { ...COMMIT, ...fields })() === undefined;
  assert.deepEqual([await waits(), await waits({ [IS_RESET_FIELD]: "true" })], [false, true]);
  const handOver = () => ask(EXCHANGE_BROKER_HA_INFO, { [HAND_OVER_FIELD]: "true" });
  const copied = handOver();
  assert.equal((await report(0)())?.fields?.offsetsVersion, "2");
  report(2);
  assert.deepEqual((await copied())?.fields, { [HAND_OVER_FIELD]: "true" });
  const uncopied = handOver();
  assert.deepEqual([await uncopied(1999), (await uncopied(1))?.fields], [undefined, {}]);
  await uncopied(7999);
  assert.equal(await waits(), true);
  await uncopied(1);
  assert.equal(await waits(), false);
});

test("a lock waits for its copy, and a renewal for a sign of the slaves that is under two seconds old", async () => {
  const { locks, ask, report } = newFeed();
  locks.changeCount++;
  const lock = ask(LOCK_BATCH_MQ);
  assert.deepEqual([await lock(), decodeLocks((await report(0)())!.body!)], [undefined, locks.held()]);
  const offer = report(1);
  assert.deepEqual([(await lock(1999))?.code, (await ask(LOCK_BATCH_MQ)(1))?.code, (await offer())?.body], [
    0,
    0,
    undefined,
  ]);
  const renewal = ask(LOCK_BATCH_MQ);
  assert.deepEqual([await renewal(2999), (await renewal(1))?.code], [
    undefined,
    ResponseCode.SERVICE_NOT_AVAILABLE,
  ]);
});

test("changes that no client waits for are announced together, and none after a stop", async () => {
  const { feed, set, ask, report } = newFeed();
  const offer = report(0);
  assert.equal((await ask(UNLOCK_BATCH_MQ)(99))?.code, 0);
  feed.changeSoon();
  assert.deepEqual([await offer(), (await offer(1))?.fields?.tablesVersion], [undefined, "1"]);
  feed.changeSoon();
  feed.changeNow();
  const held = report(2);
  assert.equal(await held(100), undefined);
  feed.changeSoon();
  feed.stop();
  feed.changeNow();
  assert.deepEqual([(await held(100))?.code, (await report(2)())?.code, set.tableVersion], [
    0,
    ResponseCode.SERVICE_NOT_AVAILABLE,
    2,
  ]);
});

test("a master is quiet once its log, tables and offsets have not changed for 30 s", async () => {
  const { feed, set, groups, store, report } = newFeed();
  const offersUntilQuiet = async () => {
    for (let count = 0;; count++) {
      if ((await report(set.tableVersion)(2000))!.fields!.isQuiet === "true") return count;
    }
  };
  assert.deepEqual([await offersUntilQuiet(), await offersUntilQuiet()], [15, 0]);
  for (const change of [() => store.maxPhysicalOffset++, () => groups.version++, () => feed.changeNow()]) {
    change();
    assert.equal(await offersUntilQuiet(), 15);
  }
});

test("other questions about the replication pass, and a slave's own commit does not wait for that slave", async () => {
  const { feed, handled, ask } = newFeed();
  assert.deepEqual([(await ask(EXCHANGE_BROKER_HA_INFO)())?.code, handled.length], [0, 1]);
  void feed.handOver();
  assert.equal((await ask(UPDATE_CONSUMER_OFFSET, { ...COMMIT, knownVersion: "{}" })())?.code, 0);
});

test("slaves copy the offsets for a reset, but not for a lock or a change that no client waits for", async () => {
  const { feed, locks, ask, report } = newFeed();
  const offsetsVersion = async () => (await turns(1), (await report(-1)())?.fields?.offsetsVersion);
  locks.changeCount++;
  await ask(LOCK_BATCH_MQ)();
  feed.changeNow();
  await ask(UNLOCK_BATCH_MQ)(100);
  assert.equal(await offsetsVersion(), "0");
  ask(UPDATE_CONSUMER_OFFSET, { ...COMMIT, [IS_RESET_FIELD]: "true" });
  assert.equal(await offsetsVersion(), "4");
  ask(DELETE_TOPIC_IN_BROKER);
  assert.equal(await offsetsVersion(), "5");
});

test("a changed lock is not answered on the strength of a recent renewal", async () => {
  const { feed, locks, ask, report } = newFeed();
  const first = ask(LOCK_BATCH_MQ);
  await first();
  report(1);
  assert.equal((await first())?.code, 0);
  for (const isAnnounced of [false, true]) {
    locks.changeCount++;
    if (isAnnounced) feed.changeNow();
    const lock = ask(LOCK_BATCH_MQ);
    assert.equal(await lock(), undefined);
    report(1 + locks.changeCount);
    assert.equal((await lock())?.code, 0);
  }
});

test("a deposed master confirms no change, lock or handover", async () => {
  const { feed, set, ask } = newFeed();
  set.confirmation.tables.fail(new StoreRefusedError("REPLACED", "another member is master"));
  const codes = [(await ask(UPDATE_AND_CREATE_TOPIC)())?.code, (await ask(LOCK_BATCH_MQ)())?.code];
  assert.deepEqual([codes, await feed.handOver()], [
    Array(2).fill(ResponseCode.SERVICE_NOT_AVAILABLE),
    false,
  ]);
});

test("a slave's report is answered after two seconds, or when its next one comes", async () => {
  const { feed, set, report } = newFeed();
  const [first, second] = [report(0), report(0)];
  assert.deepEqual([(await first())?.code, await second(1999), (await second(1))?.code], [0, undefined, 0]);
  feed.stop();
  feed.changeSoon();
  await second(100);
  assert.equal(set.tableVersion, 0);
});
