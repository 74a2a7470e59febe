// SPDX-License-Identifier: Apache-2.0
/** Apache Qpid JMS against two masters with access control. The scenarios of `jms/Scenarios.java` run concurrently. */
import assert from "node:assert/strict";
import { adminPeer } from "../../src/requests/ask.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { PopConsumer, Producer, type ReceivedMessage } from "../../src/client/mod.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { startTestBroker } from "../../src/testing/mod.ts";
import { ACCESS_CONTROL, createGroup, createTopic, ROOT } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { TcpProxy } from "../harness/tcp_proxy.ts";
import { until } from "../harness/until.ts";
import { apacheMissing } from "../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { Driver } from "./driver.ts";
import { type Api, fetchQpid, QPID_VERSIONS, startQpid } from "./jms/qpid.ts";
import { freePort } from "../harness/processes/ports.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { lazily } from "./suite.ts";

const SCENARIOS = {
  bodiesAndHeaders: "every kind of body, header and property arrives unchanged",
  orderAcrossConsumers: "a queue keeps its order from one consumer to the next",
  acknowledgementModes: "every acknowledgement mode, and recover",
  transactions: "a transacted session commits and rolls back sends and receipts",
  rollbackAfterReconnect: "a rollback after a reconnect strands no prefetched message",
  rollbackFirst: "a session that begins with a rollback can leave one of its consumers unread",
  deadLetters: "a message that fails 17 times becomes a dead letter",
  maxRedeliveries: "a message that Qpid gives up becomes a dead letter, which says why",
  orderAcrossProducers: "a queue keeps its order with a connection for each message",
  prefixesAndLongNames: "topic:// and queue://, and a subscription with a long name",
  topics: "subscribers on both brokers get what is published after they start, and noLocal",
  durableSubscriptions: "a durable subscription is resumed on another broker, changed and deleted",
  sharedSubscriptions: "shared subscriptions deliver each message to one member",
  browsers: "a browser lists what is not consumed",
  selectors: "selectors on topics and queues",
  delayAndExpiry: "delivery delay and time to live",
  requestAndReply: "replies reach temporary destinations through another broker",
  queueOnTwoMasters: "a queue spans all masters",
  asyncSendsAndNoPrefetch: "completion listeners, and consumers without prefetch",
  security: "SASL, rights and TLS",
  crossing: "messages cross to and from RocketMQ clients",
};
const APIS = Object.keys(QPID_VERSIONS) as Api[];
const KILL_COUNT = 3;

const skip = notAllInterop ?? await installOrSkip("Qpid JMS", () => Promise.all(APIS.map(fetchQpid)));
const test = testUnless(skip);
const options = { timeout: 600_000 };

const servers = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const sites = await Promise.all(["broker-a", "broker-b"].map(async (name) => {
    const own = { bindAddress: "127.0.0.1", amqpPort: await freePort(), amqpInvisibleTimeMs: 10_000 };
    const properties = { ...ACCESS_CONTROL, ...own, autoCreateTopicEnable: true, defaultTopicQueueNums: 2 };
    return newBrokerSite(workspace, { name, cluster: "Jms", namesrv: nameServer.address, properties });
  }));
  const brokers = await Promise.all(sites.map((site) => startBroker("rmq", site, workspace)));
  const client = new RemotingClient({ credentials: ROOT });
  const admins = sites.map(({ address }) => adminPeer(client, address, PATIENCE_MS));
  await createUser(admins[0], { username: "reader", password: ROOT.secretKey });
  const rule = {
    policyType: "Custom",
    resource: "Topic:*",
    actions: ["Sub"],
    sourceIps: [],
    decision: "Allow",
  } as const;
  await putRules(admins[0], { username: "reader", rules: [rule] });
  return { workspace, nameServer, sites, brokers, client, admins };
});

async function run(java: Child, scenario: string): Promise<string> {
  java.write(`${scenario}\n`);
  const line = await java.waitForLine(new RegExp(`^(ok|failed) ${scenario}\\b`));
  return line.startsWith("ok") ? "" : line;
}

const programs = new Map(APIS.map((api) => [
  api,
  lazily(async () => {
    const { workspace, nameServer, sites, admins } = await servers.get();
    for (const admin of admins) await createTopic(admin, `${api}-queueOnTwoMasters`);
    // The default pauses would take a minute and a half.
    const groupRetryPolicy = { type: "CUSTOMIZED", customizedRetryPolicy: { next: [0, 100] } };
    await createGroup(admins[0], `JMS_${api}-deadLetters`, { groupRetryPolicy });
    for (const side of ["in", "out"]) await createTopic(admins[1], `${api}-crossing-${side}`);
    const producer = new Producer({
      nameServers: nameServer.address,
      group: "p",
      timeoutMs: PATIENCE_MS,
      credentials: ROOT,
    });
    const message = { topic: `${api}-crossing-in`, tags: "paid", keys: "order-1" };
    await producer.send({ ...message, body: "too small", properties: { amount: "9" } });
    await producer.send({ ...message, body: "from RocketMQ", properties: { amount: "12" } });
    await producer.send({ ...message, body: Uint8Array.of(255, 0), properties: { amount: "10.5" } });
    producer.stop();
    const addresses = sites.map(({ properties }) => `127.0.0.1:${properties.amqpPort}`);
    const proxy = await TcpProxy.listen({ host: "127.0.0.1", port: Number(sites[0].properties.amqpPort) });
    const source = new URL("jms/Scenarios.java", import.meta.url);
    const java = await startQpid(
      api,
      source,
      await workspace.directory(api),
      ...addresses,
      ROOT.accessKey,
      ROOT.secretKey,
      api,
      proxy.address,
    );
    void java.ended.then(() => proxy.close());
    java.onLine((line) => {
      if (line !== "cut") return;
      proxy.cut();
      java.write("cutDone\n");
    });
    const failures = new Map(Object.keys(SCENARIOS).map((name) => [name, run(java, name).catch(String)]));
    return { java, failures };
  }),
]));

