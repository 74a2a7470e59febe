// SPDX-License-Identifier: Apache-2.0
/** What the client does with any RocketMQ 5 broker. They run against rmq and against Apache. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { AdminApi, type Message, NameServerApi, Producer, SimpleConsumer } from "../../../src/client/mod.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { eventually, until } from "../../harness/until.ts";

export interface Place {
  readonly nameServers: string;
  readonly brokerAddress: string;
}

let lastId = 0;

/** A new topic and group. Everything that it makes is stopped with it. */
export async function openScene({ nameServers, brokerAddress }: Place, queueCount = 1) {
  const [topic, group] = [`orders${++lastId}`, `billing${lastId}`];
  const client = new RemotingClient();
  const admin = new AdminApi(brokerAddress, client);
  const made: { stop(): Promise<void> }[] = [];
  const errors: Error[] = [];
  const routed = (name: string) =>
    eventually(async () => await NameServerApi.at(client, nameServers).topicRoute(name) !== undefined);
  await admin.createTopic(topic, queueCount);
  await routed(topic);
  const producer = (options = {}) => {
    const one = new Producer({ nameServers, group: "shop", timeoutMs: 60_000, ...options });
    made.push(one);
    return one;
  };
  const consumer = (options = {}) => {
    const subscriptions = { [topic]: "*" };
    const one = new SimpleConsumer({ nameServers, group, subscriptions, from: "first", ...options });
    made.push(one.on("error", (error) => errors.push(error)));
    return one;
  };
  const plain = producer();
  return {
    topic,
    group,
    admin,
    errors,
    producer,
    consumer,
    async send(...bodies: string[]) {
      for (const body of bodies) await plain.send({ topic, body });
    },
    /** @param bodies each begins with the letter of its message group */
    async sendInGroups(...bodies: string[]) {
      for (const body of bodies) await plain.send({ topic, body, messageGroup: body[0] });
    },
    async deadLetter(): Promise<string> {
      await routed(`%DLQ%${group}`);
      return (await next(consumer({ group: `${group}-reader`, subscriptions: { [`%DLQ%${group}`]: "*" } })))
        .text();
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(made.map((one) => one.stop()));
      client.close();
    },
  };
}

export async function next(consumer: SimpleConsumer): Promise<Message> {
  for await (const message of consumer) return message;
  throw new Error("the consumer has stopped");
}

export async function ackNext(consumer: SimpleConsumer, count: number): Promise<string[]> {
  const bodies: string[] = [];
  for await (const message of consumer) {
    await message.ack();
    if (bodies.push(message.text()) === count) break;
  }
  return bodies;
}

export const numbered = (count: number, prefix = "m") =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

