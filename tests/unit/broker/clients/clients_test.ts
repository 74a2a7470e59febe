// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Clients, type ClientsSettings } from "../../../../src/broker/clients/clients.ts";
import type { ConsumerData } from "../../../../src/protocol/bodies/heartbeat.ts";
import type { SubscriptionData } from "../../../../src/protocol/bodies/subscription_data.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../harness/memory_connection.ts";

function setUp(settings: Partial<ClientsSettings> = {}) {
  const clock = new ManualClock();
  const current = { clientExpiryMs: 120_000, notifyConsumerIdsChanged: true, ...settings };
  const clients = new Clients({ clock, settings: () => current });
  return { clock, clients, settings: current };
}

const client = (connection: MemoryConnection, clientId = `client-${connection.id}`) => ({
  connection,
  clientId,
  language: "JAVA",
  version: 493,
});

const wants = (topic: string, subString = "*", subVersion = 1): SubscriptionData => ({
  topic,
  subString,
  tagsSet: [],
  codeSet: [],
  subVersion,
  expressionType: "TAG",
  classFilterMode: false,
});

const consumer = (groupName: string, given: Partial<ConsumerData> = {}): ConsumerData => ({
  groupName,
  consumeType: "CONSUME_PASSIVELY",
  messageModel: "CLUSTERING",
  consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
  unitMode: false,
  subscriptionDataSet: [wants("TopicA")],
  ...given,
});

const join = (clients: Clients, connection: MemoryConnection, data = consumer("g"), notifies = true) =>
  clients.registerConsumer(client(connection), { data, notifies });

/** Notifications per connection since the last call. */
const told = async (...connections: MemoryConnection[]) => {
  await nextTurn();
  return connections.map((connection) => connection.notifications.splice(0).length);
};

