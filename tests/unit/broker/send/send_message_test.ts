// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { encodeBatch } from "../../../../src/protocol/batch_body.ts";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { parseOffsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { encodeProperties, parseProperties } from "../../../../src/protocol/message/properties.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Version } from "../../../../src/protocol/version.ts";
import type { Response } from "../../../../src/remoting/command.ts";
import { BrokerParts } from "../../../harness/broker_parts.ts";
import { bodyOf, propertiesOf, sendRequest } from "../../../harness/requests.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";

let broker: BrokerParts;

async function start(...pairs: string[]): Promise<BrokerParts> {
  await broker?.close();
  return broker = await BrokerParts.open({ pairs });
}

/** Asserts that a send is rejected with the common response fields, and that the log did not grow. */
async function refused(answer: Promise<Response>, code: number, remark?: RegExp): Promise<Response> {
  const endBefore = broker.store.maxPhysicalOffset;
  const response = await answer;
  assert.equal(response.code, code, response.remark);
  if (remark !== undefined) assert.match(response.remark!, remark);
  assert.deepEqual(response.fields, { MSG_REGION: "DefaultRegion", TRACE_ON: "true" });
  assert.equal(broker.store.maxPhysicalOffset, endBefore);
  return response;
}

function batchOf(
  ...parts: { body: string; properties?: Record<string, string>; flag?: number }[]
): Uint8Array {
  return encodeBatch(parts.map(({ body, properties = {}, flag = 0 }) => ({
    flag,
    body: new TextEncoder().encode(body),
    properties: encodeProperties(Object.entries(properties)),
  })));
}

beforeEach(async () => void await start());
afterEach(async () => await broker.close());

