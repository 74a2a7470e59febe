// SPDX-License-Identifier: Apache-2.0
/** "Why doesn't my group move?", for a consumer of each protocol. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { openConsole } from "../../../../../src/cli/server/console.ts";
import { listedOfMqtt, observeStatuses, summedStatuses } from "../../../../../src/console/observe/groups.ts";
import { ClientType } from "../../../../../src/grpc/generated/definition_pb.ts";
import { MessagingService } from "../../../../../src/grpc/generated/service_pb.ts";
import { Visitor } from "../../../console/scene.ts";
import { leaseOf } from "../../../grpc/client.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { type OnCall, startOnCall } from "../on_call.ts";

describe("what holds a group up", () => {
  let world: OnCall;

  before(async () => {
    world = await startOnCall("messageDelayLevel=1h 1h 1h 1h");
  });

  after(() => world.stop());

  test("a gRPC consumer that acknowledges nothing", async () => {
    const [first] = await world.topic("taken", "a", "b", "c");
    const client = world.grpc();
    await client.join("taken", "taker");
    const [, second] = await client.next("taken", "taker", { batchSize: 2 });
    assert.deepEqual(await world.counts("taker"), [1, 2, 0, 0]);
    const { code, sentence, message } = await world.holdupLater("taker");
    assert.deepEqual([code, message.messageId, message.client], ["unacknowledged", first, client.id]);
    assert.match(
      sentence[0],
      /^It has not acknowledged 2 messages; message 0 of taken broker-a\/0 has been with/,
    );
    await client.ack("taker", second);
    assert.match(await world.rmq.ok("group", "lag", "taker"), /Unacknowledged +1, the oldest is \d+s old/);
    const { groups } = await world.rmq.json("group", "lag");
    assert.equal(groups.find(({ group }) => group === "taker").unacknowledged, 1);
  });

  test("a gRPC push consumer that has reported a failure", async () => {
    await world.topic("failed", "a");
    const client = world.grpc();
    await client.join("failed", "failer");
    const [message] = await client.next("failed", "failer", { autoRenew: true });
    assert.deepEqual(await world.counts("failer"), [0, 1, 0, 0]);
    const invisibleDuration = durationFromMs(600_000);
    await client.code("changeInvisibleDuration", { ...leaseOf("failer", message), invisibleDuration });
    assert.deepEqual(await world.counts("failer"), [0, 0, 1, 0]);
    assert.equal((await world.holdupLater("failer")).code, "retrying");
  });

  test("a FIFO group whose first message keeps failing", async () => {
    await world.topic("fifo", "a", "b", "c");
    await world.rmq.ok("group", "create", "ordered", "--orderly", "on");
    const client = world.grpc();
    const subscription = { group: { name: "ordered" }, subscriptions: [{ topic: { name: "fifo" } }] };
    const settings = {
      clientType: ClientType.SIMPLE_CONSUMER,
      pubSub: { case: "subscription", value: subscription },
    };
    const telemetry = client.open(MessagingService.method.telemetry);
    telemetry.write({ command: { case: "settings", value: settings } });
    await until(() => telemetry.responses.length > 0);
    const [message] = await client.next("fifo", "ordered", { batchSize: 1 });
    const invisibleDuration = durationFromMs(0);
    await client.code("changeInvisibleDuration", { ...leaseOf("ordered", message), invisibleDuration });
    await client.next("fifo", "ordered");
    assert.deepEqual(await world.counts("ordered"), [2, 1, 0, 0]);
    const text = await world.rmq.ok("group", "show", "ordered");
    assert.match(text, /Consumes +pop, FIFO/);
    assert.match(await world.rmq.ok("group", "list"), /^ordered +1 +pop /m);
    assert.equal((await world.rmq.json("group", "members", "ordered")).consumeType, "pop");
    assert.match(
      text,
      /in order, and message 0 of fifo broker-a\/0 is with \S+ at attempt 2, with 2 messages after/,
    );
    assert.match(text, /rmq message at fifo 0 0 -b broker-a/);
  });

  test("a pull consumer that hangs, fails, and leaves", async () => {
    await world.topic("pulled", "a", "b");
    const { consumer, reject } = await world.hanging("puller", "pulled");
    await world.reaches("puller", [0, 2, 0, 0]);
    const { code, message } = await world.holdupLater("puller");
    const { members } = await world.rmq.json("group", "members", "puller");
    assert.deepEqual([code, message.offset, message.client], ["unacknowledged", 0, members[0].clientId]);
    reject(new Error("failed"));
    await world.reaches("puller", [0, 0, 2, 0]);
    assert.match(await world.rmq.ok("group", "show", "puller"), /It waits to retry 2 messages that failed/);
    await consumer.stop();
    await world.rmq.ok("message", "send", "pulled", "c");
    assert.match(await world.rmq.ok("group", "lag"), /^puller +0 +1 .* 1 +0 +2 +0 +- +no-consumer$/m);
  });

  test("nothing, if the group's next message is one that it filters out", async () => {
    await world.topic("tagged");
    await world.rmq.ok("message", "send", "tagged", "a", "-t", "paid");
    await world.pull("picky", "tagged", { subscriptions: { tagged: "paid" } });
    await eventually(async () =>
      (await world.rmq.json("group", "lag", "picky")).queues.some(({ consumerOffset }) =>
        consumerOffset === 1
      )
    );
    await world.rmq.ok("message", "send", "tagged", "b", "-t", "other");
    assert.match((await world.holdupLater("picky")).code, /^(moving|idle)$/);
  });

  test("an MQTT client that acknowledges nothing, and leaves", async () => {
    await world.topic("sensors");
    const properties = { sessionExpiryInterval: 3600, receiveMaximum: 1 };
    const client = await world.mqtt("gateway", "sensors/#", { acknowledges: false, properties });
    await world.rmq.ok("message", "send", "sensors", "a", "--repeat", "3");
    await world.reaches("MQTT_gateway", [2, 1, 0, 0]);
    const { code, message } = await world.holdupLater("MQTT_gateway");
    assert.deepEqual([code, message.topic, message.offset, message.client], [
      "unacknowledged",
      "sensors",
      0,
      "gateway",
    ]);
    await client.disconnect();
    assert.match(
      await world.rmq.ok("group", "lag", "MQTT_gateway"),
      /No consumer is connected, with 3 messages left/,
    );
    assert.match(await world.rmq.fails("group", "show", "MQTT_nobody"), /does not exist/);
    for (
      const [command, name] of [["show", "MQTT_gatewya"], ["lag", "mqtt_gateway"], ["members", "MQTT_gatway"]]
    ) {
      assert.match(await world.rmq.fails("group", command, name), /did you mean MQTT_gateway\?/);
    }
  });

  test("the list has an MQTT share without subscribers, and the age of a backlog that nobody has touched", async () => {
    await world.topic("jobs");
    await (await world.mqtt("worker-1", "$share/workers/jobs")).disconnect();
    await world.rmq.ok("group", "create", "idler");
    await world.rmq.ok("offset", "reset", "idler", "jobs", "--to", "earliest", "-y");
    await world.send("jobs", "a", "b");
    const list = await world.rmq.ok("group", "lag");
    assert.match(list, /^MQTT_workers +0 +2 .* no-consumer$/m);
    assert.match(list, /^idler +0 +2 +\d+s /m);
  });

  test("top and the console list an MQTT share, and count it in the total lag", async () => {
    await world.topic("chores");
    await (await world.mqtt("helper-1", "$share/helpers/chores")).disconnect();
    await world.send("chores", "a", "b", "c");
    const top = await world.rmq.ok("top", "MQTT_h*", "-i", "10ms");
    assert.match(top, /lag 3 .* 1 group\n[^]*^MQTT_helpers +0 +3 +0 +- /m);
    const connection = { nameServers: world.servers.nameServer.address, timeoutMs: 30_000 };
    const site = await openConsole(connection, {
      port: 0,
      bindAddress: "127.0.0.1",
      isReadOnly: true,
      roundMs: 200,
    });
    try {
      const visitor = new Visitor(site.url);
      await visitor.sees("/groups", /MQTT_helpers 3 /);
      // The retries of other tests' groups change the total meanwhile.
      await eventually(async () => {
        const { lag } = await world.rmq.json("group", "lag");
        return (await visitor.get("/")).text.includes(`Lag ${lag} up to `);
      });
    } finally {
      await site.stop();
    }
  });

  test("the console keeps the lag of an MQTT share while its master is gone", async () => {
    await world.topic("errands");
    await (await world.mqtt("runner-1", "$share/runners/errands")).disconnect();
    await world.send("errands", "a", "b");
    const { cluster } = world;
    const round = { cluster, readers: await cluster.readers(), unread: new Set<string>(), note() {} };
    const known = await observeStatuses(round, new Map());
    const lagWithout = async (...unread: string[]) => {
      const listed = listedOfMqtt(
        summedStatuses(await observeStatuses({ ...round, readers: [], unread: new Set(unread) }, known)),
      );
      return listed.find(({ name }) => name === "MQTT_runners")?.backlog.lag;
    };
    assert.equal(await lagWithout("broker-a"), 2);
    assert.equal(await lagWithout(), undefined, "once the master is forgotten");
  });

  test("a JMS consumer that settles nothing, and then rejects", async () => {
    const [id] = await world.topic("queue", "a", "b");
    const { deliveries } = await world.jms("queue", { container_id: "till" });
    await until(() => deliveries.length === 2);
    assert.deepEqual(await world.counts("JMS_queue"), [0, 2, 0, 0]);
    await eventually(async () => (await world.rmq.json("group", "members", "JMS_queue")).members.length > 0);
    const { code, message, sentence } = await world.holdupLater("JMS_queue");
    assert.match(sentence[0], /has been with till for/);
    assert.deepEqual([code, message.client], ["unacknowledged", "till"]);
    assert.match(await world.rmq.ok("message", "get", id), /held: by till/);
    const other = await world.jms("queue", { container_id: "idle" });
    const { messages } = await world.rmq.json("group", "pending", "JMS_queue");
    assert.deepEqual(messages.map(({ client }) => client), ["till", "till"]);
    assert.match(await world.rmq.ok("group", "pending", "JMS_queue"), /CLIENT\n.* till\n/);
    other.client.drop();
    for (const { delivery } of deliveries) delivery.reject();
    await world.reaches("JMS_queue", [0, 0, 0, 2]);
    assert.equal((await world.holdupLater("JMS_queue")).code, "idle");
  });

  test("a JMS queue whose consumer has left its messages with the broker", async () => {
    const [id] = await world.topic("deserted", "a");
    const { client, deliveries } = await world.jms("deserted");
    await until(() => deliveries.length === 1);
    client.drop();
    await eventually(async () => (await world.holdupLater("JMS_deserted")).code === "no-consumer");
    await eventually(async () =>
      /held: by a JMS consumer or its broker/.test(await world.rmq.ok("message", "get", id))
    );
    assert.equal((await world.rmq.json("group", "pending", "JMS_deserted")).messages[0].client, null);
  });
});
