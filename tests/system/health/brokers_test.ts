// SPDX-License-Identifier: Apache-2.0
/** The catalogue of faults: brokers, name servers and classic pairs. */
import assert from "node:assert/strict";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { rotText } from "../../harness/bad_sector.ts";
import { Authority, opensslMissing } from "../../harness/certificates.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import { refusal, S3Mock } from "../../harness/s3_mock.ts";
import { eventually, until } from "../../harness/until.ts";
import { startRmq } from "../../harness/processes/rmq.ts";
import { fault } from "./catalogue.ts";
import { LOG_FILE_BYTES, type Site, type SiteBroker } from "./site.ts";

const CLEANS_SOON = "cleanResourceInterval=50";
const START_OR_FORGET = /start it again.*`rmq broker forget broker-\w \d`/;

const trySend = (site: Site) => site.rmq.run(["message", "send", "orders", "x", "--timeout", "1s"]);

async function assertUnready(broker: SiteBroker, reason: RegExp): Promise<void> {
  await eventually(async () => (await broker.readiness())[0] === 503);
  assert.match((await broker.readiness())[1], reason);
}

fault("the only broker is dead", {
  codes: ["noBrokers", "setGone"],
  cause: /no broker is registered, so nothing can be sent.*broker-a: has been gone/,
  remedy: /Start the brokers/,
  alert: "RmqBrokerDown",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a");
  await isHealthy();
  await broker.stop();
});

fault("a master without a slave is dead, and its name server has restarted since", {
  codes: ["setGone"],
  cause: /broker-b: has been gone for \d+ s \(127.0.0.1:\d+\); its messages can't be consumed/,
  remedy: START_OR_FORGET,
  alert: "RmqBrokerDown",
}, async (site, isHealthy) => {
  const nameServer = await site.nameServer();
  await site.broker("broker-a");
  const broker = await site.broker("broker-b");
  await isHealthy();
  await broker.stop();
  await nameServer.stop();
  await nameServer.start();
});

fault("a master with a slave is dead", {
  codes: ["noMaster", "brokerGone"],
  cause: /no master is registered.*broker-a: has been gone/,
  remedy: /Restart the master/,
  alert: "RmqNoWritableMaster",
}, async (site, isHealthy) => {
  const { master } = await site.pair("ASYNC_MASTER");
  await isHealthy();
  await master.stop();
});

fault("the slave of an asynchronous master is dead", {
  codes: ["brokerGone"],
  cause: /broker-a\[1\]: has been gone/,
  remedy: START_OR_FORGET,
  alert: "RmqBrokerDown",
}, async (site, isHealthy) => {
  const { master, slave } = await site.pair("ASYNC_MASTER");
  await isHealthy();
  await slave.stop();
  assert.deepEqual(await master.readiness(), [200, "OK"]);
});

fault("a message has rotted, and the slave that has it is dead", {
  codes: ["damageWaiting", "brokerGone"],
  cause: /consumers wait for the repair of 1 damaged place, first .*commitlog.* at log offset \d+: 127/,
  remedy: /Start the other members/,
  alert: "RmqStoreDamaged",
}, async (site, isHealthy) => {
  const { master, slave } = await site.pair("ASYNC_MASTER", "scrubIntervalMs=200");
  await site.topic("orders", 2, "rotting");
  await isHealthy();
  await until(() => existsSync(join(master.store, "rmq", "slaves.json")));
  await slave.stop();
  rotText(master.store, "rotting");
});

fault("a message has rotted on a broker without slaves", {
  codes: ["damageLost"],
  cause: /can't repair 1 damaged place.*no other member has an intact copy/,
  remedy: /A backup may have the messages/,
  alert: "RmqStoreDamaged",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", "scrubIntervalMs=200");
  await site.topic("orders", 2, "rotting");
  await isHealthy();
  rotText(broker.store, "rotting");
});

fault("the slave of a synchronous master is dead", {
  codes: ["sendsLackSlaves", "brokerGone"],
  cause: /sends are not confirmed: 0 of 1 required slaves in sync.*broker-a\[1\]: has been gone/,
  remedy: /Start or repair its slaves/,
  alert: "RmqSendsLackSlaves",
}, async (site, isHealthy) => {
  const { master, slave } = await site.pair("SYNC_MASTER");
  await isHealthy();
  await slave.stop();
  await assertUnready(master, /0 of 1 required slaves/);
});

