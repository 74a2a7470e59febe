// SPDX-License-Identifier: Apache-2.0
/** A repeat is answered only when its first try is as safe as a send, also after a crash or a failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { topicRanges } from "../../../../src/broker/dedup/topic_ranges.ts";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { MessageStore } from "../../../../src/store/message_store.ts";
import { newBrokerSet } from "../../../harness/broker_set.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { STORE } from "../../../harness/memory_broker.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { sendRequest } from "../../../harness/requests.ts";
import { eventually, turns, until } from "../../../harness/until.ts";
import { TIMEOUT_MS, withSet } from "../replication/controlled/set_steps.ts";
import { batch, bodiesIn, createTopic, keyed } from "./steps.ts";

const timeout = TIMEOUT_MS;
const ask = (broker: ConfiguredBroker, key: string, body = key) => broker.ask(sendRequest(keyed(key, body)));

async function createTopicAt(address: string): Promise<void> {
  const client = new RemotingClient();
  await createTopic(adminPeer(client, address, timeout)).finally(() => client.close());
}

async function kill(broker: ConfiguredBroker): Promise<void> {
  broker.files = broker.files.kill();
  await broker.start();
}

brokerTest("tries that arrive in one turn are stored once", [], async (broker) => {
  await createTopic(broker.admin);
  const [first, again] = await Promise.all([ask(broker, "a"), ask(broker, "a")]);
  assert.deepEqual(again.fields, first.fields);
  assert.deepEqual(await bodiesIn(broker), ["a"]);
});

brokerTest("a repeat waits for the flush of its first try", ["flushDiskType=SYNC_FLUSH"], async (broker) => {
  await createTopic(broker.admin);
  await ask(broker, "warm");
  const hold = broker.files.holdSyncs();
  for (let count = 0; count < 2; count++) {
    const answer = ask(broker, "a");
    await broker.pass(6000);
    assert.equal((await answer).code, ResponseCode.FLUSH_DISK_TIMEOUT);
  }
  const last = ask(broker, "a");
  hold.release();
  assert.equal((await last).code, ResponseCode.SUCCESS);
  assert.deepEqual(await bodiesIn(broker), ["warm", "a"]);
});

brokerTest("a try that could not be written is no first try", [], async (broker) => {
  await createTopic(broker.admin);
  await ask(broker, "warm");
  broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
  const answers = await Promise.all([ask(broker, "a"), ask(broker, "a")]);
  assert.deepEqual(answers.map(({ code }) => code), Array(2).fill(ResponseCode.SERVICE_NOT_AVAILABLE));
  await broker.pass(2000);
  for (const key of ["b", "a", "a"]) assert.equal((await ask(broker, key)).code, ResponseCode.SUCCESS);
  assert.deepEqual(await bodiesIn(broker), ["warm", "b", "a"]);
});

brokerTest("after a kill, sends wait in order until several log files are read", [], async (broker) => {
  await createTopic(broker.admin);
  await createTopic(broker.admin, "U", {});
  const sizes = [300_000, 700_000, 10, 600_000, 400_000, 20, 900_000];
  const sendAll = () => Promise.all(sizes.map((size) => ask(broker, `K${size}`, "x".repeat(size))));
  await ask(broker, "expired", "x".repeat(900_000));
  broker.clock.advance(121_000);
  const firsts = await sendAll();
  await kill(broker);
  let isAnswered = false;
  const answers = Promise.all([ask(broker, "new 1"), sendAll(), ask(broker, "new 2")]).finally(() =>
    isAnswered = true
  );
  await broker.send({ topic: "U" });
  assert.equal(isAnswered, false, "other topics do not wait");
  assert.deepEqual((await answers)[1].map(({ fields }) => fields), firsts.map(({ fields }) => fields));
  assert.deepEqual((await bodiesIn(broker)).slice(1 + sizes.length), ["new 1", "new 2"]);
});

/** Enough for a round to save the table. */
async function sendLarge(broker: ConfiguredBroker, ...keys: string[]) {
  const answers = [];
  for (const key of keys) {
    answers.push((await ask(broker, key, "x".repeat(600_000))).fields);
    await broker.pass(500);
  }
  return answers;
}

const SAVED = `${STORE}/rmq/dedup`;

brokerTest("after a kill, only the log after the saved table is read", [], async (broker) => {
  await createTopic(broker.admin);
  const keys = ["a", "b", "c", "d", "e", "f"];
  const firsts = await sendLarge(broker, ...keys);
  await broker.stop();
  await broker.start();
  firsts.push(...await sendLarge(broker, "g", "h", "i"));
  await kill(broker);
  const fault = broker.files.fail({
    operation: "read",
    code: "EIO",
    path: /commitlog\/0+$/,
    times: Infinity,
  });
  assert.deepEqual(await sendLarge(broker, ...keys.slice(1), "g", "h", "i"), firsts.slice(1));
  assert.equal(fault.hits, 0);
});

