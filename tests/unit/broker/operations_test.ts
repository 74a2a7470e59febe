// SPDX-License-Identifier: Apache-2.0
/** Calls the operations as the server of another protocol does: without a remoting request. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { afterEach, test } from "node:test";
import { type RunningBroker, startBroker } from "../../../src/broker/broker.ts";
import type { Call, Operation } from "../../../src/broker/call.ts";
import type { Operations } from "../../../src/broker/operations.ts";
import type { SendResult } from "../../../src/broker/send/send_message.ts";
import { decodeHeartbeat } from "../../../src/protocol/bodies/heartbeat.ts";
import { ALL_QUEUES, PopInitMode } from "../../../src/protocol/headers/pop.ts";
import { decodeSendV2 } from "../../../src/protocol/headers/send.ts";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { PullSysFlag, SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { CURRENT_VERSION } from "../../../src/protocol/version.ts";
import { bodyOf, recordsIn, sendRequest } from "../../harness/requests.ts";
import { memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";

const connection = new MemoryConnection();
const QUEUE = { consumerGroup: "G", topic: "T", queueId: 0 };
const PULL = {
  ...QUEUE,
  queueOffset: 0,
  maxMsgNums: 32,
  sysFlag: PullSysFlag.SUBSCRIPTION | PullSysFlag.SUSPEND,
  commitOffset: 0,
  suspendTimeoutMillis: 60_000,
  subscription: "*",
  subVersion: 0,
  expressionType: "TAG",
};
const POP = {
  ...QUEUE,
  queueId: ALL_QUEUES,
  maxMsgNums: 1,
  invisibleTime: 600_000,
  pollTime: 60_000,
  bornTime: 0,
  initMode: PopInitMode.MIN,
  expType: "TAG",
  exp: "*",
  order: false,
  attemptId: undefined,
};
const ACK = { ...QUEUE, offset: 0, extraInfo: "" };
const DEAD_LETTER = {
  group: "G",
  offset: 0,
  delayLevel: -1,
  originMsgId: undefined,
  originTopic: "T",
  unitMode: false,
  maxReconsumeTimes: undefined,
};
const RECALL = { topic: "T", producerGroup: "pg", recallHandle: "" };
const COMMIT = {
  topic: "T",
  producerGroup: "pg",
  tranStateTableOffset: 0,
  commitLogOffset: 0,
  commitOrRollback: SysFlag.TRANSACTION_COMMIT,
  fromTransactionCheck: false,
  msgId: undefined,
  transactionId: undefined,
};

let broker: RunningBroker;
let operations: Operations;

afterEach(() => broker.stop());

async function start(...pairs: string[]): Promise<void> {
  const { settings, live, blackList } = memoryBrokerConfig(["recallMessageEnable=true", ...pairs]);
  const listen = () => Promise.resolve({ port: 10911, close: () => Promise.resolve() });
  broker = await startBroker({
    settings: () => settings,
    config: live,
    configBlackList: blackList,
    files: new MemoryFiles(),
    listen,
    replicationNetwork: { listen, connect: () => Promise.reject(new Error("no network")) },
    servers: [(given) => (operations = given, listen())],
  });
}

/** Only `call.fail` rejects the promise; an operation that throws fails the test. */
function run<Input, Result>(operation: Operation<Input, Result>, input: Input): Promise<Result> {
  const { promise, resolve, reject } = Promise.withResolvers<Result>();
  operation(input, { connection, answer: resolve, fail: reject, release() {} });
  return promise;
}

function send(body: string, properties: Record<string, string> = {}): Promise<SendResult> {
  return run(
    (message, call: Call<SendResult>) => operations.send(message, Buffer.from(body), CURRENT_VERSION, call),
    decodeSendV2(sendRequest({ topic: "T", properties }).fields),
  );
}

function bodiesOf({ code, records }: { code: number; records: readonly Uint8Array[] }): string[] {
  return recordsIn({ code, body: records }).map(bodyOf);
}

function physicalOffsetOf({ msgId }: SendResult): number {
  return parseOffsetMessageId(msgId)!.physicalOffset;
}

test("a send wakes a held pull, which commits its offset once", async () => {
  await start();
  await send("a");
  await run(operations.pull, PULL);
  const sysFlag = PULL.sysFlag | PullSysFlag.COMMIT_OFFSET;
  const held = run(operations.pull, Object.freeze({ ...PULL, sysFlag, queueOffset: 1, commitOffset: 1 }));
  assert.equal(operations.offsets.query("G", "T", 0), 1);
  operations.offsets.commit("G", "T", 0, 0);
  const { outcome, queueId, queueOffset } = await send("b");
  assert.deepEqual([outcome, queueId, queueOffset], ["STORED", 0, 1]);
  const pulled = await held;
  assert.deepEqual([bodiesOf(pulled), pulled.nextBeginOffset], [["b"], 2]);
  assert.equal(operations.offsets.query("G", "T", 0), 0);
});

test("ack and batchAck advance the offset of an ordered pop", async () => {
  await start();
  await send("a");
  await send("b");
  await run(operations.pull, { ...PULL, queueOffset: 1 });
  const popped = await run(operations.pop, { ...POP, order: true, maxMsgNums: 2 });
  assert.deepEqual(bodiesOf(popped), ["a", "b"]);
  const { popTime: popTimeMs, invisibleTime: invisibleMs, reviveQid: reviveQueueId } = popped;
  await run(operations.ack, {
    ...ACK,
    extraInfo: `0 ${popTimeMs} ${invisibleMs} ${reviveQueueId} 0 broker-a 0 0`,
  });
  await operations.store.flush();
  assert.equal(operations.offsets.query("G", "T", 0), 1);
  const batch = { ...QUEUE, group: "G", retry: "0", startOffset: 0, popTimeMs, invisibleMs, reviveQueueId };
  await run(operations.batchAck, { brokerName: "broker-a", acks: [{ ...batch, offsets: [1] }] });
  await operations.store.flush();
  assert.equal(operations.offsets.query("G", "T", 0), 2);
});

