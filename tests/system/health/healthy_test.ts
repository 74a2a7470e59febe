// SPDX-License-Identifier: Apache-2.0
/** What must not raise an alarm, and what ends one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { brokerReports } from "../../../src/admin/brokers/broker_reports.ts";
import { Cluster } from "../../../src/admin/cluster.ts";
import { consumerChecks } from "../../../src/admin/checks/consumer_checks.ts";
import { observeGroups } from "../../../src/console/observe/groups.ts";
import { Client as AmqpClient } from "../../unit/amqp/world.ts";
import { testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { Client as MqttClient, KEPT } from "../../unit/mqtt/client.ts";
import { assertAlert, promtoolMissing, scrape } from "./alerts.ts";
import { doctor, problems, visitConsole } from "./catalogue.ts";
import { Site } from "./site.ts";

const GRPC = ["grpcServerPort=0", "grpcClientConsumerMinLongPollingTimeoutMillis=0"];

/** The findings about the cluster, without those about this machine and its open ports. */
async function complaints(site: Site): Promise<string[]> {
  const { checks } = await doctor(site);
  return checks.filter(({ state, check, code }) =>
    state !== "ok" && /^(broker|group|slaves|setting|name server)/.test(check) &&
    !/^(port|metrics)/.test(code)
  ).map(({ code }) => code);
}

testUnless(promtoolMissing)(
  "a healthy cluster under load raises nothing",
  { timeout: 240_000 },
  () =>
    Site.with(async (site) => {
      const { master } = await site.pair("SYNC_MASTER", ...GRPC, "mqttPort=0", "amqpPort=0");
      await site.broker("broker-b");
      await problems(site);
      await site.topic("orders");
      const counts = { pull: 0, filtered: 0, grpc: 0, jms: 0, mqtt: 0 };
      await site.consumer("billing", { orders: "*" }, { onMessages: () => void counts.pull++ });
      await site.consumer("audit", { orders: "paid" }, { onMessages: () => void counts.filtered++ });
      const { protocols } = master.running!;
      const jms = new AmqpClient(protocols.get("amqp")!.address, {});
      site.defer(() => jms.drop());
      const { link } = await jms.receive("orders", { credit_window: 100 });
      link.on("message", ({ delivery }) => {
        delivery.accept();
        counts.jms++;
      });
      const mqtt = await MqttClient.to(protocols.get("mqtt")!.address).connect("display");
      site.defer(() => mqtt.socket.destroy());
      await mqtt.subscribe("orders/#");
      mqtt.socket.on("data", () => counts.mqtt++);
      const grpc = site.grpc(master);
      await grpc.join("orders", "shipping");

      let isLoaded = true;
      const load = (async () => {
        while (isLoaded) {
          await site.send("orders", 20);
          const messages = await grpc.next("orders", "shipping", { batchSize: 32 });
          await Promise.all(messages.map((message) => grpc.ack("shipping", message)));
          counts.grpc += messages.length;
        }
      })();
      site.defer(() => Promise.all([isLoaded = false, load]));
      await eventually(async () => Object.values(counts).every((count) => count >= 5));
      // A broker joins the group of its JMS consumers up to half a second after it has begun to fetch.
      await eventually(async () => {
        const { members } = await site.rmq.json("group", "members", "JMS_orders");
        return members[0]?.brokers.length === 2;
      });

      const before = await scrape(site.targets, 30_000);
      assert.deepEqual(await complaints(site), []);
      assert.deepEqual((await site.rmq.json("top", "-i", "100ms")).problems, []);
      await (await visitConsole(site)).sees("/", /Everything works.*billing/);
      assert.deepEqual(await master.readiness(), [200, "OK"]);
      await assertAlert(site.directory, before, await scrape(site.targets, 30_000));
    }),
);

test("a long job and a group that acknowledges out of order are not stalled", () =>
  Site.with(async (site) => {
    const client = site.grpc(await site.broker("broker-a", "groupStallTime=1", ...GRPC));
    await site.topic("orders", 1);
    await client.join("orders", "billing");
    const take = (batchSize: number) =>
      client.next("orders", "billing", { batchSize, invisibleDuration: durationFromMs(3_600_000) });
    await take(1);
    for (let look = 0; look < 3; look++) assert.deepEqual(await complaints(site), []);
    await site.send("orders", 5);
    for (let look = 0; look < 3; look++) {
      await client.ack("billing", (await take(1))[0]);
      assert.deepEqual(await complaints(site), []);
    }
    await problems(site, "groupStalled");
  }));

test("a group that has just lost its consumers, or is paused, is a warning", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    await site.topic("orders", 2);
    await site.absentGroup("billing", "orders");
    assert.deepEqual(await complaints(site), ["groupUnattended"]);
    await site.rmq.ok("group", "update", "billing", "--consume", "off");
    assert.deepEqual(await complaints(site), ["groupPaused"]);
    assert.match(
      await site.rmq.ok("top", "-i", "10ms"),
      /\n\nwarning: group billing: has 2 messages waiting and is paused\n$/,
    );
  }));