describe("SEND_MESSAGE", () => {
  test("stores the message and returns its id, queue and offset", async () => {
    broker.createTopic("T", 4);
    const sent = await broker.send({
      topic: "T",
      properties: { TAGS: "a", UNIQ_KEY: "0A0B", colour: "red" },
      header: { queueId: "2", flag: "7", sysFlag: "1", bornTimestamp: "1600000000001" },
    });
    const record = await broker.last("T", 2);
    assert.equal(sent.code, ResponseCode.SUCCESS);
    assert.equal(sent.remark, undefined);
    const { msgId, ...fields } = sent.fields!;
    assert.deepEqual(fields, {
      MSG_REGION: "DefaultRegion",
      TRACE_ON: "true",
      queueId: "2",
      queueOffset: "0",
      transactionId: "0A0B",
    });
    assert.deepEqual(parseOffsetMessageId(msgId), {
      ip: Uint8Array.of(10, 1, 2, 3),
      port: 10911,
      physicalOffset: record.physicalOffset,
    });
    assert.equal(bodyOf(record), "hello");
    assert.equal(record.flag, 7);
    assert.equal(record.sysFlag, 1);
    assert.equal(record.bornTimestampMs, 1600000000001);
    assert.equal(record.reconsumeTimes, 0);
    assert.equal(record.bornHost.port, broker.connection.remote.port);
    assert.deepEqual(propertiesOf(record), {
      TAGS: "a",
      UNIQ_KEY: "0A0B",
      colour: "red",
      MSG_REGION: "DefaultRegion",
      TRACE_ON: "true",
      CLUSTER: "DefaultCluster",
    });
  });

  test("takes the long names of version 1 and the letters of version 2", async () => {
    broker.createTopic("T");
    for (const code of [RequestCode.SEND_MESSAGE, RequestCode.SEND_MESSAGE_V2]) {
      const sent = await broker.send({ topic: "T", code, properties: { k: String(code) } });
      assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
      assert.equal(propertiesOf(await broker.last("T")).k, String(code));
    }
    assert.equal(broker.store.maxOffset("T", 0), 2);
  });

  test("optional fields may be left out", async () => {
    broker.createTopic("T");
    const header = {
      properties: undefined,
      reconsumeTimes: undefined,
      unitMode: undefined,
      batch: undefined,
      maxReconsumeTimes: undefined,
    };
    for (const code of [RequestCode.SEND_MESSAGE, RequestCode.SEND_MESSAGE_V2]) {
      assert.equal((await broker.send({ topic: "T", code, header })).code, ResponseCode.SUCCESS);
    }
  });

  test("region and tracing are the broker's, whatever the message says", async () => {
    await start("regionId=there", "traceOn=false");
    broker.createTopic("T");
    const properties = { MSG_REGION: "here", TRACE_ON: "maybe", CLUSTER: "mine", k: "v" };
    const sent = await broker.send({ topic: "T", properties });
    assert.equal(sent.fields!.MSG_REGION, "there");
    assert.equal(sent.fields!.TRACE_ON, "false");
    const record = await broker.last("T");
    const { UNIQ_KEY: _, ...stored } = propertiesOf(record);
    assert.deepEqual(stored, { k: "v", MSG_REGION: "there", TRACE_ON: "false", CLUSTER: "DefaultCluster" });
    for (const name of ["MSG_REGION", "TRACE_ON", "CLUSTER"]) {
      assert.equal(record.properties.split(`${name}\x01`).length, 2, `${name} stands there once`);
    }
  });

  test("a message without unique key gets one, by which it can be found", async () => {
    broker.createTopic("T");
    const sent = await broker.send({ topic: "T" });
    const key = propertiesOf(await broker.last("T")).UNIQ_KEY;
    assert.match(key, /^[0-9A-F]{32}$/);
    assert.equal(sent.fields!.transactionId, key);
    assert.equal(broker.store.queryByKey("T", key, 1, 0, Number.MAX_SAFE_INTEGER).records.length, 1);
  });

  test("a POP_CK property from the producer is removed", async () => {
    broker.createTopic("T");
    const properties = "POP_CK\x011 2 3\x02k\x01v\x02POP_CK\x014 5 6";
    await broker.send({ topic: "T", header: { properties } });
    const record = await broker.last("T");
    assert.doesNotMatch(record.properties, /POP_CK/);
    assert.equal(propertiesOf(record).k, "v");
  });

  test("properties that end without a separator are kept apart from those that are added", async () => {
    broker.createTopic("T");
    await broker.send({ topic: "T", header: { properties: "k\x01v" } });
    assert.equal(propertiesOf(await broker.last("T")).k, "v");
  });

  test("messages of a connection get consecutive offsets in the order in which they came", async () => {
    broker.createTopic("T");
    const sent = await Promise.all(
      Array.from({ length: 50 }, (_, i) => broker.send({ topic: "T", body: `${i}` })),
    );
    assert.deepEqual(
      sent.map((answer) => answer.fields!.queueOffset),
      Array.from({ length: 50 }, (_, i) => `${i}`),
    );
    assert.deepEqual(await broker.bodies("T"), Array.from({ length: 50 }, (_, i) => `${i}`));
  });

  test("a one-way message is stored without a response", async () => {
    broker.createTopic("T");
    const request = broker.connection.tell(broker.dispatch, sendRequest({ topic: "T" }));
    assert.deepEqual(await broker.bodies("T"), ["hello"]);
    assert.equal(request.isAnswered, true);
    assert.equal(broker.connection.responses.length, 0);
  });

  test("a negative queueId means any writable queue", async () => {
    broker.createTopic("T", 4);
    const used = new Set<string>();
    for (let i = 0; i < 60; i++) {
      const sent = await broker.send({ topic: "T", header: { queueId: "-1" } });
      used.add(sent.fields!.queueId);
      assert.equal(broker.store.maxOffset("T", Number(sent.fields!.queueId)) > 0, true);
    }
    assert.deepEqual([...used].sort(), ["0", "1", "2", "3"]);
  });

  test("without any writable queue a negative queueId is rejected, so that the client tries another broker", async () => {
    broker.topics.update({ ...topicOf("T"), readQueueNums: 2, writeQueueNums: 0 });
    await refused(
      broker.send({ topic: "T", header: { queueId: "-1" } }),
      ResponseCode.SYSTEM_ERROR,
      /T has no write queues/,
    );
  });

  test("a queue that is only read, or only written, may be sent to", async () => {
    broker.topics.update({ ...topicOf("T"), readQueueNums: 2, writeQueueNums: 4 });
    assert.equal((await broker.send({ topic: "T", header: { queueId: "3" } })).code, ResponseCode.SUCCESS);
    broker.topics.update({ ...topicOf("T"), readQueueNums: 8, writeQueueNums: 4 });
    assert.equal((await broker.send({ topic: "T", header: { queueId: "7" } })).code, ResponseCode.SUCCESS);
    await refused(
      broker.send({ topic: "T", header: { queueId: "8" } }),
      ResponseCode.INVALID_PARAMETER,
      /queueId\[8\] is illegal/,
    );
    await refused(
      broker.send({ topic: "T", header: { queueId: "2147483647" } }),
      ResponseCode.INVALID_PARAMETER,
    );
  });

  test("the topic's own permission is ignored", async () => {
    broker.createTopic("ReadOnly", 1, Perm.READ);
    assert.equal((await broker.send({ topic: "ReadOnly" })).code, ResponseCode.SUCCESS);
  });

  test("counts stored messages, and does not count producer errors as failures", async () => {
    broker.createTopic("T");
    await broker.send({ topic: "T" });
    await broker.send({ topic: "T", header: { queueId: "9" } });
    await broker.send({ topic: "T", properties: { DELAY: "x" } });
    assert.equal(broker.statistics.put.messages, 1);
    assert.equal(broker.statistics.putFailedTimes, 0);
  });
});

function topicOf(topic: string) {
  broker.createTopic(topic);
  return broker.topics.get(topic)!;
}

