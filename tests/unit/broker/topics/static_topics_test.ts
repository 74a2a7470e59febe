// SPDX-License-Identifier: Apache-2.0
/** A static topic with one logical queue that moves between two real brokers, as mqadmin would move it. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Clock } from "../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { consumeStats } from "../../../../src/requests/offsets.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { bodyOf, pullCommand } from "../../../harness/requests.ts";
import { eventually } from "../../../harness/until.ts";

const topic = "Static";
const consumerGroup = "g";
const LOGICAL = { topic, queueId: "0", bname: "__syslo__global__" };

const item = (gen: number, bname: string, queueId: number, logicOffset: number) => ({
  gen,
  bname,
  queueId,
  logicOffset,
});
const ON_A = item(0, "broker-a", 0, 0);
/** Physical queue 1, so that an untranslated queue id shows. */
const TO_B = item(1, "broker-b", 1, -1);
const ON_B = { ...TO_B, logicOffset: 10_000 };

class Pair {
  readonly client = new RemotingClient();

  constructor(readonly set: BrokerSet, readonly a: Member, readonly b: Member) {}

  ask(member: Member, code: number, fields: Fields, body?: Uint8Array) {
    return this.client.request(member.address, { code, fields, body }, 30_000);
  }

  map(member: Member, epoch: number, items: object[], more: object = {}) {
    const bname = member === this.b ? "broker-b" : "broker-a";
    const body = encodeJson({ topic, bname, epoch, totalQueues: 1, hostedQueues: { 0: items }, ...more });
    const fields = { topic, readQueueNums: "2", writeQueueNums: "2", perm: "6" };
    return this.ask(member, RequestCode.UPDATE_AND_CREATE_STATIC_TOPIC, fields, body);
  }

  async move(): Promise<void> {
    for (const [member, last] of [[this.b, TO_B], [this.a, TO_B], [this.b, ON_B]] as const) {
      assert.equal((await this.map(member, 2, [ON_A, last])).code, ResponseCode.SUCCESS);
    }
  }

  send(member: Member, body: string) {
    return this.set.send(member, topic, { body, header: { n: "any" } });
  }

  pull(member: Member, offset: number, header: Fields = {}) {
    const { code, fields } = pullCommand({
      group: consumerGroup,
      topic,
      header: { queueOffset: `${offset}` },
    });
    return this.ask(member, code, { ...fields, ...LOGICAL, ...header });
  }

  /** `logicalOffset:body` of each message. */
  async read(member: Member, offset = 0): Promise<string[]> {
    const { code, remark, fields, body } = await this.pull(member, offset);
    if (code === ResponseCode.PULL_NOT_FOUND) return [];
    assert.ok(Number(fields?.nextBeginOffset) > offset, `${code} ${remark}`);
    const records = decodeRecords(body ? [body] : []);
    const found = records.map((one) => `${one.queueOffset + Number(fields!.offsetDelta)}:${bodyOf(one)}`);
    return [...found, ...await this.read(member, Number(fields!.nextBeginOffset))];
  }

  async offset(member: Member, code: number, more: Fields = {}): Promise<number | undefined> {
    const { fields } = await this.ask(member, code, { ...LOGICAL, consumerGroup, ...more });
    return fields?.offset === undefined ? undefined : Number(fields.offset);
  }
}

/** Runs with the messages a0 and a1 on broker-a. */
function pairTest(name: string, run: (pair: Pair) => Promise<void>): void {
  test(name, async () => {
    const set = await newBrokerSet("slaveReadEnable=true");
    const pair = new Pair(set, set.master, await set.member("b", "brokerName=broker-b"));
    try {
      for (const member of [pair.a, pair.b]) {
        await member.start();
        await member.makeGroup(consumerGroup);
      }
      await pair.map(pair.a, 1, [ON_A]);
      for (const body of ["a0", "a1"]) await pair.send(pair.a, body);
      await run(pair);
    } finally {
      pair.client.close();
      await set.stop();
    }
  });
}

