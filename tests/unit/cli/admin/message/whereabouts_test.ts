// SPDX-License-Identifier: Apache-2.0
/** "Where is my message?", in every state and for a consumer of each protocol. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { after, before, describe, test } from "node:test";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Producer } from "../../../../../src/client/producer.ts";
import { leaseOf } from "../../../grpc/client.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { type OnCall, startOnCall } from "../on_call.ts";

const HOUR_MS = 3_600_000;

describe("where a message is", () => {
  let world: OnCall;
  const where = async (id: string) => (await world.rmq.json("message", "get", id)).whereabouts;
  const reaches = (id: string, group: string, state: string) =>
    eventually(async () => (await world.outcomes(id))[group] === state);
  const listed = async (state: string, topic: string, ...more: string[]) =>
    (await world.rmq.json("message", state, topic, ...more)).messages.map(({ body }) => body);

  before(async () => {
    world = await startOnCall("messageDelayLevel=1s 1h 1h 1h", "enablePropertyFilter=true");
  });

  after(() => world.stop());

  test("scheduled, recalled, and stored once it is due", async () => {
    const { rmq } = world;
    await world.topic("later");
    const send = (body: string, delay: string) =>
      rmq.json("message", "send", "later", body, "-k", body, "--delay", delay);
    const [timed, level] = [await send("timed", "2h"), await send("level", "2")];
    for (const [{ messageId, dueMs }, hours] of [[timed, 2], [level, 1]]) {
      const found = await where(messageId);
      assert.deepEqual([found.state, found.topic], ["scheduled", "later"]);
      assert.deepEqual([dueMs, found.dueMs].map((ms) => Math.round((ms - Date.now()) / HOUR_MS)), [
        hours,
        hours,
      ]);
    }
    assert.match(
      await rmq.ok("message", "find", "timed"),
      /Scheduled for .* \(in .*\); it enters later then/,
    );
    await eventually(async () => (await rmq.json("topic", "show", "later")).scheduled === 2);
    assert.deepEqual(await listed("scheduled", "later"), ["level", "timed"]);
    assert.deepEqual(await listed("scheduled", "later", "--limit", "1"), ["level"]);
    assert.match(await rmq.fails("message", "recall", level.messageId), /waits at a delay level/);
    await rmq.ok("message", "recall", timed.messageId);
    assert.equal((await where("timed")).state, "recalled");
    assert.match(await rmq.fails("message", "recall", timed.messageId), /is not scheduled, but recalled/);
    assert.match(
      await rmq.ok("message", "send", "later", "soon", "-k", "soon", "--delay", "1"),
      /at delay level 1, due at /,
    );
    await send("sooner", "1s");
    for (const key of ["soon", "sooner"]) {
      await eventually(async () => (await where(key)).state === "stored");
      assert.equal((await rmq.json("message", "find", key)).messages.length, 1);
    }
    assert.deepEqual(await listed("scheduled", "later"), ["level"]);
    await eventually(async () => (await rmq.json("topic", "stats", "later")).scheduled === 1);
  });

  test("in a transaction that is undecided, rolled back or committed", async () => {
    await world.topic("paid");
    const producer = new Producer({ nameServers: world.rmq.nameServers, group: "payers" });
    try {
      for (const decision of ["UNKNOWN", "ROLLBACK", "COMMIT"] as const) {
        await producer.sendInTransaction({ topic: "paid", body: decision, keys: decision }, () => decision);
      }
    } finally {
      producer.stop();
    }
    await eventually(async () => (await where("COMMIT")).state === "stored");
    await eventually(async () => (await where("ROLLBACK")).state === "rolled-back");
    assert.match(
      await world.rmq.ok("message", "trace", "UNKNOWN"),
      /undecided transaction.*a producer of payers commits/,
    );
    assert.deepEqual(await listed("undecided", "paid"), ["UNKNOWN"]);
    assert.equal((await world.rmq.json("topic", "list", "paid", "--long")).topics[0].undecided, 1);
  });

  for (const kind of ["gRPC", "FIFO"]) {
    test(`for a ${kind} group: waiting, held, retried, dead, resent and acknowledged`, async () => {
      const [first, id] = await world.topic(kind, `${kind}-1`, `${kind}-2`);
      const group = `of-${kind}`;
      await world.rmq.ok(
        "group",
        "create",
        group,
        "--from",
        "first",
        "--orderly",
        kind === "FIFO" ? "on" : "off",
      );
      const client = world.grpc();
      await client.join(kind, group);
      const outcome = async () => (await where(id)).groups[0];
      assert.deepEqual(await outcome(), { group, state: "waiting", aheadCount: 1 });
      await client.ack(group, (await client.next(kind, group, { batchSize: 1 }))[0]);
      assert.deepEqual(await world.outcomes(first), { [group]: "acknowledged" });
      const [message] = await client.next(kind, group);
      await client.code("changeInvisibleDuration", {
        ...leaseOf(group, message),
        invisibleDuration: durationFromMs(0),
      });
      await reaches(id, group, "retrying");
      const [again] = await client.next(kind, group);
      const { state, client: holder, attempts, untilMs } = await outcome();
      assert.deepEqual([state, holder, attempts, untilMs > Date.now()], ["held", client.id, 2, true]);
      assert.match(
        await world.rmq.ok("message", "get", id),
        /held: by \S+, until .* \(in \d+ min\), attempt 2/,
      );
      await client.code("forwardMessageToDeadLetterQueue", { ...leaseOf(group, again), messageId: id });
      assert.equal((await outcome()).state, "dead");
      const letter = await world.rmq.json("message", "at", `%DLQ%${group}`, "0", "0");
      assert.deepEqual([letter.whereabouts.topic, letter.whereabouts.groups[0].state], [kind, "dead"]);
      await world.rmq.ok("dlq", "resend", group, id, "-y");
      assert.equal((await outcome()).state, "resent");
      await client.ack(group, (await client.next(kind, group))[0]);
      assert.match(await world.rmq.ok("message", "find", `${kind}-2`), /acknowledged: after a resend at/);
      assert.equal((await world.rmq.json("message", "find", `${kind}-2`)).messages.length, 1);
    });
  }

  test("for groups that pull: filtered out, held, waiting for a retry, and passed", async () => {
    const [id] = await world.topic("pulled", "p");
    await world.pull("by-tag", "pulled", { subscriptions: { pulled: "paid" } });
    await world.pull("by-sql", "pulled", { subscriptions: { pulled: { sql: "amount > 1" } } });
    const done = await world.pull("done", "pulled", {});
    const { reject } = await world.hanging("failing", "pulled");
    await reaches(id, "failing", "held");
    await reaches(id, "done", "acknowledged");
    reject(new Error("failed"));
    await reaches(id, "failing", "retrying");
    await done.stop();
    await reaches(id, "done", "passed");
    const text = await world.rmq.ok("message", "get", id);
    assert.match(text, /by-tag +filtered out: the group subscribes to paid/);
    assert.match(text, /by-sql +filtered out: the group subscribes to amount > 1/);
    assert.match(text, /failing +waiting for a retry: failed once, due at .* \(in \d+ min\)/);
  });

  test("for a JMS queue: held, dead and acknowledged", async () => {
    await world.topic("queue");
    const { client, deliveries } = await world.jms("queue");
    await client.send("queue", { body: "bad" }, { body: "good" });
    await until(() => deliveries.length === 2);
    const [bad, good] = (await world.rmq.jsonLines("message", "tail", "queue")).map(({ messageId }) =>
      messageId
    );
    assert.deepEqual(await world.outcomes(bad), { JMS_queue: "held" });
    deliveries[0].delivery.reject();
    await reaches(bad, "JMS_queue", "dead");
    deliveries[1].delivery.accept();
    await reaches(good, "JMS_queue", "acknowledged");
    assert.match(await world.rmq.ok("message", "get", bad), /dead-lettered: at .*, the consumer rejected it/);
  });

  test("for MQTT sessions: waiting, held and acknowledged", async () => {
    await world.topic("sensors");
    await (await world.mqtt("away", "sensors/#")).disconnect();
    await world.mqtt("slow", "sensors/+", { acknowledges: false });
    await world.mqtt("elsewhere", "sensors/door");
    const client = await world.mqtt("member", "$share/quick/sensors/heat");
    await client.publish("sensors/heat", "21");
    const [{ messageId }] = await world.rmq.jsonLines("message", "tail", "sensors");
    await reaches(messageId, "MQTT_quick", "acknowledged");
    await world.mqtt("late", "sensors/#");
    const expected = {
      MQTT_away: "waiting",
      MQTT_slow: "held",
      MQTT_quick: "acknowledged",
      MQTT_late: "passed",
    };
    assert.deepEqual(await world.outcomes(messageId), expected);
  });

  test("an export can be imported, and bodies are shown in GBK and as hex", async () => {
    const { rmq } = world;
    await world.topic("source");
    await world.topic("target");
    const input = (bytes: Buffer) => ({ readInput: () => Promise.resolve(bytes) });
    await rmq.run(
      ["message", "send", "source", "-k", "gbk", "-t", "t", "--property", "a=b"],
      input(Buffer.of(0xd6, 0xd0)),
    );
    await rmq.ok("message", "send", "source", "text");
    assert.match(await rmq.ok("message", "get", "gbk", "--as", "gbk"), /^中$/m);
    assert.match(await rmq.ok("message", "get", "gbk", "--as", "hex"), /^000000 {2}d6 d0 +\.\.$/m);
    const exported = await rmq.ok("message", "tail", "source", "--json");
    const broken = await rmq.run(
      ["message", "send", "target", "--import"],
      input(Buffer.from(`${exported}{"failures":[]}`)),
    );
    assert.match(broken.err, /line 3 can't be imported, so nothing was sent: .*incomplete/);
    await rmq.run(["message", "send", "target", "--import"], input(Buffer.from(exported)));
    const contents = async (topic: string) =>
      (await rmq.jsonLines("message", "tail", topic)).map((
        one,
      ) => [one.body, one.bodyBase64, one.tags, one.keys, one.properties.a]);
    assert.deepEqual(await contents("target"), await contents("source"));
  });

  test("an import keeps each message group in one queue", async () => {
    await world.rmq.ok("topic", "create", "sorted", "--queues", "4", "--type", "FIFO");
    const lines = ["a", "b", "c"].map((body) => JSON.stringify({ body, properties: { __SHARDINGKEY: "g" } }));
    await world.rmq.ok("message", "send", "sorted", lines.join("\n"), "--import");
    const stored = await world.rmq.jsonLines("message", "tail", "sorted");
    assert.deepEqual(stored.map(({ body, queueOffset }) => `${body}${queueOffset}`), ["a0", "b1", "c2"]);
  });

  test("a message that waits behind others of its message group", async () => {
    await world.topic("lined");
    await world.rmq.ok("group", "create", "liner", "--orderly", "on", "--from", "first");
    const send = () => world.rmq.json("message", "send", "lined", "x", "--property", "__SHARDINGKEY=g");
    const [, , { messageId }] = [await send(), await send(), await send()];
    const client = world.grpc();
    await client.next("lined", "liner", { batchSize: 1 });
    await world.rmq.ok("message", "send", "lined", "other", "--property", "__SHARDINGKEY=h");
    assert.deepEqual(await client.bodies("lined", "liner"), ["other"]);
    assert.match(await world.rmq.ok("message", "get", messageId), /liner +waiting: behind 2 more/);
  });
});