describe("a send is rejected for", () => {
  test("a field that is missing or not numeric: SYSTEM_ERROR that names it", async () => {
    broker.createTopic("T");
    const names = {
      producerGroup: "a",
      topic: "b",
      defaultTopic: "c",
      defaultTopicQueueNums: "d",
      queueId: "e",
      sysFlag: "f",
      bornTimestamp: "g",
      flag: "h",
    };
    for (const [long, letter] of Object.entries(names)) {
      for (const [code, name] of [[RequestCode.SEND_MESSAGE, long], [RequestCode.SEND_MESSAGE_V2, letter]]) {
        const answer = await broker.send({ topic: "T", code: code as number, header: { [long]: undefined } });
        assert.equal(answer.code, ResponseCode.SYSTEM_ERROR);
        assert.match(answer.remark!, new RegExp(`<${name}>`));
      }
    }
    for (
      const long of ["queueId", "sysFlag", "bornTimestamp", "flag", "reconsumeTimes", "maxReconsumeTimes"]
    ) {
      for (const value of ["", "x", "1.5", "1e3", " 1", "0x10", "99999999999999999999", "１"]) {
        const answer = await broker.send({ topic: "T", header: { [long]: value } });
        assert.equal(answer.code, ResponseCode.SYSTEM_ERROR, `${long}=${value}`);
      }
    }
    assert.equal(broker.store.maxPhysicalOffset, 0);
  });

  test("no body: SYSTEM_ERROR, before any other check", async () => {
    await refused(broker.send({ topic: "no such topic", body: null }), ResponseCode.SYSTEM_ERROR, /no body/);
    await refused(
      broker.send({ topic: "no such topic", body: null, code: RequestCode.SEND_BATCH_MESSAGE }),
      ResponseCode.SYSTEM_ERROR,
      /no body/,
    );
  });

  test("a start time in the future: SYSTEM_ERROR", async () => {
    broker.createTopic("T");
    broker.settings = { ...broker.settings, acceptSendsFromMs: broker.clock.nowMs() + 1000 };
    await refused(
      broker.send({ topic: "T" }),
      ResponseCode.SYSTEM_ERROR,
      /does not accept messages before 2023-11-14T22:13:21.000Z/,
    );
    broker.clock.advance(1000);
    assert.equal((await broker.send({ topic: "T" })).code, ResponseCode.SUCCESS);
  });

  test("a read-only broker: NO_PERMISSION, and no topic is created", async () => {
    broker.settings = { ...broker.settings, brokerPermission: Perm.READ };
    broker.createTopic("T");
    await refused(broker.send({ topic: "T" }), ResponseCode.NO_PERMISSION, /is not writable/);
    await refused(broker.send({ topic: "New" }), ResponseCode.NO_PERMISSION);
    await refused(
      broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body: batchOf({ body: "a" }) }),
      ResponseCode.NO_PERMISSION,
    );
    assert.equal(broker.topics.get("New"), undefined);
  });

  test("an invalid topic name: INVALID_PARAMETER", async () => {
    const names = [
      "",
      " ",
      "a b",
      "a/b",
      "../x",
      "a\u0000b",
      "日本",
      "a".repeat(128),
      `%RETRY%${"g".repeat(249)}`,
    ];
    for (const topic of names) {
      await refused(broker.send({ topic }), ResponseCode.INVALID_PARAMETER, /^The specified topic/);
    }
    assert.equal(broker.topics.get("a b"), undefined);
  });

  test("an internal topic: NO_PERMISSION", async () => {
    const names = [
      "SCHEDULE_TOPIC_XXXX",
      "RMQ_SYS_TRANS_HALF_TOPIC",
      "RMQ_SYS_TRANS_OP_HALF_TOPIC",
      "TRANS_CHECK_MAX_TIME_TOPIC",
      "SELF_TEST_TOPIC",
      "OFFSET_MOVED_EVENT",
    ];
    for (const topic of names) {
      await refused(broker.send({ topic }), ResponseCode.NO_PERMISSION, /is forbidden/);
    }
    for (const topic of ["TBW102", "BenchmarkTest"]) {
      assert.equal((await broker.send({ topic })).code, ResponseCode.SUCCESS, topic);
    }
  });

  test("the timer topic, except for a rolled message whose real topic is open to producers", async () => {
    const topic = "rmq_sys_wheel_timer";
    broker.createTopic("T", 2);
    const due = { TIMER_OUT_MS: String(broker.clock.nowMs() + 5000) };
    const waiting = { REAL_TOPIC: "T", REAL_QID: "1", ...due };
    assert.equal((await broker.send({ topic, properties: waiting })).code, ResponseCode.SUCCESS);
    const others: Record<string, string>[] = [
      {},
      { ...waiting, REAL_TOPIC: "RMQ_SYS_TRANS_OP_HALF_TOPIC", REAL_QID: "0" },
      { ...waiting, REAL_TOPIC: topic, REAL_QID: "0" },
      { ...waiting, REAL_TOPIC: "Unknown" },
      { ...waiting, REAL_QID: "2" },
      { ...waiting, REAL_QID: "-1" },
      { ...waiting, TIMER_OUT_MS: "soon" },
      { ...waiting, DELAY: "1" },
      { ...waiting, TRAN_MSG: "true", PGROUP: "pg" },
    ];
    for (const properties of others) {
      await refused(broker.send({ topic, properties }), ResponseCode.NO_PERMISSION, /is forbidden/);
    }
    await refused(
      broker.send({ topic, code: RequestCode.SEND_BATCH_MESSAGE }),
      ResponseCode.NO_PERMISSION,
      /is forbidden/,
    );
  });

  test("a missing topic that is not created automatically: TOPIC_NOT_EXIST", async () => {
    await refused(
      broker.send({ topic: "T", header: { defaultTopic: "nothing" } }),
      ResponseCode.TOPIC_NOT_EXIST,
      /^topic\[T\] not exist/,
    );
    await start("autoCreateTopicEnable=false");
    await refused(broker.send({ topic: "T" }), ResponseCode.TOPIC_NOT_EXIST);
    assert.equal(broker.topics.get("T"), undefined);
  });

  test("a body or properties that are too long: MESSAGE_ILLEGAL that names the limit", async () => {
    await start("maxMessageSize=1000");
    broker.createTopic("T");
    await refused(broker.send({ topic: "T", body: "x".repeat(1001) }), ResponseCode.MESSAGE_ILLEGAL, /1000/);
    await refused(
      broker.send({ topic: "T", properties: { k: "x".repeat(40_000) } }),
      ResponseCode.MESSAGE_ILLEGAL,
      /32767/,
    );
    assert.equal((await broker.send({ topic: "T", body: "x".repeat(1000) })).code, ResponseCode.SUCCESS);
  });

  test("a delay that is not a number: MESSAGE_ILLEGAL, rather than delivered at once", async () => {
    broker.createTopic("T");
    for (const DELAY of ["x", "1.5", " 1", "2147483648", "99999999999"]) {
      await refused(
        broker.send({ topic: "T", properties: { DELAY } }),
        ResponseCode.MESSAGE_ILLEGAL,
        /DELAY/,
      );
    }
  });

  test("a closed store: SERVICE_NOT_AVAILABLE with the reason", async () => {
    broker.createTopic("T");
    const { store } = broker;
    await store.close();
    await refused(broker.send({ topic: "T" }), ResponseCode.SERVICE_NOT_AVAILABLE, /shut down/);
    await refused(
      broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body: batchOf({ body: "a" }) }),
      ResponseCode.SERVICE_NOT_AVAILABLE,
    );
  });

  test("a disk that rejects the write: SERVICE_NOT_AVAILABLE, also for waiting sends", async () => {
    broker.createTopic("T");
    broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
    const answers = await Promise.all(["a", "b", "c"].map((body) => broker.send({ topic: "T", body })));
    for (const answer of answers) {
      assert.equal(answer.code, ResponseCode.SERVICE_NOT_AVAILABLE);
      assert.match(answer.remark!, /full/);
      assert.deepEqual(answer.fields, { MSG_REGION: "DefaultRegion", TRACE_ON: "true" });
    }
    assert.equal(broker.statistics.putFailedTimes, 3);
    assert.deepEqual(await broker.bodies("T"), []);
    broker.clock.advance(2000);
    assert.equal((await broker.send({ topic: "T", body: "d" })).fields!.queueOffset, "0");
    assert.deepEqual(await broker.bodies("T"), ["d"]);
  });
});

