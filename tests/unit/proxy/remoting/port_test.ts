// SPDX-License-Identifier: Apache-2.0
/** A proxy's port for remoting clients, in front of two brokers. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { clientConnections } from "../../../../src/base/os/descriptors.ts";
import { topicConfigOf } from "../../../../src/requests/topics.ts";
import { unregisterConsumerRequest } from "../../../../src/requests/heartbeats.ts";
import { Consumer, PopConsumer, Producer, SimpleConsumer } from "../../../../src/client/mod.ts";
import { decodeTopicRoute } from "../../../../src/protocol/bodies/topic_route.ts";
import { LANGUAGES } from "../../../../src/protocol/language.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Version } from "../../../../src/protocol/version.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { createTopic, grpcTest } from "../../grpc/world.ts";
import { bodyOf, pullCommand, recordsIn } from "../../../harness/requests.ts";
import { eventually, until } from "../../../harness/until.ts";
import { freePort } from "../../../harness/processes/ports.ts";
import { openProxy } from "../open_proxy.ts";
import { addBroker, adminOf, connect, openPort, PATIENCE_MS, sendTo } from "./world.ts";

const { SUCCESS, SERVICE_NOT_AVAILABLE } = ResponseCode;
const routeOf = (topic) => ({ code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic } });
const numbered = (count) => Array.from({ length: count }, (_, at) => `m${at}`);
const text = ({ body }) => new TextDecoder().decode(body);

grpcTest(
  "routes give every broker the address that the client has used, or remotingAccessAddr",
  [],
  async (world) => {
    await addBroker(world);
    const addressesAt = async (port) =>
      decodeTopicRoute((await port.connect().ask(routeOf("t"))).body).brokerDatas
        .map(({ brokerName, brokerAddrs }) => `${brokerName} ${[...brokerAddrs]}`).sort();
    const both = (address) => [`broker-a 0,${address}`, `broker-b 0,${address}`];
    const plain = await openPort(world);
    assert.deepEqual(await addressesAt(plain), both(plain.address));
    const named = await openPort(world, "remotingAccessAddr=mq.example.com");
    assert.deepEqual(await addressesAt(named), both(`mq.example.com:${named.proxy.remotingPort}`));
    assert.deepEqual(
      await addressesAt(await openPort(world, "remotingAccessAddr=[::1]:443")),
      both("[::1]:443"),
    );
    assert.equal((await plain.connect().ask(routeOf("none"))).code, ResponseCode.TOPIC_NOT_EXIST);
  },
);

grpcTest(
  "a request reaches the broker that it names, and is refused if that is unclear",
  [],
  async (world) => {
    await addBroker(world);
    await createTopic(world.admin, "single");
    const client = (await openPort(world)).connect();
    assert.equal((await client.send("t", "broker-b")).code, SUCCESS);
    assert.equal((await client.maxOffset("t", "broker-a")).fields.offset, "0");
    assert.equal((await client.maxOffset("t", "broker-b")).fields.offset, "1");
    assert.equal((await client.ask(sendTo("single", undefined))).code, SUCCESS);
    const unnamed = await client.ask(sendTo("t", undefined));
    assert.equal(unnamed.code, ResponseCode.VERSION_NOT_SUPPORTED);
    assert.match(unnamed.remark, /which of 2 brokers/);
    assert.match((await client.send("t", "broker-z")).remark, /knows no broker broker-z/);
    for (const code of [RequestCode.DELETE_TOPIC_IN_BROKER, RequestCode.GET_BROKER_CLUSTER_INFO]) {
      const response = await client.ask({ code, fields: { topic: "t", bname: "broker-a" } });
      assert.equal(response.code, ResponseCode.REQUEST_CODE_NOT_SUPPORTED);
    }
    for (const code of [RequestCode.HEART_BEAT, RequestCode.LOCK_BATCH_MQ, RequestCode.QUERY_ASSIGNMENT]) {
      assert.match((await client.ask({ code, body: Buffer.from("{") })).remark, /JSON/);
    }
  },
);

grpcTest("requests that name no broker don't go to another one while theirs is away", [], async (world) => {
  const second = await addBroker(world);
  await createTopic(adminOf(world, second), "single");
  const client = (await openPort(world)).connect();
  const send = () => client.ask(sendTo("single", undefined));
  assert.equal((await send()).code, SUCCESS);
  await second.broker.stop();
  await eventually(async () => (await client.ask(routeOf("single"))).code !== SUCCESS);
  assert.notEqual((await send()).code, SUCCESS);
  assert.equal(await topicConfigOf(world.admin, "single"), undefined);

  await createTopic(world.admin, "single");
  await eventually(async () => (await client.ask(routeOf("single"))).code === SUCCESS);
  const fields = { consumerGroup: "g", topic: "single", queueId: "0", commitOffset: "1" };
  const commit = await client.ask({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields });
  assert.match(commit.remark, /has moved from broker-b to broker-a/);
});

grpcTest("a long poll can't keep a body in the buffers that all senders need", [], async (world) => {
  await createTopic(world.admin, "t");
  const client = (await openPort(world)).connect();
  const header = { sysFlag: "6", subscription: "*", suspendTimeoutMillis: "100" };
  const response = await client.ask({
    ...pullCommand({ topic: "t", group: "g", header }),
    body: Buffer.from("x"),
  });
  assert.equal(response.code, ResponseCode.INVALID_PARAMETER);
});

grpcTest("one-way sends of a client that leaves at once are stored in order", [], async (world) => {
  await createTopic(world.admin, "t");
  const port = await openPort(world);
  const connection = await port.connect().connection();
  const bodies = numbered(300);
  for (const body of bodies) connection.notify(sendTo("t", "broker-a", { body: body.padEnd(2000) }));
  connection.close();
  const reader = port.connect();
  const read = [];
  while (read.length < bodies.length) {
    read.push(...recordsIn(await reader.pull("t", "g", { queueOffset: `${read.length}` })).map(bodyOf));
  }
  assert.deepEqual(read.map((body) => body.trim()), bodies);
});

grpcTest("equal lookups of a key go to the brokers in turn", [], async (world) => {
  await addBroker(world);
  const client = (await openPort(world)).connect();
  for (const name of ["broker-a", "broker-b"]) {
    await client.send("t", name, { body: name, properties: { KEYS: "k" } });
  }
  const fields = { topic: "t", key: "k", maxNum: "9", beginTimestamp: "0", endTimestamp: "9000000000000" };
  const lookUp = async () =>
    recordsIn(await client.ask({ code: RequestCode.QUERY_MESSAGE, fields })).map(bodyOf);
  for (let round = 0; round < 2; round++) {
    assert.deepEqual(await Promise.all([lookUp(), lookUp()]), [["broker-a"], ["broker-b"]]);
  }
});

grpcTest(
  "members behind two proxies and beside them are one group, and hear of changes",
  [],
  async (world) => {
    const second = await addBroker(world);
    const [one, two] = [await openPort(world), await openPort(world)];
    let noticeCount = 0;
    const onNotice = () => {
      noticeCount++;
      return { code: SUCCESS };
    };
    const first = one.connect({
      dispatch: new Dispatch(new Map([[RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, onNotice]])),
    });
    const [other, leaving] = [two.connect(), two.connect()];
    const direct = [world.cluster, second].map(({ broker }) => connect(world, broker.address));
    const areMembers = (wanted) =>
      eventually(async () =>
        (await Promise.all([first, ...direct].map((client) => client.members("g")))).every((ids) =>
          ids === wanted
        )
      );
    assert.equal((await first.join("first", "g", "t")).fields?.IS_SUPPORT_HEART_BEAT_V2, undefined);
    await other.join("other", "g", "t");
    await leaving.join("leaving", "g", "t");
    for (const client of direct) await client.join("direct", "g", "t");
    await areMembers("direct,first,leaving,other");
    noticeCount = 0;
    await leaving.ask(unregisterConsumerRequest("leaving", "g"));
    other.close();
    await areMembers("direct,first");
    await until(() => noticeCount > 0);
  },
);

grpcTest("a restarted broker knows an active client again without its heartbeat", [], async (world) => {
  await createTopic(world.admin, "t");
  const port = await openPort(world);
  const [staying, leaving] = [port.connect(), port.connect()];
  await staying.join("staying", "g", "t");
  await leaving.join("leaving", "g", "t");
  await leaving.ask(unregisterConsumerRequest("leaving", "g"));
  const pulling = staying.pull("t", "g");
  await staying.maxOffset("t");
  await world.cluster.restartBroker();
  assert.notEqual((await pulling).code, SUCCESS);
  const direct = connect(world, world.cluster.broker.address);
  await eventually(async () => {
    await staying.ask(routeOf("t"));
    return await direct.members("g") === "staying";
  });
  assert.equal((await leaving.maxOffset("t")).code, SUCCESS);
  assert.equal(await direct.members("g"), "staying");
});

grpcTest(
  "without its broker a send is refused as not stored, and Java 4 is not told of no offset",
  [],
  async (world) => {
    const second = await addBroker(world);
    const client = (await openPort(world)).connect();
    await client.send("t", "broker-b");
    await second.broker.stop();
    await eventually(async () => (await client.send("t", "broker-b")).code === SERVICE_NOT_AVAILABLE);
    const query = (version) =>
      client.ask({
        code: RequestCode.QUERY_CONSUMER_OFFSET,
        fields: { consumerGroup: "g", topic: "t", queueId: "0", bname: "broker-b" },
        author: { language: 0, version },
      });
    let isAnswered = false;
    query(Version.V4_9_4).then(() => isAnswered = true, () => {});
    assert.equal((await query(Version.V5_0_0)).code, SERVICE_NOT_AVAILABLE);
    assert.equal((await client.send("t", "broker-a")).code, SUCCESS);
    assert.equal(isAnswered, false);
  },
);

grpcTest("the TypeScript client works through the port", [
  "transactionTimeOut=1",
  "transactionCheckInterval=200",
], async (world) => {
  await addBroker(world, "transactionTimeOut=1", "transactionCheckInterval=200");
  const { address: nameServers } = await openPort(world);
  const producer = new Producer({
    nameServers,
    group: "p",
    timeoutMs: PATIENCE_MS,
    // On a busy machine, a check arrives before the producer's own decision.
    decide: (message) => text(message).startsWith("ROLLBACK") ? "ROLLBACK" : "COMMIT",
  });
  world.defer(() => producer.stop());
  const wanted = [];
  for (const brokerName of ["broker-a", "broker-b"]) {
    const message = (kind) => ({ topic: "t", body: `${kind} ${brokerName}`, brokerName });
    await producer.send(message("plain"));
    await producer.sendBatch([message("batch")]);
    for (const decision of ["ROLLBACK", "COMMIT", "UNKNOWN"]) {
      await producer.sendInTransaction(message(decision), () => decision);
    }
    wanted.push(...["plain", "batch", "COMMIT", "UNKNOWN"].map((kind) => message(kind).body));
  }
  const got = { pushed: new Set(), popped: new Set(), simple: new Set() };
  const into = (set) => (messages) => messages.forEach((message) => set.add(text(message)));
  const common = { nameServers, from: "first" };
  const simple = new SimpleConsumer({ ...common, group: "simple", subscriptions: { t: "*" } });
  const consumers = [
    new Consumer({ ...common, group: "pushed", subscriptions: { t: "*" }, onMessages: into(got.pushed) }),
    new PopConsumer({ ...common, group: "popped", topic: "t", onMessages: into(got.popped) }),
    simple,
  ];
  for (const consumer of consumers) world.defer(() => consumer.stop());
  await Promise.all(consumers.map((consumer) => consumer.start()));
  for await (const message of simple) {
    await message.ack();
    if (got.simple.add(text(message)).size === wanted.length) break;
  }
  await until(() => Object.values(got).every(({ size }) => size >= wanted.length));
  for (const set of Object.values(got)) assert.deepEqual([...set].sort(), wanted.sort());
});

grpcTest("brokers list each client with its own language and, with a PROXY header, its address", [
  "trustedProxies=127.0.0.1",
], async (world) => {
  await createTopic(world.admin, "t");
  const port = await openPort(world, "remotingSendProxyProtocol=true");
  const client = port.connect();
  await client.join("ours", "g", "t");
  const { local } = await client.connection();
  const { clients } = await new Rmq(world.cluster.nameServer.address).json("client", "list");
  const listed = clients.find(({ clientId }) => clientId === "ours");
  assert.deepEqual([listed.address, listed.library], [`127.0.0.1:${local.port}`, "rmq"]);

  const go = port.connect();
  const heartbeat = { clientID: "theirs", consumerDataSet: [{ groupName: "h", subscriptionDataSet: [] }] };
  const author = { language: LANGUAGES.indexOf("GO"), version: 317 };
  await go.ask({ code: RequestCode.HEART_BEAT, body: Buffer.from(JSON.stringify(heartbeat)), author });
  const response = await go.ask({
    code: RequestCode.GET_CONSUMER_CONNECTION_LIST,
    fields: { consumerGroup: "h" },
  });
  const [{ language, version }] = JSON.parse(text(response)).connectionSet;
  assert.deepEqual([language, version], ["GO", 317]);
});

grpcTest(
  "metrics count the port's requests, clients and connections, which end with the client",
  [],
  async (world) => {
    await addBroker(world);
    const { proxy, connect } = await openPort(world, "metricsExporterType=PROM", "metricsPromExporterPort=0");
    const metrics = async () => await (await fetch(`http://127.0.0.1:${proxy.metricsPort}/metrics`)).text();
    const client = connect();
    const countBefore = clientConnections.count;
    await client.join("c", "g", "t");
    for (const name of ["broker-a", "broker-b"]) await client.send("t", name);
    const page = await metrics();
    assert.match(
      page,
      /^rocketmq_rpc_latency_milliseconds_count.*"remoting".*"send_message_v2".*"success".* 2$/m,
    );
    assert.match(page, /^rocketmq_consumer_connections{consumer_group="g".*"remoting".* 1$/m);
    assert.match(page, /^rmq_proxy_remoting_listening.* 1$/m);
    assert.match(page, /^rmq_proxy_broker_connections.* 2$/m);
    // The client's connection, and both ends of two to brokers, which share this process.
    assert.ok(clientConnections.count >= countBefore + 5);
    client.close();
    await eventually(async () => /^rmq_proxy_broker_connections.* 0$/m.test(await metrics()));
  },
);

grpcTest("a connection can't keep more than its share of requests waiting", [], async (world) => {
  await createTopic(world.admin, "t");
  const port = await openPort(world);
  const greedy = port.connect();
  await greedy.maxOffset("t");
  const padding = "x".repeat(900_000);
  const pulls = [];
  for (let count = 0; count < 40; count++) {
    pulls.push(greedy.pull("t", "g", { padding }));
    await greedy.maxOffset("t");
  }
  assert.equal((await pulls.at(-1)).code, ResponseCode.SYSTEM_BUSY);
  // A one-way send is not dropped, so it ends the long polls.
  (await greedy.connection()).notify(sendTo("t", "broker-a", { header: { padding } }));
  assert.equal((await Promise.all(pulls))[0].code, SUCCESS);
  assert.equal((await greedy.pull("t", "g", { padding })).code, SUCCESS);
});

grpcTest("a stopping proxy ends its long polls", [], async (world) => {
  await createTopic(world.admin, "t");
  const { proxy, connect } = await openPort(world);
  const client = connect();
  const pulling = client.pull("t", "g");
  await client.maxOffset("t");
  await proxy.stop();
  assert.equal((await pulling).remark, "the proxy is stopping");
});

grpcTest("a proxy has the port only on request, and starts although it is taken", [], async (world) => {
  await createTopic(world.admin, "t");
  assert.equal((await openProxy(world)).proxy.remotingPort, undefined);
  const port = await freePort();
  const other = createServer().listen(port, "127.0.0.1");
  world.defer(() => other.close());
  await once(other, "listening");
  const { proxy, connect: connectGrpc } = await openProxy(world, `remotingListenPort=${port}`);
  await connectGrpc().send("t", "over gRPC");
  assert.equal(proxy.remotingPort, undefined);
  other.close();
  await until(() => proxy.remotingPort === port);
  assert.equal((await connect(world, `127.0.0.1:${port}`).send("t")).code, SUCCESS);
});

grpcTest("a producer that has not sent is asked about its group's transactions through the port", [
  "transactionTimeOut=1",
  "transactionCheckInterval=200",
], async (world) => {
  await addBroker(world, "transactionTimeOut=1", "transactionCheckInterval=200");
  const { address: nameServers } = await openPort(world);
  const options = { nameServers, group: "p", timeoutMs: PATIENCE_MS };
  const crashed = new Producer(options);
  await crashed.sendInTransaction({ topic: "t", body: "open", brokerName: "broker-b" }, () => "UNKNOWN");
  await crashed.stop();
  const { promise: asked, resolve } = Promise.withResolvers();
  const restarted = new Producer({
    ...options,
    decide(message) {
      resolve(text(message));
      return "COMMIT";
    },
  });
  world.defer(() => restarted.stop());
  assert.equal(await asked, "open");
});