fault("the slave of a synchronous master is connected and confirms nothing", {
  codes: ["sendsLackSlaves"],
  cause: /sends time out: no slave has confirmed them within 100 ms/,
  remedy: /Start or repair its slaves/,
  alert: "RmqSendsLackSlaves",
}, async (site, isHealthy) => {
  const patient = "haHousekeepingInterval=600000";
  const master = await site.broker("broker-a", "brokerRole=SYNC_MASTER", "slaveTimeout=100", patient);
  await site.topic("orders");
  const link = await site.proxyTo(master.port + 1);
  await site.broker("broker-a", "brokerRole=SLAVE", "brokerId=1", `haMasterAddress=${link.address}`, patient);
  await isHealthy();
  link.weather = { isHalfOpen: true };
  await trySend(site);
  await assertUnready(master, /sends time out/);
});

fault("a master's process is frozen", {
  codes: ["brokerSilent"],
  cause: /broker-a: accepts connections but does not answer/,
  remedy: /frozen or overloaded/,
  alert: "RmqBrokerDown",
}, async (site, isHealthy) => {
  const { pairs, port } = await site.place("broker-a", "diskSpaceWarningLevelRatio=99");
  const file = join(site.directory, "broker.properties");
  writeFileSync(file, pairs.join("\n"));
  const child = await startRmq(["broker", "-c", file], { name: "frozen", port });
  site.defer(() => child.kill());
  await isHealthy();
  process.kill(child.pid, "SIGSTOP");
  site.access = { timeoutMs: 500 };
  site.arguments = ["--timeout", "500ms"];
});

fault("a slave can't reach its master's replication port", {
  codes: ["slaveDetached"],
  cause: /broker-a\[1\]: does not follow its master: .*(refused|connect)/i,
  remedy: /brokerIP2, haMasterAddress/,
  alert: "RmqSlaveDoesNotFollow",
}, async (site, isHealthy) => {
  const { slave } = await site.pair("ASYNC_MASTER");
  await isHealthy();
  await slave.start(`haMasterAddress=${DEAD_ADDRESS}`);
});

fault("a slave's log has diverged from its master's", {
  codes: ["slaveDetached"],
  cause: /broker-a\[1\]: does not follow its master: .*log/,
  remedy: /docs\/on-call\/slave.md/,
  alert: "RmqSlaveDoesNotFollow",
}, async (site, isHealthy) => {
  const { master, slave } = await site.pair("SYNC_MASTER");
  await isHealthy();
  await site.topic("orders", 3);
  await slave.stop();
  await master.stop();
  await site.rmq.ok("broker", "forget", "broker-a", "1", "--yes");
  rmSync(master.store, { recursive: true });
  await master.start("brokerRole=ASYNC_MASTER");
  await slave.start();
});

fault("a broker advertises an address at which it does not listen", {
  codes: ["brokerUnreachable"],
  cause: /broker-a: .*127\.0\.0\.2/,
  remedy: /Check brokerIP1/,
  alert: "RmqAddressUnreachable",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a");
  await isHealthy();
  await broker.start("brokerIP1=127.0.0.2");
});

fault("one of two name servers is dead", {
  codes: ["nameServerUnreachable"],
  cause: /name server 127.0.0.1:\d+: /,
  remedy: /Start the name server/,
  alert: "RmqNotRegistered",
}, async (site, isHealthy) => {
  const first = await site.nameServer();
  await site.nameServer();
  await site.broker("broker-a");
  await isHealthy();
  await first.stop();
});

fault("a broker lists only one of two name servers", {
  codes: ["nameServersDiffer"],
  cause: /registered brokers differ/,
  remedy: /List all name servers in each broker's namesrvAddr/,
  alert: "RmqNotRegistered",
}, async (site, isHealthy) => {
  await site.nameServer();
  const second = await site.nameServer();
  await site.broker("broker-a");
  const broker = await site.broker("broker-b");
  await isHealthy();
  await broker.start(`namesrvAddr=${second.address}`);
});

fault("the only master is read-only", {
  codes: ["allDrained"],
  cause: /no other master of its cluster takes sends/,
  remedy: /brokerPermission/,
  alert: "RmqNoWritableMaster",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a");
  await isHealthy();
  await broker.start("brokerPermission=4");
});

fault("a disk is nearly full", {
  codes: ["brokerDiskFull"],
  cause: /disk is 87% full, so messages may be deleted before they expire/,
  remedy: /Free disk space/,
  alert: "RmqDiskNearlyFull",
}, async (site, isHealthy) => {
  const { disk } = await site.broker("broker-a");
  await isHealthy();
  disk.usedPercent = 87;
});

fault("a disk is full", {
  codes: ["sendsRejectedForSpace"],
  cause: /stores no messages: the disk of \S+ is 95 % full/,
  remedy: /Free disk space/,
  alert: "RmqBrokerRefusesMessages",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", CLEANS_SOON);
  await isHealthy();
  broker.disk.usedPercent = 95;
  await assertUnready(broker, /95 % full/);
});