pairTest("a move that is interrupted, with restarts, loses no message and reuses no offset", async (pair) => {
  const { a, b, set } = pair;
  await pair.map(b, 2, [ON_A, TO_B]);
  assert.equal((await pair.send(b, "b0")).fields!.queueOffset, "-1");
  assert.equal((await pair.send(a, "a2")).fields!.queueOffset, "2");
  assert.deepEqual(await pair.read(b), ["0:a0", "1:a1", "2:a2"]);
  const held = pair.pull(a, 3, { sysFlag: "6", suspendTimeoutMillis: "100000" });
  await pair.map(a, 2, [ON_A, TO_B]);
  await held;
  for (const member of [a, b]) await member.stop().then(() => member.start());
  assert.equal((await pair.send(a, "late")).code, ResponseCode.NOT_LEADER_FOR_QUEUE);
  assert.equal((await pair.pull(a, 0)).code, ResponseCode.NOT_LEADER_FOR_QUEUE);
  assert.equal((await set.send(a, topic)).code, ResponseCode.NO_PERMISSION, "nor by its physical id");
  await pair.move();
  const { queueId, queueOffset } = (await pair.send(b, "b1")).fields!;
  assert.deepEqual([queueId, queueOffset], ["0", "10001"]);
  await pair.map(b, 2, [ON_A, TO_B]);
  assert.deepEqual(await pair.read(b), ["0:a0", "1:a1", "2:a2", "10000:b0", "10001:b1"]);
  assert.equal(decodeRecords([(await set.pull(b, consumerGroup, topic, 0, 1)).body!]).length, 2);
});

pairTest("after a move, a queue that the group has not begun does not hide its progress", async (pair) => {
  const { a, b } = pair;
  const commit = (member: Member, offset: number) =>
    pair.ask(member, RequestCode.UPDATE_CONSUMER_OFFSET, {
      ...LOGICAL,
      consumerGroup,
      commitOffset: `${offset}`,
    });
  // mqadmin shows the offset in the newest physical queue that has one of 0 or more.
  const reported = async (member: Member, queueId: number) => {
    const { body } = await pair.ask(member, RequestCode.GET_CONSUME_STATS, { consumerGroup, topic });
    const offsets = new TextDecoder().decode(body!).matchAll(/"consumerOffset":(-?\d+)/g);
    return Number([...offsets][queueId][1]);
  };
  assert.equal(await reported(a, 0), 0);
  await commit(a, 2);
  await pair.move();
  await pair.send(b, "b0");
  assert.deepEqual([await reported(a, 0), await reported(b, 1)], [2, -1]);
  const { offsetTable } = await consumeStats(adminPeer(pair.client, b.address, 30_000), consumerGroup, topic);
  const [, { brokerOffset, consumerOffset }] = offsetTable[1];
  assert.equal(brokerOffset - consumerOffset, 1, "rmq's own tools see a lag of one message");
  await commit(b, 10_001);
  assert.equal(await reported(b, 1), 1);
  await commit(b, 1);
  assert.deepEqual([await reported(a, 0), await reported(b, 1)], [1, -1], "after a rewind");
});

for (const told of [["b"], ["b", "a"]] as const) {
  pairTest(
    `rmq topic finish-move completes a move of which only ${told.join(" and ")} knew`,
    async (pair) => {
      const rmq = new Rmq(pair.set.nameServer.address);
      for (const name of told) await pair.map(pair[name], 2, [ON_A, TO_B]);
      await pair.send(pair.b, "b0");
      const { moved } = await rmq.json("topic", "finish-move", topic);
      assert.deepEqual(moved, [{ queueId: 0, broker: "broker-b", offset: 10_000 }]);
      assert.equal((await pair.send(pair.a, "late")).code, ResponseCode.NOT_LEADER_FOR_QUEUE);
      assert.deepEqual(await pair.read(pair.b), ["0:a0", "1:a1", "10000:b0"]);
      assert.match(await rmq.ok("topic", "finish-move", topic), /No queue/);
      assert.match(await rmq.fails("topic", "finish-move", "Other"), /no broker has a static topic Other/);
    },
  );
}

/** Runs the periodic work of static topics a hundred times as often. */
const HASTY: Clock = { ...systemClock, every: (ms, run) => systemClock.every(ms === 30_000 ? 300 : ms, run) };

for (const epochOfA of [1, 2]) {
  pairTest(
    `the new leader finishes an interrupted move by itself, with the old one at epoch ${epochOfA}`,
    async (pair) => {
      const { a, b } = pair;
      await pair.map(a, epochOfA, [ON_A]);
      await pair.map(b, 2, [ON_A, TO_B]);
      await pair.send(b, "b0");
      await b.stop().then(() => b.start({ clock: HASTY }));
      await eventually(async () => await pair.offset(b, RequestCode.GET_MAX_OFFSET) === 10_001);
      assert.equal((await pair.send(a, "late")).code, ResponseCode.NOT_LEADER_FOR_QUEUE);
      assert.deepEqual(await pair.read(b), ["0:a0", "1:a1", "10000:b0"]);
    },
  );
}