describe("consumer groups", () => {
  test("notify all members, including the new one, when one joins", async () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a);
    await nextTurn();
    assert.deepEqual(
      a.notifications,
      [{
        code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED,
        fields: { consumerGroup: "g" },
      }] satisfies OutgoingRequest[],
    );
    a.notifications.length = 0;
    join(clients, b);
    assert.deepEqual(await told(a, b), [1, 1]);
  });

  test("coalesce notifications when many members join, without missing the last", async () => {
    const { clients, clock } = setUp();
    const connections = Array.from({ length: 200 }, () => new MemoryConnection());
    let noticeCount = 0;
    for (const connection of connections) {
      join(clients, connection);
      clock.advance(1);
      for (const count of await told(...connections)) noticeCount += count;
    }
    assert.ok(noticeCount < 200 * 30, `${noticeCount} notices`);
    clock.advance(1000);
    await nextTurn();
    join(clients, connections[0], consumer("g", { subscriptionDataSet: [wants("TopicB")] }));
    clock.advance(1000);
    assert.ok((await told(...connections)).every((count) => count > 0));
  });

  test("notify each member once for all changes in a turn", async () => {
    const { clients } = setUp();
    const connections = Array.from({ length: 100 }, () => new MemoryConnection());
    for (const connection of connections) join(clients, connection);
    connections[0].close();
    assert.deepEqual(await told(...connections), [0, ...Array(99).fill(1)]);
  });

  test("send no notification for an unchanged heartbeat", async () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    join(clients, a);
    await told(a);
    join(clients, a);
    assert.deepEqual(await told(a), [0]);
  });

  test("notify when the set of topics changes, but not when an expression does", async () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    join(clients, a);
    await told(a);
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA", "tag", 2)] }));
    assert.deepEqual(await told(a), [0]);
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA", "tag", 2), wants("TopicB")] }));
    assert.deepEqual(await told(a), [1]);
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicB")] }));
    assert.deepEqual(await told(a), [1]);
  });

  test("notify the remaining members when a client disconnects or unregisters", async () => {
    const { clients } = setUp();
    const [a, b, c] = [new MemoryConnection(), new MemoryConnection(), new MemoryConnection()];
    for (const connection of [a, b, c]) join(clients, connection);
    await told(a, b, c);
    c.close();
    assert.deepEqual(await told(a, b), [1, 1]);
    clients.unregisterConsumer("g", b, true);
    assert.deepEqual(await told(a, b), [1, 0]);
    assert.deepEqual(clients.consumerGroup("g")!.members.map((member) => member.connection.id), [a.id]);
  });

  test("honour disabled notifications, but a group's opt-out does not cover disconnects", async () => {
    const { clients, settings } = setUp();
    const [a, b, c] = [new MemoryConnection(), new MemoryConnection(), new MemoryConnection()];
    join(clients, a, consumer("g"), false);
    join(clients, b, consumer("g"), false);
    join(clients, c, consumer("g"), false);
    clients.unregisterConsumer("g", b, false);
    assert.deepEqual(await told(a, b, c), [0, 0, 0]);
    c.close();
    assert.deepEqual(await told(a), [1]);
    settings.notifyConsumerIdsChanged = false;
    join(clients, b);
    assert.deepEqual(await told(a, b), [0, 0]);
  });

  test("in broadcast mode are not notified", async () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a, consumer("g", { messageModel: "BROADCASTING" }));
    join(clients, b, consumer("g", { messageModel: "BROADCASTING" }));
    b.close();
    assert.deepEqual(await told(a, b), [0, 0]);
    assert.equal(clients.consumerGroup("g")!.isBroadcast, true);
  });

  test("take a member's last subscription, even if its clock was set back", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA", "new", 5)] }));
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA", "old", 4)] }));
    assert.equal(clients.subscription("g", "TopicA")!.subString, "old");
    assert.equal(clients.subscription("g", "TopicA")!.subVersion, 5);
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA", "newer", 6)] }));
    assert.equal(clients.subscription("g", "TopicA")!.subString, "newer");
  });

  test("have the topics of all members, and the traits of the last heartbeat", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a, consumer("g", { subscriptionDataSet: [wants("TopicA")] }));
    join(
      clients,
      b,
      consumer("g", { subscriptionDataSet: [wants("TopicB")], consumeType: "CONSUME_ACTIVELY" }),
    );
    assert.equal(clients.subscription("g", "TopicA")!.topic, "TopicA");
    assert.equal(clients.subscription("g", "TopicB")!.topic, "TopicB");
    assert.equal(clients.consumerGroup("g")!.isActive, true);
  });

  test("give each topic's queues to its widest subscribers, where the broker assigns them", () => {
    const { clients } = setUp();
    const sets = [[wants("A", "a"), wants("B")], [wants("A", "a||b")], [wants("B")]];
    const connections = sets.map(() => new MemoryConnection());
    sets.forEach((subscriptionDataSet, at) =>
      join(clients, connections[at], consumer("g", { subscriptionDataSet }))
    );
    const ownersOf = (topic: string) =>
      clients.consumerGroup("g")!.queueOwners(topic).map(({ connection }) => connections.indexOf(connection));
    assert.deepEqual([ownersOf("A"), ownersOf("B")], [[1], [0, 2]]);
  });

  test("are gone with their last member", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a);
    join(clients, b);
    a.close();
    clients.unregisterConsumer("g", b, true);
    assert.equal(clients.consumerGroup("g"), undefined);
    assert.equal(clients.subscription("g", "TopicA"), undefined);
    assert.deepEqual([...clients.consumerGroups()], []);
    assert.deepEqual(clients.groupsSubscribedTo("TopicA"), []);
  });

  test("are found by topic and by client", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a, consumer("g1"));
    join(clients, b, consumer("g2", { subscriptionDataSet: [wants("TopicA"), wants("TopicB")] }));
    assert.deepEqual(clients.groupsSubscribedTo("TopicA"), ["g1", "g2"]);
    assert.deepEqual(clients.groupsSubscribedTo("TopicB"), ["g2"]);
    assert.equal(clients.consumer("g2", `client-${b.id}`)!.connection, b);
    assert.equal(clients.consumer("g1", `client-${b.id}`), undefined);
    assert.equal(clients.consumerGroup("g1")!.hasConnection(a.id), true);
    assert.equal(clients.consumerGroup("g1")!.hasConnection(b.id), false);
  });

  test("know a client by its latest id", async () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    join(clients, a);
    await told(a);
    clients.registerConsumer(client(a, "renamed"), { data: consumer("g"), notifies: true });
    assert.deepEqual(clients.consumerGroup("g")!.members.map((member) => member.clientId), ["renamed"]);
    assert.deepEqual(await told(a), [0]);
  });
});