describe("topics created by a send", () => {
  test("have as many queues as the client wants, at most those of the template, and its permission", async () => {
    await broker.send({ topic: "Few", header: { defaultTopicQueueNums: "3" } });
    await broker.send({ topic: "Many", header: { defaultTopicQueueNums: "100" } });
    const shape = (topic: string) => {
      const { readQueueNums, writeQueueNums, perm, topicSysFlag, order } = broker.topics.get(topic)!;
      return { readQueueNums, writeQueueNums, perm, topicSysFlag, order };
    };
    assert.deepEqual(shape("Few"), {
      readQueueNums: 3,
      writeQueueNums: 3,
      perm: Perm.READ | Perm.WRITE,
      topicSysFlag: 0,
      order: false,
    });
    assert.deepEqual(shape("Many"), {
      readQueueNums: 8,
      writeQueueNums: 8,
      perm: Perm.READ | Perm.WRITE,
      topicSysFlag: 0,
      order: false,
    });
  });

  test("take any topic with the inherit permission as a template", async () => {
    for (const defaultTopic of ["DefaultCluster", "broker-a"]) {
      const sent = await broker.send({ topic: `By-${defaultTopic}`, header: { defaultTopic } });
      assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
    }
    broker.createTopic("Plain");
    await refused(
      broker.send({ topic: "ByPlain", header: { defaultTopic: "Plain" } }),
      ResponseCode.TOPIC_NOT_EXIST,
    );
  });

  test("need at least one queue", async () => {
    for (const defaultTopicQueueNums of ["0", "-1"]) {
      await refused(
        broker.send({ topic: "None", header: { defaultTopicQueueNums } }),
        ResponseCode.TOPIC_NOT_EXIST,
      );
    }
    assert.equal(broker.topics.get("None"), undefined);
  });

  test("note the unit mode", async () => {
    await broker.send({ topic: "Unit", header: { unitMode: "true" } });
    assert.equal(broker.topics.get("Unit")!.topicSysFlag, 1);
    await broker.send({ topic: "%RETRY%unit", header: { unitMode: "true" } });
    assert.equal(broker.topics.get("%RETRY%unit")!.topicSysFlag, 2);
  });

  test("delay the response until registration with the name servers succeeds or fails", async () => {
    let tell = () => {};
    broker.published = () => new Promise((resolve) => tell = resolve);
    let isAnswered = false;
    const answer = broker.send({ topic: "New" }).finally(() => isAnswered = true);
    assert.deepEqual(await broker.bodies("New"), ["hello"]);
    assert.equal(isAnswered, false);
    tell();
    assert.equal((await answer).code, ResponseCode.SUCCESS);
    broker.published = () => Promise.reject(new Error("no name server"));
    assert.equal((await broker.send({ topic: "New2" })).code, ResponseCode.SUCCESS);
  });

  test("are not there when their table can't be written", async () => {
    broker.files.fail({ operation: "create", code: "ENOSPC", path: /topics\.json/ });
    await refused(broker.send({ topic: "New" }), ResponseCode.SYSTEM_ERROR, /topics\.json/);
    assert.equal(broker.topics.get("New"), undefined);
    assert.equal((await broker.send({ topic: "New" })).code, ResponseCode.SUCCESS);
  });
});

describe("a message with a priority", () => {
  const PRIORITY = "_SYS_MSG_PRIORITY_";
  const queueOf = async (properties: Record<string, string>) => {
    const { code, fields } = await broker.send({ topic: "P", properties, header: { queueId: "1" } });
    assert.equal(code, ResponseCode.SUCCESS);
    return Number(fields!.queueId);
  };

  test("goes to the queue of that number, at most the last one", async () => {
    broker.createTopic("P", 4);
    for (const [priority, queueId] of [["0", 0], ["3", 3], ["9", 3], ["+2", 2]] as const) {
      assert.equal(await queueOf({ [PRIORITY]: priority }), queueId);
    }
    assert.equal(parseProperties((await broker.last("P", 3)).properties).get(PRIORITY), "9");
  });

  test("goes where its sender says if it is of another kind or its priority is not a number", async () => {
    broker.createTopic("P", 4);
    assert.equal(await queueOf({ [PRIORITY]: "3", __SHARDINGKEY: "order 7" }), 1);
    assert.equal(parseProperties((await broker.last("P", 1)).properties).has(PRIORITY), false);
    assert.equal(await queueOf({ [PRIORITY]: "high" }), 1);
    assert.equal(parseProperties((await broker.last("P", 1)).properties).get(PRIORITY), "high");
    assert.equal(await queueOf({ [PRIORITY]: "-1" }), 1);
  });
});

