// SPDX-License-Identifier: Apache-2.0
/** `rmq cluster deploy`, on hosts in memory. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PasswordCipher } from "../../../src/access/users/password_cipher.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MIRROR } from "./sites.ts";
import { onDeployed, onEmptyHosts, type World } from "./world.ts";

const HOSTS = ["a", "b", "c"];
const ALL = ["broker-a", "etcd", "namesrv"];
const PAIRS = "--hosts a,b --layout 2m-2s-sync";
const ROLLING = [
  "b: restart broker-a",
  "c: restart broker-a",
  "b: elect broker-a",
  "a: restart broker-a",
  "a: elect broker-a",
];

const hoursOn = (world: World, host: string) =>
  /fileReservedTime=(\d+)/.exec(world.machine(host).running.get("broker-a")?.configuration ?? "")?.[1];
const revisionOn = (world: World, host: string) =>
  JSON.parse(world.machine(host).files.config.get("deployed.json")!);
const setHours = (world: World, hours: number) => world.folder.edit("brokerSettings.fileReservedTime", hours);

onEmptyHosts("a first deployment starts everything, and a second one changes nothing", async (world) => {
  const { status, out, err } = await world.ok("deploy", ...world.executable("0.3.0"));
  assert.match(
    out,
    /^a:\n {2}copy \S+ to \/usr\/local\/bin\/rmq\n {2}write \d+ files\n {2}start etcd, namesrv, broker-a\nb:/,
  );
  assert.match(
    out,
    /Name servers +a:9876;b:9876;c:9876\ngRPC +a:8081;b:8081;c:8081\nConsole +https:\/\/a:8876\n/,
  );
  assert.match(out, /--brokers-per-host 6/);
  assert.deepEqual(out.match(/^(ok|warning|problem) +\S+/gm)!.map((line) => line.replace(/ +/, " ")), [
    "warning versions",
    "warning security",
    "problem probe",
  ]);
  assert.match(out, /\n\n1 problem, 2 warnings\.\nEach kind of warning is shown once.*\n\nName servers/);
  assert.deepEqual([status, err], [1, ""], "the final check can't send a message to the model");
  for (const host of HOSTS) {
    const { files, timers } = world.machine(host);
    assert.deepEqual([world.runningOn(host), world.marksOn(host), [...timers]], [ALL, [], ["catch-up"]]);
    assert.ok(files.config.has("etcd.joined"));
    assert.deepEqual([revisionOn(world, host).number, revisionOn(world, host).hosts], [1, HOSTS]);
  }
  assert.equal(world.events.length, 9);
  assert.match((await world.ok("deploy")).out, /^a: up to date\nb: up to date\nc: up to date\n/);
  assert.deepEqual([world.events, revisionOn(world, "a").number], [[], 1]);
});

onEmptyHosts("a dry run, a refusal and a wrong option leave the hosts empty", async (world) => {
  const executable = world.executable("0.3.0");
  const dryRun = await world.run("deploy", [...executable, "--dry-run"]);
  assert.deepEqual([dryRun.status, dryRun.err], [0, ""]);
  const refused = await world.run("deploy", executable, { ask: async () => "no" });
  assert.match(refused.err, /nothing was changed/);
  assert.match(await world.fails("deploy"), /a: rmq is missing, and this rmq is not the single executable/);
  for (const time of ["soon", "25h"]) {
    assert.match(await world.fails("deploy", "--wait", time), /--wait takes a time such as 30s, up to a day/);
  }
  assert.equal((await world.run("deploy", [...executable, "--dry-run", "--wait", "24h"])).status, 0);
  world.machine("c").isUp = false;
  assert.match(await world.fails("deploy", ...executable), /c: no route/);
  assert.deepEqual(HOSTS.map((host) => world.machine(host).files.config.size), [0, 0, 0]);
});

onDeployed("a new setting restarts the brokers one at a time, and never a master", async (world) => {
  setHours(world, 100);
  await world.ok("deploy");
  assert.deepEqual(world.events, ROLLING);
  assert.deepEqual(
    HOSTS.map((host) => [hoursOn(world, host), revisionOn(world, host).number]),
    HOSTS.map(() => ["100", 2]),
  );
  setHours(world, 200);
  await world.ok("deploy", "--force");
  assert.deepEqual(world.events.toSorted(), [
    "a: start the master broker-a",
    "b: start broker-a",
    "c: start broker-a",
  ]);
  assert.deepEqual(HOSTS.map((host) => hoursOn(world, host)), ["200", "200", "200"]);
});

onDeployed(
  "a broker that fails with new settings gets its former ones, and the others keep theirs",
  async (world) => {
    setHours(world, 13);
    world.failsToStart = (_, { configuration }) => configuration.includes("fileReservedTime=13");
    assert.match(
      await world.fails("deploy"),
      /b: broker-a has failed\n *b has gone back, and the cluster is whole/,
    );
    assert.deepEqual(world.events, ["b: restart broker-a", "b: start broker-a"]);
    for (const host of HOSTS) {
      assert.equal(hoursOn(world, host), "72");
      assert.match(world.machine(host).files.config.get("broker-a.properties")!, /fileReservedTime=72/);
    }
    world.failsToStart = () => true;
    assert.match(
      await world.fails("deploy", "--wait", "0s"),
      /Going back has not helped: .*broker-a on b[^]*journalctl -u 'rmq-prod\.\*'/,
    );
  },
);

onDeployed("an interrupted deployment goes on with the servers that lack the change", async (world) => {
  setHours(world, 100);
  world.interruptsAt = /^c: restart/;
  await world.fails("deploy");
  await world.ok("deploy");
  assert.deepEqual(world.events, ROLLING.slice(1));
  assert.equal(revisionOn(world, "c").number, 2);
});

onDeployed("a stopped server starts with the new files, before any other restarts", async (world) => {
  setHours(world, 100);
  world.machine("c").running.delete("broker-a");
  await world.ok("deploy");
  assert.deepEqual(world.events, ["c: start broker-a", ...ROLLING.filter((event) => !event.startsWith("c"))]);
  assert.equal(hoursOn(world, "c"), "100");
});

onDeployed("a server that runs and does not serve gets its new files at once", async (world) => {
  setHours(world, 100);
  world.servers.replicaChanges.set("c", { inSync: false });
  world.failsToStart = () => void world.servers.replicaChanges.clear() ?? false;
  const progress: string[] = [];
  await world.run("deploy", ["--yes", "--pause", "0s", "--wait", "1s"], {
    showProgress: (text) => progress.push(text),
  });
  assert.deepEqual(world.events, ["c: start broker-a", ...ROLLING.filter((event) => !event.startsWith("c"))]);
  assert.deepEqual([progress[0], progress.at(-1)], ["Waiting: broker-a on c: it is catching up", ""]);
});

onDeployed("a host that is down gets a bundle, which it takes at boot", async (world) => {
  const { bundles } = world.servers;
  const holders = () => HOSTS.map((host) => [...bundles.get(host)!.keys()]);
  setHours(world, 100);
  world.machine("a").isUp = false;
  const { err } = await world.ok("deploy");
  assert.match(
    err,
    /^warning: a does not answer, and is left out.*\nwarning: broker-a has no member to spare.*\n$/,
  );
  assert.deepEqual(world.events, [
    "c: restart broker-a",
    "c: elect broker-a",
    "b: restart broker-a",
    "b: elect broker-a",
  ]);
  assert.deepEqual(holders(), [[], ["a"], ["a"]]);

  const catchUp = async (host: string) => {
    const directory = join(world.folder.home, host);
    mkdirSync(directory, { recursive: true });
    for (const [name, text] of world.machine(host).files.config) {
      writeFileSync(join(directory, name), text.replaceAll("/etc/rmq/prod", directory));
    }
    return await world.folder.ok("cluster", "catch-up", directory, host);
  };
  assert.equal(await catchUp("b"), "Nothing was missed.\n");
  assert.equal(await catchUp("a"), "Took the files of revision 2.\n");
  assert.match(
    readFileSync(join(world.folder.home, "a/broker-a.properties"), "utf8"),
    /fileReservedTime=100/,
  );
  assert.match(
    (await world.folder.run("cluster", "catch-up", world.folder.path, "a")).err,
    /has no configuration of a deployed server/,
  );

  assert.doesNotMatch((await world.ok("deploy")).err, /no member to spare/);
  assert.equal(
    revisionOn(world, "b").number,
    3,
    "the host may have taken the bundle, and certificates may differ",
  );
  world.machine("a").isUp = true;
  await world.ok("deploy");
  assert.deepEqual([holders(), hoursOn(world, "a"), world.servers.masterOf("broker-a")], [
    [[], [], []],
    "100",
    "a",
  ]);
});

onDeployed("an older copy of the folder deploys only with --overwrite", async (world) => {
  const { home, path } = world.folder;
  cpSync(path, join(home, "copy"), { recursive: true });
  setHours(world, 100);
  await world.ok("deploy");
  rmSync(path, { recursive: true });
  cpSync(join(home, "copy"), path, { recursive: true });
  assert.match(await world.fails("deploy"), /the hosts have revision 2, deployed at \d{4}-/);
  await world.ok("deploy", "--overwrite");
  assert.deepEqual([hoursOn(world, "a"), revisionOn(world, "a").number], ["72", 3]);
});

onDeployed("a new set gets the users, also if the first attempt is interrupted", async (world) => {
  for (const users of world.servers.users.values()) users.set("team", "secret");
  await world.folder.init("--brokers-per-host", "2");
  world.interruptsAt = /^c: start broker-b/;
  await world.fails("deploy");
  assert.deepEqual(world.marksOn("a"), ["broker-b.needs-proof", "broker-b.needs-users"]);
  const { out } = await world.ok("deploy");
  assert.match(out, /copy the users to broker-b[^]*Copying the users of broker-a to the new servers/);
  assert.equal(world.servers.users.get("broker-b")!.get("team"), "secret");
  assert.deepEqual([HOSTS.flatMap((host) => world.marksOn(host)), world.servers.masterOf("broker-b")], [
    [],
    "b",
  ]);
  assert.doesNotMatch((await world.ok("deploy")).out, /users/);
});

onDeployed("a name server that has started on an empty disk gets the users again", async (world) => {
  for (const [keeper, users] of world.servers.users) {
    if (keeper !== "namesrv on b") users.set("team", "secret");
  }
  world.servers.users.get("namesrv on c")!.set("team", "its own");
  await world.ok("deploy");
  assert.deepEqual(HOSTS.map((host) => world.servers.users.get(`namesrv on ${host}`)!.get("team")), [
    "secret",
    "secret",
    "its own",
  ]);
});

onDeployed(
  "an emptied host gets the cluster's version, joins etcd anew, and loses its former id",
  async (world) => {
    for (const users of world.servers.users.values()) users.set("team", "secret");
    world.wipe("a");
    world.servers.sets.get("broker-a")!.members.set(4, "a");
    assert.match(
      await world.fails("deploy", ...world.executable("0.4.0")),
      /is rmq 0\.4\.0, but the cluster runs 0\.3\.0/,
    );
    assert.deepEqual(world.machine("a").executables, {});

    let joinedWith = "";
    world.failsToStart = ({ kind }, { configuration }) =>
      void (kind === "etcd" && (joinedWith = configuration)) ?? false;
    const { out } = await world.ok("deploy");
    assert.match(
      out,
      /copy b:\/usr\/local\/bin\/rmq to[^]*join etcd as a new member\n {2}copy the users to namesrv\nb: up/,
    );
    assert.deepEqual(world.events, [
      "a: start namesrv",
      "a: reset etcd",
      "a: restart etcd",
      "a: start broker-a",
      "a: elect broker-a",
    ]);
    assert.match(
      joinedWith,
      /"etcd-2=https:\/\/b:9880,etcd-3=https:\/\/c:9880,etcd-1=https:\/\/a:9880"[^]*state: "existing"/,
    );
    assert.equal(
      world.machine("a").files.config.get("etcd.yml"),
      world.folder.read("hosts/a/config/etcd.yml"),
    );
    assert.deepEqual(world.etcdMembers.map(({ ID }) => ID), ["b", "c", "new a"]);
    assert.deepEqual([...world.servers.sets.get("broker-a")!.members.keys()], [2, 3, 4]);
    assert.deepEqual([world.servers.users.get("namesrv on a")!.get("team"), world.marksOn("a")], [
      "secret",
      [],
    ]);
  },
);

onDeployed("a member of etcd that has never run keeps its id", async (world) => {
  for (const name of [undefined, "etcd-3"]) {
    world.etcdMembers[2] = { ID: "c", name, peerURLs: ["https://c:9880"] };
    world.machine("c").stores.delete("etcd");
    await world.ok("deploy");
    assert.deepEqual(world.etcdMembers.map(({ ID }) => ID), HOSTS);
    assert.equal(
      world.machine("c").running.get("etcd")!.configuration.includes("existing"),
      name === undefined,
    );
  }
});

onDeployed("a member of etcd that can't run with its data joins anew, once", async (world) => {
  world.machine("c").running.delete("etcd");
  world.failsToStart = (_, { configuration }) => !configuration.includes("existing");
  await world.ok("deploy", "--wait", "1s");
  assert.deepEqual(world.events, ["c: start etcd", "c: reset etcd", "c: restart etcd"]);
  for (const host of ["b", "c"]) world.machine(host).running.delete("etcd");
  assert.match(await world.fails("deploy", "--wait", "0s"), /not whole after 0 s: etcd on b/);
  assert.deepEqual(
    world.events,
    ["b: start etcd", "c: start etcd"],
    "without a majority, no data is set aside",
  );
});

onDeployed("after the loss of two disks, --accept-loss goes on with the surviving log", async (world) => {
  for (const host of ["a", "b"]) world.wipe(host);
  world.servers.replicaChanges.set("c", { inSync: false, log: { epoch: 1, maxOffset: 5 } });
  assert.match(await world.fails("deploy"), /--accept-loss/);
  assert.deepEqual(world.events, []);
  const { out } = await world.ok("deploy", "--accept-loss");
  assert.match(out, /c:\n {2}set aside the data of etcd[^]*broker-a goes on with the log on c/);
  assert.deepEqual(world.events.slice(0, 2), ["c: stop namesrv", "a: reset etcd"]);
  assert.deepEqual(world.events.filter((event) => event.includes("broker-a")), [
    "c: start broker-a",
    "c: elect broker-a, unclean",
    "a: start broker-a",
    "b: start broker-a",
    "a: elect broker-a",
  ]);
});

onEmptyHosts("--accept-loss recovers a catalog that the survivor has frozen", async (world) => {
  const { servers } = world;
  world.folder.edit("catalogSet", "broker-a");
  await world.ok("deploy", ...world.executable("0.3.0"));
  for (const host of ["a", "b"]) world.wipe(host);
  servers.replicaChanges.set("c", { inSync: false, log: { epoch: 1, maxOffset: 5 } });
  for (const host of HOSTS) {
    servers.override(`${host}:10911`, RequestCode.GET_CATALOG_STATUS, {
      body: { home: "broker-a", state: "frozen" },
    });
  }
  const answer = servers.answer.bind(servers);
  servers.answer = (address, request, signer) => {
    if (request.code === RequestCode.ADOPT_CATALOG) {
      world.events.push(`${address} adopts`);
      return {};
    }
    if (request.code !== RequestCode.ASK_CATALOG) return answer(address, request, signer);
    const cipher = new PasswordCipher([signer!.secretKey]);
    const { nonce } = JSON.parse(cipher.decrypt(new TextDecoder().decode(request.body))!);
    return { body: Buffer.from(cipher.encrypt(JSON.stringify({ nonce, answer: {} }))) };
  };
  const { err } = await world.ok("deploy", "--accept-loss");
  assert.equal(world.events.at(-1), "a:10911 adopts");
  assert.match(err, /the catalog goes on with the copy of broker-a/);
});

onEmptyHosts("an imported store is taken over, and its broker starts first", async (world) => {
  world.machine("b").stores.add("broker-a");
  world.machine("b").foreignStores.add("broker-a");
  assert.match(
    (await world.ok("deploy", ...world.executable("0.3.0"))).out,
    /take over the store of broker-a/,
  );
  assert.deepEqual(world.events.filter((event) => event.includes("broker-a")), [
    "b: start broker-a",
    "a: start broker-a",
    "c: start broker-a",
    "a: elect broker-a",
  ]);
});

onDeployed("classic pairs restart each slave before its master, and elect nothing", async (world) => {
  setHours(world, 100);
  await world.ok("deploy");
  assert.deepEqual(world.events, [
    "b: restart broker-a",
    "a: restart the master broker-a",
    "a: restart broker-b",
    "b: restart the master broker-b",
  ]);
  assert.ok(!world.machine("a").files.config.has("etcd.joined"));
  world.wipe("a");
  world.machine("b").running.delete("broker-a");
  await world.ok("deploy");
  assert.deepEqual(world.events.filter((event) => event.includes("broker-a")), [
    "b: start broker-a",
    "a: start broker-a",
  ]);
}, PAIRS);

onDeployed("backups get their timers, and lose them with the description's entry", async (world) => {
  const timer = "rmq-prod.broker-a.backup.timer";
  const before = world.folder.read("cluster.yml");
  world.folder.edit("backup", { location: "/backups" });
  await world.ok("deploy");
  assert.deepEqual(world.events.toSorted(), HOSTS.map((host) => `${host}: reload ${timer}`));
  await world.ok("deploy");
  assert.deepEqual([world.events, [...world.machine("b").timers]], [[], ["catch-up", timer]]);
  writeFileSync(join(world.folder.path, "cluster.yml"), before);
  assert.match((await world.ok("deploy")).out, /a:\n {2}delete \S+backup\.timer, \S+backup\.service\nb:/);
  assert.deepEqual([world.events, [...world.machine("b").timers]], [[], ["catch-up"]]);
});

onEmptyHosts(
  "mirrors start and restart after all other servers, and leave no secret behind",
  async (world) => {
    const filesOn = (host: string) =>
      Object.values(world.machine(host).files).flatMap((files) => [...files.keys()]).filter((name) =>
        name.includes("mirror")
      );
    const restarts = ["b: restart east.mirror", "c: restart east.mirror"];
    world.folder.edit("mirrors", [MIRROR]);
    await world.ok("deploy", ...world.executable("0.3.0"));
    assert.deepEqual(world.events.slice(9), restarts);
    assert.deepEqual([filesOn("a"), filesOn("b").sort()], [
      [],
      ["east.mirror.inner.secret", "east.mirror.json", "rmq-prod.east.mirror.service"],
    ]);
    assert.equal(
      world.machine("b").files.config.get("east.mirror.inner.secret"),
      world.folder.read("secrets/inner.secret"),
    );

    world.folder.edit("mirrors.0.topics", ["orders"]);
    setHours(world, 100);
    await world.ok("deploy");
    assert.deepEqual(world.events, [...ROLLING.slice(0, -1), ...restarts, ROLLING.at(-1)]);

    world.folder.edit("mirrors.0.hosts", ["c"]);
    await world.ok("deploy");
    assert.deepEqual([filesOn("b"), filesOn("c").length], [[], 3]);
  },
);

onEmptyHosts("a new home of the catalog restarts before all other servers", async (world) => {
  world.folder.edit("catalogSet", "broker-a");
  await world.ok("deploy", ...world.executable("0.3.0"));
  world.folder.edit("catalogSet", "broker-b");
  assert.match((await world.ok("deploy")).out, /Moving the catalog to broker-b\n/);
  const restarted = world.events.flatMap((event) => /restart (.*)/.exec(event)?.[1] ?? []);
  assert.deepEqual(restarted, ["broker-b", "namesrv", "broker-a"].flatMap((name) => [name, name, name]));
  assert.doesNotMatch((await world.ok("deploy")).out, /Moving the catalog/);
}, "--hosts a,b,c,d");

onDeployed("a server gets its own files only when it restarts", async (world) => {
  setHours(world, 100);
  world.interruptsAt = /^b: restart broker-a/;
  assert.match(await world.fails("deploy"), /b has gone back/);
  for (const host of ["a", "b"]) {
    for (const set of ["broker-a", "broker-b"]) {
      assert.match(world.machine(host).files.config.get(`${set}.properties`)!, /fileReservedTime=72/);
    }
  }
  assert.deepEqual([revisionOn(world, "a").number, world.folder.read("revision").match(/^\d+/gm)], [2, [
    "2",
  ]]);
}, PAIRS);

onDeployed(
  "a server that was interrupted in its first start is repaired, although none of its kind answers",
  async (world) => {
    for (const host of ["a", "b"]) {
      const { running, files } = world.machine(host);
      running.set("broker-a", { ...running.get("broker-a")!, configuration: "listenPort=1\nnamesrvAddr=x" });
      files.config.set("broker-a.needs-restart", "");
    }
    assert.match(await world.fails("deploy", "--wait", "0s"), /not whole after 0 s/);
    assert.deepEqual(world.events, [], "this machine may be the one that is cut off");
    for (const host of ["a", "b"]) world.machine(host).files.config.set("broker-a.needs-proof", "");
    await world.ok("deploy", "--wait", "1s");
    assert.deepEqual([world.events.length, world.marksOn("a")], [2, []]);
  },
  PAIRS,
);

onDeployed("--accept-loss on a whole cluster changes nothing", async (world) => {
  const { out, err } = await world.ok("deploy", "--accept-loss");
  assert.deepEqual([world.events, err], [[], ""]);
  assert.doesNotMatch(out, /goes on with|Starting|Copying|undefined/);
});

onEmptyHosts(
  "hosts whose cores all have a broker get no advice, and a deployment saves its context",
  async (world) => {
    rmSync(join(world.folder.home, ".config"), { recursive: true, force: true });
    const { out } = await world.ok("deploy", ...world.executable("0.3.0"));
    assert.match(out, /^Copying rmq to a\n[^]*^Starting namesrv, broker-a, /m);
    assert.match(out, /\nCommands +rmq doctor --context prod\n$/);
    assert.match(await world.folder.ok("context", "list"), /^prod /m);
  },
  "--hosts a,b --layout 2m-noslave --brokers-per-host 6",
);
