// SPDX-License-Identifier: Apache-2.0
/** What an operator does to a cluster whose hosts are all up. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import {
  appendFileSync,
  copyFileSync,
  cpSync,
  existsSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect as connectPlain, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { connect } from "node:tls";
import { once } from "node:events";
import { openObjectStore } from "../../../../src/base/objects/open.ts";
import { eventually } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";
import { BUCKET, startS3Server } from "../../../harness/processes/s3_server.ts";
import { OWN_IP } from "../network.ts";
import type { Host } from "../server.ts";
import { CONTEXT, type Life, ODD } from "./life.ts";
import { SHARED } from "./machines.ts";

const restartsIn = (output: string) => output.match(/(?<=^Restarting )\S+/gm) ?? [];

export async function certificateAt({ folder }: Life, { ip }: Host, port: number): Promise<X509Certificate> {
  // etcd asks for a client's certificate, and the other servers ignore it.
  const [cert, key] = ["pem", "key"].map((ending) => folder.read(`hosts/${ip}/config/etcd.${ending}`));
  const socket = connect({ host: ip, port, cert, key, rejectUnauthorized: false });
  await once(socket, "secureConnect");
  const certificate = new X509Certificate(socket.getPeerCertificate().raw);
  socket.destroy();
  return certificate;
}

/** Another command meets the lock meanwhile, and an older copy of the folder is refused afterwards. */
export async function changeSetting(life: Life): Promise<void> {
  const { folder } = life;
  const copy = join(folder.home, "copy", "prod");
  cpSync(folder.path, copy, { recursive: true });
  folder.edit("brokerSettings.fileReservedTime", 720);
  await life.ledger.withoutFailedSend(async () => {
    const deploying = life.start("deploy");
    await deploying.waitForLine(/^Restarting/);
    await life.fails(/another command is changing this cluster: process \d+/, "restart");
    const { isOk, output } = await life.outcomeOf(deploying);
    assert.ok(isOk, output);
    assert.match(output, /- fileReservedTime=72\n +\+ fileReservedTime=720/);
    assert.deepEqual(restartsIn(output), ["broker-a", "broker-a", "broker-a"]);
  });
  const { isOk, output } = await life.outcomeOf(life.start("deploy", [], copy));
  assert.ok(!isOk);
  assert.match(output, /the hosts have revision \d+.*from another copy/);
  rmSync(copy, { recursive: true });
}

export async function makeMistakes(life: Life): Promise<void> {
  const { folder } = life;
  const withFile = async (path: string, change: () => void, run: () => Promise<unknown>) => {
    const content = folder.read(path);
    change();
    await run();
    writeFileSync(join(folder.path, path), content);
  };
  for (const path of ["secrets/password.key", "secrets/inner.secret"]) {
    const replace = () => writeFileSync(join(folder.path, path), `${crypto.randomUUID()}\n`);
    await withFile(path, replace, () => life.fails(/is not the one that it was deployed with/, "deploy"));
  }
  // This setting passes the checks of `init`, but no broker starts with it.
  await withFile("cluster.yml", () => folder.edit("brokerSettings.haSecretFile", "/missing"), async () => {
    const output = await life.ledger.withoutFailedSend(() =>
      life.fails(/\/missing[^]*has gone back/, "deploy")
    );
    assert.equal(restartsIn(output).length, 1);
  });
  await life.isUpToDate();
}

export async function renewCertificates(life: Life): Promise<void> {
  const year = new Date().getFullYear() + 5;
  life.folder.edit("certificatesValidUntil", `${year}-01-31`);
  life.folder.edit("certificateNames", ["mq.example.com"]);
  const output = await life.ledger.withoutFailedSend(() => life.succeeds("deploy"));
  assert.deepEqual(restartsIn(output), []);
  for (const port of [9876, 8876, 9878, 9879, 10911, 8081]) {
    const certificate = await certificateAt(life, life.hosts[1], port);
    assert.match(certificate.validTo, new RegExp(`${year} GMT`), `port ${port}`);
    assert.equal(certificate.checkHost("mq.example.com") === undefined, port === 9879);
  }
}

/** etcd listens on every address, so its certificates alone keep others out. */
export async function askEtcdAsStranger({ folder, hosts: [{ ip }] }: Life): Promise<void> {
  const identity = (stem: string) => {
    const [cert, key] = ["pem", "key"].map((ending) => folder.read(`hosts/${ip}/config/${stem}.${ending}`));
    return { cert, key };
  };
  const isServed = (socket: Socket) =>
    new Promise<boolean>((resolve) => {
      socket.on("data", (data) => resolve(String(data).startsWith("HTTP/1.1 200")));
      socket.on("error", () => resolve(false)).on("close", () => resolve(false));
      socket.write(`GET /version HTTP/1.1\r\nHost: ${ip}\r\nConnection: close\r\n\r\n`);
    }).finally(() => socket.destroy());
  for (const port of [9879, 9880]) {
    const secure = (keys = {}) => connect({ host: ip, port, ...keys, rejectUnauthorized: false });
    assert.ok(!await isServed(connectPlain({ host: ip, port })), `port ${port} without TLS`);
    assert.ok(!await isServed(secure()), `port ${port} without a certificate`);
    assert.ok(!await isServed(secure(identity("server"))), `port ${port} with a certificate of rmq`);
    // A peer must also come from the address in its certificate.
    assert.equal(await isServed(secure(identity("etcd"))), port === 9879);
  }
}

