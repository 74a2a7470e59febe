// SPDX-License-Identifier: Apache-2.0
/** The commands that change a deployed cluster, on hosts in memory. */
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../../../src/admin/cluster.ts";
import { readDescription } from "../../../src/deploy/description.ts";
import { noteUnfinished } from "../../../src/deploy/journal.ts";
import { certificatesIn } from "../../../src/deploy/secrets.ts";
import { onDeployed, onEmptyHosts, replace, type World } from "./world.ts";

const HOSTS = ["a", "b", "c"];
const ALL = ["broker-a", "etcd", "namesrv"];
const TWO_SETS = "--hosts a,b,c,d";

const on = (hosts: readonly string[], event: string) => hosts.map((host) => `${host}: ${event}`);
const versionsOn = (world: World, host: string) =>
  ["namesrv", "broker-a"].map((name) =>
    world.machine(host).running.get(name)?.executable.slice("rmq ".length)
  );
const isUnfinished = ({ folder }: World) => existsSync(join(folder.path, "secrets/unfinished.json"));
const membersOf = (world: World, set: string) => [...world.servers.sets.get(set)!.members.values()].sort();

onEmptyHosts("no command but deploy begins on empty hosts", async (world) => {
  assert.match(await world.fails("restart"), /a has no servers yet/);
  assert.match(await world.fails("upgrade"), /Pass --executable FILE/);
  assert.match(await world.fails("rotate", "secrets"), /Run `rmq cluster deploy` first/);
  assert.match(await world.fails("fetch"), /each host that answers has no description/);
  assert.match(await world.fails("fetch", "a"), /\/etc\/rmq\/prod on a has no description/);
  assert.match(await world.fails("fetch", "a:22"), /HOST must be an IP address or a host name/);
  assert.match(await world.fails("backup"), /names no place for backups/);
});