/** First tries of each kind, between 20 MB of another topic. @returns a function that repeats them */
async function sendAmongOthers(broker: ConfiguredBroker) {
  await createTopic(broker.admin);
  await createTopic(broker.admin, "U", {});
  const sendings = [
    keyed("first", "a"),
    keyed("other queue", "b", { header: { queueId: "1" } }),
    keyed("timed", "c", { properties: { TIMER_DELAY_SEC: "600" } }),
    keyed("delayed", "d", { properties: { DELAY: "18" } }),
    keyed("large", "x".repeat(700_000)),
    keyed("last", "e"),
  ];
  const firsts: unknown[] = [];
  for (const sending of sendings) {
    firsts.push((await broker.send(sending)).fields);
    for (let count = 0; count < 4; count++) await broker.send({ topic: "U", body: "u".repeat(900_000) });
  }
  await broker.stop();
  broker.files.remove(`${SAVED}/0`);
  return async () => {
    for (const [at, sending] of sendings.entries()) {
      assert.deepEqual((await broker.send(sending)).fields, firsts[at]);
    }
  };
}

brokerTest("without a saved table, the messages of other topics are not read", [], async (broker) => {
  const repeatAll = await sendAmongOthers(broker);
  const { readLog } = MessageStore.prototype;
  let readBytes = 0;
  MessageStore.prototype.readLog = function (...given) {
    readBytes += given[3];
    return readLog.apply(this, given);
  };
  try {
    await broker.start();
    await repeatAll();
  } finally {
    MessageStore.prototype.readLog = readLog;
  }
  assert.ok(readBytes > 700_000 && readBytes < 2 << 20, `${readBytes} bytes`);
});

test("where queues lag or are damaged, the rest of the log is read", () => {
  const MB = 1 << 20;
  const rangesOf = (starts: (number | undefined)[]) => {
    const log = {
      dispatchedOffset: 90 * MB,
      queueIdsOf: () => [0],
      maxOffset: () => starts.length,
      offsetByTime: () => 0,
      placeInOrder: (_topic: string, _queueId: number, at: number) =>
        starts[at] === undefined ? undefined : { physicalOffset: starts[at] * MB, size: MB },
    };
    return Array.from(
      topicRanges(log, ["T"], { start: 5 * MB, end: 100 * MB }),
      ({ start, end }) => `${start / MB}-${end / MB}`,
    );
  };
  assert.deepEqual(rangesOf([1, 10, 20, 30, 40]), ["10-11", "20-21", "30-31", "40-41", "90-100"]);
  assert.deepEqual(rangesOf([1, 10, 20, undefined, 40]), ["10-11", "11-100"]);
  assert.deepEqual(rangesOf([1, 10, undefined, 30, 40]), ["5-100"]);
});

for (const position of [0, 40, 200, 400]) {
  brokerTest(`a saved table that is damaged at byte ${position} loses no first try`, [], async (broker) => {
    await createTopic(broker.admin);
    const keys = ["a", "b", "c", "d", "e"];
    const firsts = await sendLarge(broker, ...keys);
    await broker.stop();
    broker.files.damage(`${SAVED}/0`, position, Uint8Array.of(255, 255));
    for (let start = 0; start < 2; start++) {
      await broker.start();
      assert.deepEqual(await sendLarge(broker, ...keys), firsts);
      if (start === 0) await broker.stop();
    }
  });
}

brokerTest("a saved table of another log is not used", [], async (broker) => {
  await createTopic(broker.admin);
  await sendLarge(broker, "a", "b");
  await broker.stop();
  const other = broker.files.read(`${SAVED}/0`);
  broker.files = new MemoryFiles({ nowMs: () => broker.clock.nowMs() });
  await broker.start();
  await createTopic(broker.admin);
  const firsts = await sendLarge(broker, "c", "d", "e");
  await broker.stop();
  broker.files.replace(`${SAVED}/0`, other);
  await broker.start();
  assert.deepEqual(await sendLarge(broker, "c", "d", "e"), firsts);
});

brokerTest(
  "the saved table stays in two files, which hold all that counts",
  ["dedupMaxMemory=1048576"],
  async (broker) => {
    await createTopic(broker.admin);
    const keysOf = (round: number) => Array.from({ length: 10_000 }, (_, index) => `${round}-${index}`);
    const sendRound = (round: number) =>
      broker.send(batch(...keysOf(round).map((key): [string, string] => [key, "x"])));
    for (let round = 0; round < 10; round++) {
      await sendRound(round);
      await broker.pass(500);
    }
    assert.deepEqual(broker.files.list(SAVED).sort(), ["1", "2"]);
    await kill(broker);
    for (const round of [7, 8, 9]) await sendRound(round);
    assert.equal((await ask(broker, "new")).fields!.queueOffset, "100000");
  },
);