fault("a sync has failed", {
  codes: ["brokerDiskFailed"],
  cause: /stores no messages: .*EIO/,
  remedy: /Check the disk \(dmesg\), then restart/,
  alert: "RmqBrokerRefusesMessages",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH");
  await site.topic("orders");
  await isHealthy();
  broker.disk.failsSyncs = true;
  // Its stop reports the failure too.
  site.defer(() => broker.stop().catch(() => {}));
  await trySend(site);
  await assertUnready(broker, /EIO/);
});

fault("a disk hangs", {
  codes: ["brokerDiskHangs"],
  cause: /its disk hangs: a sync of the CommitLog has not ended/,
  remedy: /Check the disk/,
  alert: "RmqBrokerRefusesMessages",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", "flushDiskType=SYNC_FLUSH");
  await site.topic("orders");
  await isHealthy();
  const hanging = broker.disk.hanging = Promise.withResolvers();
  const sending = trySend(site);
  site.defer(() => Promise.all([hanging.resolve(), sending]));
  // A sync counts as hanging after 8 s.
  await eventually(async () => {
    broker.skippedMs += 1000;
    return (await broker.readiness())[0] === 503;
  });
  await assertUnready(broker, /has not ended/);
});

fault("a certificate has expired", {
  codes: ["certificateExpired"],
  cause: /broker-a: .*expired on \d{4}-/,
  remedy: /certificate/,
  alert: "RmqCertificateExpires",
  skip: opensslMissing,
}, async (site, isHealthy) => {
  const ca = new Authority(site.directory);
  const keysOf = (
    { certPath, keyPath },
  ) => [`tls.server.certPath=${certPath}`, `tls.server.keyPath=${keyPath}`];
  const broker = await site.broker("broker-a", "tls.test.mode.enable=false", ...keysOf(ca.issue("good")));
  await isHealthy();
  await broker.start(...keysOf(ca.issueByRequest("old", { days: -1 })));
});

fault("object storage is away", {
  codes: ["tiersDown"],
  cause: /tiered storage is unavailable: .*(503|SlowDown)/,
  remedy: /Check the object storage/,
  alert: "RmqTieredStorageDown",
}, async (site, isHealthy) => {
  const [started, ended] = [Promise.withResolvers<S3Mock>(), Promise.withResolvers<void>()];
  const serving = S3Mock.with(async (mock) => {
    started.resolve(mock);
    await ended.promise;
  });
  site.defer(() => Promise.all([ended.resolve(), serving]));
  const mock = await started.promise;
  await site.broker(
    "broker-a",
    CLEANS_SOON,
    "tieredStoreUrl=s3://bucket/rmq",
    `objectStoreEndpoint=${mock.endpoint}`,
    "objectStoreAccessKey=access",
    "objectStoreSecretKey=secret",
    "objectStoreTimeoutMs=1000",
  );
  await eventually(async () =>
    (await site.rmq.ok("broker", "status", "broker-a", "--json")).includes('"up"')
  );
  await isHealthy();
  mock.fault = () => refusal(503, "SlowDown");
  await site.topic("orders", 6, "x".repeat(LOG_FILE_BYTES * 0.4));
});

fault("a setting differs between masters", {
  codes: ["settingDiffers"],
  cause: /maxMessageSize: differs between brokers: 4194304 \(broker-a\), 1024 \(broker-b\)/,
  remedy: /Give all the same value/,
  alert: "RmqSettingsDiffer",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  const broker = await site.broker("broker-b");
  await isHealthy();
  await broker.start("maxMessageSize=1024");
});

fault("a group is orderly on only one master", {
  codes: ["groupDefinitionsDiffer"],
  cause: /billing:? is defined differently on its masters: consumeMessageOrderly false \(broker-a\), true/,
  remedy: /`rmq group update billing`/,
  alert: "RmqGroupDefinitionsDiffer",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await site.broker("broker-b");
  await site.rmq.ok("group", "create", "billing");
  await isHealthy();
  await site.rmq.ok("group", "update", "billing", "--orderly", "on", "-b", "broker-b");
});

fault("two masters have the same name", {
  codes: ["twoMasters"],
  cause: /broker-a: has two masters/,
  remedy: /Stop the wrong one/,
  alert: "RmqTwoMasters",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await isHealthy();
  // With a name server, it would refuse to start.
  const { address } = await site.broker("broker-a", "namesrvAddr=");
  await site.rmq.ok("broker", "config", "set", "-b", address, `namesrvAddr=${site.nameServers[0]}`);
});