describe("unsupported kinds of messages", () => {
  beforeEach(() => broker.createTopic("T"));

  test("half messages without PGROUP or TRAN_MSG", async () => {
    await refused(
      broker.send({ topic: "T", properties: { TRAN_MSG: "true" } }),
      ResponseCode.MESSAGE_ILLEGAL,
      /PGROUP/,
    );
    for (const sysFlag of [4, 8, 12, 5]) {
      await refused(
        broker.send({ topic: "T", header: { sysFlag: String(sysFlag) } }),
        ResponseCode.MESSAGE_ILLEGAL,
      );
    }
  });

  test("a message without a key for a compacted topic: MESSAGE_ILLEGAL", async () => {
    const config = broker.topics.get("T")!;
    const table = broker.topics.table as Map<string, typeof config>;
    table.set("T", { ...config, attributes: new Map([["cleanup.policy", "COMPACTION"]]) });
    const batch = { code: RequestCode.SEND_BATCH_MESSAGE, body: batchOf({ body: "a" }) };
    for (const sending of [{}, { properties: { KEYS: " " } }, { properties: { DELAY: "1" } }, batch]) {
      await refused(broker.send({ topic: "T", ...sending }), ResponseCode.MESSAGE_ILLEGAL, /key is missing/);
    }
    assert.equal((await broker.send({ topic: "T", properties: { KEYS: "k" } })).code, ResponseCode.SUCCESS);
    for (const attribute of [["cleanup.policy", "DELETE"], ["message.type", "FIFO"]] as const) {
      table.set("T", { ...config, attributes: new Map([attribute]) });
      assert.equal((await broker.send({ topic: "T" })).code, ResponseCode.SUCCESS);
    }
  });

  test("a lite topic of an ordinary topic: MESSAGE_ILLEGAL", async () => {
    const { code, remark } = await broker.send({ topic: "T", properties: { __LITE_TOPIC: "child" } });
    assert.equal(code, ResponseCode.MESSAGE_ILLEGAL);
    assert.match(remark!, /does not have message.type=LITE/);
  });

  test("dispatch to several queues and inner batches: MESSAGE_ILLEGAL", async () => {
    const properties = { INNER_MULTI_DISPATCH: "%LMQ%a", INNER_MULTI_QUEUE_OFFSET: "0" };
    await refused(
      broker.send({ topic: "T", properties }),
      ResponseCode.MESSAGE_ILLEGAL,
      /INNER_MULTI_DISPATCH/,
    );
    await start("enableLmq=true", "enableMultiDispatch=true");
    broker.createTopic("T");
    const notLight = { INNER_MULTI_DISPATCH: "T2", DELAY: "1" };
    await refused(
      broker.send({ topic: "T", properties: notLight }),
      ResponseCode.MESSAGE_ILLEGAL,
      /"T2", which is not a light queue/,
    );
    await refused(
      broker.send({ topic: "T", properties: { INNER_NUM: "2" } }),
      ResponseCode.MESSAGE_ILLEGAL,
      /inner batch/,
    );
    for (const sysFlag of [SysFlag.INNER_BATCH, SysFlag.NEED_UNWRAP]) {
      await refused(
        broker.send({ topic: "T", header: { sysFlag: String(sysFlag) } }),
        ResponseCode.MESSAGE_ILLEGAL,
        /inner batch/,
      );
    }
  });

  test("are also rejected inside a batch and in its header", async () => {
    const cases: [Record<string, string>, number][] = [
      [{ TRAN_MSG: "true" }, 13],
      [{ TIMER_DELAY_SEC: "1" }, 13],
      [{ DELAY: "1", TIMER_DELAY_MS: "1" }, 13],
      [{ DELAY: "1" }, 13],
      [{ DELAY: "one" }, 13],
      [{ INNER_MULTI_DISPATCH: "x" }, 13],
      [{ INNER_NUM: "2" }, 13],
    ];
    for (const [properties, code] of cases) {
      const inside = batchOf({ body: "a" }, { body: "b", properties }, { body: "c" });
      await refused(broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body: inside }), code);
      await refused(
        broker.send({
          topic: "T",
          code: RequestCode.SEND_BATCH_MESSAGE,
          body: batchOf({ body: "a" }),
          properties,
        }),
        code,
      );
    }
    for (const sysFlag of ["4", "8", "12"]) {
      await refused(
        broker.send({
          topic: "T",
          code: RequestCode.SEND_BATCH_MESSAGE,
          body: batchOf({ body: "a" }),
          header: { sysFlag },
        }),
        ResponseCode.MESSAGE_ILLEGAL,
      );
    }
  });

  test("a message that was part of a transaction may be tried again by its consumer", async () => {
    const sent = await broker.send({
      topic: "%RETRY%g",
      properties: { TRAN_MSG: "true", DELAY: "3", RETRY_TOPIC: "T" },
      header: { reconsumeTimes: "1", sysFlag: "8" },
    });
    assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
    const record = await broker.last("SCHEDULE_TOPIC_XXXX", 2);
    assert.equal(record.sysFlag & 0xc, 0);
    assert.equal(propertiesOf(record).TRAN_MSG, "true");
  });
});