brokerTest("a damaged record hides no other first try", [], async (broker) => {
  await createTopic(broker.admin);
  for (const key of ["a", "b"]) await ask(broker, key);
  await broker.stop();
  broker.files.remove(`${SAVED}/0`);
  broker.files.damage(`${STORE}/commitlog/${"0".repeat(20)}`, 4, new Uint8Array(4));
  await broker.start();
  assert.equal((await ask(broker, "b")).fields!.queueOffset, "1");
  assert.equal((await ask(broker, "a")).fields!.queueOffset, "2");
});

brokerTest("a log that can't be read costs the window, not the sends", [], async (broker) => {
  await createTopic(broker.admin);
  for (const key of ["a", "b", "c"]) await ask(broker, key, "x".repeat(700_000));
  await broker.stop();
  broker.files.remove(`${SAVED}/0`);
  const fault = broker.files.fail({
    operation: "read",
    code: "EIO",
    path: /commitlog\/0+$/,
    times: Infinity,
  });
  await broker.start();
  assert.equal((await ask(broker, "d")).code, ResponseCode.SUCCESS);
  assert.ok(fault.hits > 0);
});

brokerTest("sends that wait for the window fail when the broker stops", [], async (broker) => {
  await createTopic(broker.admin);
  for (let count = 0; count < 40; count++) await ask(broker, `K${count}`, "x".repeat(900_000));
  await kill(broker);
  const answer = ask(broker, "late");
  await turns(1);
  await broker.stop();
  assert.equal((await answer).code, ResponseCode.SERVICE_NOT_AVAILABLE);
});

test("SLAVE_NOT_AVAILABLE stays until a slave has the message, also once promoted", { timeout }, async () => {
  const set = await newBrokerSet();
  try {
    const { master, slave } = set;
    await master.start({}, "brokerRole=SYNC_MASTER");
    await createTopicAt(master.address);
    const send = (member = master) => set.send(member, "T", keyed("K", "a"));
    for (let count = 0; count < 2; count++) {
      assert.equal((await send()).code, ResponseCode.SLAVE_NOT_AVAILABLE);
    }
    await slave.start();
    await eventually(async () => (await send()).code === ResponseCode.SUCCESS);
    await eventually(async () => (await slave.api.topics()).topics.has("T"));
    await master.stop();
    await slave.stop();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    assert.equal((await send(slave)).fields!.queueOffset, "0");
  } finally {
    await set.stop();
  }
});

const PATIENT = ["controllerHeartBeatTimeoutMills=600000", "haMaxTimeSlaveNotCatchup=600000"];

test(
  "repeats are stored once across elections, and a try that an election removed is stored again",
  { timeout },
  withSet({ pairs: [...PATIENT, "slaveTimeout=600000"] }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    await createTopicAt(one.member.address);
    const send = (member: typeof one, key: string) => steps.send(member, key, keyed(key, key));
    const first = await send(one, "a");
    one.cutLog();
    const unconfirmed = Promise.allSettled([send(one, "cut"), send(one, "cut")]);
    await steps.epochCache(one);
    await steps.elect(2);
    for (const answer of await unconfirmed) {
      assert.notEqual(answer.status === "fulfilled" && answer.value.code, ResponseCode.SUCCESS);
    }
    one.heal();
    await settled(2, [1, 2]);
    assert.deepEqual((await send(two, "a")).fields, first.fields);
    for (const key of ["b", "cut", "b"]) assert.equal((await send(two, key)).code, ResponseCode.SUCCESS);
    await steps.elect(1);
    await settled(1, [1, 2]);
    for (const key of ["cut", "b", "a", "c"]) assert.equal((await send(one, key)).code, ResponseCode.SUCCESS);
    assert.deepEqual(await steps.bodiesAt(one), ["a", "b", "cut", "c"]);
  }),
);

test(
  "a slave follows the window, so that an election leaves little to read",
  { timeout },
  withSet({ pairs: PATIENT }, async (steps) => {
    const { members: [one, two], settled } = steps;
    const recentMessages = new RecentMessages();
    two.options = { recentMessages };
    await steps.startAll();
    await createTopicAt(one.member.address);
    for (const key of ["a", "b"]) await steps.send(one, key, keyed(key, key));
    await until(() => recentMessages.table?.count === 2);
    recentMessages.forget = () => assert.fail("the table is filled from the start again");
    await steps.elect(2);
    await settled(2, [1, 2]);
    assert.equal((await steps.send(two, "a", keyed("a", "a"))).fields!.queueOffset, "0");
    assert.equal(recentMessages.table!.count, 2);
  }),
);