/** From here on the hosts back up to S3, and a restore reads from there. */
export async function moveBackupsToS3(life: Life): Promise<void> {
  const { access, stop } = await startS3Server(OWN_IP);
  life.stopsAtEnd.push(stop);
  const { endpoint, region, credentials: { accessKey, secretKey } } = access;
  const credentials = `[default]\naws_access_key_id=${accessKey}\naws_secret_access_key=${secretKey}\n`;
  writeFileSync(join(life.folder.path, "secrets/s3"), credentials);
  const location = `s3://${BUCKET}/prod`;
  life.folder.edit("backup", { location, every: "60s", endpoint, region, credentialsFile: "secrets/s3" });
  assert.deepEqual(restartsIn(await life.succeeds("deploy")), []);
  const objects = await openObjectStore({ bucket: BUCKET, prefix: "prod" }, access);
  await eventually(async () => {
    await setTimeout(1000);
    return (await objects.list("broker-a/backups")).length > 0;
  }, PATIENCE_MS);
  objects.close();
  await life.succeeds("backup");
}

export async function upgrade(life: Life): Promise<void> {
  const { machines, hosts, executable } = life;
  const upgradeTo = (content: string) => ["upgrade", "--executable", life.write("next", content)] as const;
  await life.fails(/does not run here/, ...upgradeTo("#!/missing\n"));
  await life.fails(/the older 0.0.1.*--allow-downgrade/, ...upgradeTo("#!/bin/sh\necho rmq 0.0.1\n"));

  copyFileSync(executable, join(machines.shared, "rmq"));
  const withoutBrokers = `#!/bin/sh\n[ "$1" != broker ] && exec ${SHARED}/rmq "$@"\n`;
  await life.ledger.withoutFailedSend(() => life.fails(/has gone back/, ...upgradeTo(withoutBrokers)));
  const isOnAllHosts = (file: string, path: string) =>
    hosts.every((host) => readFileSync(machines.pathOn(host, path)).equals(readFileSync(file)));
  assert.ok(isOnAllHosts(executable, "/usr/local/bin/rmq"));

  const next = join(life.folder.home, "next");
  copyFileSync(executable, next);
  appendFileSync(next, "\n");
  await life.ledger.withoutFailedSend(() =>
    life.succeedsWhenRepeated(/^Restarting broker-a/, "upgrade", "--executable", next)
  );
  assert.ok(
    isOnAllHosts(next, "/usr/local/bin/rmq") && isOnAllHosts(executable, "/usr/local/bin/rmq.former"),
  );
  assert.doesNotMatch(machines.run(hosts[0], "ls -l /proc/[0-9]*/exe 2>/dev/null || true"), /deleted|former/);
  assert.match(await life.succeeds("upgrade", "--executable", next), /already runs/);
}

export async function restart(life: Life): Promise<void> {
  assert.equal(restartsIn(await life.succeeds("restart")).length, 9);
}

/** A fourth host comes with a new set, and joins the first set. Then the set and the host go again. */
export async function growAndShrink(life: Life): Promise<void> {
  const { folder, ledger } = life;
  const [spare] = await life.newMachines(1);
  const all = [...life.hosts, spare].map(({ ip }) => ip);
  const users = await life.rmq("user", "list");
  await folder.init("--hosts", all.join(","));
  folder.edit("sets.0.hosts", all);
  const output = await ledger.withoutFailedSend(() => life.succeedsWhenRepeated(/^Starting/, "deploy"));
  assert.match(output, /copy the catalog of broker-a/);
  // The list names the servers that lack a user.
  assert.equal(await life.rmq("user", "list"), users);
  assert.deepEqual(await life.masters(), [all[0], spare.ip]);

  await life.rmq("topic", "create", "audit", "--broker", "broker-b");
  await life.fails(/rmq broker drain broker-b[^]*no other set has the topic audit/, "remove", "broker-b");
  await life.rmq("topic", "delete", "audit", "--yes");
  await life.rmq("broker", "drain", "broker-b", "--yes");
  await ledger.withoutFailedSend(async () => {
    await life.succeedsWhenRepeated(/^Stopping broker-b/, "remove", "broker-b");
    await life.succeeds("remove", spare.ip);
  });
  assert.doesNotMatch(await life.rmq("broker", "set"), new RegExp(`broker-b|${spare.ip}`));
  assert.ok(existsSync(life.machines.pathOn(spare, `${ODD}/prod/broker-b/commitlog`)));
  await life.machines.destroy(spare);
  await life.isUpToDate();
}

/** Each change reaches every server, or the command fails. */
async function hasOneCatalog(life: Life, home: string): Promise<void> {
  await life.rmq("user", "create", "visitor");
  await life.rmq("user", "delete", "visitor", "--yes");
  const status = JSON.parse(await life.rmq("catalog", "status", "--json"));
  assert.equal(status.home, home);
  assert.deepEqual(new Set(status.servers.map(({ state }) => state)), new Set(["current"]));
}