describe("a delayed message", () => {
  test("waits in the queue of its level; the response names the queue that was asked for", async () => {
    broker.createTopic("T", 4);
    await broker.send({ topic: "T", properties: { DELAY: "3" } });
    const sent = await broker.send({
      topic: "T",
      properties: { DELAY: "3", TAGS: "a" },
      header: { queueId: "2" },
    });
    assert.equal(sent.code, ResponseCode.SUCCESS);
    assert.equal(sent.fields!.queueId, "2");
    assert.equal(sent.fields!.queueOffset, "1");
    assert.equal(broker.store.maxOffset("T", 2), 0);
    const record = await broker.last("SCHEDULE_TOPIC_XXXX", 2);
    const { DELAY, REAL_TOPIC, REAL_QID, TAGS } = propertiesOf(record);
    assert.deepEqual({ DELAY, REAL_TOPIC, REAL_QID, TAGS }, {
      DELAY: "3",
      REAL_TOPIC: "T",
      REAL_QID: "2",
      TAGS: "a",
    });
    assert.equal(
      broker.store.queueEntry("SCHEDULE_TOPIC_XXXX", 2, 1)!.tagsCode,
      record.storeTimestampMs + 10_000,
    );
  });

  test("beyond the last level waits at the last one", async () => {
    broker.createTopic("T");
    for (const DELAY of ["19", "1000", "2147483647"]) {
      assert.equal((await broker.send({ topic: "T", properties: { DELAY } })).code, ResponseCode.SUCCESS);
      assert.equal(propertiesOf(await broker.last("SCHEDULE_TOPIC_XXXX", 17)).DELAY, "18");
    }
  });

  test("at level 0 or below is not delayed", async () => {
    broker.createTopic("T");
    for (const DELAY of ["0", "-1"]) await broker.send({ topic: "T", properties: { DELAY } });
    assert.equal((await broker.bodies("T")).length, 2);
  });

  test("cannot set its own real topic or queue", async () => {
    broker.createTopic("T");
    const properties = { DELAY: "+1", REAL_TOPIC: "RMQ_SYS_TRANS_HALF_TOPIC", REAL_QID: "7" };
    await broker.send({ topic: "T", properties });
    const { REAL_TOPIC, REAL_QID } = propertiesOf(await broker.last("SCHEDULE_TOPIC_XXXX", 0));
    assert.deepEqual([REAL_TOPIC, REAL_QID], ["T", "0"]);
  });

  test("drops its delivery time, because the level takes precedence", async () => {
    broker.createTopic("T");
    const sent = await broker.send({ topic: "T", properties: { DELAY: "1", TIMER_DELIVER_MS: "5" } });
    assert.equal(sent.code, ResponseCode.SUCCESS);
    assert.equal(propertiesOf(await broker.last("SCHEDULE_TOPIC_XXXX", 0)).TIMER_DELIVER_MS, undefined);
  });
});