onDeployed("restart takes etcd, name servers and brokers in turn, unless one is stopped", async (world) => {
  await world.ok("restart");
  assert.deepEqual(world.events, [
    ...on(HOSTS, "restart etcd"),
    ...on(HOSTS, "restart namesrv"),
    ...on(["b", "c"], "restart broker-a"),
    "b: elect broker-a",
    "a: restart broker-a",
    "a: elect broker-a",
  ]);
  assert.match((await world.run("restart", [])).err, /Restart the 9 servers of prod\?/);
  world.machine("b").running.delete("namesrv");
  assert.match(await world.fails("restart"), /namesrv on b does not run/);
  world.machine("b").isUp = false;
  assert.match((await world.ok("restart")).err, /b does not answer, and is left out/);
  assert.equal(world.events.filter((event) => event.includes("restart")).length, 6);
  world.machine("c").isUp = false;
  assert.match(await world.fails("restart"), /Without b and c the cluster can't serve/);
});

onDeployed("upgrade switches one host after the other, the master's last", async (world) => {
  const { out } = await world.ok("upgrade", ...world.executable("0.4.0"));
  assert.match(out, /which is 0\.4\.0:\n {2}b, from 0\.3\.0: namesrv, broker-a\n/);
  const steps = (
    host: string,
  ) => [`${host}: switch executable`, `${host}: restart namesrv`, `${host}: restart broker-a`];
  assert.deepEqual(world.events, [
    ...steps("b"),
    ...steps("c"),
    "b: elect broker-a",
    ...steps("a"),
    "a: elect broker-a",
  ]);
  for (const host of HOSTS) {
    assert.deepEqual([versionsOn(world, host), world.machine(host).executables], [["0.4.0", "0.4.0"], {
      current: "rmq 0.4.0",
    }]);
  }
  const again = await world.ok("upgrade", ...world.executable("0.4.0"));
  assert.deepEqual([again.status, again.out], [0, "Every server already runs this executable.\n"]);
  world.machine("c").isUp = false;
  assert.equal((await world.ok("upgrade", ...world.executable("0.4.0"))).status, 1);
});

onDeployed("upgrade refuses an older or unknown version, and leaves no copy of it", async (world) => {
  assert.match(await world.fails("upgrade", ...world.executable("0.2.0")), /--allow-downgrade/);
  assert.match(await world.fails("upgrade", ...world.executable("next")), /prints no version of rmq/);
  assert.match((await world.run("upgrade", world.executable("0.4.0"))).err, /Upgrade prod\?/);
  assert.deepEqual([world.events, world.machine("a").executables], [[], { current: "rmq 0.3.0" }]);
  await world.ok("upgrade", ...world.executable("0.2.0"), "--allow-downgrade");
  assert.deepEqual(versionsOn(world, "a"), ["0.2.0", "0.2.0"]);
});

onEmptyHosts("upgrade refuses a version without the catalog that the cluster has", async (world) => {
  world.folder.edit("catalogSet", "broker-a");
  await world.ok("deploy", ...world.executable("0.3.0"));
  assert.match(
    await world.fails("upgrade", ...world.executable("0.2.0"), "--allow-downgrade"),
    /has a catalog/,
  );
  assert.deepEqual([world.events, world.machine("a").executables], [[], { current: "rmq 0.3.0" }]);
});

onDeployed("a host whose server fails with the new executable goes back whole", async (world) => {
  for (
    const [failing, restarted] of [["namesrv", ["namesrv"]], ["broker-a", ["namesrv", "broker-a"]]] as const
  ) {
    world.failsToStart = ({ name }, { executable }) => name === failing && executable === "rmq 0.4.0";
    assert.match(await world.fails("upgrade", ...world.executable("0.4.0")), /b has gone back/);
    assert.deepEqual(
      world.events.slice(world.events.indexOf("b: revert executable") + 1),
      restarted.map((name) => `b: start ${name}`),
    );
    for (const host of HOSTS) {
      assert.deepEqual([versionsOn(world, host), world.marksOn(host)], [["0.3.0", "0.3.0"], []]);
    }
  }
});

onDeployed("upgrade begins with a server that is down, and goes on after an interruption", async (world) => {
  world.machine("c").running.delete("namesrv");
  world.interruptsAt = /^a: restart broker-a/;
  world.failsToStart = () => false;
  const failed = await world.run("upgrade", [...world.executable("0.4.0"), "--yes", "--pause", "0s"]);
  assert.match(failed.err, /interrupted by the test/);
  assert.deepEqual(world.events.slice(0, 4), [
    "c: switch executable",
    "c: start namesrv",
    "c: restart broker-a",
    "b: switch executable",
  ]);

  world.machine("a").executables.current = "rmq 0.4.0";
  world.machine("a").files.config.set("broker-a.needs-restart", "");
  await world.ok("upgrade", ...world.executable("0.4.0"));
  assert.deepEqual(world.events, ["a: restart broker-a", "a: elect broker-a"]);
});

onDeployed(
  "replace moves a running host's master away, and gives its place to the new one",
  async (world) => {
    for (const users of world.servers.users.values()) users.set("team", "secret");
    const dryRun = await world.ok("replace", "a", "d", "--dry-run");
    assert.match(
      dryRun.out,
      /^a: hand over its masters, stop its servers, and delete their files except \/var\/lib\/rmq\/prod\n/,
    );
    assert.deepEqual([dryRun.status, world.events, readDescription(world.folder.path).hosts], [0, [], HOSTS]);

    const { out } = await world.ok("replace", "a", "d");
    assert.deepEqual(world.events.slice(0, 4), [
      "b: elect broker-a",
      "a: stop broker-a",
      "a: stop namesrv",
      "a: stop etcd",
    ]);
    assert.match(out, /the new addresses:\nName servers +d:9876;b:9876;c:9876/);
    const { files, stores } = world.machine("a");
    assert.deepEqual([files.config.size, files.systemd.size, stores.size], [0, 0, 3]);
    const { hosts, nameServers, sets } = readDescription(world.folder.path);
    assert.deepEqual([hosts, nameServers, sets[0].hosts], [0, 1, 2].map(() => ["d", "b", "c"]));
    assert.deepEqual([world.runningOn("d"), membersOf(world, "broker-a")], [ALL, ["b", "c", "d"]]);
    assert.deepEqual([world.etcdMembers.map(({ ID }) => ID), [...world.servers.forgotten]], [[
      "b",
      "c",
      "new d",
    ], ["a:10911"]]);
    assert.match(world.machine("b").running.get("broker-a")!.configuration, /namesrvAddr=d/);
    assert.equal(world.servers.users.get("namesrv on d")!.get("team"), "secret");
    await world.ok("replace", "a", "d");
    assert.deepEqual(world.events, []);
  },
);

onDeployed("replace refuses what is ambiguous, or loses messages unasked", async (world) => {
  const refusals: [string[], RegExp][] = [
    [["a", "d", "b"], /b lacks the host that replaces it/],
    [["a", "a"], /a host is named twice/],
    [["a", "b"], /b is in the cluster already/],
    [["x", "y"], /has no host x/],
    [["a", "d", "b", "e"], /those that run, one at a time/],
  ];
  for (const [args, error] of refusals) assert.match(await world.fails("replace", ...args), error);
  world.machine("d").isUp = false;
  assert.match(await world.fails("replace", "a", "d"), /d: no route/);
  world.machine("a").isUp = false;
  assert.match(await world.fails("replace", "a", "e", "b", "f"), /those that run, one at a time/);
  world.machine("b").isUp = false;
  assert.match(
    await world.fails("replace", "a", "e", "b", "f"),
    /broker-a keeps what is on c[^]*If no lost host can return/,
  );
  assert.deepEqual(readDescription(world.folder.path).hosts, HOSTS);
  assert.match(
    (await world.ok("replace", "a", "e", "b", "f", "--accept-loss")).out,
    /^a: does not answer\. Keep it switched off/,
  );
  assert.deepEqual(membersOf(world, "broker-a"), ["c", "e", "f"]);
});

onDeployed(
  "remove takes a set off its hosts only if told to accept the loss, and can be repeated",
  async (world) => {
    const { hosts } = readDescription(world.folder.path).sets[1];
    assert.match(
      await world.fails("remove", "broker-b"),
      /broker-b: its messages are unknown[^]*--accept-loss/,
    );
    const dryRun = await world.ok("remove", "broker-b", "--accept-loss", "--dry-run");
    assert.match(
      dryRun.out,
      new RegExp(`^broker-b: stop it on ${hosts.join(", ")}. Its stores stay.\nd: hand over`),
    );
    assert.match(dryRun.err, /^warning: broker-b: its messages are unknown.*\n$/);
    assert.deepEqual([dryRun.status, world.events, isUnfinished(world)], [0, [], false]);

    world.interruptsAt = /restart namesrv/;
    await world.fails("remove", "broker-b", "--accept-loss");
    assert.match(
      await world.fails("deploy"),
      /`rmq cluster remove .*prod broker-b` was begun and not finished/,
    );
    assert.match(await world.fails("remove", "broker-a"), /was begun and not finished/);
    await world.ok("remove", "broker-b");
    const description = readDescription(world.folder.path);
    assert.deepEqual([description.hosts, description.sets.map(({ name }) => name)], [HOSTS, ["broker-a"]]);
    assert.deepEqual(["a", "b", "c", "d"].map((host) => world.runningOn(host)), [ALL, ALL, ALL, []]);
    assert.deepEqual([
      membersOf(world, "broker-b"),
      world.machine("d").files.config.size,
      isUnfinished(world),
    ], [[], 0, false]);
    assert.ok(
      hosts.every((host) =>
        world.machine(host).stores.has("broker-b") && world.servers.forgotten.has(`${host}:10921`)
      ),
    );
    assert.deepEqual(
      hosts.map((host) => [...world.machine(host).storesWithoutIdentity]),
      hosts.map(() => ["broker-b"]),
    );
    const { lastMaster } = world.servers.sets.get("broker-b")!;
    assert.notEqual(lastMaster, hosts[0]);
    assert.deepEqual(hosts.filter((host) => world.machine(host).lastMasters.has("broker-b")), [lastMaster]);
    assert.match(await world.fails("remove", "broker-a"), /broker-a is the last set/);
  },
  TWO_SETS,
);

onEmptyHosts("remove takes a spare member out of its set", async (world) => {
  world.folder.edit("hosts", [...HOSTS, "d"]);
  world.folder.edit("sets.0.hosts", ["d", ...HOSTS]);
  await world.ok("deploy", ...world.executable("0.3.0"));
  await world.ok("remove", "d");
  assert.deepEqual(["a", "d"].map((host) => [...world.machine(host).storesWithoutIdentity]), [[], [
    "broker-a",
  ]]);
  assert.deepEqual(world.events.slice(0, 2), ["a: elect broker-a", "d: stop broker-a"]);
  assert.deepEqual([membersOf(world, "broker-a"), readDescription(world.folder.path).sets[0].hosts], [
    HOSTS,
    HOSTS,
  ]);
});

onDeployed(
  "rotate replaces every password without a moment in which a server is locked out",
  async (world) => {
    const secrets = () =>
      ["admin.secret", "inner.secret", "password.key"].map((name) => world.folder.read(`secrets/${name}`));
    const before = secrets();
    const dryRun = await world.ok("rotate", "secrets", "--dry-run");
    assert.deepEqual([dryRun.status, dryRun.out.split("\n").length, secrets()], [0, 5, before]);

    let lockedOut = 0;
    world.failsToStart = () =>
      void (lockedOut += [...world.servers.users.values()].filter((users) =>
        !users.has("inner-2") || !users.has("inner")
      ).length) ?? false;
    world.interruptsAt = /^c: restart broker-a/;
    await world.fails("rotate", "secrets");
    const interrupted = secrets();
    assert.match(await world.fails("rotate", "authority"), /was begun and not finished/);
    assert.match(
      (await world.ok("rotate", "secrets")).out,
      /The password of admin is in .*admin\.secret\.\n$/,
    );
    assert.deepEqual([secrets(), lockedOut, isUnfinished(world)], [interrupted, 0, false]);
    const [admin, inner, keys] = secrets();
    assert.ok(admin !== before[0] && inner !== before[1] && keys !== before[2] && keys.endsWith(before[2]));
    for (const users of world.servers.users.values()) {
      assert.deepEqual(Object.fromEntries(users), { "admin": admin.trim(), "inner-2": inner.trim() });
    }
    world.failsToStart = () => false;
    await world.ok("rotate", "secrets");
    assert.deepEqual([...world.servers.users.get("broker-a")!.keys()], ["admin", "inner-3"]);
  },
);

onDeployed(
  "rotate refuses wrong words, a host that is down, and changes that are not deployed",
  async (world) => {
    assert.match(await world.fails("rotate", "keys"), /WHAT is secrets or authority, not keys/);
    assert.match(await world.fails("rotate", "secrets", "--finish"), /--finish is for the authority/);
    assert.match(await world.fails("rotate", "authority", "--finish"), /there is no new authority/);
    assert.match((await world.run("rotate", ["secrets"])).err, /Rotate the secrets of prod\?/);
    world.machine("c").isUp = false;
    assert.match(await world.fails("rotate", "secrets"), /c: no route/);
    assert.match(
      (await world.ok("rotate", "authority", "--dry-run")).err,
      /c does not answer, and is left out/,
    );
    world.folder.edit("brokerSettings.fileReservedTime", 100);
    assert.match(await world.fails("rotate", "authority"), /the hosts don't have what the folder describes/);
    writeFileSync(join(world.folder.path, "secrets/unfinished.json"), "{}");
    assert.match(await world.fails("deploy"), /unfinished\.json is damaged/);
  },
);

onDeployed(
  "a new authority is trusted before it issues, and the former one is dropped last",
  async (world) => {
    const fileOn = (name: string) => world.machine("b").files.config.get(name)!;
    const [former, formerKey, formerEtcdKey] = ["ca.pem", "server.key", "etcd.key"].map(fileOn);
    assert.match(
      (await world.ok("rotate", "authority")).out,
      /ca\.pem to every client, and repeat with --finish/,
    );
    const [first, next] = certificatesIn(fileOn("ca.pem"));
    assert.deepEqual([first, fileOn("server.key"), world.events], [
      former,
      formerKey,
      on(HOSTS, "restart etcd"),
    ]);

    world.interruptsAt = /^b: restart etcd/;
    await world.fails("rotate", "authority", "--finish");
    assert.deepEqual(certificatesIn(fileOn("ca.pem")), [next, former]);
    assert.doesNotMatch((await world.ok("rotate", "authority", "--finish")).out, /repeat with --finish/);
    assert.deepEqual([
      fileOn("ca.pem"),
      world.folder.read("ca.pem"),
      certificatesIn(fileOn("etcd-ca.pem")).length,
    ], [next, next, 1]);
    assert.ok(fileOn("server.key") !== formerKey && fileOn("etcd.key") !== formerEtcdKey);
    assert.deepEqual(
      [...world.folder.files().keys()].filter((path) => /next|former|unfinished/.test(path)),
      [],
    );
  },
);

onDeployed("destroy stops the controllers first, and keeps the data unless told", async (world) => {
  const dryRun = await world.ok("destroy", "--dry-run");
  assert.match(
    dryRun.out,
    /^a:\n(?:.*\n)* {2}delete rmq-prod\.etcd\.service\n {2}delete the files in \/etc\/rmq\/prod\nb:/,
  );
  assert.match((await world.run("destroy", ["--delete-data"])).err, /Destroy prod and all its messages\?/);
  assert.deepEqual([dryRun.status, world.runningOn("a")], [0, ALL]);

  const { status, out } = await world.ok("destroy");
  assert.deepEqual([status, world.events.slice(0, 3)], [0, on(HOSTS, "stop namesrv")]);
  assert.match(out, /Removed prod from 3 hosts/);
  const { files, running, stores } = world.machine("a");
  assert.deepEqual([files.config.size, files.systemd.size, running.size, stores.size], [0, 0, 0, 3]);

  await world.ok("deploy");
  world.machine("c").isUp = false;
  const partly = await world.ok("destroy", "--delete-data");
  assert.match(partly.out, /delete \/var\/lib\/rmq\/prod\n {2}delete \/var\/log\/rmq\/prod/);
  assert.deepEqual([partly.status, partly.err], [
    1,
    "warning: c: no route\n  Repeat the command when it is back.\n",
  ]);
  assert.deepEqual(HOSTS.map((host) => world.machine(host).stores.size), [0, 0, 3]);
});

onDeployed("destroy refuses a description whose data is elsewhere", async (world) => {
  world.folder.edit("directories", { data: "/srv" });
  assert.match(
    await world.fails("destroy", "--delete-data"),
    /a was deployed with "data in \/var\/lib\/rmq\/prod"/,
  );
  assert.deepEqual(world.runningOn("a"), ALL);
});

onDeployed("backup runs on each master, and reports what has failed", async (world) => {
  world.folder.edit("backup", { location: "/backups/", keep: "3d" });
  const dryRun = await world.ok("backup", "--dry-run");
  assert.deepEqual([dryRun.out, world.events], ["broker-a on a: back up to /backups/broker-a\n", []]);
  world.machine("a").isUp = false;
  const { status, out } = await world.ok("backup");
  assert.deepEqual([status, out], [
    0,
    "broker-a on b: back up to /backups/broker-a\n  Done with broker-a.\n",
  ]);
  assert.deepEqual(world.events, ["b: store backup /var/lib/rmq/prod/broker-a /backups/broker-a --keep 3d"]);
  world.machine("c").hasFailedBackup = true;
  for (const host of ["b", "c"]) world.machine(host).running.delete("broker-a");
  assert.match(
    await world.fails("backup"),
    /last scheduled backup of broker-a on c has failed\.\n *broker-a has no new backup: its master is down/,
  );
});

onEmptyHosts("restore brings all sets to one moment, also if it is repeated", async (world) => {
  const restores = () => world.events.filter((event) => event.includes("store restore"));
  const args = [...world.executable("0.3.0"), "--to"];
  world.folder.edit("backup", { location: "/backups" });
  assert.match(await world.fails("restore", ...args, "then"), /--to takes a time or a duration/);
  const dryRun = await world.ok("restore", ...args, "2h", "--dry-run");
  assert.match(dryRun.out, /^broker-a on a: restore \/backups\/broker-a\nbroker-b on d: restore/);
  assert.deepEqual([dryRun.status, world.events], [0, []]);

  world.interruptsAt = /^d: store restore/;
  await world.fails("restore", ...args, "@1000");
  assert.deepEqual(restores(), ["a: store restore /backups/broker-a /var/lib/rmq/prod/broker-a --to @1000"]);
  world.servers.users.set("broker-a", new Map([["admin", "of the backup"], ["inner-7", "former"]]));
  assert.match(
    (await world.ok("restore", ...args, "@2000")).out,
    /broker-b on d: Done with broker-b\.[^]*Restart your clients/,
  );
  assert.deepEqual(restores(), ["d: store restore /backups/broker-b /var/lib/rmq/prod/broker-b --to @1000"]);
  const users = world.servers.users.get("broker-a")!;
  assert.deepEqual([[...users.keys()], users.get("admin")], [
    ["admin", "inner"],
    world.folder.read("secrets/admin.secret").trim(),
  ]);
  assert.ok(!isUnfinished(world));
  assert.match(await world.fails("restore", ...args, "2h"), /a has this cluster or its data/);
}, TWO_SETS);

onDeployed("fetch rebuilds a lost folder, and keeps what it replaces", async (world) => {
  const { folder } = world;
  const description = folder.read("cluster.yml");
  rmSync(folder.path, { recursive: true });
  assert.match((await world.ok("fetch", "b", "--dry-run")).out, /^Revision 1, deployed at .*\n {2}write /);
  assert.ok(!existsSync(folder.path));
  const { status, err } = await world.run("fetch", ["b"]);
  assert.match(err, /^warning: .*\/ca\.key is missing.*\nwarning: .*\/etcd-ca\.key is missing.*\n$/);
  const isPrivate = (path: string) => (statSync(join(folder.path, path)).mode & 0o077) === 0;
  assert.deepEqual([status, ...["secrets/admin.secret", "ca.pem", ".gitignore"].map(isPrivate)], [
    0,
    true,
    false,
    false,
  ]);

  folder.edit("brokerSettings.fileReservedTime", 100);
  const edited = folder.read("cluster.yml");
  assert.match((await world.run("fetch", [])).err, /Replace these files\?/);
  assert.match((await world.ok("fetch")).out, /:\n {2}replace .*cluster\.yml\n$/);
  assert.deepEqual([folder.read("cluster.yml"), readFileSync(join(folder.path, "cluster.yml.bak"), "utf8")], [
    description,
    edited,
  ]);
  await world.ok("deploy");
  assert.deepEqual(world.events, []);
});

const PAIRS = "--hosts a,b --layout 2m-2s-sync";

onDeployed(
  "replace moves a fixed master, and a host that has lost a server is not waited for",
  async (world) => {
    world.machine("a").running.delete("namesrv");
    await world.ok("replace", "a", "c", "--wait", "5s");
    assert.deepEqual([world.runningOn("a"), world.runningOn("c")], [[], ["broker-a", "broker-b", "namesrv"]]);
    assert.match(world.machine("b").files.config.get("deployed.txt")!, /fixed master of broker-a on c/);
  },
  PAIRS,
);

onDeployed(
  "replace risks nothing if the new machine has the stores, and changes no other commitment",
  async (world) => {
    world.machine("a").isUp = false;
    assert.match(await world.fails("replace", "a", "c", "--dry-run"), /broker-a loses all its messages/);
    assert.match(
      (await world.ok("replace", "a", "c", "--dry-run", "--accept-loss")).out,
      /\nbroker-a loses all/,
    );
    world.machine("c").stores.add("broker-a");
    assert.doesNotMatch((await world.ok("replace", "a", "c", "--dry-run")).out, /loses/);

    noteUnfinished(world.folder.path, { command: "rotate", operand: "secrets", values: {} });
    await world.ok("replace", "a", "c", "--dry-run");
    world.folder.edit("sets.1.port", 20911);
    assert.match(await world.fails("replace", "a", "c"), /b: it was deployed with "broker-b on port 10921"/);
    noteUnfinished(world.folder.path, { command: "restore", values: {} });
    for (const [command, ...args] of [["replace", "a", "c"], ["restart"], ["fetch"], ["deploy"]]) {
      assert.match(await world.fails(command, ...args), /cluster restore .* was begun/);
    }
  },
  "--hosts a,b --layout 2m-noslave",
);

onDeployed(
  "remove takes a classic set away with its fixed master, and names a member that can't be stopped",
  async (world) => {
    world.machine("b").isUp = false;
    assert.match(await world.fails("remove", "broker-a"), /broker-a: its member on b can't be stopped/);
    world.machine("b").isUp = true;
    const undo = replace(Cluster, "masters", async () => []);
    assert.match(
      await world.fails("remove", "broker-a").finally(undo),
      /^[^\n]*broker-a: it has no master[^\n]*\n *To remove it anyway/,
    );
    const { out, err } = await world.ok("remove", "broker-a", "--accept-loss");
    assert.deepEqual([world.events, world.runningOn("b")], [[
      "a: stop the master broker-a",
      "b: stop broker-a",
    ], ["broker-b", "namesrv"]]);
    assert.doesNotMatch(out + err, /which cluster\.yml lacks/);
    assert.deepEqual(readDescription(world.folder.path).sets.map(({ name }) => name), ["broker-b"]);
  },
  PAIRS,
);

onEmptyHosts("a removed set that keeps the catalog leaves it to the first other set", async (world) => {
  world.folder.edit("catalogSet", "broker-a");
  await world.ok("deploy", ...world.executable("0.3.0"));
  await world.ok("remove", "broker-a", "--accept-loss");
  assert.equal(readDescription(world.folder.path).catalogSet, "broker-b");
  assert.match(world.machine("a").running.get("broker-b")!.configuration, /catalogSet=broker-b/);
}, PAIRS);

onDeployed(
  "a rotation of authorities goes on without a host, and repeats no step that it has finished",
  async (world) => {
    await world.ok("rotate", "authority");
    const next = world.folder.read("secrets/ca.next.pem");
    world.folder.edit("brokerSettings.fileReservedTime", 100);
    assert.doesNotMatch((await world.ok("rotate", "authority")).out, /The password of admin/);
    assert.equal(world.folder.read("secrets/ca.next.pem"), next);
    world.machine("b").isUp = false;
    const { out, err } = await world.ok("rotate", "authority", "--finish", "--dry-run");
    assert.match(out + err, /^give every host new keys[^]*warning: b does not answer\. It can't serve until/);
  },
  PAIRS,
);

onDeployed("destroy ends an unfinished restore only if it deletes the data", async (world) => {
  const remains = async (command: string, ...args: string[]) => {
    noteUnfinished(world.folder.path, { command, values: {} });
    const { out } = await world.ok("destroy", ...args);
    assert.equal(out.includes("delete /var/lib/rmq/prod"), args.length > 0);
    return isUnfinished(world);
  };
  assert.match((await world.run("destroy", [])).err, /Destroy prod\?/);
  assert.deepEqual([
    await remains("restore"),
    await remains("rotate", "--delete-data"),
    await remains("restore", "--delete-data"),
  ], [true, true, false]);
}, PAIRS);

onDeployed(
  "restore without a time takes everything, and leaves a mark until it has finished",
  async (world) => {
    world.folder.edit("backup", { location: "/backups" });
    assert.deepEqual((await world.ok("backup")).out.match(/^\S+ on \w/gm), [
      "broker-a on a",
      "broker-b on b",
    ]);
    await world.ok("destroy", "--delete-data");
    world.interruptsAt = /^a: start/;
    await world.fails("restore");
    assert.deepEqual([world.events.slice(0, 2), isUnfinished(world)], [[
      "a: store restore /backups/broker-a /var/lib/rmq/prod/broker-a",
      "b: store restore /backups/broker-b /var/lib/rmq/prod/broker-b",
    ], true]);
  },
  PAIRS,
);

onDeployed("fetch keeps the keys that fit their authorities, and sets another one aside", async (world) => {
  const { folder } = world;
  const { out, err } = await world.ok("fetch");
  assert.doesNotMatch(out + err, /replace|warning/);
  const other = folder.read("secrets/etcd-ca.key");
  writeFileSync(join(folder.path, "secrets/ca.key"), other);
  rmSync(join(folder.path, "revision"));
  assert.match(
    (await world.ok("fetch", "a", "--directory", "/etc/rmq/prod")).err,
    /^warning: .*\/ca\.key is missing.*\n$/,
  );
  assert.deepEqual([folder.read("secrets/ca.key.bak"), existsSync(join(folder.path, "secrets/ca.key"))], [
    other,
    false,
  ]);
  folder.edit("brokerSettings.fileReservedTime", 100);
  await world.ok("deploy", "--dry-run");
}, PAIRS);

onDeployed("upgrade finishes on hosts that have switched", async (world) => {
  world.machine("b").files.config.set("namesrv.needs-restart", "");
  const { out } = await world.ok("upgrade", ...world.executable("0.3.0"));
  assert.match(out, /which is 0\.3\.0:\n {2}b, from 0\.3\.0: namesrv\n/);
  assert.deepEqual(world.events, ["b: restart namesrv"]);
}, PAIRS);