export const SCENARIOS: Record<string, (place: Place) => Promise<void>> = {
  async "a message arrives with all that its producer gave it"(place) {
    await using scene = await openScene(place);
    const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    const producer = scene.producer({
      compressOverBytes: 100,
      injectTraceContext: (carrier) => Object.assign(carrier, { traceparent }),
    });
    const order = { text: "größe ".repeat(1000) };
    const sent = await producer.send({
      topic: scene.topic,
      body: JSON.stringify(order),
      tags: "paid",
      keys: ["a", "b"],
      messageGroup: "order-7",
      properties: { region: "north" },
    });
    assert.ok((await scene.admin.viewMessage(sent.offsetMessageId)).body.length < 200);
    const message = await next(scene.consumer());
    const { topic, messageId, tags, keys, messageGroup, traceContext, attempt } = message;
    assert.deepEqual(
      [topic, messageId, tags, keys, messageGroup, traceContext, attempt, message.properties.get("region")],
      [scene.topic, sent.messageId, "paid", ["a", "b"], "order-7", { traceparent }, 1, "north"],
    );
    assert.deepEqual(message.json(), order);
  },

  async "each message of an automatic batch gets its own result, and a bad one fails alone"(place) {
    await using scene = await openScene(place, 4);
    const producer = scene.producer({ autoBatch: true });
    const send = (body: string, more = {}) => producer.send({ topic: scene.topic, body, ...more });
    const bodies = numbered(100);
    const sending = bodies.map((body) => send(body));
    await assert.rejects(send("bad", { properties: { long: "x".repeat(40_000) } }));
    const results = await Promise.all(sending);
    assert.equal(new Set(results.slice(0, 64).map(({ queueId }) => queueId)).size, 1);
    for (const [at, result] of results.entries()) {
      const { body, messageId, queueOffset } = await scene.admin.viewMessage(result.offsetMessageId);
      assert.deepEqual([String(Buffer.from(body)), messageId, queueOffset], [
        bodies[at],
        result.messageId,
        result.queueOffset,
      ]);
    }
  },

  async "members share the messages within their concurrency, each message once"(place) {
    await using scene = await openScene(place, 2);
    await scene.send(...numbered(60));
    const done: string[] = [];
    const mostBusy = [0, 0];
    const runs = [0, 1].map((member) => {
      let busy = 0;
      const consumer = scene.consumer({ maxUnacked: 4 });
      const running = consumer.run(async (message) => {
        mostBusy[member] = Math.max(mostBusy[member], ++busy);
        // Neither gets far until both work at their limit.
        await until(() => mostBusy.every((count) => count >= 3));
        done.push(message.text());
        busy--;
      }, { concurrency: 3 });
      return () => consumer.stop().then(() => running);
    });
    await until(() => done.length >= 60);
    await Promise.all(runs.map((stop) => stop()));
    assert.deepEqual([done.sort(), mostBusy, scene.errors], [numbered(60).sort(), [3, 3], []]);
  },

  async "a failing message is retried alone, reported, and becomes a dead letter"(place) {
    await using scene = await openScene(place);
    await scene.send("good", "bad", "fine");
    const seen: string[] = [];
    void scene.consumer({ maxAttempts: 2, retryDelaysMs: [10] }).run((message) => {
      seen.push(`${message.text()} ${message.attempt}`);
      if (message.text() === "bad") throw new Error("no way");
    });
    assert.equal(await scene.deadLetter(), "bad");
    assert.deepEqual(seen, ["good 1", "bad 1", "fine 1", "bad 2"]);
    assert.deepEqual(scene.errors.map(({ cause }) => cause.message), ["no way", "no way"]);
  },

  async "a lease is renewed while the application works"(place) {
    await using scene = await openScene(place);
    await scene.send("slow");
    const consumer = scene.consumer({ leaseMs: 6000 });
    const message = await next(consumer);
    const again = next(consumer);
    await setTimeout(9000);
    await message.ack();
    await scene.send("later");
    assert.equal((await again).text(), "later");
  },

  async "a message group keeps its order through a retry, and others go on meanwhile"(place) {
    await using scene = await openScene(place);
    await scene.sendInGroups("a1", "b1", "a2", "b2");
    const consumer = scene.consumer({ orderly: true });
    const first = await next(consumer);
    assert.deepEqual([first.text(), await ackNext(consumer, 2)], ["a1", ["b1", "b2"]]);
    await first.retry({ delay: "20ms" });
    const again = await next(consumer);
    assert.deepEqual([again.text(), again.attempt], ["a1", 2]);
    await again.ack();
    await scene.sendInGroups("a3");
    assert.deepEqual(await ackNext(consumer, 2), ["a2", "a3"]);
  },

  async "a stop gives back what was fetched ahead"(place) {
    await using scene = await openScene(place);
    await scene.send(...numbered(5));
    const stopping = new AbortController();
    const first = scene.consumer({ leaseMs: 3_600_000, signal: stopping.signal });
    for await (const message of first) {
      void message.ack();
      stopping.abort();
    }
    await first.stop();
    assert.deepEqual((await ackNext(scene.consumer(), 4)).sort(), numbered(5).slice(1));
  },

  async "a seek delivers acknowledged messages again"(place) {
    await using scene = await openScene(place);
    await scene.send("one", "two");
    const consumer = scene.consumer();
    await ackNext(consumer, 2);
    await consumer.seek("first");
    assert.deepEqual(await ackNext(consumer, 2), ["one", "two"]);
  },
};
