// SPDX-License-Identifier: Apache-2.0
/** What `rmq broker drain` finds on one of two real masters. */
import assert from "node:assert/strict";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { adminPeer, ask } from "../../../../../src/requests/ask.ts";
import { KEPT } from "../../../mqtt/client.ts";
import { connect, mastersTest } from "../../../mqtt/masters.ts";
import { Rmq } from "../rmq.ts";

const DRAIN = ["broker", "drain", "broker-b", "--yes", "--wait"];

mastersTest("a drain names what only the set has", [], async ({ set, b }) => {
  const rmq = new Rmq(set.nameServer.address);
  await rmq.ok("topic", "create", "keys", "--attribute", "cleanup.policy=COMPACTION");
  await rmq.ok("topic", "create", "audit", "--retention", "365d");
  await rmq.ok("topic", "create", "unread", "--retention", "1h");
  assert.match(await rmq.ok(...DRAIN), /broker-b is empty/);

  for (const topic of ["keys", "audit", "unread"]) await set.send(b, topic, { properties: { KEYS: "k" } });
  await (await connect(b, "device", KEPT)).disconnect();
  assert.deepEqual((await rmq.json(...DRAIN)).remaining, [
    "it has keys of the compacted topic keys",
    "1 messages of the topic audit are to be kept for 365d",
    "no group has read 1 messages of the topic unread",
    "it has 1 MQTT sessions; run `rmq broker drain broker-b --move-sessions`",
  ]);
  assert.match(
    await rmq.ok(...DRAIN),
    /broker-b is idle: it can be stopped, but must not be removed:\n {2}it has keys/,
  );
});

mastersTest("a drain names the retained MQTT messages that no other set has", [], async ({ set, a, b }) => {
  await a.stop();
  await a.start({}, "mqttMaxRetainedMessages=1");
  const publisher = await connect(b, "p");
  for (const topic of ["t/1", "t/2", "t/3"]) await publisher.publish(topic, "x", { retain: true });
  const { remaining } = await new Rmq(set.nameServer.address).json(...DRAIN, "--move-sessions");
  assert.equal(remaining.at(-1), "no other set has 2 of its retained MQTT messages");
});

mastersTest("a set is empty once its sessions have moved with their messages", [], async ({ set, b }) => {
  const rmq = new Rmq(set.nameServer.address);
  await rmq.ok("topic", "create", "t");
  const device = await connect(b, "device", { ...KEPT, acknowledges: false });
  await device.subscribe("t/#");
  await device.publish("t/x", "unacknowledged", { retain: true });
  assert.match(await rmq.ok(...DRAIN, "--move-sessions"), /Moved 1 MQTT session .*\nbroker-b is empty/);
});

mastersTest(
  "a drain names the backlog of a topic that a group's members have dropped",
  [],
  async ({ set, b }) => {
    const rmq = new Rmq(set.nameServer.address);
    for (const topic of ["dropped", "current"]) await rmq.ok("topic", "create", topic, "-q", "1");
    for (const body of ["a", "b", "c"]) await set.send(b, "dropped", { body });
    await b.makeGroup("billing");
    const client = new RemotingClient();
    try {
      const peer = adminPeer(client, b.address, 60_000);
      const position = { consumerGroup: "billing", topic: "dropped", queueId: "0", commitOffset: "1" };
      await ask(peer, RequestCode.UPDATE_CONSUMER_OFFSET, position);
      assert.deepEqual((await rmq.json(...DRAIN)).remaining, [
        "the group billing has not consumed 2 messages",
      ]);
      const consumer = { groupName: "billing", subscriptionDataSet: [{ topic: "current", subString: "*" }] };
      await ask(peer, RequestCode.HEART_BEAT, {}, encodeJson({ clientID: "c", consumerDataSet: [consumer] }));
      assert.deepEqual((await rmq.json(...DRAIN)).remaining, [
        "the group billing has unsubscribed from 2 messages of the topic dropped",
      ]);
    } finally {
      client.close();
    }
  },
);
