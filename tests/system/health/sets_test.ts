// SPDX-License-Identifier: Apache-2.0
/** The catalogue of faults: sets with automatic failover, on a real etcd. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { CLOSED, passwordOf } from "../../unit/access/closed_broker.ts";
import { etcdMissing, etcdTest } from "../failover/etcd.ts";
import { sparingly, until } from "../../harness/until.ts";
import { Client as MqttClient, KEPT } from "../../unit/mqtt/client.ts";
import { scrape } from "./alerts.ts";
import { doctor, fault, problems, visitConsole } from "./catalogue.ts";
import { Site, type SiteBroker } from "./site.ts";

const skip = etcdMissing;

fault("etcd is dead", {
  codes: ["controllerUnusable"],
  cause: /can't elect: etcd can't be used/,
  remedy: /a majority of etcd's members/,
  alert: "RmqFailoverImpossible",
  skip,
}, async (site, isHealthy) => {
  const { etcd } = await site.controlledSet(2);
  await isHealthy();
  await etcd.kill();
  // The slave goes on following its master after it has missed the controller.
  await sparingly(async () =>
    [...await scrape(site.targets, 30_000)]
      .filter(([name]) => name.startsWith("rmq_member_controller_reachable{"))
      .every(([, value]) => value === 0)
  );
});

fault("one of three members of etcd is dead", {
  codes: ["etcdWithoutSpare"],
  cause: /no answer from http.*the loss of one more host/,
  remedy: /Start that member/,
  alert: "RmqEtcdHasNoSpare",
  skip,
}, async (site, isHealthy) => {
  const { etcd } = await site.controlledSetOn(3, 2);
  await isHealthy();
  await etcd.kill();
});

fault("sends need both members that are left", {
  codes: ["brokerGone"],
  cause: /broker-a\[3\]: has been gone/,
  remedy: /`rmq broker forget broker-a 3`/,
  alert: "RmqSetHasNoSpare",
  skip,
}, async (site, isHealthy) => {
  const { members } = await site.controlledSet(3, "minInSyncReplicas=2");
  const warns = async () => (await doctor(site)).checks.some(({ code }) => code === "setWithoutSpare");
  await isHealthy();
  assert.ok(!await warns());
  await members[2].stop();
  await sparingly(warns);
});

fault("one of three members is dead", {
  codes: ["brokerGone"],
  cause: /broker-a\[3\]: has been gone/,
  remedy: /`rmq broker forget broker-a 3`/,
  alert: "RmqSetMemberMissing",
  skip,
}, async (site, isHealthy) => {
  const { members } = await site.controlledSet(3);
  await isHealthy();
  await members[2].stop();
  await sparingly(async () => /isInSync": ?false/.test(await site.rmq.ok("broker", "set", "--json")));
});

fault("the master of two members is dead and replaced", {
  codes: ["setWithoutStandby", "memberSilent"],
  cause: /the master can't be replaced.*broker-a\[1\]: is gone/,
  remedy: /start it again/,
  alert: "RmqSetHasNoStandby",
  skip,
}, async (site, isHealthy) => {
  const { members } = await site.controlledSet(2);
  await isHealthy();
  await members[0].stop();
});

fault("minInSyncReplicas is not met", {
  codes: ["sendsLackSlaves", "brokerGone"],
  cause: /sends are rejected: too few replicas are in sync \(minInSyncReplicas.*broker-a\[2\]: has been gone/,
  remedy: /Start or repair its slaves/,
  alert: "RmqSendsLackSlaves",
  skip,
}, async (site, isHealthy) => {
  const { members: [master, slave] } = await site.controlledSet(2, "minInSyncReplicas=2");
  await isHealthy();
  await slave.stop();
  await sparingly(async () => /minInSyncReplicas/.test((await master.readiness())[1]));
});

fault("only a member that was not in sync is left", {
  codes: ["setWaits", "brokerGone"],
  cause: /no master; only these members can be elected: 1 .*broker-a\[1\]: has been gone/,
  remedy: /Start one of them/,
  alert: "RmqSetHasNoMaster",
  skip,
}, async (site, isHealthy) => {
  const { members: [master, slave] } = await site.controlledSet(2);
  await isHealthy();
  await slave.stop();
  await site.inSync(1);
  await sparingly(async () => /isInSync": ?false/.test(await site.rmq.ok("broker", "set", "--json")));
  await master.stop();
  await slave.start();
});

fault("a member's disk is full", {
  codes: ["sendsRejectedForSpace"],
  cause: /broker-a\[3\]: stores no messages: the disk/,
  remedy: /Free disk space/,
  alert: "RmqBrokerRefusesMessages",
  skip,
}, async (site, isHealthy) => {
  const { members } = await site.controlledSet(3, "cleanResourceInterval=50");
  await isHealthy();
  members[2].disk.usedPercent = 95;
});

fault("a setting differs between the members of a set", {
  codes: ["settingDiffers"],
  cause: /flushDiskType: differs between brokers: ASYNC_FLUSH \(broker-a\), SYNC_FLUSH \(broker-a\[2\]\)/,
  remedy: /Give all the same value/,
  alert: "RmqSettingsDiffer",
  skip,
}, async (site, isHealthy) => {
  const { members } = await site.controlledSet(2);
  await isHealthy();
  await members[1].start("flushDiskType=SYNC_FLUSH");
});

fault("a slave's access lease has lapsed", {
  codes: ["accessLeaseLapsed"],
  cause: /broker-a\[1\]: refuses all clients: its access lease has lapsed/,
  remedy: /innerClientAuthenticationCredentials/,
  alert: "RmqAccessLeaseLapsed",
}, async (site, isHealthy) => {
  const inner = (secretKey: string) =>
    `innerClientAuthenticationCredentials=${JSON.stringify({ accessKey: "inner", secretKey })}`;
  const { slave } = await site.pair(
    "ASYNC_MASTER",
    ...CLOSED,
    inner(passwordOf("inner")),
    "accessLeaseTime=60000",
  );
  site.access.credentials = { accessKey: "root", secretKey: passwordOf("root") };
  const keyFile = join(site.directory, "key");
  writeFileSync(keyFile, passwordOf("root"), { mode: 0o600 });
  site.arguments = ["--access-key", "root", "--secret-key-file", keyFile];
  await isHealthy();
  await slave.start(inner("a password that the master does not know"));
  assert.match((await slave.readiness())[1], /access lease has lapsed/);
});

etcdTest(
  "doctor blames a member's lapsed access lease on what keeps it from following",
  () =>
    Site.with(async (site) => {
      const inner = JSON.stringify({ accessKey: "inner", secretKey: passwordOf("inner") });
      const keyFile = join(site.directory, "key");
      writeFileSync(keyFile, passwordOf("root"), { mode: 0o600 });
      site.access.credentials = { accessKey: "root", secretKey: passwordOf("root") };
      site.arguments = ["--access-key", "root", "--secret-key-file", keyFile];
      const { members } = await site.controlledSet(
        3,
        ...CLOSED,
        `innerClientAuthenticationCredentials=${inner}`,
      );
      const secretFile = join(site.directory, "secret");
      writeFileSync(secretFile, "a secret that the master does not have", { mode: 0o600 });
      await members[2].stop();
      await sparingly(async () =>
        /isInSync": ?false/.test(await site.rmq.ok("broker", "set", "--json", ...site.arguments))
      );
      await members[2].start(`haSecretFile=${secretFile}`);
      await sparingly(async () => /access lease has lapsed/.test((await members[2].readiness())[1]));
      await problems(site, "slaveDetached");
    }),
);

etcdTest(
  "an election keeps the uptime, tools name slaves, and a dead member stays listed until it is forgotten",
  () =>
    Site.with(async (site) => {
      const { members } = await site.controlledSet(3);
      const starts = async () =>
        (await site.rmq.json("broker", "list")).brokers.map(({ address, startedMs }) => [address, startedMs])
          .sort();
      const before = await starts();
      await site.rmq.ok("broker", "elect", "broker-a", "2");
      await sparingly(async () =>
        / 0 +127.0.0.1:(\d+)/.exec((await site.rmq.run(["broker", "list"])).out)?.[1] === `${members[1].port}`
      );
      await site.inSync(3);
      await problems(site);
      assert.deepEqual(await starts(), before);

      const peers = (await site.rmq.rows("broker", "replication")).filter(([, , role]) => role === "master");
      assert.deepEqual(peers.map(([, , , peer]) => peer).sort(), ["broker-a[1]", "broker-a[3]"]);
      await members[0].stop();
      await problems(site, "brokerGone");
      const visitor = await visitConsole(site);
      await visitor.sees("/brokers", /broker-a master .*broker-a\[1\] gone .*broker-a\[3\] slave/);
      await visitor.sees("/brokers/broker-a", /broker-a\[3\] is 0 B behind/);
      await sparingly(async () =>
        (await site.rmq.run(["broker", "forget", "broker-a", "1", "--yes"])).status === 0
      );
      await problems(site);
      await visitor.sees("/brokers", /^(?!.*broker-a\[1\])/);
    }),
);

etcdTest(
  "paused groups and MQTT sessions stay paused across a failover, and resume there",
  () =>
    Site.with(async (site) => {
      const { members: [first, second] } = await site.controlledSet(2, "mqttPort=0");
      const subscribe = async ({ running }: SiteBroker) => {
        const client = await MqttClient.to(running!.protocols.get("mqtt")!.address).connect("lamp", KEPT);
        site.defer(() => client.socket.destroy());
        await client.subscribe("orders/#");
        return client;
      };
      await site.topic("orders");
      await site.absentGroup("billing", "orders");
      await subscribe(first);
      const groups = ["billing", "MQTT_lamp"];
      for (const group of groups) await site.rmq.ok("group", "pause", group);
      await site.send("orders", 2);
      await first.stop();
      await site.inSync(1);

      let lamp!: MqttClient;
      await sparingly(() => subscribe(second).then((client) => (lamp = client, true), () => false));
      let count = 0;
      const onMessages = (messages: readonly unknown[]) => void (count += messages.length);
      (await site.consumer("billing", { orders: "*" }, { onMessages })).on("error", () => {});
      for (const group of groups) {
        assert.match(await site.rmq.ok("group", "show", group), /It is paused, with 2 messages left/);
      }
      assert.deepEqual([count, lamp.payloads], [0, []]);
      for (const group of groups) await site.rmq.ok("group", "resume", group);
      await until(() => count === 2 && lamp.payloads.length === 2);
    }),
);