describe("heartbeats of version 2", () => {
  const beat = (clients: Clients, connection: MemoryConnection, fingerprint: number, topics?: string[]) =>
    clients.registerConsumer(client(connection), {
      data: consumer("g", { subscriptionDataSet: topics?.map((topic) => wants(topic)) ?? [] }),
      fingerprint,
      keepsSubscriptions: topics === undefined,
      notifies: true,
    });

  test("are told to send subscriptions until one has", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    assert.equal(beat(clients, a, 11), true);
    assert.equal(beat(clients, a, 11), true, "the answer may have been lost");
    assert.equal(beat(clients, b, 11), true);
    a.close();
    assert.equal(beat(clients, b, 11), true);
    assert.equal(beat(clients, b, 11, ["TopicA"]), false);
    assert.equal(beat(clients, b, 11), false);
  });

  test("keep subscriptions that they do not repeat", async () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    assert.equal(beat(clients, a, 11, ["TopicA"]), false);
    assert.equal(beat(clients, a, 11), false);
    assert.equal(clients.subscription("g", "TopicA")!.topic, "TopicA");
    assert.deepEqual(await told(a), [1]);
  });

  test("are asked once for subscriptions when the fingerprint changes", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    beat(clients, a, 11, ["TopicA"]);
    assert.equal(beat(clients, a, 12), true);
    assert.equal(beat(clients, a, 12), false);
    assert.equal(beat(clients, a, 12, ["TopicB"]), false);
    assert.equal(clients.subscription("g", "TopicB")!.topic, "TopicB");
  });

  test("are told to send subscriptions that we have never seen", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    assert.equal(beat(clients, a, 11), true);
    assert.equal(beat(clients, a, 11, ["TopicA"]), false);
    assert.equal(beat(clients, a, 11), false);
  });
});

describe("producers", () => {
  test("stay registered until they unregister or disconnect", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    clients.registerProducer("p", client(a));
    clients.registerProducer("p", client(b));
    assert.deepEqual(clients.producers("p")!.map((member) => member.connection), [a, b]);
    assert.deepEqual([...clients.producerGroups()].map(([group, members]) => [group, members.length]), [[
      "p",
      2,
    ]]);
    clients.unregisterProducer("p", a);
    assert.deepEqual(clients.producers("p")!.map((member) => member.connection), [b]);
    b.close();
    assert.equal(clients.producers("p"), undefined);
    assert.deepEqual([...clients.producerGroups()], []);
  });

  test("get transaction checks round-robin, skipping closed and congested connections", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    assert.equal(clients.nextProducer("p", 10), undefined);
    clients.registerProducer("p", client(a));
    clients.registerProducer("p", client(b));
    const asked = [1, 2, 3, 4].map(() => clients.nextProducer("p", 10));
    assert.equal(asked.filter((connection) => connection === a).length, 2);
    assert.notEqual(asked[0], asked[1]);
    b.unsentBytes = 11;
    assert.deepEqual([1, 2].map(() => clients.nextProducer("p", 10)), [a, a]);
    b.unsentBytes = 10;
    a.close();
    assert.deepEqual([1, 2].map(() => clients.nextProducer("p", 10)), [b, b]);
  });

  test("are found by client id for replies, as long as one of their groups is left", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    clients.registerProducer("p1", client(a, "me"));
    clients.registerProducer("p2", client(a, "me"));
    assert.equal(clients.connectionOf("me"), a);
    clients.unregisterProducer("p1", a);
    assert.equal(clients.connectionOf("me"), a);
    clients.unregisterProducer("p2", a);
    assert.equal(clients.connectionOf("me"), undefined);
  });

  test("are found by their newest connection and id", () => {
    const { clients } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    clients.registerProducer("p", client(a, "me"));
    clients.registerProducer("p", client(b, "me"));
    a.close();
    assert.equal(clients.connectionOf("me"), b);
    clients.registerProducer("p", client(b, "renamed"));
    assert.equal(clients.connectionOf("me"), undefined);
    assert.equal(clients.connectionOf("renamed"), b);
  });
});

