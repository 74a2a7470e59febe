// SPDX-License-Identifier: Apache-2.0
/** What release 0.3.0 stored opens whole. `golden/release_0_3_0.ts` shows what is in the archive. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { revisionIn } from "../../../src/deploy/revision.ts";
import { newBrokerSet } from "../../harness/broker_set.ts";
import { sparingly } from "../../harness/until.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { inFolder } from "../deploy/folder.ts";
import { World } from "../deploy/world.ts";
import { bodiesOf, Mirrors, readTopic } from "../mirror/sites.ts";

const ARCHIVE = fileURLToPath(new URL("../../golden/release_0_3_0.tar.gz", import.meta.url));
const { writtenMs, keys, catalogKeys, hosts } = JSON.parse(
  String(execFileSync("tar", ["-xzOf", ARCHIVE, "facts.json"])),
);
const PATIENT = { timeout: 120_000 };
const DELAY_MS = 3_600_000;

const unpack = (directory: string, ...names: string[]) =>
  execFileSync("tar", ["-xzf", ARCHIVE, "--no-same-owner", "-C", directory, ...names]);

/** Lets the wall clock run on from this long after the archive was written. */
function setClock(laterMs: number): Disposable {
  const { now } = Date;
  const shiftMs = writtenMs + laterMs - now();
  Date.now = () => now() + shiftMs;
  return { [Symbol.dispose]: () => void (Date.now = now) };
}

async function openSite(stores: string[], ...pairs: string[]) {
  const set = await newBrokerSet(...keys, ...pairs);
  unpack(set.directory, ...stores);
  const masters = await Promise.all(stores.map((name) => set.member(name, `brokerName=broker-${name}`)));
  for (const master of masters) await master.start();
  const nameServers = set.nameServer.address;
  const rmq = new Rmq(nameServers);
  const bodies = async (topic: string) => bodiesOf((await readTopic({ nameServers }, topic)).flat()).sort();
  return {
    set,
    rmq,
    nameServers,
    bodies,
    /** Restarts the masters when the delays are over, and waits for this many messages. */
    async bodiesWhenDue(topic: string, count: number) {
      for (const master of masters) await master.stop();
      using _clock = setClock(DELAY_MS + 60_000);
      for (const master of masters) await master.start();
      await sparingly(async () => (await bodies(topic)).length >= count);
      const found = await bodies(topic);
      for (const master of masters) await master.stop();
      for (const { store } of masters) await rmq.ok("store", "verify", store);
      return found;
    },
    [Symbol.asyncDispose]: () => set.stop(),
  };
}

test("a new set copies the catalog of the release", PATIENT, async () => {
  using _clock = setClock(20_000);
  await using west = await openSite(["a", "b"], ...catalogKeys);
  await (await west.set.member("c", "brokerName=broker-c")).start();
  await sparingly(async () => {
    const { servers } = JSON.parse((await west.rmq.run(["catalog", "status", "--json"])).out);
    return servers.filter(({ state }) => state === "current").length === 3;
  });
  const { quotas } = await west.rmq.json("quota", "list");
  assert.deepEqual(quotas.map(({ name, limit, brokers }) => `${name} ${limit} ${brokers}`), [
    "reminders 500 broker-a,broker-b,broker-c",
  ]);
  assert.equal((await west.rmq.json("group", "show", "workers")).dlqRetentionMs, 30 * 86_400_000);
});

test("delayed and timed messages of the release arrive when they are due", PATIENT, async () => {
  using _clock = setClock(20_000);
  await using west = await openSite(["a", "b"], ...catalogKeys);
  assert.deepEqual(await west.bodies("reminders"), []);
  assert.deepEqual(await west.bodiesWhenDue("reminders", 4), ["level-a", "level-b", "timer-a", "timer-b"]);
});

test("a mirror that the release has begun goes on, and is cut over", PATIENT, async () => {
  using _clock = setClock(20_000);
  await using east = await openSite(["east"]);
  await using west = await openSite(["a", "b"], ...catalogKeys);
  await using mirrors = new Mirrors({
    east: { namesrv: east.nameServers },
    west: { namesrv: west.nameServers },
  });
  assert.deepEqual(await west.bodies("orders"), ["copied"]);
  await mirrors.copy("orders");
  await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual(await west.bodies("orders"), ["copied", "uncopied"]);
  assert.deepEqual(await west.bodiesWhenDue("orders", 3), ["copied", "uncopied", "waiting"]);
});

test(
  "a folder that the release has deployed keeps its revision and its servers' settings",
  PATIENT,
  inFolder(async (folder) => {
    using _clock = setClock(60_000);
    mkdirSync(dirname(folder.path));
    unpack(dirname(folder.path), "prod");
    const world = new World(folder);
    using cleanup = new DisposableStack();
    cleanup.defer(world.install());
    for (const { name, config, systemd } of hosts) {
      Object.assign(world.machine(name).files, { config: new Map(config), systemd: new Map(systemd) });
      world.machine(name).stores.add("etcd").add("broker-a");
    }
    const { config } = world.machine("a").files;
    const settings = () =>
      ["namesrv", "broker-a"].map((name) => config.get(`${name}.properties`)!.split("\n"));
    const before = settings();
    await world.ok("deploy", ...world.executable("0.4.0"));
    assert.deepEqual([revisionIn(config)?.number, settings()], [1, before]);
    folder.edit("brokerSettings.fileReservedTime", 96);
    await world.ok("deploy");
    assert.equal(revisionIn(config)?.number, 2);
  }),
);