test("an MQTT session can state its delay, as doctor advises", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", "groupStallTime=1", "mqttPort=0");
    await site.topic("sensors");
    const client = await MqttClient.to(broker.running!.protocols.get("mqtt")!.address).connect("lamp", KEPT);
    site.defer(() => client.socket.destroy());
    client.acknowledges = false;
    await client.subscribe("sensors/#");
    await site.send("sensors", 2);
    const [{ advice }] = await problems(site, "groupStalled");
    assert.match(advice!, /`rmq group update MQTT_lamp --max-delay 1h`/);
    await site.rmq.ok("group", "update", "MQTT_lamp", "--max-delay", "1h");
    await problems(site);
    assert.match(await site.rmq.fails("group", "update", "MQTT_none", "--max-delay", "1h"), /does not exist/);
  }));

test("a paused MQTT session is a warning, and an offline one only when its messages are about to expire", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", "groupStallTime=1", "mqttPort=0");
    await site.topic("sensors");
    const [first, second] = await Promise.all(["lamp", "fridge"].map(async (clientId) => {
      const client = await MqttClient.to(broker.running!.protocols.get("mqtt")!.address)
        .connect(clientId, { properties: { sessionExpiryInterval: 0xffff_ffff } });
      site.defer(() => client.socket.destroy());
      await client.subscribe("sensors/#");
      return client;
    }));
    await site.rmq.ok("group", "pause", "MQTT_lamp");
    await second.disconnect();
    await site.send("sensors", 2);
    assert.deepEqual(await complaints(site), ["groupPaused"]);
    await first.disconnect();
    await eventually(async () => (await complaints(site)).length === 0);
    broker.shiftMs = 61 * 3_600_000;
    const { checks } = await doctor(site);
    const { state, finding } = checks.find(({ code }) => code === "sessionsNearExpiry")!;
    assert.equal(state, "warning");
    assert.match(
      finding,
      /is offline and 61 h behind on sensors; retention is 72 h. MQTT sessions like this: 2/,
    );
  }));

test("a broker reports a group's backlogs in all topics as one", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    await site.topic("orders", 2);
    await site.topic("refunds", 3);
    await site.absentGroup("billing", "orders");
    await site.rmq.ok("offset", "reset", "billing", "refunds", "--to", "earliest", "--yes");
    const cluster = new Cluster(site.connection);
    site.defer(() => cluster.close());
    const { answers: [{ health }] } = await brokerReports(await cluster.brokers());
    assert.deepEqual(health!.symptoms.map(({ kind, count }) => [kind, count]), [["unattended", 5]]);
  }));

test("a dead master keeps its lag in the console and is named by commands, until it is forgotten", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    const broker = await site.broker("broker-b");
    await site.topic("orders", 6);
    await site.rmq.ok("broker", "drain", "broker-b", "--yes");
    assert.deepEqual(await complaints(site), ["drained"]);
    await site.absentGroup("billing", "orders");
    const visitor = await visitConsole(site);
    await visitor.sees("/groups", /billing 6 /);
    assert.match(await site.rmq.fails("broker", "forget", "broker-b", "0", "--yes"), /no name server misses/);

    await broker.stop();
    await visitor.sees("/brokers", /broker-b gone/);
    await visitor.sees("/groups", /billing 6 /);
    assert.match(
      (await site.rmq.run(["group", "lag"])).err,
      /broker-b: offline, so its topics, groups and messages are left out/,
    );

    await site.rmq.ok("broker", "forget", "broker-b", "0", "--yes");
    await problems(site);
    await site.rmq.ok("group", "lag");
    await visitor.sees("/groups", /billing 3 /);
  }));

test("a master that dies in the middle of the console's round keeps its lag", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    const broker = await site.broker("broker-b");
    await site.topic("orders", 6);
    await site.absentGroup("billing", "orders");
    const cluster = new Cluster(site.connection);
    site.defer(() => cluster.close());
    const round = { cluster, readers: await cluster.readers(), unread: new Set<string>(), note() {} };
    const known = await observeGroups(round, new Map());
    await broker.stop();
    assert.equal((await observeGroups(round, known)).get("billing")!.backlog.lag, 6);
  }));

test("a synchronous master is ready again when its slave is back", () =>
  Site.with(async (site) => {
    const { master, slave } = await site.pair("SYNC_MASTER");
    await problems(site);
    await slave.stop();
    await problems(site, "sendsLackSlaves", "brokerGone");
    const visitor = await visitConsole(site);
    await eventually(async () =>
      (await visitor.get("/", { "accept-language": "zh" })).text.includes(
        "需要 1 个已同步的从节点，当前只有 0 个",
      )
    );
    await slave.start();
    await problems(site);
    assert.deepEqual(await master.readiness(), [200, "OK"]);
    assert.equal((await site.rmq.json("broker", "replication")).brokers[0].slaves[0].name, "broker-a[1]");
  }));

test("without a health report, as from Apache, offsets still show absent and paused groups", () =>
  Site.with(async (site) => {
    await site.broker("broker-a");
    await site.topic("orders", 2);
    for (const group of ["billing", "audit"]) await site.absentGroup(group, "orders");
    await site.rmq.ok("group", "update", "audit", "--consume", "off");
    const cluster = new Cluster(site.connection);
    site.defer(() => cluster.close());
    const { answers: [report] } = await brokerReports(await cluster.brokers());
    const findings = await consumerChecks(cluster, [{ ...report, health: undefined }]);
    assert.deepEqual(findings.map(({ code, values }) => [code, values.group, values.count]), [
      ["groupPaused", "audit", 2],
      ["groupUnattended", "billing", 2],
    ]);
  }));