describe("removeExpired()", () => {
  test("removes silent members, closes their connections and notifies the rest", async () => {
    const { clients, clock } = setUp();
    const [a, b] = [new MemoryConnection(), new MemoryConnection()];
    join(clients, a);
    join(clients, b);
    clients.registerProducer("p", client(b));
    clock.advance(60_000);
    join(clients, a);
    await told(a, b);
    clock.advance(60_000);
    for (const _ of clients.removeExpired());
    assert.equal(b.closed, false, "120 s are still allowed");
    clock.advance(1);
    for (const _ of clients.removeExpired());
    assert.equal(b.closed, true);
    assert.equal(a.closed, false);
    assert.deepEqual(await told(a), [1]);
    assert.equal(clients.producers("p"), undefined);
    assert.deepEqual(clients.consumerGroup("g")!.members.map((member) => member.connection), [a]);
  });

  test("leaves a connection open that is alive in another group", () => {
    const { clients, clock } = setUp();
    const a = new MemoryConnection();
    join(clients, a, consumer("old"));
    join(clients, a, consumer("alive"));
    clock.advance(100_000);
    join(clients, a, consumer("alive"));
    clock.advance(100_000);
    for (const _ of clients.removeExpired());
    assert.equal(a.closed, false);
    assert.equal(clients.consumerGroup("old"), undefined);
    assert.notEqual(clients.consumerGroup("alive"), undefined);
  });
});

describe("Clients", () => {
  test("ignore a heartbeat that comes after its connection has closed", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    a.close();
    join(clients, a);
    clients.registerProducer("p", client(a));
    assert.equal(clients.consumerGroup("g"), undefined);
    assert.equal(clients.producers("p"), undefined);
    assert.equal(clients.connectionOf(`client-${a.id}`), undefined);
  });

  test("show what an administrator asks about a member", () => {
    const { clients, clock } = setUp();
    const a = new MemoryConnection();
    join(clients, a);
    const [member] = clients.consumerGroup("g")!.members;
    assert.equal(member.language, "JAVA");
    assert.equal(member.version, 493);
    assert.equal(member.lastHeartbeatMs, clock.nowMs());
    clock.advance(30_000);
    join(clients, a);
    assert.equal(clients.consumerGroup("g")!.members[0].lastHeartbeatMs, clock.nowMs());
  });

  test("limit the number of groups per connection", () => {
    const { clients } = setUp();
    const a = new MemoryConnection();
    for (let i = 0; i < 4096; i++) clients.registerProducer(`p${i}`, client(a));
    clients.registerProducer("p0", client(a));
    const isRefusal = (error: unknown) => error instanceof ResponseError && /4096 groups/.test(error.remark);
    assert.throws(() => clients.registerProducer("one more", client(a)), isRefusal);
    assert.throws(() => join(clients, a), isRefusal);
    a.close();
    assert.deepEqual([...clients.producerGroups()], []);
  });
});
