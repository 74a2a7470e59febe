// SPDX-License-Identifier: Apache-2.0
/**
 * Stock Java remoting clients and Spring's starter through `rmq proxy`. Every topic is on an Apache broker and an
 * `rmq` broker, and all three check the rights of an ordinary user.
 */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { type AdminPeer, adminPeer, ask } from "../../src/requests/ask.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { MasterApi } from "../../src/requests/master_api.ts";
import { NameServerApi, Producer } from "../../src/client/mod.ts";
import { encodeJson } from "../../src/protocol/java_json.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { ACCESS_CONTROL, createTopic, ROOT } from "../unit/grpc/world.ts";
import { bodyOf, recordsIn } from "../harness/requests.ts";
import { installOrSkip, notAllInterop } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { type ApacheVersion, classPath } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { CASES, sorted, unique } from "./client_cases.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import type { Result } from "./driver.ts";
import { startRemotingProxy } from "./remoting_proxy.ts";
import { newBrokerSite, startBroker } from "../harness/processes/servers.ts";
import { jarsOf, startSpring } from "./spring/spring.ts";
import { interopTest, lazily, VERSIONS } from "./suite.ts";
import { HURRY, startWorldOfAll } from "./world.ts";

const CLUSTER = "Proxied";
const APP = { accessKey: "service", secretKey: "password-of-service" };
const TRACES = "RMQ_SYS_TRACE_TOPIC";
const PROPERTIES = {
  ...accessControlKeys(ROOT),
  bindAddress: "127.0.0.1",
  trustedProxies: "127.0.0.1",
  traceTopicEnable: true,
  transactionTimeOut: 1000,
  transactionCheckInterval: 1000,
  transactionCheckMax: 1000,
};
const bodies = (prefix: string, count = 4) => Array.from({ length: count }, (_, i) => `${prefix} ${i}`);

const world = lazily(async () => {
  const { workspace, nameServer, drivers } = await startWorldOfAll(HURRY);
  const client = new RemotingClient({ credentials: ROOT });
  const brokers = await Promise.all((["apache-5.5.0", "rmq"] as const).map(async (make, at) => {
    const options = {
      name: `broker-${at}`,
      cluster: CLUSTER,
      namesrv: nameServer.address,
      properties: PROPERTIES,
    };
    const site = await newBrokerSite(workspace, options);
    return {
      child: await startBroker(make, site, workspace),
      admin: adminPeer(client, site.address, PATIENCE_MS),
    };
  }));
  const rules = ["Topic:*", "Group:*", `Topic:${TRACES}`].map((resource) => ({
    policyType: "Custom",
    resource,
    actions: ["Pub", "Sub", "Get"],
    sourceIps: [],
    decision: "Allow",
  }));
  for (const { admin } of brokers) {
    await createUser(admin, { username: APP.accessKey, password: APP.secretKey, userType: "Normal" });
    await putRules(admin, { username: APP.accessKey, rules });
  }
  const routes = NameServerApi.at(client, nameServer.address, PATIENCE_MS);
  // Apache tells the name server of a topic only after it has answered.
  const awaitTopic = (topic: string) =>
    eventually(async () => (await routes.topicRoute(topic))?.queueDatas.length === 2);
  await awaitTopic(TRACES);
  const proxy = await startRemotingProxy(nameServer.address, {
    ...ACCESS_CONTROL,
    rocketMQClusterName: CLUSTER,
    remotingSendProxyProtocol: true,
  });
  const addTopic = async (topic: string) => {
    for (const { admin } of brokers) await createTopic(admin, topic, "UNSPECIFIED", 2);
    await awaitTopic(topic);
  };
  const argsOf = async (version: ApacheVersion, scenario: string) => {
    const topic = `${scenario}_${version[0]}`;
    await addTopic(topic);
    return { namesrv: proxy.address, topic, group: `group_${topic}`, ...APP };
  };
  const stop = async () => {
    for (const driver of drivers.values()) await driver.stop();
    client.close();
    await proxy.child.stop();
    await Promise.all([...brokers.map(({ child }) => child.kill()), nameServer.child.stop()]);
    await workspace.remove();
  };
  return { workspace, drivers, brokers, proxy, addTopic, argsOf, stop };
});

/** The checks of `clients_test.ts` that hold for any number of brokers. */
const asWithoutProxy = (scenario: string) => (result: Result, version: ApacheVersion) => {
  for (const one of CASES.filter((one) => one.scenario === scenario && one.args?.model !== "BROADCASTING")) {
    one.check(result, version, "apache-5.5.0");
  }
};

const RUNS = {
  SendSync: {
    title: "sends reach both brokers, and are pulled from there",
    check(result: Result) {
      assert.deepEqual(sorted(unique(result.column("SENT", "brokerName"))), ["broker-0", "broker-1"]);
      assert.deepEqual(sorted(result.column("RECV", "body")), sorted(result.column("SENT", "body")));
    },
  },
  TransactionRun: {
    title: "transactions are committed, rolled back and checked at both brokers",
    args: {
      prefixes: "rollback,check-rollback,commit,check-commit",
      immunitySeconds: 300,
      count: 4,
      questions: 8,
      expect: 9,
    },
    check(result: Result) {
      const wanted = [...bodies("commit"), ...bodies("check-commit"), "plain 0"];
      assert.deepEqual(sorted(unique(result.column("RECV", "body"))), sorted(wanted));
    },
  },
  RequestReply: {
    title: "requests get their replies",
    check(result: Result) {
      assert.deepEqual(result.column("ANSWER", "body"), bodies("answer to question", 6));
    },
  },
  Orderly: {
    title: "orderly consumers lock their queues",
    check(result: Result) {
      assert.deepEqual(sorted(unique(result.column("RECV", "body"))), sorted(result.column("SENT", "body")));
      assert.deepEqual(sorted(unique(result.column("RECV", "by"))), ["first", "second"]);
    },
  },
  Clustering: {
    title: "consumers share the queues of both brokers",
    args: { model: "CLUSTERING" },
    check: asWithoutProxy("Clustering"),
  },
  ReconsumeLater: { title: "refused messages come back", check: asWithoutProxy("ReconsumeLater") },
  ViewAndQuery: {
    title: "messages are found by id and key, each once",
    check: asWithoutProxy("ViewAndQuery"),
  },
};

