// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { BATCHED_ATTRIBUTES, requirePoppable } from "../../../src/broker/topics/queue_kinds.ts";
import { decodeBatch, encodeBatch } from "../../../src/protocol/batch_body.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { tagsCodeOf } from "../../../src/protocol/message/java_string.ts";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { BrokerParts } from "../../harness/broker_parts.ts";
import { propertiesOf } from "../../harness/requests.ts";
import { bodyBytes } from "../../harness/memory_connection.ts";
import { recordsOf } from "../../harness/store.ts";

let broker: BrokerParts;
const KEY = { UNIQ_KEY: "0A0B0C" };

beforeEach(async () => {
  broker = await BrokerParts.open();
  makeBatched("B");
});
afterEach(() => broker.close());

function makeBatched(topic: string): void {
  broker.topics.update(
    topicConfig(topic, {
      readQueueNums: 2,
      writeQueueNums: 2,
      attributes: new Map([...BATCHED_ATTRIBUTES].map(([name, value]) => [`+${name}`, value])),
    }),
  );
}

function bodyOfBatch(count: number, properties: Record<string, string> = {}): Uint8Array {
  const text = encodeProperties(Object.entries(properties));
  return encodeBatch(
    Array.from({ length: count }, (_, n) => ({
      flag: n,
      body: new TextEncoder().encode(`part ${n}`),
      properties: text,
    })),
  );
}

function sendBatch(count: number, properties: Record<string, string> = KEY, topic = "B") {
  return broker.send({ topic, code: RequestCode.SEND_BATCH_MESSAGE, body: bodyOfBatch(count), properties });
}

describe("a batch to a topic that keeps batches", () => {
  test("is stored unchanged as one record, and the response says so", async () => {
    const code = RequestCode.SEND_MESSAGE_V2;
    for (
      const [n, how] of [{ code: RequestCode.SEND_BATCH_MESSAGE }, { code, header: { batch: "true" } }]
        .entries()
    ) {
      const body = bodyOfBatch(3, { TAGS: "a" });
      const sent = await broker.send({ topic: "B", body, properties: { ...KEY, CLUSTER: "x" }, ...how });
      const record = await broker.last("B");
      assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
      const { msgId, ...fields } = sent.fields!;
      assert.deepEqual(fields, {
        batchUniqId: "0A0B0C",
        MSG_REGION: "DefaultRegion",
        TRACE_ON: "true",
        queueId: "0",
        queueOffset: String(3 * n),
      });
      assert.equal(parseOffsetMessageId(msgId!)!.physicalOffset, record.physicalOffset);
      assert.deepEqual(decodeBatch(record.body), decodeBatch(body));
      assert.equal(record.sysFlag, 0xc0);
      assert.deepEqual(propertiesOf(record), {
        ...KEY,
        CLUSTER: "DefaultCluster",
        MSG_REGION: "DefaultRegion",
        TRACE_ON: "true",
        INNER_NUM: "3",
        INNER_BASE: String(3 * n),
      });
    }
    assert.equal(broker.store.maxOffset("B", 0), 6);
    assert.equal(broker.statistics.put.messages, 6);
  });

  test("is split if it has no id; a single message is one record", async () => {
    const sent = await sendBatch(3, {});
    assert.deepEqual([sent.code, sent.fields!.msgId!.split(",").length, sent.fields!.batchUniqId], [
      ...[0, 3, undefined],
    ]);
    const single = await broker.send({ topic: "B", body: "single" });
    assert.equal(single.fields!.queueOffset, "3");
    assert.deepEqual(await broker.bodies("B"), ["part 0", "part 1", "part 2", "single"]);
    assert.equal((await broker.last("B")).sysFlag, 0);
  });

  test("is validated like any batch, before anything is stored", async () => {
    const end = broker.store.maxPhysicalOffset;
    const refused = async (body: Uint8Array, properties: Record<string, string>, remark: RegExp) => {
      const { code, remark: said } = await broker.send({
        topic: "B",
        code: RequestCode.SEND_BATCH_MESSAGE,
        body,
        properties,
      });
      assert.equal(code, ResponseCode.MESSAGE_ILLEGAL, said);
      assert.match(said!, remark);
    };
    await refused(bodyOfBatch(2, { DELAY: "3" }), KEY, /delayed/);
    await refused(bodyOfBatch(2), { ...KEY, TIMER_DELAY_SEC: "3" }, /delayed/);
    await refused(bodyOfBatch(2, { TRAN_MSG: "true", PGROUP: "g" }), KEY, /transaction/);
    await refused(bodyOfBatch(2), { ...KEY, INNER_NUM: "2" }, /inner batches/);
    await refused(bodyOfBatch(32_768), KEY, /at most 32767/);
    assert.equal(broker.store.maxPhysicalOffset, end);
  });

  test("can't be sent back as a whole: the client sends the one message itself", async () => {
    await sendBatch(2);
    const { physicalOffset } = await broker.last("B");
    await broker.heartbeat("g", "B");
    const { code, remark } = await broker.connection.ask(broker.dispatch, {
      code: RequestCode.CONSUMER_SEND_MSG_BACK,
      fields: { offset: String(physicalOffset), group: "g", delayLevel: "0", originTopic: "B" },
    });
    assert.equal(code, ResponseCode.SYSTEM_ERROR);
    assert.match(remark!, /one of a batch/);
  });

  test("wakes waiting pulls regardless of tags, unlike single messages", async () => {
    await broker.heartbeat("g", "B", { subString: "wanted", codeSet: [tagsCodeOf("wanted")] });
    const pull = () =>
      broker.pullLater({
        group: "g",
        topic: "B",
        header: {
          sysFlag: "6",
          suspendTimeoutMillis: "15000",
          subscription: "wanted",
          queueOffset: String(broker.store.maxOffset("B", 0)),
        },
      });
    const held = pull();
    await broker.send({ topic: "B", properties: { TAGS: "other" } });
    await broker.last("B");
    assert.equal(held.response?.code, undefined);
    await sendBatch(2);
    const { queueOffset } = await broker.last("B");
    assert.equal(queueOffset, 1);
    assert.equal(held.response?.code, ResponseCode.SUCCESS);
    const [record] = recordsOf({ records: [bodyBytes(held.response!)] } as never);
    assert.deepEqual([record.queueOffset, held.response!.fields!.nextBeginOffset], [1, "3"]);
  });
});

test("a batch that claims to be one of the broker's own is rejected, to any topic", async () => {
  broker.createTopic("T");
  for (const topic of ["T", "B"]) {
    for (const sending of [{ properties: { INNER_NUM: "2" } }, { header: { sysFlag: "192" } }]) {
      const { code, remark } = await broker.send({ topic, ...sending });
      assert.deepEqual([code, /inner batches/.test(remark!)], [ResponseCode.MESSAGE_ILLEGAL, true]);
    }
  }
});

test("delayed and transactional messages reach a batch topic as single messages", async () => {
  await broker.send({ topic: "B", body: "late", properties: { DELAY: "1" } });
  await sendBatch(4);
  broker.delay.start();
  broker.clock.advance(1000);
  while (broker.store.maxOffset("B", 0) < 5) await new Promise((resolve) => setImmediate(resolve));
  assert.equal(new TextDecoder().decode((await broker.last("B")).body), "late");
});

test("requirePoppable() rejects topics that keep batches", () => {
  requirePoppable(topicConfig("T"));
  assert.throws(() => requirePoppable(topicConfig("B", { attributes: BATCHED_ATTRIBUTES })), {
    code: ResponseCode.NO_PERMISSION,
  });
});