/** A second set on the same hosts gets the catalog, and is removed while it is the home. */
export async function moveCatalog(life: Life): Promise<void> {
  const { folder, ledger } = life;
  await folder.init("--brokers-per-host", "2");
  folder.edit("catalogSet", "broker-b");
  await life.fails(/new servers can't start while the catalog moves/, "deploy");
  folder.edit("catalogSet", "broker-a");
  await life.succeeds("deploy");
  await life.rmq("topic", "create", "audit");

  folder.edit("catalogSet", "broker-b");
  await ledger.withoutFailedSend(() => life.succeedsWhenRepeated(/^Restarting namesrv/, "deploy"));
  await hasOneCatalog(life, "broker-b");
  await life.succeeds("backup", "--new-log", "broker-b");

  await life.rmq("broker", "drain", "broker-b", "--yes");
  await ledger.withoutFailedSend(() => life.succeeds("remove", "broker-b"));
  await hasOneCatalog(life, "broker-a");
  await life.isUpToDate();
}

/** The set takes the name of a removed one, and none of its queues. */
export async function addSet(life: Life): Promise<void> {
  for (const host of life.hosts) {
    rmSync(life.machines.pathOn(host, `${ODD}/prod/broker-b`), { recursive: true, force: true });
  }
  await life.folder.init("--brokers-per-host", "2");
  const output = await life.succeeds("deploy");
  assert.doesNotMatch(await life.rmq("topic", "route", "audit"), /broker-b/);
  await life.rmq("topic", "spread", "broker-b", "orders", "--yes");
  assert.match(output, /broker-b has no new backup[^]*of another log[^]*--new-log broker-b/);
  await life.fails(/--new-log broker-b/, "backup");
  await life.fails(/cluster.yml has no set broker-z/, "backup", "--new-log", "broker-z");
  await life.succeeds("backup", "--new-log", "broker-b");
  await life.restartShop();
}

/** For a cluster that began without a catalog. */
export async function adoptCatalog(life: Life): Promise<void> {
  life.folder.edit("catalogSet", "broker-a");
  await life.ledger.withoutFailedSend(async () => {
    await life.succeeds("deploy");
    assert.match(await life.rmq("catalog", "status"), /apart/);
    await life.rmq("catalog", "adopt", "--yes");
  });
  await hasOneCatalog(life, "broker-a");
}

export async function rotateSecrets(life: Life): Promise<void> {
  const former = life.write("former.secret", life.folder.read("secrets/admin.secret"));
  await life.ledger.withoutFailedSend(() =>
    life.succeedsWhenRepeated(/^Restarting broker-a/, "rotate", "secrets")
  );
  const { status } = await life.folder.run(
    "user",
    "list",
    ...CONTEXT,
    "--access-key",
    "admin",
    "--secret-key-file",
    former,
  );
  assert.equal(status, 1);
  assert.deepEqual((await life.rmq("user", "list")).match(/^inner\S*/gm), ["inner-2"]);
}

/** The keys of the authorities are lost with the folder, so new ones follow. */
export async function loseFolder(life: Life): Promise<void> {
  const { folder, hosts, ledger } = life;
  const former = new X509Certificate(folder.read("ca.pem"));
  rmSync(folder.path, { recursive: true });
  assert.match(
    await life.succeeds("fetch", hosts[1].ip, "--directory", `${ODD}/etc/prod`),
    /ca\.key is missing/,
  );
  await life.isUpToDate();
  await ledger.withoutFailedSend(() => life.succeeds("rotate", "authority"));
  await life.restartShop();
  await ledger.withoutFailedSend(() =>
    life.succeedsWhenRepeated(/^Restarting etcd/, "rotate", "authority", "--finish")
  );
  assert.ok(!(await certificateAt(life, hosts[0], 10911)).verify(former.publicKey));
  assert.ok(!folder.read("ca.pem").includes(former.toString()));
  await life.restartShop();
}

/** As a reboot does, without `rmq cluster`. */
export async function stopMasterBySystemd(life: Life): Promise<void> {
  const [first] = life.hosts;
  await life.ledger.withoutFailedSend(async () => {
    life.machines.run(first, "systemctl restart --no-block rmq-prod.broker-a.service");
    await eventually(async () => (await life.masters()).some((ip) => ip !== first.ip), PATIENCE_MS);
    await life.succeeds("deploy");
  });
}

export async function destroy(life: Life): Promise<void> {
  const { machines, hosts } = life;
  const hasData = () => hosts.map((host) => existsSync(machines.pathOn(host, `${ODD}/prod/broker-a`)));
  await life.ledger.stop();
  await life.succeeds("destroy");
  assert.deepEqual(hasData(), [true, true, true]);
  assert.equal(
    machines.run(hosts[0], "(ls -l /proc/[0-9]*/exe; ls -R /etc/systemd) 2>&1 | grep -E 'rmq|etcd' || true"),
    "",
  );
  await life.succeeds("destroy", "--delete-data");
  assert.deepEqual(hasData(), [false, false, false]);
}
