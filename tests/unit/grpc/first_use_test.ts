// SPDX-License-Identifier: Apache-2.0
/** Topics and groups that come into being by their first use, and traces, at a broker and through a proxy. */
import assert from "node:assert/strict";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { groupConfigs } from "../../../src/requests/groups.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { MessageType } from "../../../src/grpc/generated/definition_pb.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { connect as remotingTo } from "../proxy/remoting/world.ts";
import { bodyOf, message } from "./client.ts";
import { ACCESS_CONTROL, createGroup, createTopic, grpcTest, ROOT, startWorld } from "./world.ts";

const WAYS = {
  broker: async (world) => world.client,
  proxy: async (world, ...pairs) => (await openProxy(world, ...pairs)).connect(),
};

const secondBroker = (a, ...pairs) =>
  startWorld(a.defer, `namesrvAddr=${a.cluster.nameServer.address}`, "brokerName=broker-b", ...pairs);
const typeOf = async ({ admin }, topic) =>
  (await topicConfigOf(admin, topic))?.attributes.get("message.type");

/** Makes a broker slow to create topics, until the returned function is called. */
function holdCreation({ cluster, defer }) {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { request } = RemotingClient.prototype;
  RemotingClient.prototype.request = function (address, asked, ...rest) {
    const ask = () => request.call(this, address, asked, ...rest);
    const isHeld = address === cluster.broker.address && asked.code === RequestCode.AUTO_CREATE_TOPIC;
    return isHeld ? promise.then(ask) : ask();
  };
  defer(() => RemotingClient.prototype.request = request);
  return resolve;
}