for (const api of APIS) {
  for (const [name, title] of Object.entries(SCENARIOS)) {
    test(`${api}.jms: ${title}`, options, async () => {
      const { failures } = await programs.get(api)!.get();
      assert.equal(await failures.get(name), "");
    });
  }
}

test(
  "a RocketMQ consumer filters a JMS message by its tag, and reads its text and properties",
  options,
  async () => {
    const { nameServer } = await servers.get();
    await (await programs.get("jakarta")!.get()).failures.get("crossing");
    const received: ReceivedMessage[] = [];
    const consumer = new PopConsumer({
      nameServers: nameServer.address,
      group: "shipping",
      topic: "jakarta-crossing-out",
      credentials: ROOT,
      expression: "shipped",
      from: "first",
      onMessages: (messages) => void received.push(...messages),
    });
    await consumer.start();
    await until(() => received.length > 0).finally(() => consumer.stop());
    const [{ body, properties }] = received;
    assert.deepEqual(
      [
        new TextDecoder().decode(body),
        ...["weight", "JMSCorrelationID", "jmsMsgModel"].map((name) => properties.get(name)),
      ],
      ["from JMS", "1.1", "order-1", "textMessage"],
    );
  },
);

testUnless(skip ?? await apacheMissing("5.5.0"))(
  "messages cross to and from Apache's Java client",
  options,
  async () => {
    const { workspace, nameServer, admins } = await servers.get();
    const { java } = await programs.get("jakarta")!.get();
    const [from, to] = ["in", "out"].map((side) => `jakarta-apacheClient-${side}`);
    for (const topic of [from, to]) await createTopic(admins[1], topic);
    const driver = await Driver.start("5.5.0", workspace);
    try {
      const common = { namesrv: nameServer.address, ...ROOT };
      await driver.mustRun("Contents", { ...common, topic: from, group: "contents" });
      assert.equal(await run(java, "apacheClient"), "");
      const result = await driver.mustRun("ConsumeSome", {
        ...common,
        topic: to,
        group: "apache",
        expect: 2,
      });
      assert.deepEqual(result.all("RECV").map(({ keys, tags, body }) => [keys, tags, body]).sort(), [
        ["late", "", "raw"],
        ["rich key-2 ключ", "Étiquette", "Grüße, 消息 🚀"],
      ]);
    } finally {
      await driver.stop();
    }
  },
);

test(
  "kills under load lose no message that was sent, and deliver none that was rolled back",
  options,
  async () => {
    const { workspace, sites, brokers } = await servers.get();
    const { java } = await programs.get("jakarta")!.get();
    let movedCount = 0;
    java.onLine((line) => movedCount = Number(/^moved (\d+)/.exec(line)?.[1] ?? movedCount));
    const failure = run(java, "kills").catch(String);
    for (let kill = 0; kill < KILL_COUNT; kill++) {
      const before = movedCount;
      await until(() => movedCount >= before + 200, PATIENCE_MS);
      await brokers[0].kill();
      brokers[0] = await startBroker("rmq", sites[0], workspace);
    }
    await run(java, "killsDone");
    assert.equal(await failure, "");
  },
);

test("the example program runs", options, async () => {
  await using broker = await startTestBroker();
  const source = new URL("../../examples/jms/Orders.java", import.meta.url);
  const java = await startQpid("jakarta", source, broker.storeDirectory, `amqp://${broker.amqpAddress}`);
  const lines: string[] = [];
  java.onLine((line) => lines.push(line));
  assert.equal(await java.ended, "exit code 0", java.tail());
  assert.deepEqual(lines.filter((line) => !line.startsWith("SLF4J")), [
    "billing tries order 1",
    "billing gets order 1, attempt 2",
    "audit gets invoice for order 1",
    "shop gets order 1 is billed",
  ]);
});

test("the brokers stop in order with clients connected", options, async () => {
  const { workspace, nameServer, brokers, client } = await servers.get();
  client.close();
  const ends = await Promise.all(brokers.map((broker) => broker.stop()));
  for (const program of programs.values()) await (await program.started())?.java.kill();
  await nameServer.child.stop();
  await workspace.remove();
  assert.deepEqual(ends, ["exit code 0", "exit code 0"]);
  for (const broker of brokers) assert.doesNotMatch(broker.tail(), /ERR|FTL/);
});
