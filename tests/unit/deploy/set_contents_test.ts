// SPDX-License-Identifier: Apache-2.0
/** What keeps `rmq cluster remove` from taking a set away. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { contentsOf } from "../../../src/admin/brokers/set_contents.ts";
import { consumeStatsListPieces } from "../../../src/protocol/bodies/consume_stats.ts";
import { encodeTopicStats } from "../../../src/protocol/bodies/topic_stats.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { json } from "./model_servers.ts";
import { scriptedCluster } from "./scripted_cluster.ts";

const [READ_ONLY, WRITABLE] = [4, 6];
const MASTER = "b:10921";
const SETS = {
  "broker-a": { 0: "a:10911" },
  "broker-b": { 0: MASTER },
  "broker-c": { 0: "c:10931" },
  "broker-d": { 1: "d:10941" },
};

/** What broker-b has. */
interface Contents {
  readonly perm?: number;
  readonly config?: string;
  /** The groups that read each topic on the other sets. */
  readonly groupsElsewhere?: string[];
  /** By group, the lag in each queue of each topic. */
  readonly lags?: Record<string, number[][]>;
  readonly runtime?: Record<string, string>;
  /** By topic, the number of messages in each queue. Undefined for a topic that has just been deleted. */
  readonly topics?: Record<string, number[] | undefined>;
}

const queueOf = (queueId: number) => ({ topic: "orders", brokerName: "broker-b", queueId });

function consumeStatsOf(lags: Record<string, number[][]>) {
  const positionOf = (lag: number) => ({
    brokerOffset: 7 + lag,
    consumerOffset: 7,
    pullOffset: 7,
    lastTimestamp: 0,
  });
  const groups = Object.entries(lags).map(([group, byTopic]) =>
    [
      group,
      byTopic.map((queues) => ({
        consumeTps: 0,
        offsetTable: queues.map((lag, id) => [queueOf(id), positionOf(lag)] as const),
      })),
    ] as const
  );
  const pieces = consumeStatsListPieces({ brokerAddr: MASTER, groups, totalDiff: 0, totalInflightDiff: 0 });
  return { body: new TextEncoder().encode([...pieces].join("")) };
}

function topicStatsOf(counts: number[] | undefined) {
  if (counts === undefined) return { code: ResponseCode.TOPIC_NOT_EXIST };
  const offsetTable = counts.map((count, id) =>
    [queueOf(id), { minOffset: 7, maxOffset: 7 + count, lastUpdateTimestamp: 0 }] as const
  );
  return { body: encodeTopicStats({ offsetTable, topicPutTps: 0 }) };
}

function missed(
  { perm = READ_ONLY, lags = {}, runtime = {}, topics = {}, config = "", groupsElsewhere = [] }: Contents,
  set = "broker-b",
) {
  const topicsAt: Record<string, string[]> = {
    "a:10911": ["orders", "ledger"],
    [MASTER]: Object.keys(topics),
    "c:10931": ["bills"],
  };
  const cluster = scriptedCluster(SETS, (address, { code, fields }) => {
    if (code === RequestCode.GET_ROUTEINFO_BY_TOPIC) {
      return json({
        queueDatas: [{ brokerName: "broker-a", perm: READ_ONLY }, { brokerName: "broker-b", perm }],
        brokerDatas: [],
        topicQueueMappingByBroker: fields!.topic === "ledger"
          ? { "broker-a": { currIdMap: { 0: 0 } }, "broker-b": { currIdMap: { 1: 0, 2: 1 } } }
          : undefined,
      });
    }
    if (code === RequestCode.GET_ALL_TOPIC_CONFIG) {
      return json({
        topicConfigTable: Object.fromEntries(
          topicsAt[address].map((topicName) => [topicName, { topicName }]),
        ),
      });
    }
    if (code === RequestCode.QUERY_TOPIC_CONSUME_BY_WHO) {
      return json({ groupList: address === MASTER ? ["billing"] : groupsElsewhere });
    }
    if (code === RequestCode.GET_BROKER_RUNTIME_INFO && address !== MASTER) {
      return json({ table: { grpcAddress: "a:8081" } });
    }
    assert.equal(address, MASTER);
    if (code === RequestCode.GET_BROKER_CONFIG) return { body: new TextEncoder().encode(config) };
    if (code === RequestCode.GET_TOPIC_EXTRAS) {
      return json({ topics: [{ topic: "%DLQ%resent", settled: 2 }] });
    }
    if (code === RequestCode.GET_BROKER_CONSUME_STATS) return consumeStatsOf(lags);
    if (code === RequestCode.GET_BROKER_RUNTIME_INFO) return json({ table: runtime });
    return code === RequestCode.GET_TOPIC_STATS_INFO ? topicStatsOf(topics[fields!.topic]) : undefined;
  });
  return contentsOf(cluster, set);
}

