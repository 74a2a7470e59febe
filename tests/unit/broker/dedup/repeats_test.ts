// SPDX-License-Identifier: Apache-2.0
/** Which sends are repeats, on the fast path and the ordinary one, and with a table that was read from the log. */
import assert from "node:assert/strict";
import { describe } from "node:test";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { RecentTable } from "../../../../src/broker/dedup/recent_table.ts";
import { deleteTopic } from "../../../../src/requests/topics.ts";
import { parseOffsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import type { Response } from "../../../../src/remoting/command.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";
import { type Sending, sendRequest } from "../../../harness/requests.ts";
import { batch, bodiesIn, createTopic, keyed, WINDOW } from "./steps.ts";

const PAIRS = [
  "recallMessageEnable=true",
  "messageDelayLevel=1s 2s 3s",
  "enableLmq=true",
  "enableMultiDispatch=true",
];

class CollidingTable extends RecentTable {
  override add(_: number, ...rest: [number, number, number]): void {
    super.add(7, ...rest);
  }

  override offsetsOf(_: number, nowSeconds: number): readonly number[] {
    return super.offsetsOf(7, nowSeconds);
  }
}

type Send = (sending: Sending) => Promise<Response>;

async function restart(broker: ConfiguredBroker): Promise<void> {
  await broker.stop();
  await broker.start();
}

const WAYS: Record<string, (broker: ConfiguredBroker) => Send> = {
  "as stock clients send": (broker) => (sending) => broker.send(sending),
  "on the ordinary path": (broker) => (sending) =>
    broker.send({ code: RequestCode.SEND_MESSAGE, ...sending }),
  "with a restart before each send": (broker) => (sending) =>
    restart(broker).then(() => broker.send(sending)),
  "with one hash for all messages": (broker) => (sending) => broker.send(sending),
};

function offsetOf({ fields }: Response): number {
  return parseOffsetMessageId(fields!.msgId)!.physicalOffset;
}

function endTransaction(half: Response, commitOrRollback: 8 | 12) {
  const fields = {
    producerGroup: "pg",
    tranStateTableOffset: half.fields!.queueOffset,
    commitLogOffset: String(offsetOf(half)),
    commitOrRollback: String(commitOrRollback),
    fromTransactionCheck: "false",
    msgId: half.fields!.transactionId,
  };
  return { code: RequestCode.END_TRANSACTION, fields };
}

const CASES: Record<string, (send: Send, broker: ConfiguredBroker) => Promise<void>> = {
  async "a retry to another queue, with a new time and trace, gets the first result"(send, broker) {
    const first = await send(keyed("K", "a", { properties: { x: "1", y: "2", traceparent: "00-1" } }));
    const header = { queueId: "1", bornTimestamp: "1600000009999" };
    const again = await send(
      keyed("K", "a", { header, properties: { y: "2", traceparent: "00-2", x: "1" } }),
    );
    assert.deepEqual(again.fields, first.fields);
    assert.deepEqual(await bodiesIn(broker), ["a"]);
  },

  async "an unchanged message that is sent twice on purpose is stored once"(send, broker) {
    for (let count = 0; count < 3; count++) await send(keyed("K", "a"));
    await send(keyed("L", "a"));
    assert.deepEqual(await bodiesIn(broker), ["a", "a"]);
  },

  async "a key that is reused, or collides, with another body, flag or property is stored"(send, broker) {
    const all = [
      keyed("K", "a"),
      keyed("K", "b"),
      keyed("K", "a", { header: { flag: "1" } }),
      keyed("K", "a", { properties: { TAGS: "t" } }),
      keyed("K", "a", { properties: { n: "1" } }),
      keyed("K", "a", { properties: { n: "二" } }),
    ];
    for (const sending of [...all, ...all]) await send(sending);
    assert.deepEqual(await bodiesIn(broker), ["a", "b", "a", "a", "a", "a"]);
  },

  async "bodies with the same checksum are told apart"(send, broker) {
    for (const body of ["plumless", "buckeroo"]) await send(keyed("K", body));
    assert.deepEqual(await bodiesIn(broker), ["plumless", "buckeroo"]);
  },

  async "a message that is forwarded to another topic is stored there"(send, broker) {
    await createTopic(broker.admin, "U");
    for (const topic of ["T", "U"]) await send(keyed("K", "a", { topic, properties: { DEDUP_KEY: "d" } }));
    for (const topic of ["T", "U"]) await send(keyed("L", "b", { topic }));
    assert.deepEqual(await bodiesIn(broker, "U"), ["a", "b"]);
  },

  async "DEDUP_KEY replaces the unique key and the content"(send, broker) {
    const first = await send(keyed("K", "a", { properties: { DEDUP_KEY: "订单-7" } }));
    const again = await send(keyed("L", "b", { properties: { n: "2", DEDUP_KEY: "订单-7" } }));
    assert.deepEqual(again.fields, first.fields);
    for (const key of ["order-8", "order-8", "order-80"]) {
      await send(keyed("K", "a", { properties: { DEDUP_KEY: key } }));
    }
    for (const key of ["M", "N"]) await send(keyed(key, "c", { properties: { NO_DEDUP_KEY: "order-8" } }));
    assert.deepEqual(await bodiesIn(broker), ["a", "a", "a", "c", "c"]);
  },

  async "DEDUP_KEY counts within one MQTT topic"(send, broker) {
    const devices = ["a", "b"];
    const all = [
      keyed("K", "none", { properties: { DEDUP_KEY: "1" } }),
      keyed("K", "stated", { properties: { DEDUP_KEY: "1", INNER_MQTT_TOPIC: "T/a" } }),
      ...devices.map((id) => keyed("K", id, { properties: { originMqttTopic: `T/${id}`, DEDUP_KEY: "1" } })),
    ];
    for (const sending of [...all, ...all]) await send(sending);
    assert.deepEqual(await bodiesIn(broker), all.map(({ body }) => body));
  },

  async "DEDUP_KEY counts within one lite topic"(send, broker) {
    await createTopic(broker.admin, "L", { ...WINDOW, "+message.type": "LITE" });
    for (const name of ["a", "b", "a", "b"]) {
      await send(keyed("K", name, { topic: "L", properties: { DEDUP_KEY: "1", __LITE_TOPIC: name } }));
    }
    assert.deepEqual(await bodiesIn(broker, "L"), ["a", "b"]);
  },

  async "messages without a key are always stored"(send, broker) {
    for (let count = 0; count < 2; count++) await send({ topic: "T", body: "a" });
    for (let count = 0; count < 2; count++) await send(batch([undefined, "b"]));
    assert.deepEqual(await bodiesIn(broker), ["a", "a", "b", "b"]);
  },

  async "a repeat after the window is stored"(send, broker) {
    await send(keyed("K", "a"));
    broker.clock.advance(115_000);
    await send(keyed("K", "a"));
    assert.deepEqual(await bodiesIn(broker), ["a"]);
    broker.clock.advance(5001);
    await send(keyed("K", "a"));
    assert.deepEqual(await bodiesIn(broker), ["a", "a"]);
  },

  async "a batch is judged message by message, against earlier requests"(send, broker) {
    const first = await send(batch(["A", "a"], ["B", "b"], ["B", "b"]));
    const [idOfA] = first.fields!.msgId.split(",");
    assert.equal((await send(batch(["A", "a"], ["B", "b"], ["B", "b"]))).fields!.queueOffset, "0");
    const mixed = await send(batch(["C", "c"], ["A", "a"], ["B", "d"]));
    assert.equal(mixed.fields!.msgId.split(",")[1], idOfA);
    assert.equal(mixed.fields!.queueOffset, "3");
    assert.deepEqual(await bodiesIn(broker), ["a", "b", "b", "c", "d"]);
  },

  async "a batch that is one record is judged as a whole"(send, broker) {
    await createTopic(broker.admin, "B", { ...WINDOW, "+queue.type": "BatchCQ" });
    const whole = (body: string) => ({
      ...batch(["A", "a"], ["B", body]),
      topic: "B",
      properties: { UNIQ_KEY: "W" },
    });
    const first = await send(whole("b"));
    assert.deepEqual((await send(whole("b"))).fields, first.fields);
    assert.equal((await send(whole("c"))).fields!.queueOffset, "2");
  },

  async "delayed and timed messages are delivered once"(send, broker) {
    const time = String(broker.clock.nowMs() + 3000);
    const all = [
      keyed("K", "delayed", { header: { queueId: "1" }, properties: { DELAY: "2" } }),
      keyed("L", "timed", { properties: { TIMER_DELIVER_MS: time } }),
    ];
    const firsts = [];
    for (const sending of all) firsts.push((await send(sending)).fields);
    for (const passMs of [0, 6000]) {
      await broker.pass(passMs);
      for (const [at, sending] of all.entries()) assert.deepEqual((await send(sending)).fields, firsts[at]);
    }
    await broker.pass(6000);
    assert.deepEqual(await bodiesIn(broker), ["timed", "delayed"]);
  },

  async "the delivery of a waiting message does not start a window"(send, broker) {
    await createTopic(broker.admin, "T", { "+dedup.window": "2s" });
    await send(keyed("K", "delayed", { properties: { DEDUP_KEY: "1", DELAY: "3" } }));
    await send(keyed("L", "timed", { properties: { DEDUP_KEY: "2", TIMER_DELAY_SEC: "3" } }));
    while ((await bodiesIn(broker)).length < 2) await broker.pass(250);
    for (const key of ["1", "2"]) await send(keyed("M", key, { properties: { DEDUP_KEY: key } }));
    assert.deepEqual((await bodiesIn(broker)).slice(2), ["1", "2"]);
  },

  async "a recalled message counts as absent"(send, broker) {
    const timed = (key: string) => keyed(key, key, { properties: { DEDUP_KEY: "d", TIMER_DELAY_SEC: "5" } });
    const { recallHandle } = (await send(timed("recalled"))).fields!;
    await broker.text({ code: RequestCode.RECALL_MESSAGE, fields: { topic: "T", recallHandle } });
    await send(timed("second"));
    await send(timed("third"));
    await broker.pass(10_000);
    assert.deepEqual(await bodiesIn(broker), ["second"]);
  },

  async "a recall counts even if the window was off meanwhile"(send, broker) {
    const timed = (key: string) => keyed(key, key, { properties: { DEDUP_KEY: "d", TIMER_DELAY_SEC: "5" } });
    const { recallHandle } = (await send(timed("recalled"))).fields!;
    await createTopic(broker.admin, "T", { "-dedup.window": "" });
    await broker.text({ code: RequestCode.RECALL_MESSAGE, fields: { topic: "T", recallHandle } });
    await createTopic(broker.admin);
    await send(timed("second"));
    await broker.pass(10_000);
    assert.deepEqual(await bodiesIn(broker), ["second"]);
  },

  async "a transaction can be repeated after a rollback, and its commit is no first try"(send, broker) {
    const properties = { TRAN_MSG: "true", PGROUP: "pg", DEDUP_KEY: "d" };
    const half = keyed("K", "a", { header: { sysFlag: "4" }, properties });
    await broker.text(endTransaction(await send(half), 12));
    await broker.text(endTransaction(await send(half), 8));
    await send(keyed("K", "b", { properties: { DEDUP_KEY: "d" } }));
    await broker.text(endTransaction(await send(half), 8));
    assert.deepEqual(await bodiesIn(broker), ["a", "b", "a"]);
  },

  async "retries and dead letters of a message are all stored"(send, broker) {
    await broker.join("consumer");
    const offset = String(offsetOf(await send(keyed("K", "a", { properties: { DEDUP_KEY: "d" } }))));
    for (const delayLevel of ["1", "1", "-1", "-1"]) {
      const fields = { offset, group: "G", delayLevel, unitMode: "false" };
      await broker.text({ code: RequestCode.CONSUMER_SEND_MSG_BACK, fields });
    }
    const fallback = { topic: "%RETRY%G", header: { reconsumeTimes: "1" }, properties: { DELAY: "1" } };
    for (let count = 0; count < 2; count++) await send(keyed("K", "a", fallback));
    await broker.pass(3000);
    assert.deepEqual(await bodiesIn(broker, "%RETRY%G"), ["a", "a", "a", "a"]);
    assert.deepEqual(await bodiesIn(broker, "%DLQ%G"), ["a", "a"]);
  },

  async "a topic that was deleted and created again has no first tries"(send, broker) {
    const all = [keyed("K", "a"), keyed("L", "b", { properties: { DELAY: "3" } })];
    const offsets = [];
    for (const sending of all) offsets.push(offsetOf(await send(sending)));
    await deleteTopic(broker.admin, "T");
    await createTopic(broker.admin);
    for (const sending of all) assert.ok(!offsets.includes(offsetOf(await send(sending))));
  },

  async "without the attribute every try is stored"(send, broker) {
    await send(keyed("K", "a"));
    await createTopic(broker.admin, "T", { "-dedup.window": "" });
    await send(keyed("K", "a"));
    assert.deepEqual(await bodiesIn(broker), ["a", "a"]);
  },
};

for (const [way, sendOf] of Object.entries(WAYS)) {
  const options = () =>
    way.includes("one hash")
      ? { recentMessages: new RecentMessages((bytes) => new CollidingTable(bytes)) }
      : {};
  describe(way, () => {
    for (const [name, run] of Object.entries(CASES)) {
      brokerTest(name, [...PAIRS, "dedupMaxMemory=65536"], async (broker) => {
        await createTopic(broker.admin);
        await run(sendOf(broker), broker);
      }, options);
    }
  });
}

brokerTest(
  "new messages and batches stay on the fast path, and consumers can check their bodies",
  [],
  async (broker) => {
    await createTopic(broker.admin);
    await createTopic(broker.admin, "U", {});
    const connection = new MemoryConnection();
    const other = keyed("K", "u", { topic: "U" });
    for (const sending of [keyed("K", "a"), other, keyed("K", "b"), batch(["A", "c"], ["B", "d"]), other]) {
      await broker.ask(sendRequest(sending), connection);
    }
    assert.equal(connection.shortCount, 5);
    assert.deepEqual([await bodiesIn(broker), await bodiesIn(broker, "U")], [["a", "b", "c", "d"], [
      "u",
      "u",
    ]]);
  },
);

brokerTest("many MQTT topics may use the same DEDUP_KEY", [], async (broker) => {
  await createTopic(broker.admin);
  const ids = Array.from({ length: 20 }, (_, id) => String(id));
  for (const id of [...ids, ...ids]) {
    await broker.send(keyed("K", id, { properties: { originMqttTopic: `T/${id}`, DEDUP_KEY: "1" } }));
  }
  assert.deepEqual(await bodiesIn(broker), ids);
});

brokerTest("a window is from a second to an hour long, on a user's topic", [], async (broker) => {
  for (const text of ["120", "999ms", "61m", "off", "-2m"]) {
    await assert.rejects(createTopic(broker.admin, "T", { "+dedup.window": text }), /from 1s to 1h/);
  }
  await assert.rejects(createTopic(broker.admin, "%RETRY%G"), /not for retry, dead-letter and system topics/);
});
