// SPDX-License-Identifier: Apache-2.0
/** Dead letters of broadcasting groups and of lite topics go back to their group alone. */
import assert from "node:assert/strict";
import { LiteSubscriptionAction } from "../../../src/grpc/generated/definition_pb.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf, leaseOf, type TestClient } from "./client.ts";
import { createGroup, createLiteGroup, createTopic, grpcTest, LITE_TOPICS } from "./world.ts";

async function bury(client: TestClient, group: string, message): Promise<void> {
  assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf(group, message)), "OK");
}

/** Receives and acknowledges, one by one. */
async function consume(client: TestClient, group: string, count: number): Promise<string[]> {
  const bodies: string[] = [];
  while (bodies.length < count) {
    const [message] = await client.next("t", group, { batchSize: 1 });
    bodies.push(bodyOf(message));
    assert.equal(await client.ack(group, message), "OK");
  }
  return bodies;
}

const summaryOf = ({ topic, systemProperties: { messageId, deliveryAttempt } }) => [
  topic.name,
  messageId,
  deliveryAttempt,
];

for (const consumeMessageOrderly of [false, true]) {
  const kind = consumeMessageOrderly ? "an orderly broadcasting" : "a broadcasting";
  grpcTest(`each member of ${kind} group gets a resent message once`, [], async (world) => {
    const rmq = new Rmq(world.cluster.nameServer.address);
    await createTopic(world.admin, "t");
    const attributes = new Map([["+delivery", "broadcast"]]);
    await createGroup(world.admin, "g", { attributes, consumeMessageOrderly });
    await createGroup(world.admin, "other");
    const members = [world.connect(), world.connect()];
    for (const member of members) await member.receive("t", "g");
    await world.client.receive("t", "other");
    const { messageId } = await world.client.send("t", "m");
    assert.deepEqual(await consume(world.client, "other", 1), ["m"]);
    for (const member of members) await bury(member, "g", (await member.next("t", "g"))[0]);

    const waiting = members[0].next("t", "g");
    assert.equal((await rmq.json("dlq", "resend", "g", "--all", "--yes")).resent.length, 2);
    const copies = await waiting;
    assert.deepEqual(copies.map(summaryOf), [["t", messageId, 1]]);
    assert.equal(await members[0].ack("g", copies[0]), "OK");
    assert.equal((await rmq.json("group", "lag", "g")).lag, 1);

    const [copy] = await members[1].next("t", "g");
    await bury(members[1], "g", copy);
    assert.equal((await rmq.json("dlq", "resend", "g", "--all", "--yes")).resent.length, 1);
    for (const member of members) {
      assert.deepEqual(await consume(member, "g", 1), ["m"]);
      assert.deepEqual(await member.receive("t", "g"), []);
    }
    assert.deepEqual(await world.client.receive("t", "other"), []);
    const { ready, unacknowledged, retrying, dead } = await rmq.json("group", "show", "g");
    assert.deepEqual([ready, unacknowledged, retrying, dead], [0, 0, 0, 0]);
  });
}

for (const port of ["a broker", "a proxy"]) {
  grpcTest(`a letter returns to its lite topic for one group, at ${port}`, LITE_TOPICS, async (world) => {
    const rmq = new Rmq(world.cluster.nameServer.address);
    await createTopic(world.admin, "t", "LITE");
    for (const group of ["g", "other"]) await createLiteGroup(world.admin, group, "t");
    await createGroup(world.admin, "plain");
    const client = (port === "a broker" ? world : await openProxy(world)).connect();
    const subscribe = async (name: string) => {
      const action = LiteSubscriptionAction.COMPLETE_ADD;
      const request = { action, topic: { name: "t" }, group: { name }, liteTopicSet: ["a"] };
      await eventually(async () => await client.code("syncLiteSubscription", request) === "OK");
    };
    const stateOf = async (messageId: string) => await rmq.ok("message", "get", messageId);
    for (const group of ["g", "other"]) await subscribe(group);
    await client.receive("t", "plain");
    const { messageId } = await client.send("t", "failed", { liteTopic: "a" });
    await bury(client, "g", (await client.next("t", "g"))[0]);

    const waiting = client.next("t", "g");
    await rmq.ok("dlq", "resend", "g", "--all", "--yes");
    const [copy] = await waiting;
    assert.deepEqual([...summaryOf(copy), copy.systemProperties.liteTopic], ["t", messageId, 1, "a"]);
    assert.match(await stateOf(messageId), /\bg +held/);
    await bury(client, "g", copy);
    await rmq.ok("dlq", "resend", "g", "--all", "--yes");
    await client.send("t", "later", { liteTopic: "a" });

    // The broker's own gRPC port changes with a restart.
    if (port === "a proxy") await world.cluster.restartBroker();
    for (const group of ["g", "other"]) await subscribe(group);
    for (const group of ["g", "other", "plain"]) {
      const bodies = await consume(client, group, 2);
      assert.deepEqual(group === "plain" ? bodies.sort() : bodies, ["failed", "later"]);
      assert.deepEqual(await client.receive("t", group), []);
      assert.equal((await rmq.json("group", "lag", group)).lag, 0);
    }
    assert.match(await stateOf(messageId), /\bg +acknowledged/);
  });
}