test("a set can go once it is drained and empty, and has a master that says so", async () => {
  assert.deepEqual(await missed({}), []);
  assert.deepEqual(await missed({ perm: WRITABLE }), [
    "producers are still routed to it; run `rmq broker drain broker-b`",
  ]);
  assert.deepEqual(await missed({}, "broker-d"), ["it has no master, so its messages are unknown"]);
});

test("the backlog of each group of users counts, over all topics and queues", async () => {
  const lags = { billing: [[1, 2], [0, 4]], done: [[0, 0]], slow: [[1]], TOOLS_CONSUMER: [[5]] };
  assert.deepEqual(await missed({ lags }), [
    "the group billing has not consumed 7 messages",
    "the group slow has not consumed 1 messages",
  ]);
});

test("delayed messages, timers and open transactions count", async () => {
  const idle = {
    scheduleMessageOffset_1: "9,9",
    timerCongestNum: "0",
    timerOffsetBehind: "0",
    openTransactionCount: "0",
    other: "1,5",
  };
  assert.deepEqual(await missed({ runtime: idle }), []);
  const waiting = {
    scheduleMessageOffset_2: "10,11",
    scheduleMessageOffset_18: "5,7",
    timerCongestNum: "40",
    timerOffsetBehind: "800",
  };
  assert.deepEqual(await missed({ runtime: { ...idle, ...waiting } }), ["843 messages wait for their time"]);
  assert.deepEqual(await missed({ runtime: { openTransactionCount: "2" } }), ["2 transactions are open"]);
});

test("dead letters count, and so does a topic of users that no other set has", async () => {
  const harmless = ["orders", "bills", "TBW102", "%RETRY%billing", "broker-b"];
  const topics = {
    ...Object.fromEntries(harmless.map((topic) => [topic, [3]])),
    "%DLQ%resent": [2],
    "%DLQ%expired": [0, 0],
    "%DLQ%deleted": undefined,
    "%DLQ%billing": [0, 1],
    "refunds": [0],
  };
  assert.deepEqual(await missed({ topics }), [
    "%DLQ%billing has dead letters",
    "no other set has the topic refunds",
  ]);
});

test("abandoned transactions, tiered storage and the only port of a protocol count", async () => {
  const runtime = {
    abandonedTransactionCount: "5",
    tieredStorage: "up",
    tieredStoredBytes: "9",
    grpcAddress: "b:8081",
    amqpAddress: "b:5672",
  };
  assert.deepEqual(await missed({ runtime, config: "tieredStoreUrl=/mnt/old" }), [
    "5 abandoned transactions wait for a decision",
    "no other set can read its messages in tiered storage",
    "no other set has a port for AMQP",
  ]);
});

test("a group that has read a topic only on other sets counts", async () => {
  assert.deepEqual(await missed({ topics: { orders: [3] }, groupsElsewhere: ["billing", "audit"] }), [
    "the group audit has not read 3 messages of the topic orders",
  ]);
});

test("the queues of a static topic that the set leads count, even without messages", async () => {
  assert.deepEqual(await missed({ topics: { ledger: [0, 0] } }), [
    "it leads 2 queues of the static topic ledger",
  ]);
});