describe("batches", () => {
  test("are stored whole, with consecutive offsets, and answered with all ids", async () => {
    broker.createTopic("T", 2);
    for (
      const sending of [{ code: RequestCode.SEND_BATCH_MESSAGE }, {
        code: RequestCode.SEND_MESSAGE_V2,
        header: { batch: "true" },
      }, {
        code: RequestCode.SEND_MESSAGE,
        header: { batch: "true" },
      }]
    ) {
      const body = batchOf({ body: "a", flag: 1 }, { body: "b", flag: 2, properties: { TAGS: "x" } }, {
        body: "c",
      });
      const header = { queueId: "1", flag: "9", bornTimestamp: "5", ...sending.header };
      const before = broker.store.maxOffset("T", 1);
      const sent = await broker.send({ topic: "T", body, ...sending, header });
      assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
      assert.equal(sent.fields!.queueId, "1");
      assert.equal(sent.fields!.queueOffset, String(before));
      assert.equal("transactionId" in sent.fields!, false);
      const ids = sent.fields!.msgId.split(",");
      await broker.bodies("T", 1);
      const entries = [0, 1, 2].map((i) => broker.store.queueEntry("T", 1, before + i)!);
      assert.deepEqual(
        ids.map((id) => parseOffsetMessageId(id)!.physicalOffset),
        entries.map((entry) => entry.physicalOffset),
      );
      const records = entries.map((entry) => broker.store.readMessage(entry.physicalOffset)!);
      assert.deepEqual(records.map(bodyOf), ["a", "b", "c"]);
      assert.deepEqual(records.map((record) => record.flag), [1, 2, 0]);
      assert.deepEqual(records.map((record) => record.bornTimestampMs), [5, 5, 5]);
      assert.equal(records[1].properties, "TAGS\x01x\x02");
    }
  });

  test("are rejected for delays, retry topics and malformed bodies", async () => {
    broker.createTopic("T");
    const body = batchOf({ body: "a" });
    await refused(
      broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body, properties: { DELAY: "1" } }),
      ResponseCode.MESSAGE_ILLEGAL,
      /delayed/,
    );
    await refused(
      broker.send({ topic: "%RETRY%g", code: RequestCode.SEND_BATCH_MESSAGE, body }),
      ResponseCode.MESSAGE_ILLEGAL,
      /retry/,
    );
    await refused(
      broker.send({ topic: "%RETRY%" + "g".repeat(130), code: RequestCode.SEND_BATCH_MESSAGE, body }),
      ResponseCode.MESSAGE_ILLEGAL,
    );
    await refused(
      broker.send({ topic: "%DLQ%" + "g".repeat(130), code: RequestCode.SEND_BATCH_MESSAGE, body }),
      ResponseCode.MESSAGE_ILLEGAL,
    );
    await refused(
      broker.send({
        topic: "T",
        code: RequestCode.SEND_BATCH_MESSAGE,
        body: "no batch at all, but some text",
      }),
      ResponseCode.SYSTEM_ERROR,
      /batch/,
    );
    await refused(
      broker.send({
        topic: "T",
        code: RequestCode.SEND_BATCH_MESSAGE,
        body: body.subarray(0, body.length - 1),
      }),
      ResponseCode.SYSTEM_ERROR,
    );
    await refused(
      broker.send({ topic: "a b", code: RequestCode.SEND_BATCH_MESSAGE, body }),
      ResponseCode.INVALID_PARAMETER,
    );
    await refused(
      broker.send({ topic: "a".repeat(128), code: RequestCode.SEND_BATCH_MESSAGE, body }),
      ResponseCode.INVALID_PARAMETER,
    );
    await refused(
      broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body, header: { queueId: "5" } }),
      ResponseCode.INVALID_PARAMETER,
    );
  });

  test("are stored as a whole or not at all", async () => {
    await start("mappedFileSizeCommitLog=4096");
    broker.createTopic("T");
    const tooLong = batchOf({ body: "a" }, { body: "b".repeat(5000) });
    await refused(
      broker.send({ topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body: tooLong }),
      ResponseCode.MESSAGE_ILLEGAL,
      /longer than a CommitLog file/,
    );
    assert.deepEqual(await broker.bodies("T"), []);
  });

  test("longer than the longest message are rejected as a whole", async () => {
    await start("maxMessageSize=1000");
    broker.createTopic("T");
    const part = { body: "x".repeat(300) };
    await refused(
      broker.send({
        topic: "T",
        code: RequestCode.SEND_BATCH_MESSAGE,
        body: batchOf(part, part, part, part),
      }),
      ResponseCode.MESSAGE_ILLEGAL,
      /1000/,
    );
    assert.equal(
      (await broker.send({
        topic: "T",
        code: RequestCode.SEND_BATCH_MESSAGE,
        body: batchOf(part, part, part),
      })).code,
      ResponseCode.SUCCESS,
    );
  });

  test("over the end of a log file, with no room for the next one, leave nothing behind", async () => {
    await start("mappedFileSizeCommitLog=4096");
    broker.createTopic("T");
    const part = { body: "x".repeat(900) };
    broker.files.fail({ operation: "create", code: "ENOSPC", path: /commitlog\/00000000000000004096/ });
    const answer = await broker.send({
      topic: "T",
      code: RequestCode.SEND_BATCH_MESSAGE,
      body: batchOf(part, part, part, part, part, part),
    });
    assert.equal(answer.code, ResponseCode.SERVICE_NOT_AVAILABLE);
    assert.deepEqual(await broker.bodies("T"), []);
    broker.clock.advance(2000);
    const again = await broker.send({
      topic: "T",
      code: RequestCode.SEND_BATCH_MESSAGE,
      body: batchOf(part, part, part, part, part, part),
    });
    assert.equal(again.code, ResponseCode.SUCCESS, again.remark);
    assert.equal(again.fields!.queueOffset, "0");
    assert.equal((await broker.bodies("T")).length, 6);
  });
});

describe("sends to a retry topic", () => {
  test("wait for their level, with their retry count", async () => {
    const sent = await broker.send({
      topic: "%RETRY%g",
      properties: { DELAY: "4", RETRY_TOPIC: "T", ORIGIN_MESSAGE_ID: "1" },
      header: { reconsumeTimes: "2" },
    });
    assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
    const record = await broker.last("SCHEDULE_TOPIC_XXXX", 3);
    assert.equal(record.reconsumeTimes, 2);
    assert.equal(propertiesOf(record).REAL_TOPIC, "%RETRY%g");
  });

  test("create the topic with one queue even if automatic creation is off", async () => {
    await start("autoCreateTopicEnable=false");
    assert.equal((await broker.send({ topic: "%RETRY%g" })).code, ResponseCode.SUCCESS);
    assert.equal(broker.topics.get("%RETRY%g")!.writeQueueNums, 1);
  });

  test("of a group that does not exist are rejected", async () => {
    await start("autoCreateSubscriptionGroup=false");
    await refused(
      broker.send({ topic: "%RETRY%nobody" }),
      ResponseCode.SUBSCRIPTION_GROUP_NOT_EXIST,
      /nobody/,
    );
  });

  test("go to the dead letters after more tries than the group has, or the client says", async () => {
    broker.groups.update({ ...broker.groups.find("g")!, retryMaxTimes: 3 });
    const send = (reconsumeTimes: number, max?: number, version: number = Version.V5_4_0) =>
      broker.send({
        topic: "%RETRY%g",
        version,
        properties: { DELAY: "1", k: "v" },
        header: { reconsumeTimes: String(reconsumeTimes), maxReconsumeTimes: max?.toString() },
      });
    const dead = async () => (await broker.bodies("%DLQ%g")).length;
    await send(3);
    assert.equal(await dead(), 0);
    const sent = await send(4);
    assert.equal(sent.code, ResponseCode.SUCCESS);
    assert.equal(sent.fields!.queueId, "0");
    assert.equal(await dead(), 1);
    const record = await broker.last("%DLQ%g");
    assert.equal(record.reconsumeTimes, 4);
    assert.equal(propertiesOf(record).k, "v");
    assert.ok(Number(propertiesOf(record).DELAY ?? 0) <= 0);
    const { perm, writeQueueNums } = broker.topics.get("%DLQ%g")!;
    assert.deepEqual({ perm, writeQueueNums }, { perm: Perm.READ | Perm.WRITE, writeQueueNums: 1 });
    await send(4, 5);
    assert.equal(await dead(), 1);
    await send(2, 1);
    assert.equal(await dead(), 2);
    // This field is meaningless in such old clients.
    await send(4, 5, 100);
    assert.equal(await dead(), 3);
  });

  test("go to the dead letters at once while the group holds a lock, for it consumes in order", async () => {
    const queue = { topic: "T", brokerName: "broker-a", queueId: 0 };
    broker.locks.lock("g", "client", [queue]);
    await broker.send({ topic: "%RETRY%g", properties: { DELAY: "1" }, header: { reconsumeTimes: "1" } });
    assert.equal((await broker.bodies("%DLQ%g")).length, 1);
    broker.clock.advance(61_000);
    await broker.send({ topic: "%RETRY%g", properties: { DELAY: "1" }, header: { reconsumeTimes: "1" } });
    assert.equal((await broker.bodies("%DLQ%g")).length, 1);
  });

  test("reach an ordered group if they have no retry count: resent dead letters", async () => {
    broker.locks.lock("g", "client", [{ topic: "T", brokerName: "broker-a", queueId: 0 }]);
    await broker.send({ topic: "%RETRY%g" });
    assert.equal((await broker.bodies("%RETRY%g")).length, 1);
    assert.equal(broker.topics.has("%DLQ%g"), false);
    // A message that allows no retries.
    await broker.send({ topic: "%RETRY%g", header: { reconsumeTimes: "0", maxReconsumeTimes: "0" } });
    assert.equal((await broker.bodies("%RETRY%g")).length, 1);
    assert.equal((await broker.bodies("%DLQ%g")).length, 1);
  });
});

