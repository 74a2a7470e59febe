// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { bodyOf, sign } from "./client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, grpcTest, ROOT, startWorld } from "./world.ts";

for (const port of ["a broker", "a proxy"]) {
  grpcTest(`one poll at ${port} brings a simple consumer the messages of another master`, [], async (a) => {
    const b = await startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, "brokerName=broker-b");
    for (const { admin } of [a, b]) await createTopic(admin, "t");
    const client = port === "a broker" ? a.client : (await openProxy(a)).connect();
    // A client asks only its configured endpoint for routes, which may be another broker.
    const topic = { name: "t" };
    const atA = { messageQueue: { topic, broker: { name: "broker-a" } } };

    await b.client.send("t", "before the poll");
    const [waiting] = await client.next("t", "g", atA);
    const polling = client.next("t", "g", atA);
    await b.client.send("t", "during the poll");
    const [arrived] = await polling;
    assert.deepEqual([waiting, arrived].map(bodyOf), ["before the poll", "during the poll"]);
    for (const message of [waiting, arrived]) assert.equal(await client.ack("g", message), "OK");

    const own = client.next("t", "g", atA);
    await a.client.send("t", "on its own master");
    assert.deepEqual((await own).map(bodyOf), ["on its own master"]);
    assert.deepEqual(await client.receive("t", "g", { ...atA, longPollingTimeout: durationFromMs(300) }), []);
  });
}

grpcTest("a held message group on another master hides no other group from a poll", [], async (a) => {
  const b = await startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, "brokerName=broker-b");
  for (const { admin } of [a, b]) {
    await createTopic(admin, "t", "FIFO");
    await createGroup(admin, "g", { consumeMessageOrderly: true });
  }
  await a.client.call("queryRoute", { topic: { name: "t" } });
  await b.client.send("t", "held", { messageGroup: "x" });
  assert.deepEqual((await a.client.next("t", "g")).map(bodyOf), ["held"]);
  await b.client.send("t", "behind it", { messageGroup: "x" });
  await b.client.send("t", "free", { messageGroup: "y" });
  assert.deepEqual((await a.client.next("t", "g")).map(bodyOf), ["free"]);
});

grpcTest("a restarted broker forwards the ack of a message that it brought from another", [], async (a) => {
  const b = await startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, "brokerName=broker-b");
  for (const { admin } of [a, b]) await createTopic(admin, "t");
  await b.client.send("t", "m");
  const [brought] = await a.client.next("t", "g");
  await a.cluster.restartBroker();
  assert.equal(await a.connect().ack("g", brought), "OK");
});

const CLOSED = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));

grpcTest("a broker in a dry run lends its user to no call that it would refuse", [
  ...CLOSED,
  "accessDryRun=true",
], async (a) => {
  const b = await startWorld(
    a.defer,
    `namesrvAddr=${a.cluster.nameServer.address}`,
    "brokerName=broker-b",
    ...CLOSED,
  );
  for (const { admin } of [a, b]) await createTopic(admin, "t");
  const [atA, atB] = [a, b].map(({ connect }) => sign(connect(), ROOT.accessKey, ROOT.secretKey));
  await atB.send("t", "for a user");
  assert.deepEqual((await atA.next("t", "g")).map(bodyOf), ["for a user"]);

  await atB.send("t", "secret");
  assert.deepEqual(await a.client.receive("t", "g", { longPollingTimeout: durationFromMs(500) }), []);
  await a.client.send("t", "a dry run serves its own queues");
  assert.equal((await a.client.next("t", "g")).length, 1);

  const enforce = {
    code: RequestCode.UPDATE_BROKER_CONFIG,
    body: new TextEncoder().encode("accessDryRun=false"),
  };
  await a.admin.peer.request(enforce, a.admin.timeoutMs);
  assert.deepEqual((await atA.next("t", "g")).map(bodyOf), ["secret"]);
});