const started = new Map(VERSIONS.map((version) => [
  version,
  lazily(async () => {
    const { drivers, argsOf } = await world.get();
    const run = async (scenario: string) =>
      drivers.get(version)!.run(scenario, { ...await argsOf(version, scenario), ...RUNS[scenario].args });
    // Warms up the JVM: cold clients that all start together exceed their fixed timeouts.
    const [first, ...others] = Object.keys(RUNS);
    const warming = run(first);
    return new Map([[first, warming], ...others.map((one) => [one, warming.then(() => run(one))] as const)]);
  }),
]));

for (const version of VERSIONS) {
  for (const [scenario, { title, check }] of Object.entries(RUNS)) {
    interopTest(
      `client ${version} through the proxy: ${title}`,
      { needs: VERSIONS, isLong: true },
      async () => {
        const result = await (await started.get(version)!.get()).get(scenario)!;
        assert.equal(result.failure, undefined);
        check(result, version);
      },
    );
  }
}

interopTest(
  "client 5.5.0 through the proxy: push consumers pop",
  { needs: VERSIONS, isLong: true },
  async () => {
    const { drivers, brokers, argsOf, proxy } = await world.get();
    const args = await argsOf("5.5.0", "PopPush");
    const mode = encodeJson({
      topic: args.topic,
      consumerGroup: args.group,
      mode: "POP",
      popShareQueueNum: 0,
    });
    for (const { admin } of brokers) await ask(admin, RequestCode.SET_MESSAGE_REQUEST_MODE, undefined, mode);
    const running = drivers.get("5.5.0")!.hold("PopPush", { ...args, expect: 40 });
    await running.printed("POPPING");
    await using producer = new Producer({
      nameServers: proxy.address,
      group: "p",
      credentials: APP,
      timeoutMs: PATIENCE_MS,
    });
    for (const body of bodies("popped", 40)) await producer.send({ topic: args.topic, body });
    const result = await running.result;
    assert.equal(result.failure, undefined);
    assert.deepEqual(sorted(unique(result.column("RECV", "body"))), sorted(bodies("popped", 40)));
  },
);

/** The starter's own client, 5.3.2, ends every synchronous request when it is sent, with or without a proxy. */
function clientJars(): string[] {
  const directory = dirname(classPath("5.5.0"));
  return readdirSync(directory).filter((name) => /^(rocketmq-(client|common|remoting)|fastjson)/.test(name))
    .map((name) => join(directory, name));
}

/** The queue offsets of the half messages that a broker has committed or rolled back. */
async function endedHalves({ peer }: AdminPeer): Promise<Set<string>> {
  const ended = new Set<string>();
  for (let offset = 0;;) {
    const { records, nextBeginOffset } = await new MasterApi(peer).pull(
      "RMQ_SYS_TRANS_OP_HALF_TOPIC",
      0,
      offset,
    );
    if (records.length === 0) return ended;
    for (const record of recordsIn({ code: 0, body: records })) {
      for (const half of bodyOf(record).split(",")) ended.add(half);
    }
    offset = nextBeginOffset;
  }
}

const springMissing = notAllInterop ?? await installOrSkip("Spring", () => jarsOf("spring-rocketmq"));

interopTest(
  "Spring's starter through the proxy: rollback, request and reply, and the trace query",
  { needs: VERSIONS, isLong: true, skip: springMissing },
  async () => {
    const { workspace, proxy, addTopic, brokers } = await world.get();
    for (const topic of ["spring-orders", "spring-questions"]) await addTopic(topic);
    const java = await startSpring(
      {
        example: "spring-rocketmq",
        source: fileURLToPath(new URL("spring/BehindProxy.java", import.meta.url)),
        mainClass: "proxied.BehindProxy",
        directory: await workspace.directory("spring"),
        preferredJars: clientJars(),
      },
      `--rocketmq.name-server=${proxy.address}`,
      "--rocketmq.producer.enable-msg-trace=true",
      "--rocketmq.producer.send-message-timeout=30000",
      ...["producer", "consumer"].flatMap((role) => [
        `--rocketmq.${role}.access-key=${APP.accessKey}`,
        `--rocketmq.${role}.secret-key=${APP.secretKey}`,
      ]),
    );
    try {
      const lines: string[] = [];
      const after = (prefix: string) =>
        lines.filter((line) => line.startsWith(prefix)).map((line) => line.slice(prefix.length));
      java.onLine((line) => lines.push(line));
      await java.waitForLine(/^SEEN traces/);
      assert.deepEqual(after("SEEN "), [
        ...bodies("answer to question"),
        ...bodies("order checked"),
        ...bodies("order commit"),
        "traces Pub SubAfter SubBefore",
      ]);
      for (const [at, { admin }] of brokers.entries()) {
        const offsets = after(`ROLLED BACK broker-${at} `);
        assert.equal(offsets.length, 2);
        await eventually(async () => (await endedHalves(admin)).isSupersetOf(new Set(offsets)));
      }
    } finally {
      await java.kill();
    }
  },
);

world.teardown((started) => started.stop());