pairTest(
  "a message that is due after the last queue has moved follows it, also past its log file",
  async (pair) => {
    const { a, b, set } = pair;
    // Only an ordinary topic, or Apache, accepts messages that wait.
    await pair.ask(a, RequestCode.DELETE_TOPIC_IN_BROKER, { topic });
    await a.admin.createTopic(topic, 2);
    await set.send(a, topic, { body: "delayed", properties: { DELAY: "18" } });
    const properties = { TRAN_MSG: "true", PGROUP: "p" };
    const { fields } = await set.send(a, topic, { body: "committed", properties });
    await pair.map(a, 1, [ON_A]);
    await pair.move();
    await b.stop();
    await pair.ask(a, RequestCode.END_TRANSACTION, {
      producerGroup: "p",
      commitOrRollback: "8",
      tranStateTableOffset: fields!.queueOffset,
      commitLogOffset: String(parseInt(fields!.msgId.slice(16), 16)),
    });
    const logFile = (index: number) => readdirSync(join(a.store, "commitlog")).sort()[index];
    const oldest = logFile(0);
    while (await a.logEnd() < Number(logFile(1) ?? Infinity)) {
      await set.send(a, "Filler", { body: "x".repeat(30_000) });
    }
    const clock = { ...systemClock, nowMs: () => Date.now() + 100 * 3_600_000 };
    const hours = Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";");
    await a.stop().then(() => a.start({ clock }, "cleanResourceInterval=50", `deleteWhen=${hours}`));
    await eventually(async () => logFile(0) !== oldest);
    await b.start();
    await eventually(async () => await pair.offset(b, RequestCode.GET_MAX_OFFSET) === 10_002);
    assert.deepEqual((await pair.read(b)).map((one) => one.split(":")[1]).sort(), ["committed", "delayed"]);
  },
);

pairTest("offsets of the queue and of a group span both brokers", async (pair) => {
  const { a, b } = pair;
  const commit = (member: Member, commitOffset: number) =>
    pair.offset(member, RequestCode.UPDATE_CONSUMER_OFFSET, { commitOffset: `${commitOffset}` });
  const committed = () => pair.offset(b, RequestCode.QUERY_CONSUMER_OFFSET);
  await commit(a, 1);
  await pair.move();
  for (const body of ["b0", "b1"]) await pair.send(b, body);
  assert.equal(await committed(), 1);
  for (const offset of [2, 10_000, 10_002, 0, 10_000, 10_001]) {
    await commit(b, offset);
    assert.equal(await committed(), offset);
  }
  const unknown = { consumerGroup: "new" };
  assert.equal(await pair.offset(b, RequestCode.QUERY_CONSUMER_OFFSET, unknown), undefined);
  assert.equal(await pair.offset(b, RequestCode.GET_MIN_OFFSET), 0);
  assert.equal(await pair.offset(b, RequestCode.GET_MAX_OFFSET), 10_002);
  const search = (timestamp: number, boundaryType: string) =>
    pair.offset(b, RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, { timestamp: `${timestamp}`, boundaryType });
  assert.deepEqual([await search(0, "LOWER"), await search(9e12, "LOWER")], [0, 10_002]);
  assert.deepEqual([await search(0, "UPPER"), await search(9e12, "UPPER")], [0, 10_001]);
  for (const member of [a, b]) {
    const reset = { topic, group: consumerGroup, timestamp: "0", isForce: "true" };
    assert.equal((await pair.ask(member, RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, reset)).code, 0);
  }
  assert.equal(await committed(), 0);
  await a.stop();
  assert.match((await pair.pull(b, 0)).remark!, /broker-a has earlier messages .* but is unavailable/);
});

pairTest("a slave copies the mapping and serves logical offsets", async (pair) => {
  const slave = await pair.set.member("b-slave", "brokerName=broker-b", "brokerRole=SLAVE", "brokerId=1");
  await pair.move();
  await pair.send(pair.b, "b0");
  await slave.start();
  await eventually(async () => (await pair.pull(slave, 10_000)).code === ResponseCode.SUCCESS);
  await pair.b.stop();
  assert.deepEqual(await pair.read(slave), ["0:a0", "1:a1", "10000:b0"]);
  pair.b.loseStore();
  await pair.b.start();
  assert.equal((await pair.send(pair.b, "b1")).fields!.queueOffset, "10001");
});