for (const [way, connect] of Object.entries(WAYS)) {
  grpcTest(
    `${way}: the first message creates its topic on all masters, and a look does not`,
    [],
    async (a) => {
      const b = await secondBroker(a);
      const client = await connect(a);
      const topic = { name: "orders" };
      const { messageQueues } = await client.call("queryRoute", { topic });
      assert.deepEqual([...new Set(messageQueues.map(({ broker }) => broker.name))], [
        "broker-a",
        "broker-b",
      ]);
      assert.ok(messageQueues[0].acceptMessageTypes.includes(MessageType.FIFO));
      assert.equal(await client.code("queryAssignment", { topic, group: { name: "billing" } }), "OK");
      assert.deepEqual(await client.receive("orders", "billing"), []);
      const invalid = message("orders", "x", { tag: "a|b" });
      assert.equal(await client.code("sendMessage", { messages: [invalid] }), "ILLEGAL_MESSAGE_TAG");
      assert.equal(await topicConfigOf(a.admin, "orders"), undefined);

      await Promise.all(["one", "two"].map((body) => client.send("orders", body, { messageGroup: "g" })));
      await client.send("later", "x", { deliveryTimestamp: timestampFromMs(Date.now() + 60_000) });
      const types = [await typeOf(a, "orders"), await typeOf(b, "orders"), await typeOf(b, "later")];
      assert.deepEqual(types, ["FIFO", "FIFO", "DELAY"]);
      assert.equal(bodyOf((await client.next("orders", "readers"))[0]), "one");
    },
  );

  grpcTest(`${way}: nobody uses a topic that only some masters have created yet`, [], async (a) => {
    const b = await secondBroker(a);
    const client = await connect(a);
    const release = holdCreation(b);
    const topic = { name: "orders" };
    const send = (body) => client.send("orders", body, { messageGroup: "g" });
    const first = send("one");
    const nameServer = remotingTo(a, a.cluster.nameServer.address);
    const routeRequest = { code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic: "orders" } };
    await eventually(async () => (await nameServer.ask(routeRequest)).code === ResponseCode.SUCCESS);
    const [second, route] = [send("two"), client.call("queryRoute", { topic })];
    await client.call("queryRoute", { topic: { name: "other" } });
    release();
    assert.deepEqual([(await first).offset, (await second).offset], [0n, 1n]);
    assert.equal(new Set((await route).messageQueues.map(({ broker }) => broker.name)).size, 2);
    assert.equal((await send("three")).offset, 2n);
  });

  grpcTest(`${way}: a topic whose broker is down is not created on another`, [], async (a) => {
    const b = await secondBroker(a);
    const client = await connect(a);
    const topic = { name: "t" };
    await createTopic(b.admin, "t");
    await eventually(async () => (await client.call("queryRoute", { topic })).messageQueues.length === 1);
    await b.cluster.broker.stop();
    await eventually(async () => way === "proxy" || await client.code("queryRoute", { topic }) !== "OK");
    assert.notEqual(await client.code("sendMessage", { messages: [message("t", "x")] }), "OK");
    assert.equal(await topicConfigOf(a.admin, "t"), undefined);
  });

  grpcTest(
    `${way}: no topic is created where that is off`,
    ["autoCreateTopicEnable=false"],
    async (world) => {
      const client = await connect(world);
      assert.equal(await client.code("queryRoute", { topic: { name: "t" } }), "TOPIC_NOT_FOUND");
      assert.equal(await client.code("sendMessage", { messages: [message("t", "x")] }), "TOPIC_NOT_FOUND");
    },
  );

  grpcTest(`${way}: only a group that is new is made orderly by a FIFO topic`, [], async (world) => {
    const client = await connect(world);
    await client.send("fifo", "x", { messageGroup: "g" });
    await client.send("plain", "x");
    await createGroup(world.admin, "defined", {});
    await client.next("plain", "veteran");
    for (const group of ["fresh", "defined", "veteran"]) await client.next("fifo", group);
    const configs = await groupConfigs(world.admin);
    const orderly = ["fresh", "defined", "veteran"].filter((group) =>
      configs.get(group)!.consumeMessageOrderly
    );
    assert.deepEqual(orderly, ["fresh"]);
  });

  grpcTest(
    `${way}: a send, its delivery and its ack are traced`,
    ["traceTopicEnable=true"],
    async (world) => {
      const client = await connect(world, "traceTopicEnable=true");
      const { messageId } = await client.send("orders", "x", { tag: "paid", keys: ["order-7"] });
      const [received] = await client.next("orders", "billing");
      const entries = [{ messageId, receiptHandle: received.systemProperties.receiptHandle }];
      await client.call("ackMessage", { group: { name: "billing" }, topic: { name: "orders" }, entries });
      const rmq = new Rmq(world.cluster.nameServer.address);
      let text = "";
      await eventually(async () =>
        /consumed/.test(text = (await rmq.run(["message", "trace", messageId])).out)
      );
      assert.match(text, /sent .*orders.* ok .*\n.*consumed .*billing.* ok .*127.0.0.1\n$/);
    },
  );
}

grpcTest(
  "a broker whose port refuses nobody does not lend its rights to create a topic elsewhere",
  [`innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`],
  async (a) => {
    const b = await secondBroker(a, ...Object.entries(ACCESS_CONTROL).map((pair) => pair.join("=")));
    await a.client.send("t", "x");
    assert.deepEqual([await typeOf(a, "t"), await typeOf(b, "t")], ["NORMAL", undefined]);
  },
);

grpcTest(
  "a reader of traces is not traced",
  ["traceTopicEnable=true", "msgTraceTopicName=traces"],
  async ({ client }) => {
    for (const body of ["first", "second"]) {
      const { messageId } = await client.send("orders", body);
      const text = (await client.next("traces", "collector")).map(bodyOf).join();
      assert.deepEqual([text.includes(messageId), text.includes("collector")], [true, false]);
    }
  },
);

grpcTest(
  "a proxy and a broker that stop write their last traces",
  ["traceTopicEnable=true"],
  async (world) => {
    await createTopic(world.admin, "orders");
    const { proxy, connect } = await openProxy(world, "traceTopicEnable=true");
    const sent = [await connect().send("orders", "x")];
    await proxy.stop();
    sent.push(await world.client.send("orders", "x"));
    await world.cluster.restartBroker();
    const rmq = new Rmq(world.cluster.nameServer.address);
    for (const { messageId } of sent) {
      await eventually(async () =>
        /sent .*orders/.test((await rmq.run(["message", "trace", messageId])).out)
      );
    }
  },
);
