// SPDX-License-Identifier: Apache-2.0
/** Applies conf/kubernetes/failover.yaml, and evicts every pod as fast as Kubernetes allows, under load. */
import assert from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { eventually, until } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";
import { exitOnSignals, Network } from "../network.ts";
import { conf, ContainerHost } from "./container_host.ts";
import { Kubernetes } from "./kubernetes.ts";
import { Ledger } from "./ledger.ts";

const REPLICATION_PORT = 10912;
const ATTEMPTS = 20;

exitOnSignals();
const network = await Network.enter(fileURLToPath(import.meta.url));
const { hosts } = network;
const site = new ContainerHost(hosts, "kubernetes");
const kubernetes = new Kubernetes(site);
await kubernetes.start();
await kubernetes.kubectl("label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted");
assert.equal((await site.run("cluster", "secrets", site.secrets, "kubernetes")).status, 0);
await kubernetes.kubectl(
  "create",
  "secret",
  "generic",
  "rmq-ha",
  `--from-file=${join(site.secrets, "mounted")}`,
);
await kubernetes.kubectl("apply", "-f", fileURLToPath(conf("kubernetes/failover.yaml")));
const untilAllReady = () => until(() => kubernetes.podsThat("are ready").length === 9, PATIENCE_MS);
await untilAllReady();
assert.equal((await site.asAdministrator("topic", "create", "orders")).status, 0);

const ledger = new Ledger();
await ledger.start(site.connection);
await ledger.withoutFailedSend(async () => {
  await waitsForSlaveThatCopies();
  await Promise.all(kubernetes.podsThat("run").map(evict));
  await setTimeout(3000);
  await untilAllReady();
});
await ledger.stop();
const { out } = await site.asAdministrator("message", "tail", "orders", "--count", "1000000");
const stored = new Set(out.match(/order-\w+/g));
assert.deepEqual(ledger.acknowledged.filter((body) => !stored.has(body)), []);
console.log(`All ${ledger.acknowledged.length} acknowledged messages are stored.`);
process.exit(0);

async function evict(pod: string): Promise<void> {
  await eventually(() => setTimeout(500).then(() => kubernetes.evict(pod)), 4 * PATIENCE_MS);
  console.log(`${pod} is evicted`);
}

/** The pod of a slave returns, but can't copy the log. No other broker may be evicted meanwhile. */
async function waitsForSlaveThatCopies(): Promise<void> {
  const { master } = await site.members();
  const [slave, other] = hosts.filter(({ ip }) => ip !== master);
  const [slavePod, otherPod] = [slave, other].map((host) => `rmq-ha-broker-a-${hosts.indexOf(host)}`);
  await evict(slavePod);
  await until(() => !kubernetes.podsThat("run").includes(slavePod), PATIENCE_MS);
  network.cut(slave, hosts.find(({ ip }) => ip === master)!, REPLICATION_PORT);
  await eventually(async () => {
    await setTimeout(500);
    const isAlive = await fetch(`http://${slave.ip}:5557/healthz`).then(({ ok }) => ok, () => false);
    return isAlive && kubernetes.podsThat("run").includes(slavePod);
  }, PATIENCE_MS);
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    assert.ok(!await kubernetes.evict(otherPod), "a second broker was evicted");
    await setTimeout(500);
  }
  network.heal();
  await untilAllReady();
}
