// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { adminPeer } from "../../../src/requests/ask.ts";
import { pull } from "../../../src/requests/messages.ts";
import { consumeStats, resetOffset } from "../../../src/requests/offsets.ts";
import { AdminApi } from "../../../src/client/admin_api.ts";
import { Consumer } from "../../../src/client/consumer.ts";
import type { ReceivedMessage } from "../../../src/requests/received_message.ts";
import { PopConsumer } from "../../../src/client/pop_consumer.ts";
import { Producer } from "../../../src/client/producer.ts";
import type { Decision } from "../../../src/client/transactions.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ResponseError } from "../../../src/protocol/response_error.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { eventually, until } from "../../harness/until.ts";
import { logged } from "../../harness/logged.ts";
import { encodeGroupConfig, groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { FakeNameServer } from "./fake_name_server.ts";
import { Buffer } from "node:buffer";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { sendRequest } from "../../harness/requests.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import golden from "../../golden/compressed_bodies.json" with { type: "json" };

const text = (message: ReceivedMessage) => new TextDecoder().decode(message.body);
/** The attributes of a topic that stores each batch as one record. */
const BATCHES = new Map([["+queue.type", "BatchCQ"]]);

describe("producer, consumer and admin calls against a broker", () => {
  let cluster: TestCluster;
  let producer: Producer;
  let admin: AdminApi;

  before(async () => {
    cluster = await startTestCluster(
      "messageDelayLevel=1s 1s 1s 1s 1s 1s",
      "transactionTimeOut=200",
      "transactionCheckInterval=200",
    );
    producer = new Producer({ nameServers: cluster.nameServer.address, group: "pg" });
    admin = new AdminApi(cluster.broker.address);
  });

  after(async () => {
    producer.stop();
    admin.close();
    await cluster.stop();
  });

  function consumer(
    group: string,
    topic: string,
    onMessages: (messages: ReceivedMessage[]) => void,
    tags = "*",
  ) {
    const nameServers = cluster.nameServer.address;
    return new Consumer({ nameServers, group, subscriptions: { [topic]: tags }, from: "first", onMessages });
  }

  test("a send makes the topic, and a consumer gets every message once, in its queue's order", async () => {
    for (let i = 0; i < 40; i++) await producer.send({ topic: "Plain", body: `m${i}`, queueId: i % 4 });
    const received: ReceivedMessage[] = [];
    const one = consumer("plain", "Plain", (messages) => void received.push(...messages));
    await one.start();
    await until(() => received.length >= 40);
    await one.stop();
    assert.deepEqual(new Set(received.map(text)).size, 40);
    for (let queueId = 0; queueId < 4; queueId++) {
      const bodies = received.filter((message) => message.queueId === queueId).map(text);
      assert.deepEqual(bodies, Array.from({ length: 10 }, (_, i) => `m${i * 4 + queueId}`));
    }
  });

  test("options that are undefined are as if they were left out", async () => {
    await admin.createTopic("Undefined", 1);
    const given = { nameServers: cluster.nameServer.address, group: "undefined", from: undefined };
    const sender = new Producer({ ...given, timeoutMs: undefined, retries: undefined });
    await sender.send({ topic: "Undefined", body: "a" });
    sender.stop();
    const received: string[] = [];
    const onMessages = (messages: ReceivedMessage[]) => void received.push(...messages.map(text));
    const one = new Consumer({
      ...given,
      subscriptions: { Undefined: "*" },
      from: "first",
      batchCount: undefined,
      onMessages,
    });
    await one.start();
    await until(() => received.length === 1);
    await one.stop();
    const other = new PopConsumer({
      ...given,
      group: "popped",
      topic: "Undefined",
      from: "first",
      onMessages,
      batchCount: undefined,
      invisibleMs: undefined,
      expression: undefined,
    });
    await other.start();
    await until(() => received.length === 2);
    await other.stop();
  });

  test("compressed bodies are decompressed, and corrupt ones report why", async () => {
    await admin.createTopic("Compressed", 1);
    const client = new RemotingClient({ clock: systemClock });
    const send = (body: Uint8Array, sysFlag: number) => {
      const sending = { topic: "Compressed", body, header: { sysFlag: String(sysFlag) } };
      const { code, fields } = sendRequest(sending);
      return client.request(cluster.broker.address, { code, fields, body }, 5000);
    };
    for (const { flag, body } of [golden.lz4, golden.zlib]) await send(Buffer.from(body, "base64"), 1 | flag);
    await send(Buffer.from("nonsense"), 1);
    client.close();
    const received: ReceivedMessage[] = [];
    const one = consumer("compressed", "Compressed", (messages) => void received.push(...messages));
    await one.start();
    await until(() => received.length >= 3);
    await one.stop();
    const plain = Buffer.from(golden.plain, "base64").toString();
    assert.deepEqual(received.slice(0, 2).map(text), [plain, plain]);
    assert.equal(received[0].sysFlag & 1, 0);
    assert.match(received[2].bodyProblem!, /ZLIB/);
    assert.equal(text(received[2]), "nonsense");
  });

  test("a group resumes at its committed offset after a broker restart", async () => {
    await admin.createTopic("Resumed", 2);
    const first: string[] = [];
    const send = (body: string) => producer.send({ topic: "Resumed", body });
    await send("a");
    await send("b");
    const before = consumer("resumed", "Resumed", (messages) => void first.push(...messages.map(text)));
    await before.start();
    await until(() => first.length === 2);
    await before.stop();
    await cluster.restartBroker();
    await send("c");
    const second: string[] = [];
    const later = consumer("resumed", "Resumed", (messages) => void second.push(...messages.map(text)));
    await later.start();
    await until(() => second.length >= 1);
    await later.stop();
    assert.deepEqual(second, ["c"]);
  });

  test("a batch in progress at stop is not redelivered", async () => {
    await admin.createTopic("Finished", 1);
    await producer.send({ topic: "Finished", body: "a" });
    const handled = Promise.withResolvers<void>();
    const first: string[] = [];
    const before = consumer("finished", "Finished", async (messages) => {
      first.push(...messages.map(text));
      await handled.promise;
    });
    await before.start();
    await until(() => first.length === 1);
    const stopped = before.stop();
    await producer.send({ topic: "Finished", body: "b" });
    handled.resolve();
    await stopped;
    const second: string[] = [];
    const later = consumer("finished", "Finished", (messages) => void second.push(...messages.map(text)));
    await later.start();
    await until(() => second.length >= 1);
    await later.stop();
    assert.deepEqual([first, second], [["a"], ["b"]]);
  });

  test("a group that was reset commits what it consumes afterwards", async () => {
    await admin.createTopic("Reset", 1);
    await producer.send({ topic: "Reset", body: "a" });
    const client = new RemotingClient();
    const broker = adminPeer(client, cluster.broker.address, 5000);
    const position = async () => {
      const { offsetTable } = await consumeStats(broker, "reset", "Reset");
      return [...offsetTable][0]?.[1].consumerOffset;
    };
    const received: string[] = [];
    const one = consumer("reset", "Reset", (messages) => void received.push(...messages.map(text)));
    await one.start();
    await eventually(async () => await position() === 1);
    const place = { queueId: 0, offset: 0, timestamp: -1, isForce: true };
    await resetOffset(broker, { group: "reset", topic: "Reset", ...place });
    await until(() => received.length === 2);
    await one.stop();
    assert.equal(await position(), 1);
    client.close();
  });

  test("a consumer continues after a broker restart", async () => {
    await admin.createTopic("Restarted", 1);
    const received: string[] = [];
    const one = consumer("restarted", "Restarted", (messages) => void received.push(...messages.map(text)));
    await one.start();
    await producer.send({ topic: "Restarted", body: "a" });
    await until(() => received.length === 1);
    await cluster.restartBroker();
    await producer.send({ topic: "Restarted", body: "b" });
    await until(() => received.length === 2);
    await one.stop();
    assert.deepEqual(received, ["a", "b"]);
  });

  test("a consumer reads from other brokers while one in the route is offline", async () => {
    await admin.createTopic("Half", 1);
    await producer.send({ topic: "Half", body: "a" });
    const nameServer = await FakeNameServer.serve({
      "a-gone": DEAD_ADDRESS,
      "broker-a": cluster.broker.address,
    });
    const received: string[] = [];
    const one = new Consumer({
      nameServers: nameServer.address,
      group: "half",
      subscriptions: { Half: "*" },
      from: "first",
      onMessages: (messages) => void received.push(...messages.map(text)),
    });
    await one.start();
    await until(() => received.length === 1);
    await one.stop();
    await nameServer.server.close();
  });

  test("a transactional message is delivered after a commit, direct or by transaction check", async () => {
    await admin.createTopic("Transactional", 1);
    const asked: string[] = [];
    const transactional = new Producer({
      nameServers: cluster.nameServer.address,
      group: "tp",
      decide: (message) => {
        asked.push(text(message));
        return "COMMIT";
      },
    });
    const send = (body: string, decision: Decision) => {
      // Prevents checks of decided transactions, however late the decision arrives.
      const properties = decision === "UNKNOWN" ? undefined : { CHECK_IMMUNITY_TIME_IN_SECONDS: "300" };
      const message = { topic: "Transactional", body, tags: "x", properties };
      return transactional.sendInTransaction(message, () => decision);
    };
    const { result } = await send("committed", "COMMIT");
    await send("rolled back", "ROLLBACK");
    await send("open", "UNKNOWN");
    const received: ReceivedMessage[] = [];
    const one = consumer("transactional", "Transactional", (messages) => void received.push(...messages));
    await one.start();
    await until(() => received.length >= 2);
    await one.stop();
    transactional.stop();
    assert.deepEqual(received.map(text), ["committed", "open"]);
    assert.equal(received[0].messageId, result.messageId);
    assert.equal(received[0].tags, "x");
    assert.deepEqual(asked, ["open"]);
  });

  test("a request gets the reply of the consumer that received it", async () => {
    await admin.createTopic("Questions", 1);
    const one = consumer("repliers", "Questions", async (messages) => {
      for (const message of messages) {
        if (text(message) !== "silence") await producer.reply(message, `answer to ${text(message)}`);
      }
    });
    await one.start();
    const { body, properties } = await producer.request({ topic: "Questions", body: "question" }, 10_000);
    assert.equal(new TextDecoder().decode(body), "answer to question");
    assert.ok(properties.get("CORRELATION_ID"));
    await assert.rejects(
      producer.request({ topic: "Questions", body: "silence" }, 300),
      /no reply within 300 ms/,
    );
    await one.stop();
  });

  test("a batch arrives whole, and tags are filtered", async () => {
    await admin.createTopic("Tagged", 1);
    const sent = await producer.sendBatch(
      ["x", "y", "x"].map((tags, i) => ({ topic: "Tagged", body: `${i}`, tags })),
    );
    assert.equal(sent.queueOffset, 0);
    assert.equal(sent.offsetMessageId.split(",").length, 3);
    const received: string[] = [];
    const one = consumer(
      "tagged",
      "Tagged",
      (messages) => void received.push(...messages.map(text)),
      "x || z",
    );
    await one.start();
    await until(() => received.length === 2);
    await one.stop();
    assert.deepEqual(received, ["0", "2"]);
  });

  test("the client expands a batch stored as one record", async () => {
    await admin.createTopic("Batched", 1, Perm.READ | Perm.WRITE, BATCHES);
    for (const round of ["a", "b"]) {
      const sent = await producer.sendBatch(
        ["x", "y", "x"].map((tags, i) => ({ topic: "Batched", body: `${round}${i}`, tags })),
      );
      assert.equal(sent.queueOffset, round === "a" ? 0 : 3);
      assert.equal(sent.offsetMessageId.split(",").length, 1);
    }
    const received: string[] = [];
    const onMessages = (messages: ReceivedMessage[]) => {
      received.push(...messages.map((message) => `${message.queueOffset} ${text(message)} ${message.tags}`));
    };
    const all = consumer("batched", "Batched", onMessages);
    await all.start();
    await until(() => received.length >= 6);
    await all.stop();
    assert.deepEqual(received, ["0 a0 x", "1 a1 y", "2 a2 x", "3 b0 x", "4 b1 y", "5 b2 x"]);
    received.length = 0;
    const some = consumer("batched-some", "Batched", onMessages, "y");
    await some.start();
    await until(() => received.length >= 2);
    await some.stop();
    assert.deepEqual(received, ["1 a1 y", "4 b1 y"]);
    const client = new RemotingClient();
    const broker = adminPeer(client, cluster.broker.address, 5000);
    const looked = await pull(broker, { topic: "Batched", queueId: 0, offset: 1, maxCount: 32, tags: "x" });
    client.close();
    assert.deepEqual(looked.messages.map(text), ["a2", "b0", "b2"], "admin pulls can start inside a batch");
  });

  test("a failed message is retried with its original topic and retry count", async () => {
    await producer.send({ topic: "Again", body: "once more" });
    const tries: [number, string][] = [];
    const one = consumer("again", "Again", ([message]) => {
      tries.push([message.reconsumeTimes, message.topic]);
      if (tries.length < 2) throw new Error("not yet");
    });
    await one.start();
    await until(() => tries.length === 1);
    // the retry topic is made by the first heartbeat; a route to it is looked up at every rebalance
    await until(() => tries.length === 2);
    await one.stop();
    assert.deepEqual(tries, [[0, "Again"], [1, "Again"]]);
  });

  test("a failed batch is retried even if the handler emptied the list", async () => {
    await admin.createTopic("Emptied", 1);
    for (const body of ["a", "b"]) await producer.send({ topic: "Emptied", body });
    const seen: string[] = [];
    const one = consumer("emptied", "Emptied", (messages) => {
      while (messages.length > 0) {
        seen.push(text(messages.shift()!));
        if (seen.length === 1) throw new Error("not yet");
      }
    });
    await one.start();
    await until(() => seen.length === 3);
    await one.stop();
    assert.deepEqual(seen.sort(), ["a", "a", "b"]);
  });

  test("a message whose send-back is rejected is still retried, and blocks nothing", async () => {
    await admin.createTopic("Kept", 1, Perm.READ | Perm.WRITE, BATCHES);
    await producer.sendBatch(
      ["a", "b"].map((body) => ({ topic: "Kept", body, tags: "x", keys: `key-${body}` })),
    );
    const seen: ReceivedMessage[] = [];
    const one = new Consumer({
      nameServers: cluster.nameServer.address,
      group: "kept",
      subscriptions: { Kept: "*" },
      from: "first",
      batchCount: 1,
      maxReconsumeTimes: 1,
      onMessages: ([message]) => {
        seen.push(message);
        if (text(message) === "a") throw new Error("never");
      },
    });
    await one.start();
    await eventually(async () => await admin.maxOffset("%DLQ%kept", 0).catch(() => 0) === 1);
    await one.stop();
    assert.deepEqual(seen.map((message) => [text(message), message.reconsumeTimes]), [
      ["a", 0],
      ["b", 0],
      ["a", 1],
    ]);
    const [first, , again] = seen;
    assert.deepEqual([again.messageId, again.tags], [first.messageId, "x"]);
    assert.deepEqual(["KEYS", "RETRY_TOPIC"].map((name) => again.properties.get(name)), ["key-a", "Kept"]);
  });

  test("a message is not sent back twice when the next send-back fails", async () => {
    await admin.createTopic("Shorter", 1, Perm.READ | Perm.WRITE, BATCHES);
    await producer.sendBatch(["a", "b".repeat(5000)].map((body) => ({ topic: "Shorter", body })));
    await admin.updateConfig("maxMessageSize=4000");
    const seen: string[] = [];
    const one = consumer("shorter", "Shorter", (messages) => {
      seen.push(messages.map((message) => text(message)[0]).join(""));
      throw new Error("never");
    });
    await one.start();
    await until(() => seen.filter((batch) => batch.endsWith("b")).length === 3);
    await one.stop();
    await admin.updateConfig("maxMessageSize=4194304");
    assert.deepEqual(seen.filter((batch) => batch.endsWith("b")), ["ab", "b", "b"]);
  });

  test("a consumer logs pull failures and handler errors", async () => {
    await admin.createTopic("Troubled", 1);
    await producer.send({ topic: "Troubled", body: "a" });
    const client = new RemotingClient();
    const allow = (consumeEnable: boolean) => {
      const body = encodeGroupConfig({ ...groupConfig("troubled"), consumeEnable });
      const request = { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body };
      return client.request(cluster.broker.address, request, 5000);
    };
    await allow(false);
    const one = consumer("troubled", "Troubled", () => {
      throw new Error("no ink");
    });
    await logged(async (soFar) => {
      await one.start();
      const isRefused = /cannot consume Troubled\/broker-a\/0, retrying: .*no permission/;
      await until(() => soFar().some((note) => isRefused.test(note)));
      await allow(true);
      await until(() =>
        soFar().some((note) => /the handler failed on a batch of Troubled.*no ink/.test(note))
      );
      await one.stop();
    });
    client.close();
  });

  test("a delayed message comes later, with its own properties", async () => {
    const sentMs = Date.now();
    await producer.send({ topic: "Late", body: "later", delayLevel: 1, properties: { colour: "red" } });
    const received: ReceivedMessage[] = [];
    const one = consumer("late", "Late", (messages) => void received.push(...messages));
    await one.start();
    await until(() => received.length === 1);
    await one.stop();
    assert.ok(Date.now() - sentMs >= 1000);
    assert.equal(received[0].properties.get("colour"), "red");
    assert.equal(received[0].topic, "Late");
  });

  test("two consumers of a group share its queues, and one takes over when the other leaves", async () => {
    await admin.createTopic("Shared", 4);
    const a = consumer("shared", "Shared", () => {});
    const b = consumer("shared", "Shared", () => {});
    const ofTopic = (one: Consumer) => one.queues.filter((queue) => queue.startsWith("Shared/"));
    await a.start();
    await until(() => ofTopic(a).length === 4);
    await b.start();
    await until(() => ofTopic(a).length === 2 && ofTopic(b).length === 2);
    assert.deepEqual(
      [...ofTopic(a), ...ofTopic(b)].sort(),
      [0, 1, 2, 3].map((id) => `Shared/broker-a/${id}`),
    );
    await b.stop();
    await until(() => ofTopic(a).length === 4);
    await a.stop();
  });

  test("a batch that fails after a rebalance is redelivered only to the new owner", async () => {
    await admin.createTopic("Moved", 2);
    for (const queueId of [0, 1]) await producer.send({ topic: "Moved", body: "m", queueId });
    const handled = Promise.withResolvers<void>();
    let count = 0;
    const a = consumer("moved", "Moved", async () => {
      count++;
      await handled.promise;
    });
    await a.start();
    await until(() => count === 2);
    const seen: string[] = [];
    const b = consumer("moved", "Moved", (messages) => void seen.push(...messages.map(text)));
    await b.start();
    await until(() => a.queues.filter((queue) => queue.startsWith("Moved/")).length === 1);
    handled.reject(new Error("not now"));
    await a.stop();
    // Delivered after everything that was sent back.
    await producer.send({ topic: "Moved", body: "last", delayLevel: 3 });
    await until(() => seen.includes("last"));
    assert.equal(await admin.maxOffset("%RETRY%moved", 0), 1);
    await b.stop();
  });

  test("a message is found by its ids and keys", async () => {
    const sent = await producer.send({ topic: "Found", body: "here", keys: ["k-1", "k-2"] });
    assert.equal(text(await admin.viewMessage(sent.offsetMessageId)), "here");
    for (const key of ["k-1", "k-2"]) {
      assert.deepEqual((await admin.queryByKey("Found", key)).map(text), ["here"]);
    }
    assert.equal((await admin.queryByKey("Found", sent.messageId, { isUniqueKey: true })).length, 1);
    assert.deepEqual(await admin.queryByKey("Found", "k-3"), []);
  });

  test("offsets are looked up by min, max and time", async () => {
    await admin.createTopic("Timed", 1);
    await producer.send({ topic: "Timed", body: "1" });
    const betweenMs = Date.now() + 2;
    await until(() => Date.now() > betweenMs);
    await producer.send({ topic: "Timed", body: "2" });
    assert.equal(await admin.minOffset("Timed", 0), 0);
    assert.equal(await admin.maxOffset("Timed", 0), 2);
    assert.equal(await admin.offsetByTime("Timed", 0, betweenMs), 1);
    assert.equal(await admin.offsetByTime("Timed", 0, 0), 0);
    assert.equal(await admin.offsetByTime("Timed", 0, Date.now() + 1e6), 2);
  });

  test("one-way messages are stored in the order in which they were sent", async () => {
    await admin.createTopic("Oneway", 1);
    for (let i = 0; i < 500; i++) await producer.sendOneway({ topic: "Oneway", body: String(i) });
    const received: string[] = [];
    const one = consumer("oneway", "Oneway", (messages) => void received.push(...messages.map(text)));
    await one.start();
    await until(() => received.length === 500);
    await one.stop();
    assert.deepEqual(received, Array.from({ length: 500 }, (_, i) => String(i)));
  });

  test("a message that is too long is refused with MESSAGE_ILLEGAL", async () => {
    const body = new Uint8Array(4 * 1024 * 1024 + 1);
    await assert.rejects(
      () => producer.send({ topic: "Plain", body }),
      (error) => error instanceof ResponseError && error.code === ResponseCode.MESSAGE_ILLEGAL,
    );
  });

  test("the broker's configuration is shown and changed", async () => {
    assert.match(await admin.config(), /^brokerName=broker-a$/m);
    await admin.updateConfig("maxMessageSize=1000\n");
    assert.match(await admin.config(), /^maxMessageSize=1000$/m);
    await assert.rejects(
      () => producer.send({ topic: "Plain", body: new Uint8Array(1001) }),
      (error) => error instanceof ResponseError && error.code === ResponseCode.MESSAGE_ILLEGAL,
    );
    assert.equal((await admin.runtimeInfo()).get("brokerActive"), "true");
  });
});