test("changeInvisibleTime returns the parts of a new receipt", async () => {
  await start();
  await send("a");
  const { popTime, invisibleTime, reviveQid } = await run(operations.pop, POP);
  const extraInfo = `0 ${popTime} ${invisibleTime} ${reviveQid} 0 broker-a 0 0`;
  const changed = await run(operations.changeInvisibleTime, { ...ACK, extraInfo, invisibleTime: 90_000 });
  assert.deepEqual([changed.popTime, changed.reviveQid], [popTime, reviveQid]);
  assert.ok(changed.invisibleTime >= 90_000);
});

test("sendBack stores a dead letter", async () => {
  await start();
  const offset = physicalOffsetOf(await send("a"));
  await run(operations.pull, PULL);
  await run(operations.sendBack, { ...DEAD_LETTER, offset });
  assert.deepEqual(bodiesOf(await run(operations.pull, { ...PULL, topic: "%DLQ%G" })), ["a"]);
});

test("recall accepts the handle that send returned", async () => {
  await start();
  const { recallHandle } = await send("a", { UNIQ_KEY: "KEY", TIMER_DELAY_SEC: "3600" });
  assert.deepEqual(await run(operations.recall, { ...RECALL, recallHandle: recallHandle! }), {
    msgId: "KEY",
  });
});

test("endTransaction makes a half message visible", async () => {
  await start();
  const half = await send("a", { TRAN_MSG: "true", PGROUP: "pg" });
  assert.deepEqual(bodiesOf(await run(operations.pull, { ...PULL, suspendTimeoutMillis: 0 })), []);
  await run(operations.endTransaction, { ...COMMIT, commitLogOffset: physicalOffsetOf(half) });
  assert.deepEqual(bodiesOf(await run(operations.pull, PULL)), ["a"]);
});

test("heartbeat registers the subscription that pulls use", async () => {
  await start();
  await send("a");
  const query = { ...PULL, sysFlag: PullSysFlag.SUSPEND };
  await assert.rejects(run(operations.pull, query), { code: ResponseCode.SUBSCRIPTION_NOT_EXIST });
  const consumerDataSet = [{ groupName: "G", subscriptionDataSet: [{ topic: "T", subString: "*" }] }];
  const heartbeat = decodeHeartbeat(Buffer.from(JSON.stringify({ clientID: "c", consumerDataSet })), 1);
  operations.heartbeat({ connection, clientId: "c", language: "JAVA", version: CURRENT_VERSION }, heartbeat);
  assert.deepEqual(bodiesOf(await run(operations.pull, query)), ["a"]);
});

test("route rejects without a name server", async () => {
  await start();
  await assert.rejects(operations.route("T"), /no name server/);
});

test("errors arrive by call.fail", async () => {
  await start();
  const noTopic = { code: ResponseCode.TOPIC_NOT_EXIST };
  await assert.rejects(send(""), /no body/);
  await assert.rejects(run(operations.sendBack, DEAD_LETTER), /look message by offset failed/);
  await assert.rejects(run(operations.endTransaction, COMMIT), /Find prepared transaction message failed/);
  await assert.rejects(run(operations.recall, RECALL), noTopic);
  await assert.rejects(run(operations.pull, PULL), noTopic);
  await assert.rejects(run(operations.pop, POP), noTopic);
  await assert.rejects(run(operations.ack, ACK), noTopic);
  await assert.rejects(run(operations.changeInvisibleTime, { ...ACK, invisibleTime: 1 }), noTopic);
});

test("without the required replicas only a send that does not wait is stored", async () => {
  await start(
    "brokerRole=SYNC_MASTER",
    "enableSlaveActingMaster=true",
    "totalReplicas=2",
    "inSyncReplicas=2",
  );
  await assert.rejects(send("a"), /in-sync replicas not enough/);
  const sent = await send("b", { WAIT: "false" });
  assert.deepEqual(bodiesOf(await run(operations.pull, PULL)), ["b"]);
  const back = { ...DEAD_LETTER, offset: physicalOffsetOf(sent) };
  await assert.rejects(run(operations.sendBack, back), /in-sync replicas not enough/);
});

for (const mayAct of [false, true]) {
  test(`a slave that is not acting rejects every write (enableSlaveActingMaster=${mayAct})`, async () => {
    await start(
      "brokerRole=SLAVE",
      "brokerId=1",
      `enableSlaveActingMaster=${mayAct}`,
      `enableRemoteEscape=${mayAct}`,
    );
    const unavailable = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: /only its master/ };
    await assert.rejects(send("a"), unavailable);
    await assert.rejects(run(operations.sendBack, DEAD_LETTER), unavailable);
    await assert.rejects(run(operations.pop, POP), unavailable);
    await assert.rejects(run(operations.ack, ACK), unavailable);
    await assert.rejects(run(operations.batchAck, { brokerName: "broker-a", acks: [] }), unavailable);
    await assert.rejects(run(operations.changeInvisibleTime, { ...ACK, invisibleTime: 1 }), unavailable);
    const masterOnly = { code: ResponseCode.SLAVE_NOT_AVAILABLE, remark: /only its master serves/ };
    await assert.rejects(run(operations.recall, RECALL), masterOnly);
    await assert.rejects(run(operations.endTransaction, COMMIT), masterOnly);
  });
}
