// SPDX-License-Identifier: Apache-2.0
/** Disks, hosts and sites that are lost. */
import assert from "node:assert/strict";
import { existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { readDescription } from "../../../../src/deploy/description.ts";
import { sh } from "../../../../src/deploy/ssh.ts";
import { eventually, until } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";
import { certificateAt } from "./changes.ts";
import { CONTEXT, type Life, ODD } from "./life.ts";

/** Each of these would show as a member that is gone, or as a server that lacks a user. */
async function hasNoRemains(life: Life): Promise<void> {
  assert.equal((await life.rmq("broker", "set")).match(/:10911 /g)?.length, 3);
  assert.doesNotMatch(await life.rmq("user", "list"), /namesrv|9876/);
  await life.isUpToDate();
}

async function untilAllInSync({ folder }: Life): Promise<void> {
  const members = async () => (await folder.run("broker", "set", ...CONTEXT)).out;
  await eventually(async () => (await members()).match(/(master|slave) +yes/g)?.length === 3, PATIENCE_MS);
}

export async function bootWithoutLastMaster(life: Life): Promise<void> {
  const { machines, hosts } = life;
  await life.ledger.stop();
  for (const host of hosts) machines.run(host, "systemctl stop rmq-prod.broker-a");
  assert.match(await life.rmq("broker", "set"), /no, eligible/);
  for (const host of hosts) await machines.powerOff(host);
  for (const host of hosts.slice(0, 2)) await machines.boot(host);
  await life.restartShop();
  await machines.boot(hosts[2]);
  await untilAllInSync(life);
}

export async function blockReplicationPort(life: Life): Promise<void> {
  const [address] = await life.masters();
  const master = life.hosts.find(({ ip }) => ip === address)!;
  const rules = "table inet fault { chain in { type filter hook input priority 0; tcp dport 10912 drop; }; }";
  life.machines.run(master, sh`echo ${rules} | nft -f -`);
  await eventually(async () => (await life.masters()).some((ip) => ip !== address), PATIENCE_MS);
  await untilAllInSync(life);
  await life.ledger.untilServed();
  life.machines.run(master, "nft delete table inet fault");
}

export async function loseEtcd(life: Life): Promise<void> {
  for (const host of life.hosts) {
    life.machines.run(host, sh`systemctl stop rmq-prod.etcd && rm -r ${`${ODD}/prod/etcd`}`);
  }
  await life.ledger.untilServed();
  assert.doesNotMatch(await life.succeeds("deploy"), /tart.* broker-a/);
  await life.ledger.untilServed();
  await hasNoRemains(life);
}

/** systemd starts the host's servers on an empty disk. */
export async function loseDataDisk(life: Life): Promise<void> {
  const { machines, hosts: [, host] } = life;
  const data = `${ODD}/prod`;
  machines.run(host, sh`systemctl stop 'rmq-prod.*' && find ${data} -mindepth 1 -delete`);
  await machines.powerOff(host);
  await machines.boot(host);
  const doctor = async () => (await life.folder.run("doctor", ...CONTEXT)).out;
  await eventually(async () => /problem +etcd .*one more host/.test(await doctor()), PATIENCE_MS);
  assert.ok(!existsSync(machines.pathOn(host, `${data}/etcd`)));
  const output = await life.ledger.withoutFailedSend(() => life.succeeds("deploy"));
  assert.match(output, /join etcd as a new member/);
  await hasNoRemains(life);
}

/** Only with the member of etcd that has just joined does the cluster survive this. */
export async function changeWhileHostIsDown(life: Life): Promise<void> {
  const { machines, folder, hosts: [host] } = life;
  const year = new Date().getFullYear() + 7;
  await machines.powerOff(host);
  await life.ledger.untilServed();
  folder.edit("brokerSettings.flushDiskType", "SYNC_FLUSH");
  folder.edit("certificatesValidUntil", `${year}-01-31`);
  // The final check reports the missing host.
  const output = await life.fails(new RegExp(`${host.ip} does not answer, and is left out`), "deploy");
  assert.equal(output.match(/^Restarting broker-a/gm)?.length, 2, output);
  await machines.boot(host);
  await untilAllInSync(life);
  assert.match((await certificateAt(life, host, 10911)).validTo, new RegExp(`${year} GMT`));
  assert.match(
    await life.rmq("broker", "config", "get", "-b", `${host.ip}:10911`, "flushDiskType"),
    /\bSYNC_FLUSH/,
  );
  await life.isUpToDate();
}

/** The operator's machine has a later etcd than the cluster. */
export async function replaceLostHost(life: Life): Promise<void> {
  const [lost] = life.hosts;
  await life.machines.destroy(lost);
  const [fresh] = await life.newMachines(1);
  const laterEtcd = life.write("later/etcd", "#!/bin/sh\necho etcd Version: 3.99.0\n");
  life.environment = { PATH: `${dirname(laterEtcd)}:${process.env.PATH}` };
  await life.ledger.withoutFailedSend(() =>
    life.succeedsWhenRepeated(/^Restarting namesrv/, "replace", lost.ip, fresh.ip)
  );
  life.environment = {};
  assert.deepEqual(await life.masters(), [fresh.ip]);
  await life.restartShop();
  await hasNoRemains(life);
}

export async function replaceRunningHost(life: Life): Promise<void> {
  const [old] = life.hosts;
  const [fresh] = await life.newMachines(1);
  await life.ledger.withoutFailedSend(() => life.succeeds("replace", old.ip, fresh.ip));
  await life.machines.destroy(old);
  await life.restartShop();
  await hasNoRemains(life);
}

export async function loseTwoHosts(life: Life): Promise<void> {
  const lost = life.hosts.slice(0, 2);
  await Promise.all(lost.map((host) => life.machines.destroy(host)));
  await life.fails(/broker-a keeps what is on[^]*rmq cluster replace .* --accept-loss/, "deploy");
  const pairs = (await life.newMachines(2)).flatMap(({ ip }, index) => [lost[index].ip, ip]);
  await life.fails(/--accept-loss/, "replace", ...pairs);
  await life.succeedsWhenRepeated(/^Starting/, "replace", ...pairs, "--accept-loss");
  await life.restartShop();
  await hasNoRemains(life);
}

export async function loseSite(life: Life): Promise<void> {
  const { folder, machines, hosts } = life;
  // `moveBackupsToS3` has waited for the timer itself.
  if (readDescription(folder.path).backup?.endpoint === undefined) {
    await until(() => readdirSync(join(machines.shared, "broker-a")).length > 0, PATIENCE_MS);
  }
  await life.ledger.stop();
  await life.succeeds("backup");
  await life.fails(/Restore onto empty hosts/, "restore");
  await Promise.all(hosts.map((host) => machines.destroy(host)));
  const addresses = (await life.newMachines(3)).map(({ ip }) => ip);
  const ofSets = readDescription(folder.path).sets.map((_, index) => `sets.${index}.hosts`);
  for (const key of ["hosts", "nameServers", ...ofSets]) folder.edit(key, addresses);
  await life.succeedsWhenRepeated(/Restored backup/, "restore");
  await life.restartShop();
  await hasNoRemains(life);
}
