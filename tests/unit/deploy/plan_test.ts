// SPDX-License-Identifier: Apache-2.0
/** What the commands decide from the state of the hosts. */
import assert from "node:assert/strict";
import { cpSync, rmSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { test } from "node:test";
import { replaceFile } from "../../../src/base/os/replace_file.ts";
import { restoreTargets } from "../../../src/cli/admin/cluster/backup.ts";
import { unusedCoresAdvice } from "../../../src/deploy/cores.ts";
import { describedIn } from "../../../src/deploy/deployment.ts";
import { folderFiles } from "../../../src/cli/admin/cluster/fetch.ts";
import { generate } from "../../../src/deploy/generate.ts";
import type { HostState, Survey } from "../../../src/deploy/host_state.ts";
import { planDeployment, type PlanOptions } from "../../../src/deploy/plan.ts";
import { planLines } from "../../../src/deploy/plan_text.ts";
import type { Program } from "../../../src/deploy/programs.ts";
import { removalOf } from "../../../src/cli/admin/cluster/remove.ts";
import {
  folderRevision,
  latestRevision,
  noteRevisions,
  requireCurrent,
} from "../../../src/deploy/revision.ts";
import { isCertificateOf } from "../../../src/deploy/secrets.ts";
import { serversOf, serversOn, titleOf } from "../../../src/deploy/servers.ts";
import { unitNameOf } from "../../../src/deploy/units.ts";
import { upgradeSteps } from "../../../src/cli/admin/cluster/upgrade.ts";
import { requireNoDowngrade } from "../../../src/deploy/versions.ts";
import { type Folder, inFolder } from "./folder.ts";
import { EMPTY_HOST, etcdOf, rmqOf } from "./sites.ts";

const THREE = ["--hosts", "a,b,c"];
const local = (name: Program["name"], version?: string): Program => (
  { name, file: `/here/${name}`, digest: "local", path: `/usr/local/bin/${name}`, version }
);
const PROGRAMS = { rmq: local("rmq"), isRmqGiven: false, etcd: local("etcd", "3.7.0") };

/** The hosts as a deployment of the folder leaves them. Revision 0 is one by 0.2.0, which keeps no description. */
async function deployed(folder: Folder, number = 1): Promise<Survey> {
  await folder.init();
  const { site, text } = describedIn(folder.path);
  const { hostFiles } = await generate(site);
  const { hosts } = site.description;
  const revision = {
    number,
    digest: folderRevision(folder.path, text).digest,
    time: "then",
    hosts,
    description: text,
  };
  if (number > 0) noteRevisions(folder.path, [revision]);
  const states = hosts.map((host): [string, HostState] => {
    const [config, systemd] = ["config", "systemd"].map((place) =>
      new Map(
        hostFiles.filter((one) => one.host === host && one.place === place).map((
          one,
        ) => [one.name, one.content]),
      )
    );
    if (number > 0) config.set("deployed.json", JSON.stringify(revision));
    const running = serversOn(site, host).map(({ name }) => name);
    const brokers = running.filter((name) => name.startsWith("broker"));
    const programs = { rmq: rmqOf("0.3.0"), etcd: etcdOf("3.4.23"), hasEtcdData: running.includes("etcd") };
    return [host, {
      ...EMPTY_HOST,
      ...programs,
      files: { config, systemd },
      running,
      withLog: brokers,
      withIdentity: brokers,
    }];
  });
  return { states: new Map(states), unreachable: new Map() };
}

/** @param changes by host; undefined for one that is down */
function changed({ states }: Survey, changes: Record<string, Partial<HostState> | undefined>): Survey {
  const down = Object.keys(changes).filter((host) => changes[host] === undefined);
  return {
    states: new Map(
      [...states].filter(([host]) => !down.includes(host)).map((
        [host, one],
      ) => [host, { ...one, ...changes[host] }]),
    ),
    unreachable: new Map(down.map((host) => [host, `${host}: no route`])),
  };
}

async function plan(folder: Folder, survey: Survey, options: Partial<PlanOptions> = {}) {
  const { site } = describedIn(folder.path);
  return planDeployment(site, await generate(site), survey, { programs: PROGRAMS, ...options });
}

const restartsOf = async (folder: Folder, survey: Survey) =>
  (await plan(folder, survey)).hosts.flatMap(({ restarts }) => restarts).map(titleOf);

function withCluster(
  name: string,
  run: (folder: Folder, survey: Survey) => Promise<void>,
  options = THREE,
): void {
  test(
    name,
    inFolder(async (folder) => {
      await folder.init(...options);
      await run(folder, await deployed(folder));
    }),
  );
}

withCluster(
  "a mirror is added, restarted for its secrets, upgraded, fetched and removed",
  async (folder, bare) => {
    const secret = join(folder.path, "secrets/east.secret");
    const mirror = {
      from: "east",
      topics: ["orders", "pay*"],
      hosts: ["b", "c"],
      nameServers: ["east1:9876"],
    };
    const refusalOf = (more: object) => {
      folder.edit("mirrors", [{ ...mirror, ...more }]);
      return folder.initFails();
    };
    assert.match(await refusalOf({ accessKey: "mirror" }), /needs both accessKey and secretKeyFile/);
    assert.match(await refusalOf({ hosts: ["d"] }), /d has a server, but is not in hosts/);
    assert.match(await refusalOf({ from: "prod" }), /the name prod is taken/);
    assert.match(await refusalOf({ topics: ["a b"] }), /mirrors.0.topics.0 must be a topic's name/);
    const keys = { accessKey: "mirror", secretKeyFile: "secrets/east.secret" };
    assert.match(await refusalOf(keys), /mirrors.0.secretKeyFile can't be read/);
    writeFileSync(secret, "first\n");
    const startsOf = async (survey: Survey) =>
      (await plan(folder, survey)).hosts.flatMap(({ starts }) => starts);
    const units = ["east.mirror on b", "east.mirror on c"];
    assert.deepEqual([(await startsOf(bare)).map(titleOf), await restartsOf(folder, bare)], [units, []]);

    const survey = await deployed(folder);
    const { site } = describedIn(folder.path);
    const [{ servers }] = upgradeSteps(site, survey, serversOf(site), "new");
    assert.deepEqual(servers.map(({ name }) => name), ["namesrv", "broker-a", "east.mirror"]);
    assert.equal((await folderFiles(describedIn(folder.path), survey)).get(secret), "first\n");
    writeFileSync(secret, "second\n");
    assert.deepEqual(await restartsOf(folder, survey), units);
    assert.doesNotMatch(planLines(await plan(folder, survey), []).join(), /first|second/);

    folder.edit("mirrors", []);
    const removal = await plan(folder, survey);
    assert.deepEqual(removal.warnings.filter((line) => line.includes("mirror")), []);
    assert.deepEqual(
      planLines(removal, []).filter((line) => line.includes("delete")),
      Array(2).fill(
        "  delete rmq-prod.east.mirror.service, east.mirror.json, east.mirror.inner.secret, east.mirror.source.secret",
      ),
    );
  },
);

withCluster("the plan shows changed settings, but no secret", async (folder, survey) => {
  assert.deepEqual(planLines(await plan(folder, survey), []), [
    "a: up to date",
    "b: up to date",
    "c: up to date",
  ]);
  folder.edit("brokerSettings", {
    fileReservedTime: 720,
    keepUntilConsumed: true,
    shutdownForwardTime: 35_000,
    objectStoreSecretKey: "hush",
  });
  assert.deepEqual(planLines(await plan(folder, survey), []).slice(0, 7), [
    "a:",
    "  change broker-a.properties",
    "    - fileReservedTime=72",
    "    + fileReservedTime=720",
    "    - flushDiskType=ASYNC_FLUSH",
    "    + objectStoreSecretKey=(secret)",
    "  restart broker-a",
  ]);
});

withCluster("an older copy of the folder is refused, and an edited one is not", async (folder) => {
  const copy = join(folder.home, "copy");
  cpSync(folder.path, copy, { recursive: true });
  folder.edit("brokerSettings.fileReservedTime", 720);
  const survey = await deployed(folder, 2);
  const check = (path: string) => requireCurrent(survey, folderRevision(path, describedIn(path).text));
  assert.throws(() => check(copy), /the hosts have revision 2/);
  folder.edit("brokerSettings.fileReservedTime", 72);
  check(folder.path);
});

withCluster("a new secret is refused, also by hosts that 0.2.0 deployed", async (folder) => {
  const survey = await deployed(folder, 0);
  for (const name of ["password.key", "inner.secret"]) {
    const former = folder.read(`secrets/${name}`);
    writeFileSync(join(folder.path, "secrets", name), crypto.randomUUID());
    await assert.rejects(plan(folder, survey), new RegExp(`a: secrets/${name} is not the one`));
    writeFileSync(join(folder.path, "secrets", name), former);
  }
  await plan(folder, survey);
});

withCluster(
  "renewed certificates restart no server, but for a name server whose console can't reload them",
  async (folder, survey) => {
    folder.edit("certificatesValidUntil", `${new Date().getFullYear() + 5}-01-31`);
    assert.deepEqual(await restartsOf(folder, survey), []);
    assert.deepEqual(await restartsOf(folder, changed(survey, { b: { rmq: rmqOf("0.2.0") } })), [
      "namesrv on b",
    ]);
  },
);

withCluster("one host that is down is left out, and two are explained", async (folder, survey) => {
  folder.edit("brokerSettings.fileReservedTime", 720);
  assert.deepEqual(await restartsOf(folder, changed(survey, { a: undefined })), [
    "broker-a on b",
    "broker-a on c",
  ]);
  await assert.rejects(
    plan(folder, changed(survey, { a: undefined, b: undefined })),
    /broker-a keeps what is on c[^]*replace FOLDER a NEW b NEW --accept-loss/,
  );
  await assert.rejects(
    plan(folder, changed(survey, { a: undefined, b: EMPTY_HOST, c: EMPTY_HOST })),
    /a: no route/,
  );
});

withCluster("a host that missed a rotation gets the secrets that the others have", async (folder, before) => {
  writeFileSync(join(folder.path, "secrets/inner.secret"), crypto.randomUUID());
  const survey = changed(await deployed(folder, 2), { a: before.states.get("a") });
  assert.deepEqual(await restartsOf(folder, survey), ["namesrv on a", "broker-a on a"]);
});

withCluster("an empty host gets the cluster's versions, not this machine's", async (folder, survey) => {
  const copiesTo = async (state: Partial<HostState>) =>
    (await plan(folder, changed(survey, { c: { ...EMPTY_HOST, ...state } }))).hosts[2].programs
      .map(({ name, host, version }) => `${name} ${version} from ${host}`);
  for (const etcd of [undefined, etcdOf("3.7.0"), etcdOf("3.3.25")]) {
    assert.deepEqual(await copiesTo({ etcd }), ["rmq 0.3.0 from a", "etcd 3.4.23 from a"]);
  }
  assert.deepEqual(await copiesTo({ etcd: etcdOf("3.4.30") }), ["rmq 0.3.0 from a"]);
  await assert.rejects(copiesTo({ etcd: etcdOf("3.7.0", "/usr/local/bin/etcd") }), /the cluster needs 3\.4/);
});

withCluster("hosts with etcd 3.3 get this machine's, or advice that helps", async (folder, survey) => {
  const old = { ...EMPTY_HOST, etcd: etcdOf("3.3.25") };
  const hosts = changed(survey, { a: old, b: old, c: old });
  assert.deepEqual((await plan(folder, hosts)).hosts[0].programs, [PROGRAMS.rmq, PROGRAMS.etcd]);
  await assert.rejects(
    plan(folder, hosts, { programs: { ...PROGRAMS, etcd: undefined } }),
    /22\.04 is too old/,
  );
});

withCluster("one empty member of etcd rejoins, and two need the operator's word", async (folder, survey) => {
  const lost = { hasEtcdData: false, withLog: [], withIdentity: [], running: [] };
  assert.deepEqual((await plan(folder, changed(survey, { b: lost }))).rejoins.map(titleOf), ["etcd on b"]);
  const two = changed(survey, { a: lost, b: lost });
  await assert.rejects(plan(folder, two), /no data on a and b[^]*keeps what is on c[^]*--accept-loss/);
  const { rebuildsEtcd, laterStarts } = await plan(folder, two, { acceptsLoss: true });
  assert.deepEqual([rebuildsEtcd, laterStarts.map(titleOf)], [true, ["broker-a on a", "broker-a on b"]]);
});

withCluster("a classic master without a log starts after its slave", async (folder, survey) => {
  const hosts = changed(survey, { a: EMPTY_HOST, b: { ...EMPTY_HOST, withLog: ["broker-a"] } });
  assert.deepEqual((await plan(folder, hosts)).laterStarts.map(titleOf), ["broker-a on a"]);
}, ["--hosts", "a,b", "--layout", "2m-2s-sync"]);

withCluster(
  "a mixed cluster is named, upgraded where it is behind, and not downgraded",
  async (folder, survey) => {
    const mixed = changed(survey, { a: { rmq: rmqOf("0.1.0") }, b: { rmq: rmqOf("0.1.0") } });
    assert.match((await plan(folder, mixed)).warnings[0], /0\.1\.0 on a, b; 0\.3\.0 on c/);
    const { site } = describedIn(folder.path);
    assert.deepEqual(upgradeSteps(site, mixed, serversOf(site), "0.3.0").map(({ host }) => host), ["b", "a"]);
    assert.throws(() => requireNoDowngrade(mixed, rmqOf("0.2.0").build), /c has 0\.3\.0.*--allow-downgrade/);
    requireNoDowngrade(mixed, rmqOf("0.3.0").build);
  },
);

withCluster(
  "a restore needs empty hosts, and goes on with the sets that it has not finished",
  async (folder, survey) => {
    const { site } = describedIn(folder.path);
    assert.throws(() => restoreTargets(site, survey, false), /a has this cluster or its data/);
    const begun = changed(survey, {
      a: { ...EMPTY_HOST, withLog: ["broker-a"] },
      b: { ...EMPTY_HOST, withLog: ["broker-b"], withPartialStore: ["broker-b"] },
      c: EMPTY_HOST,
    });
    assert.deepEqual(restoreTargets(site, begun, true).map(({ name }) => name), ["broker-b", "broker-c"]);
  },
  [...THREE, "--brokers-per-host", "3"],
);

withCluster(
  "a set leaves with the hosts that have nothing else, and a name server does not leave",
  async (folder) => {
    const { description } = describedIn(folder.path).site;
    assert.deepEqual(removalOf(description, "broker-b", false).hosts, ["d"]);
    assert.throws(() => removalOf(description, "a", false), /a has a name server/);
    assert.throws(() => removalOf(description, "e", false), /has no host or set e/);
  },
  ["--hosts", "a,b,c,d"],
);

withCluster(
  "a fetched folder changes nothing on the hosts, and says what new certificates need",
  async (folder, survey) => {
    rmSync(folder.path, { recursive: true });
    const files = await folderFiles(describedIn(folder.path, latestRevision(survey)!.description), survey);
    for (const [path, content] of files) replaceFile(path, content);
    requireCurrent(survey, folderRevision(folder.path, folder.read("cluster.yml")));
    assert.deepEqual((await plan(folder, survey)).hosts.flatMap(({ files }) => files), []);
    folder.edit("certificateNames", ["mq.example.com"]);
    await assert.rejects(plan(folder, survey), /ca\.key is missing.*rotate FOLDER authority/);
  },
);

withCluster(
  "a fetch takes the files of the latest revision, and writes none outside its folder",
  async (folder, former) => {
    const outside = join(folder.home, "ca");
    writeFileSync(outside, "authority");
    writeFileSync(join(folder.path, "password"), "of etcd\n");
    folder.edit("etcd", {
      endpoints: ["https://e:2379"],
      caFile: outside,
      user: "rmq",
      passwordFile: "password",
    });
    writeFileSync(join(folder.path, "secrets/inner.secret"), "rotated\n");
    const survey = changed(await deployed(folder, 2), { a: former.states.get("a") });
    const described = describedIn(folder.path);
    const fetched = async () =>
      new Map(
        [...await folderFiles(described, survey)].map(([path, text]) => [relative(folder.path, path), text]),
      );
    const files = await fetched();
    assert.deepEqual([files.get("secrets/inner.secret"), files.get("password"), [...files.keys()].at(-1)], [
      "rotated\n",
      "of etcd\n",
      "cluster.yml",
    ]);
    assert.deepEqual([...files.keys()].filter((path) => /^\.|^secrets.*etcd|^hosts.a/.test(path)), []);
    rmSync(join(folder.path, "secrets/etcd-ca.pem"));
    const again = await fetched();
    assert.ok(isCertificateOf(again.get("secrets/etcd-ca.pem")!, again.get("secrets/etcd-ca.key")!));
  },
);

withCluster("every problem of every host is named at once", async (folder, survey) => {
  const problemsWith = (changes: Record<string, Partial<HostState>>) =>
    plan(folder, changed(survey, changes)).then(() => [], ({ message }) => message.split("\n"));
  assert.deepEqual(await problemsWith({ a: { clockSkewMs: 60_000, listeningPorts: [9876, 10911] } }), []);
  assert.deepEqual(
    await problemsWith({
      a: { hasSystemd: false, clockSkewMs: 61_000 },
      b: { running: ["etcd"], starting: ["namesrv"], listeningPorts: [9876, 8081, 22] },
      c: { files: EMPTY_HOST.files, running: [], starting: ["etcd"] },
    }),
    [
      "a: systemd does not run there.",
      "a: its clock is 61 s from this machine's. Synchronize both.",
      "b: port 8081, which broker-a needs, is in use.",
      "c: the cluster runs there, but /etc/rmq/prod/deployed.txt is missing. Was directories.config changed?",
    ],
  );
  folder.edit("backup", { location: "/backups" });
  assert.match(
    (await problemsWith({ b: { lacksBackupLocation: true } })).join(),
    /^b: \/backups .* is not a directory on this host/,
  );
  const unmounted = { b: { localBackups: "empty" } } as const;
  assert.match((await problemsWith(unmounted)).join(), /^b: \/backups .* is on this host's own disk/);
  await plan(folder, changed(survey, { ...unmounted, a: { localBackups: "used" } }));
  folder.edit("sets.0.port", 20911);
  assert.match((await problemsWith({}))[0], /^a: it was deployed with "broker-a on port 10911"/);
  await plan(folder, survey, { isReleased: (line) => line.startsWith("broker-a") });
});

withCluster("a server that is starting is left alone, unless its files change", async (folder, survey) => {
  const starting = changed(survey, { a: { running: ["etcd"], starting: ["namesrv", "broker-a"] } });
  folder.edit("brokerSettings.fileReservedTime", 720);
  const [{ starts, restarts }] = (await plan(folder, starting)).hosts;
  assert.deepEqual([starts.map(titleOf), restarts], [["broker-a on a"], []]);
});

withCluster(
  "stray units, other executables and mixed versions of etcd are warnings",
  async (folder, survey) => {
    const { config, systemd } = survey.states.get("a")!.files;
    const strays = ["old.service", "removed.service", "old.backup.service", "old.service.new"];
    const files = {
      config,
      systemd: new Map([...systemd, ...strays.map((name) => [`rmq-prod.${name}`, ""] as const)]),
    };
    const programs = { ...PROGRAMS, rmq: { ...PROGRAMS.rmq, digest: "0.3.0" } };
    const odd = changed(survey, {
      a: { files, etcd: etcdOf("3.4.1") },
      b: { rmq: { ...rmqOf("0.3.0"), digest: "other" }, etcd: etcdOf("3.5.0") },
    });
    assert.deepEqual((await plan(folder, odd, { programs, removedSet: "removed" })).warnings, [
      "the hosts have different versions of etcd: 3.4 on a, c; 3.5 on b.",
      "a has rmq-prod.old.service, which cluster.yml lacks. It is left alone.",
      "b keeps another executable than this one. `rmq cluster upgrade` replaces it.",
    ]);
  },
);

withCluster(
  "the plan shows the changed lines of units, and only the names of other files",
  async (folder, survey) => {
    const { config, systemd } = survey.states.get("a")!.files;
    const unit = "rmq-prod.etcd.service";
    systemd.set(unit, systemd.get(unit)!.replace("RestartSec=1", "RestartSec=5"));
    config.set("server.key", "a former key");
    assert.deepEqual(planLines(await plan(folder, survey), []).slice(0, -2), [
      "a:",
      "  write server.key",
      `  change ${unit}`,
      "    - RestartSec=5",
      "    + RestartSec=1",
      "  restart etcd",
    ]);
  },
);

withCluster("a host that is down can't be a new one, or one that etcd needs", async (folder, survey) => {
  await assert.rejects(
    plan(folder, changed(survey, { a: undefined, b: { hasEtcdData: false } }), { acceptsLoss: true }),
    /etcd has no majority without a\./,
  );
  folder.edit("hosts", ["a", "b", "c", "d"]);
  folder.edit("sets.0.hosts", ["a", "b", "c", "d"]);
  await assert.rejects(plan(folder, changed(survey, { d: undefined })), { message: "d: no route" });
});

test("a deployment names the cores that no broker uses, if every host has some", () => {
  const sets = [{ hosts: ["mq1", "mq2"] }] as Parameters<typeof unusedCoresAdvice>[0]["description"]["sets"];
  const adviceFor = (...counts: number[]) =>
    unusedCoresAdvice(
      { folder: "prod", description: { sets } },
      new Map(counts.map((coreCount, at) => [`mq${at + 1}`, { coreCount }])),
    );
  assert.match(adviceFor(8, 6, 1)!, /at least 6 cores.*rmq cluster init prod --brokers-per-host 4/);
  assert.equal(adviceFor(8, 3), undefined);
});

/** The files of a host, with further empty ones. */
function filesWith(survey: Survey, host: string, more: { config?: string[]; systemd?: string[] }) {
  const { files } = survey.states.get(host)!;
  const [config, systemd] = (["config", "systemd"] as const).map((place) =>
    new Map([...files[place], ...(more[place] ?? []).map((name) => [name, ""] as const)])
  );
  return { files: { config, systemd } };
}

withCluster("only the servers of a new host or a new set count as added", async (folder, survey) => {
  const addedWith = async (hosts: Survey) =>
    (await plan(folder, hosts)).hosts.flatMap(({ added }) => added).map(titleOf);
  assert.deepEqual(await addedWith(survey), []);
  await folder.init("--brokers-per-host", "2");
  assert.deepEqual(await addedWith(changed(survey, { c: EMPTY_HOST })), [
    "broker-b on a",
    "broker-b on b",
    "etcd on c",
    "namesrv on c",
    "broker-a on c",
    "broker-b on c",
  ]);
});

withCluster(
  "an empty etcd starts anew although it runs, and a marked server restarts",
  async (folder, survey) => {
    const hosts = changed(survey, {
      a: { hasEtcdData: false },
      b: filesWith(survey, "b", { config: ["namesrv.needs-restart"] }),
    });
    const { hosts: plans, rebuildsEtcd } = await plan(folder, hosts);
    assert.deepEqual([
      plans.flatMap(({ starts }) => starts).map(titleOf),
      await restartsOf(folder, hosts),
      rebuildsEtcd,
    ], [
      ["etcd on a"],
      ["namesrv on b"],
      false,
    ]);
  },
);

withCluster(
  "an etcd that has never served is still being founded, and one that has is rebuilt whole",
  async (folder, survey) => {
    const unproven = (host: string) => filesWith(survey, host, { config: ["etcd.needs-proof"] });
    const empty = {
      a: { ...unproven("a"), hasEtcdData: false },
      b: { ...unproven("b"), hasEtcdData: false },
    };
    const founding = await plan(folder, changed(survey, { ...empty, c: unproven("c") }));
    assert.deepEqual([founding.rebuildsEtcd, founding.rejoins], [false, []]);
    const lossless = await plan(folder, changed(survey, empty));
    assert.deepEqual(
      lossless.hosts.map(({ starts }) => starts.map(({ name }) => name).join()),
      ["etcd,namesrv", "etcd,namesrv", "etcd,namesrv"],
      "the brokers have kept their logs, and go on serving",
    );
    const { hosts } = await plan(folder, changed(survey, empty), { acceptsLoss: true });
    assert.equal(hosts.flatMap(({ starts }) => starts).length, 9);
  },
);

withCluster("half of etcd's members are no majority", async (folder) => {
  folder.edit("nameServers", ["a", "b", "c", "d"]);
  const empty = { hasEtcdData: false };
  const { rebuildsEtcd, rejoins } = await plan(
    folder,
    changed(await deployed(folder), { a: empty, b: empty }),
  );
  assert.deepEqual([rebuildsEtcd, rejoins], [true, []]);
}, ["--hosts", "a,b,c,d"]);

withCluster(
  "the first member with a log starts first, together with those that have served the set",
  async (folder, survey) => {
    const waiting = async (b: Partial<HostState>, c: Partial<HostState>) => {
      const stopped = { running: [] };
      const hosts = changed(survey, {
        a: { ...stopped, withLog: [] },
        b: { ...stopped, ...b },
        c: { ...stopped, ...c },
      });
      const reversed = { ...hosts, states: new Map([...hosts.states].reverse()) };
      return (await plan(folder, reversed)).laterStarts.map(({ host }) => host).sort().join("");
    };
    assert.equal(await waiting({}, {}), "a");
    assert.equal(await waiting({ withIdentity: [] }, { withIdentity: [] }), "ac");
    assert.equal(await waiting({ withIdentity: [] }, { withIdentity: [], lastMasters: ["broker-a"] }), "ab");
    assert.equal(await waiting({}, { withForeignStore: ["broker-a"] }), "ac");
    assert.equal(await waiting({ withLog: [] }, { withLog: [] }), "");
  },
);

withCluster(
  "a classic slave never waits, and a store is taken over only for a start",
  async (folder, survey) => {
    const foreign = { withForeignStore: ["broker-a"] };
    const { laterStarts, hosts } = await plan(
      folder,
      changed(survey, { a: foreign, b: { ...foreign, running: [], withLog: ["broker-b"] } }),
    );
    assert.ok(!laterStarts.some(({ name }) => name === "broker-a"));
    assert.deepEqual(hosts.flatMap(({ takeOvers }) => takeOvers).map(titleOf), ["broker-a on b"]);
  },
  ["--hosts", "a,b", "--layout", "2m-2s-sync"],
);

withCluster(
  "a deployment deletes only what former backups and mirrors have left, timers first",
  async (folder) => {
    folder.edit("mirrors", [{ from: "east", topics: ["orders"], hosts: ["a"], nameServers: ["e:9876"] }]);
    const survey = await deployed(folder);
    const { site } = describedIn(folder.path);
    const backup = ["rmq-prod.old.backup.timer", "rmq-prod.old.backup.service"];
    const systemd = [
      ...backup,
      unitNameOf(site, { name: "backup" }),
      `${backup[0]}.new`,
      "rmq-prod.x.old.backup.timer",
    ];
    const config = ["east.mirror.needs-restart", "west.mirror.needs-restart", "notes.txt"];
    const [{ obsoleteUnits, obsoleteFiles }] =
      (await plan(folder, changed(survey, { a: filesWith(survey, "a", { config, systemd }) }))).hosts;
    assert.deepEqual([obsoleteUnits, obsoleteFiles], [backup, ["west.mirror.needs-restart"]]);
  },
);

withCluster("a changed file restarts only the servers that read it once", async (folder, survey) => {
  const restartsFor = async (name: string, change: (text: string) => string) => {
    const { files } = filesWith(survey, "a", {});
    files.config.set(name, change(files.config.get(name)!));
    return await restartsOf(folder, changed(survey, { a: { files, rmq: rmqOf("0.2.0") } }));
  };
  const edited = (text: string) => `${text}\n`;
  assert.deepEqual(await restartsFor("password.key", edited), ["namesrv on a", "broker-a on a"]);
  assert.deepEqual(await restartsFor("etcd-ca.pem", edited), ["etcd on a"]);
  for (const name of ["ca.pem", "etcd.pem", "server.key"]) {
    assert.deepEqual(await restartsFor(name, edited), [], name);
  }
});

withCluster(
  "the plan counts the files of a host that gets many, and says who joins etcd",
  async (folder, survey) => {
    const planned = await plan(folder, changed(survey, { c: EMPTY_HOST }));
    const targets = planned.hosts[2].servers.slice(1, 2);
    assert.deepEqual(planLines(planned, targets), [
      "a: up to date",
      "b: up to date",
      "c:",
      "  copy a:/usr/local/bin/rmq to /usr/local/bin/rmq",
      "  copy a:/usr/bin/etcd to /usr/local/bin/etcd",
      `  write ${planned.hosts[2].files.length} files`,
      "  start etcd, namesrv, broker-a",
      "  join etcd as a new member",
      "  copy the users to namesrv",
    ]);
  },
);

withCluster(
  "a host without a broker needs no place for backups, and a new host gets no benefit of doubt",
  async (folder) => {
    folder.edit("hosts", ["a", "b", "c", "d"]);
    folder.edit("sets.0.hosts", ["b", "c", "d"]);
    folder.edit("backup", { location: "/backups" });
    const before = await deployed(folder);
    await plan(folder, changed(before, { a: { lacksBackupLocation: true } }));
    folder.edit("hosts", ["a", "b", "c"]);
    folder.edit("sets.0.hosts", ["a", "b", "c"]);
    folder.edit("directories", { data: "/elsewhere" });
    const without = await deployed(folder, 2);
    folder.edit("hosts", ["a", "b", "c", "d"]);
    folder.edit("sets.0.hosts", ["a", "b", "c", "d"]);
    const returned = { ...without, states: new Map([...without.states, ["d", before.states.get("d")!]]) };
    await assert.rejects(
      plan(folder, returned),
      /^Error: d: it was deployed with "data in \/var\/lib\/rmq\/prod"/,
    );
  },
);