pairTest("invalid and outdated mappings change nothing; deletion removes the mapping", async (pair) => {
  const { a, b } = pair;
  await pair.move();
  const rejections: [number, object[], object, RegExp][] = [
    [1, [ON_A, ON_B], {}, /small epoch/],
    [3, [ON_A, ON_B], { scope: "other" }, /unmatched scope/],
    [3, [ON_A, ON_B], { bname: "broker-c" }, /not that of the topic/],
    [3, [ON_A, { ...ON_B, logicOffset: 20_000 }], {}, /history .* can't be changed/],
    [2, [ON_A, ON_B, item(2, "broker-a", 1, -1)], {}, /epoch equal/],
    [3, [ON_A, ON_B, item(2, "broker-a", 1, 5)], {}, /offsets do not increase/],
    [3, [ON_A, ON_B, item(2, "broker-b", 7, -1)], {}, /no physical queue 7/],
    [3, [], {}, /no physical queue/],
  ];
  for (const [epoch, items, more, remark] of rejections) {
    assert.match((await pair.map(b, epoch, items, more)).remark ?? "", remark);
  }
  const plain = { topic, readQueueNums: "1", writeQueueNums: "1", perm: "6" };
  assert.match((await pair.ask(b, RequestCode.UPDATE_AND_CREATE_TOPIC, plain)).remark!, /is static/);
  assert.equal((await pair.map(a, 3, [ON_A])).code, ResponseCode.SUCCESS);
  assert.equal((await pair.send(a, "x")).code, ResponseCode.NOT_LEADER_FOR_QUEUE, "no second leader");
  assert.equal((await pair.send(b, "b0")).fields!.queueOffset, "10000");
  await pair.ask(b, RequestCode.DELETE_TOPIC_IN_BROKER, { topic });
  await pair.ask(b, RequestCode.UPDATE_AND_CREATE_TOPIC, plain);
  assert.equal((await pair.send(b, "plain")).fields!.queueOffset, "0");
});

pairTest("what a move would strand is rejected: waiting messages, compaction and POP mode", async (pair) => {
  const { a, b, set } = pair;
  const waiting: Record<string, string>[] = [
    { DELAY: "1" },
    { TIMER_DELAY_SEC: "60" },
    { TRAN_MSG: "true", PGROUP: "p" },
  ];
  for (const properties of waiting) {
    const { code, remark } = await set.send(a, topic, { properties, header: { n: "any" } });
    assert.equal(code, ResponseCode.MESSAGE_ILLEGAL);
    assert.match(remark!, /static topic/);
  }
  const fields = { topic, readQueueNums: "2", writeQueueNums: "2", perm: "6" };
  await pair.ask(b, RequestCode.UPDATE_AND_CREATE_TOPIC, {
    ...fields,
    attributes: "+cleanup.policy=COMPACTION",
  });
  assert.match((await pair.map(b, 2, [ON_A, TO_B])).remark ?? "", /compacted/);
  await a.stop();
  await a.start({}, "defaultMessageRequestMode=POP");
  const asked = { topic, consumerGroup, clientId: "c", strategyName: "AVG", messageModel: "BROADCASTING" };
  const { body } = await pair.ask(a, RequestCode.QUERY_ASSIGNMENT, {}, encodeJson(asked));
  assert.match(new TextDecoder().decode(body!), /__syslo__global__.*"mode":"PULL"/);
});

pairTest("a reset takes a logical queue and offset", async (pair) => {
  const { b, set } = pair;
  await pair.move();
  for (const body of ["b0", "b1"]) await pair.send(b, body);
  const rmq = new Rmq(set.nameServer.address);
  const reset = ["offset", "reset", consumerGroup, topic, "--logical", "-y"];
  for (const offset of [10_001, 1]) {
    await rmq.ok(...reset, "--queue", "0", "--to", String(offset));
    assert.equal(await pair.offset(b, RequestCode.QUERY_CONSUMER_OFFSET), offset);
  }
  assert.match((await rmq.run([...reset, "--queue", "1", "--to", "0"])).err, /no logical queue 1/);
  assert.match((await rmq.run([...reset, "--to", "0"])).err, /--logical needs --queue/);
});
