// SPDX-License-Identifier: Apache-2.0
/** The ways in which a cluster begins. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { sh } from "../../../../src/deploy/ssh.ts";
import { DLedgerStore, SIZES } from "../../../unit/cli/store/dledger_steps.ts";
import { runToEnd } from "../../../harness/processes/child.ts";
import type { Host } from "../server.ts";
import { type Life, ODD } from "./life.ts";
import { SHARED } from "./machines.ts";

const addressesOf = (hosts: readonly Host[]) => hosts.map(({ ip }) => ip).join(",");

function suitTestMachines({ folder }: Life): void {
  folder.edit("directories", { config: `${ODD}/etc`, data: ODD });
  folder.edit("brokerSettings.mappedFileSizeCommitLog", 16 << 20);
  // A busy machine must not cause elections.
  folder.edit("brokerSettings.controllerHeartBeatTimeoutMills", 20_000);
}

export async function describe(life: Life): Promise<void> {
  const hosts = await life.newMachines(3);
  await life.folder.init("--hosts", addressesOf(hosts));
  suitTestMachines(life);
  life.folder.edit("brokerSettings.shutdownForwardTime", 2000);
  life.folder.edit("backup", { location: SHARED, every: "60s" });
  // As where a disk is mounted.
  life.machines.run(hosts[1], sh`mkdir -p ${`${ODD}/prod`}`);
}

/** The brokers start with this setting, and never accept a send. */
export async function deployWhatDoesNotServe(life: Life): Promise<void> {
  life.folder.edit("brokerSettings.minInSyncReplicas", 4);
  await life.fails(/not whole.*too few replicas/, "deploy", "--wait", "60s");
  life.folder.edit("brokerSettings.minInSyncReplicas", 2);
}

export async function deploy(life: Life): Promise<void> {
  const { hosts, machines } = life;
  assert.match(await life.succeeds("deploy"), /^ok +probe broker-a +gRPC at/m);
  assert.deepEqual(await life.masters(), [hosts[0].ip]);
  assert.equal(machines.run(hosts[1], "stat -c '%U %a' /srv/*/etc/prod/* | sort -u"), "rmq 600\n");
  await life.isUpToDate();
  await life.openShop();
}

/** The release deploys, without a catalog. This build then takes over its folder and its hosts. */
export async function deployWithRelease(life: Life): Promise<void> {
  const release = process.env.RMQ_RELEASED!;
  const init = ["cluster", "init", life.folder.path, "--hosts", addressesOf(await life.newMachines(3))];
  await runToEnd(release, init, {
    name: "init",
    env: { XDG_CONFIG_HOME: join(life.folder.home, ".config") },
  });
  suitTestMachines(life);
  life.folder.edit("catalogSet", undefined);
  life.program = release;
  await life.succeeds("deploy");
  life.program = life.executable;
  await life.openShop();
  await life.ledger.withoutFailedSend(async () => {
    assert.doesNotMatch(await life.succeeds("deploy"), /^Restarting broker/m);
    const output = await life.succeedsWhenRepeated(/^Restarting broker-a/, "upgrade");
    assert.match(output, /from \d+\.\d+\.\d+.*: namesrv, broker-a/);
  });
  await life.fails(/--allow-downgrade/, "upgrade", "--executable", release);
  await life.isUpToDate();
}

/** The store is on the last machine, whose broker would otherwise lose the first election. */
export async function importDLedgerMember(life: Life): Promise<void> {
  const { folder, machines } = life;
  const hosts = await life.newMachines(3);
  const member = new DLedgerStore(join(folder.home, "dledger"));
  member.addOrders(3);
  const keys = [
    "brokerClusterName=prod",
    "brokerName=broker-a",
    `namesrvAddr=${hosts[0].ip}:9876`,
    "enableDLegerCommitLog=true",
    "dLegerGroup=broker-a",
    `dLegerPeers=${hosts.map(({ ip }, index) => `n${index}-${ip}:40911`).join(";")}`,
    "dLegerSelfId=n0",
  ];
  const file = life.write("dledger.conf", [...keys, ...SIZES].join("\n"));
  await folder.init("--from", file);
  folder.edit("brokerSettings.controllerHeartBeatTimeoutMills", 20_000);
  const store = machines.pathOn(hosts[2], "/var/lib/rmq/prod/broker-a");
  await runToEnd(life.executable, ["store", "import", member.save(), "-c", file, "--to", store, "--yes"], {
    name: "import",
  });
  await life.succeeds("deploy");
  assert.match(await life.rmq("message", "tail", "Orders", "--count", "9"), /order-0[^]*order-2/);
}

/** A stopped pair has its store only on the slave's host. */
export async function pairWithStoreOnSlave(life: Life): Promise<void> {
  const hosts = await life.newMachines(2);
  await life.folder.init("--hosts", addressesOf(hosts), "--layout", "2m-2s-sync", "--brokers-per-host", "1");
  suitTestMachines(life);
  await life.succeeds("deploy");
  await life.openShop();
  await life.ledger.stop();
  await life.succeeds("destroy");
  rmSync(life.machines.pathOn(hosts[0], `${ODD}/prod/broker-a`), { recursive: true });
  await life.succeeds("deploy");
  await life.restartShop();
}