describe("when a send is answered", () => {
  test("under ASYNC_FLUSH when it is written", async () => {
    const hold = broker.files.holdSyncs();
    broker.createTopic("T");
    assert.equal((await broker.send({ topic: "T" })).code, ResponseCode.SUCCESS);
    hold.release();
  });

  test("under SYNC_FLUSH when it is flushed, unless it does not want to wait", async () => {
    await start("flushDiskType=SYNC_FLUSH");
    broker.createTopic("T");
    const hold = broker.files.holdSyncs();
    const answered: string[] = [];
    const waiting = broker.send({ topic: "T", body: "a" }).then((answer) =>
      answered.push(`a ${answer.code}`)
    );
    const batch = broker.send({
      topic: "T",
      code: RequestCode.SEND_BATCH_MESSAGE,
      body: batchOf({ body: "b" }),
    })
      .then((answer) => answered.push(`b ${answer.code}`));
    await broker.send({ topic: "T", body: "c", properties: { WAIT: "false" } }).then(() =>
      answered.push("c")
    );
    assert.deepEqual(answered, ["c"]);
    assert.equal(broker.store.maxOffset("T", 0), 0, "nobody sees what a power cut can take away");
    hold.release();
    await Promise.all([waiting, batch]);
    assert.deepEqual(answered, ["c", "a 0", "b 0"]);
    assert.deepEqual(await broker.bodies("T"), ["a", "b", "c"]);
  });

  test("a flush that takes too long: FLUSH_DISK_TIMEOUT, with all fields of a successful response", async () => {
    await start("flushDiskType=SYNC_FLUSH");
    broker.createTopic("T");
    const hold = broker.files.holdSyncs();
    const answer = broker.send({ topic: "T", properties: { UNIQ_KEY: "K" } });
    broker.clock.advance(4999);
    assert.equal(broker.connection.responses.length, 0);
    broker.clock.advance(1);
    const { code, fields } = await answer;
    assert.equal(code, ResponseCode.FLUSH_DISK_TIMEOUT);
    assert.deepEqual(Object.keys(fields!).sort(), [
      "MSG_REGION",
      "TRACE_ON",
      "msgId",
      "queueId",
      "queueOffset",
      "transactionId",
    ]);
    hold.release();
    assert.deepEqual(await broker.bodies("T"), ["hello"]);
  });

  test("a flush that fails leaves the sends that wait in doubt, and refuses all that come", async () => {
    await start("flushDiskType=SYNC_FLUSH");
    broker.createTopic("T");
    await broker.send({ topic: "T", body: "before" });
    broker.files.fail({ operation: "sync", code: "EIO", path: /commitlog/ });
    const answers = await Promise.all(["a", "b"].map((body) => broker.send({ topic: "T", body })));
    assert.deepEqual(answers.map((answer) => answer.code), [
      ResponseCode.SYSTEM_ERROR,
      ResponseCode.SYSTEM_ERROR,
    ]);
    for (const answer of answers) {
      assert.match(answer.remark!, /may or may not be stored: flush/);
      assert.deepEqual(answer.fields, { MSG_REGION: "DefaultRegion", TRACE_ON: "true" });
    }
    await refused(broker.send({ topic: "T" }), ResponseCode.SERVICE_NOT_AVAILABLE);
    const pulled = await broker.pull({ group: "g", topic: "T" });
    assert.equal(pulled.code, ResponseCode.SUCCESS);
    assert.equal(pulled.fields!.maxOffset, "1");
  });

  test("a connection that has gone is not answered, and its message is stored", async () => {
    broker.createTopic("T");
    const connection = new MemoryConnection();
    void broker.send({ topic: "T" }, connection);
    connection.close();
    assert.deepEqual(await broker.bodies("T"), ["hello"]);
    assert.equal(connection.responses.length, 0);
    assert.equal(connection.releasedCount, 1);
  });
});
