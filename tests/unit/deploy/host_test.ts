// SPDX-License-Identifier: Apache-2.0
/** The scripts that change and inspect a host, run by a real shell in a directory that stands for the host's root. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Host } from "../../../src/deploy/host.ts";
import { inspect } from "../../../src/deploy/host_state.ts";
import { digestOf, type Program } from "../../../src/deploy/programs.ts";
import { serversOn } from "../../../src/deploy/servers.ts";
import type { Ssh } from "../../../src/deploy/ssh.ts";
import { RESTORE_MARK } from "../../../src/store/checkpoint/store_contents.ts";
import { siteWith } from "./sites.ts";

const [CONFIG, DATA, UNITS, RMQ] = [
  "/etc/rmq/prod",
  "/var/lib/rmq/prod",
  "/etc/systemd/system",
  "/usr/local/bin/rmq",
];
const site = siteWith({ backup: { location: "/backups", region: "eu" } });
const [etcd, namesrv, broker] = serversOn(site, "a");
const unitOf = (name: string) => `rmq-prod.${name}.service`;

/** In place of the commands that need root, or would change this machine. */
const STAND_INS = `
called() { echo "$*" >>"$ROOT/calls"; }
for name in useradd chown setpriv; do eval "$name() { called $name \\"\\$@\\"; }"; done
systemctl() { called systemctl "$@"; cat "$ROOT/state/\${2:-}" 2>/dev/null || :; [ ! -e "$ROOT/fails-$1" ]; }
install() {
  if [ "$2" = -o ]; then called "owner $3:$5"; mode=$1; shift 5; set -- "$mode" "$@"; fi
  command install "$@"
}
id() { [ -e "$ROOT/account" ]; }
stat() { cat "$4/owner"; }
journalctl() { echo "its last words"; }
etcd() { echo "etcd Version: 3.5.9"; }
nproc() { echo 6; }
findmnt() { [ -d "$5" ] && echo /; }
sync() { :; }`;

class Root {
  readonly path = mkdtempSync(join(tmpdir(), "rmq-host-"));
  readonly ssh = {
    run: async (_: string, lines: string[]) => this.#run(lines),
    upload: async (_: string, { file }: Program, path: string) => this.write(path, file),
  } as unknown as Ssh;
  readonly host = new Host(site, "a", this.ssh);

  write(path: string, text = ""): void {
    mkdirSync(dirname(this.path + path), { recursive: true });
    writeFileSync(this.path + path, text, { mode: 0o755 });
  }

  read(path: string): string {
    return readFileSync(this.path + path, "utf8");
  }

  list(path: string): string[] | undefined {
    return existsSync(this.path + path) ? readdirSync(this.path + path).sort() : undefined;
  }

  modeOf(path: string): number {
    return statSync(this.path + path).mode & 0o777;
  }

  /** The calls of stand-ins since the last look. */
  calls(): string[] {
    const calls = this.read("/calls").replaceAll(this.path, "").split("\n").slice(0, -1);
    this.write("/calls");
    return calls;
  }

  /** Scripts quote every path that they change, so this moves them all into the directory. */
  #run(lines: string[]): string {
    const script = [
      "set -eu",
      STAND_INS,
      ...lines.map((line) => line.replaceAll(/'\/(?!\*)/g, `'${this.path}/`)),
    ];
    const { status, stdout, stderr } = spawnSync("sh", ["-c", script.join("\n")], {
      cwd: this.path,
      env: { PATH: "/usr/bin:/bin", ROOT: this.path, TMPDIR: `${this.path}/tmp` },
      encoding: "utf8",
    });
    if (status !== 0) throw new Error(stderr);
    return stdout;
  }
}

function onHost(name: string, run: (root: Root) => Promise<void>): void {
  test(name, async () => {
    const root = new Root();
    for (const path of [CONFIG, UNITS, "/tmp"]) mkdirSync(root.path + path, { recursive: true });
    root.write("/calls");
    await run(root).finally(() => rmSync(root.path, { recursive: true, force: true }));
  });
}

/** The stand-in for `upload` takes `file` as the content. */
function programThat(script: string): Program {
  const file = `#!/bin/sh\n${script}\n`;
  return { name: "rmq", file, digest: digestOf(file), path: RMQ };
}

onHost("a program is put in place only if its copy is whole, runs, and is the right one", async (root) => {
  const { host } = root;
  const good = programThat("echo rmq 0.3.0; echo more");
  await assert.rejects(host.stage({ ...good, digest: "other" }), /the copy is damaged/);
  await assert.rejects(host.stage(programThat("exit 1")), /does not run here/);
  assert.deepEqual(root.list("/usr/local/bin"), []);
  await assert.rejects(host.stage(programThat("echo rmqx 1")), /is not rmq: it prints another --version/);
  assert.deepEqual(root.list("/usr/local/bin"), []);
  assert.equal(await host.stage(good), "rmq 0.3.0");
  await host.adopt(good);
  assert.deepEqual([root.list("/usr/local/bin"), root.read(RMQ)], [["rmq"], good.file]);
});

onHost(
  "a host goes back to the last executable that has served, and never from one that has",
  async (root) => {
    const { host } = root;
    const switchTo = (
      text: string,
    ) => (root.write(`${RMQ}.new`, text), host.switchExecutable([namesrv, broker]));
    root.write(RMQ, "first");
    await switchTo("second");
    await switchTo("third");
    assert.deepEqual([root.read(RMQ), root.list(CONFIG)], ["third", [
      "broker-a.needs-restart",
      "namesrv.needs-restart",
    ]]);
    await host.unmark("restart", [namesrv]);
    await host.revertExecutable([namesrv], [broker]);
    assert.deepEqual([root.read(RMQ), root.list(CONFIG)], ["first", ["namesrv.needs-restart"]]);
    assert.deepEqual(root.list("/usr/local/bin"), ["rmq", "rmq.former"]);
    await switchTo("fourth");
    await host.confirmExecutable();
    await host.revertExecutable([], []);
    assert.deepEqual([root.read(RMQ), root.read(`${RMQ}.former`)], ["fourth", "first"]);
  },
);

onHost("the account and its directories are made once", async (root) => {
  await root.host.prepare([broker]);
  assert.deepEqual(root.calls(), [
    "useradd --system --user-group --home-dir /var/lib/rmq --shell /usr/sbin/nologin rmq",
    "owner rmq:rmq",
    "owner rmq:rmq",
  ]);
  const directories = [CONFIG, DATA, "/var/log/rmq/prod", "/backups/broker-a"];
  assert.deepEqual(directories.map((path) => root.modeOf(path)), directories.map(() => 0o750));
  root.write("/account");
  await new Host(siteWith(), "a", root.ssh).prepare([broker]);
  const s3 = { location: "s3://bucket/x", endpoint: "https://s3.example", credentialsFile: "keys" };
  await new Host(siteWith({ backup: s3 }), "a", root.ssh).prepare([broker]);
  await root.host.takeOverStore(broker);
  assert.deepEqual(root.calls(), ["owner rmq:rmq", "owner rmq:rmq", `chown -R rmq:rmq ${DATA}/broker-a/.`]);
});

onHost("files arrive as they are, secret unless they are units, and mark their readers", async (root) => {
  const content = `it's $HOME "and" \`more\` %s\\n\n`;
  await root.host.install([
    { host: "a", place: "config", name: "password.key", content, readers: [namesrv, broker] },
    { host: "a", place: "systemd", name: unitOf("namesrv"), content: "unit", readers: [namesrv] },
  ]);
  await root.host.mark("users", [broker]);
  await root.host.install([]);
  assert.deepEqual(root.list(CONFIG), [
    "broker-a.needs-restart",
    "broker-a.needs-users",
    "namesrv.needs-restart",
    "password.key",
  ]);
  const paths = [`${CONFIG}/password.key`, `${UNITS}/${unitOf("namesrv")}`];
  assert.deepEqual(paths.map((path) => [root.read(path), root.modeOf(path)]), [[content, 0o600], [
    "unit",
    0o644,
  ]]);
  assert.deepEqual([root.calls(), root.list("/tmp")], [["owner rmq:rmq"], []]);
});

onHost("a server loses its mark only once it has started", async (root) => {
  const { host } = root;
  await host.mark("restart", [etcd, namesrv, broker]);
  await host.start([etcd, namesrv]);
  const both = `${unitOf("etcd")} ${unitOf("namesrv")}`;
  assert.deepEqual(
    root.calls(),
    ["enable --quiet", "stop", "start --no-block"].map((verb) => `systemctl ${verb} ${both}`),
  );
  root.write("/fails-restart");
  await assert.rejects(host.restart(broker), /its last words/);
  assert.deepEqual(root.list(CONFIG), ["broker-a.needs-restart"]);
  rmSync(`${root.path}/fails-restart`);
  await host.restart(broker);
  assert.deepEqual([root.list(CONFIG), root.calls().at(-1)], [[], `systemctl restart ${unitOf("broker-a")}`]);
});

onHost("units are asked for their state, and only installed ones are stopped or removed", async (root) => {
  const { host } = root;
  const backup = unitOf("broker-a.backup");
  root.write(`/state/${unitOf("etcd")}`, "active\n");
  root.write(`/state/${unitOf("namesrv")}`, "activating\n");
  assert.deepEqual([
    await host.isRunning(etcd),
    await host.isRunning(namesrv),
    await host.hasFailedBackup(broker),
  ], [true, false, false]);
  root.write(`/state/${backup}`, "failed\n");
  assert.ok(await host.hasFailedBackup(broker));
  root.calls();

  for (const unit of [unitOf("broker-a"), backup, unitOf("etcd")]) root.write(`${UNITS}/${unit}`);
  await host.stop([namesrv, broker]);
  await host.startTimers([], []);
  await host.removeUnits([]);
  await host.startTimers(["x.timer", "y.timer"], ["y.timer"]);
  await host.enableCatchUp();
  assert.deepEqual(root.calls(), [
    `systemctl stop ${unitOf("broker-a")}`,
    "systemctl enable --quiet --now x.timer y.timer",
    "systemctl restart y.timer",
    `systemctl enable --quiet ${unitOf("host.catch-up")}`,
  ]);

  for (const name of ["broker-a.properties", "broker-a.properties.bak", "broker-a.needs-proof", "etcd.yml"]) {
    root.write(`${CONFIG}/${name}`);
  }
  await host.removeBroker(broker);
  assert.deepEqual(root.calls().slice(0, 3), [
    ...[backup, unitOf("broker-a")].map((unit) => `systemctl disable --quiet --now ${unit}`),
    "systemctl daemon-reload",
  ]);
  assert.deepEqual([root.list(UNITS), root.list(CONFIG)], [[unitOf("etcd")], ["etcd.yml"]]);

  for (const name of ["brokerIdentity", "checkpoint"]) root.write(`${DATA}/broker-a/${name}`);
  await host.deleteIdentity(broker, true);
  assert.deepEqual(root.list(`${DATA}/broker-a`), ["checkpoint", "rmq-last-master"]);
  await host.deleteIdentity(broker);
  assert.deepEqual(root.list(`${DATA}/broker-a`), ["checkpoint"]);
});

onHost("etcd's last data is kept beside it, and other data goes only when asked for", async (root) => {
  const { host } = root;
  for (const path of [`${CONFIG}/etcd.joined`, `${DATA}/etcd/member/wal`, `${DATA}/etcd.former/older`]) {
    root.write(path);
  }
  await host.resetEtcd(etcd);
  await host.resetEtcd(etcd);
  assert.deepEqual([CONFIG, `${DATA}/etcd`, `${DATA}/etcd.former`].map((path) => root.list(path)), [[], [], [
    "wal",
  ]]);

  for (
    const path of [
      `${CONFIG}/ca.pem`,
      `${CONFIG}/store/log`,
      "/var/log/rmq/prod/a/b.log",
      "/var/lib/rmq/other/log",
    ]
  ) root.write(path);
  await host.deleteConfiguration();
  assert.deepEqual([root.list(CONFIG), root.list(DATA)], [["store"], ["etcd", "etcd.former"]]);
  await host.deleteData();
  assert.deepEqual([root.list("/var/lib/rmq"), root.list("/var/log/rmq")], [["other"], []]);
});

onHost("a backup runs as the account, with access to its location", async (root) => {
  await root.host.runWithBackups(broker, ["store", "backup"]);
  assert.deepEqual(root.calls(), [
    `setpriv --reuid rmq --regid rmq --init-groups env AWS_REGION=eu ${RMQ} store backup`,
  ]);
});

onHost("an inspection finds the programs, files, servers and stores of a host", async (root) => {
  const look = async () => {
    const { hasSystemd: _, listeningPorts: __, clockSkewMs: ___, etcd, ...state } = await inspect(
      root.ssh,
      site,
      "a",
    );
    return { ...state, etcd: etcd?.version };
  };
  const empty = {
    coreCount: 6,
    rmq: undefined,
    etcd: "3.5.9",
    hasEtcdData: false,
    lacksBackupLocation: true,
    files: { config: new Map(), systemd: new Map() },
    running: [],
    starting: [],
    withLog: [],
    withIdentity: [],
    lastMasters: [],
    withForeignStore: [],
    withPartialStore: [],
  };
  assert.deepEqual(await look(), empty);

  const { file, digest } = programThat("echo 'rmq 0.3.0 (abc)'");
  const files = {
    [RMQ]: file,
    [`${CONFIG}/my file`]: "é\n",
    [`${CONFIG}/mark`]: "",
    [`${CONFIG}/ca.pem.new`]: "",
    [`${UNITS}/${unitOf("etcd")}`]: "unit",
    [`${UNITS}/rmq-prod2.etcd.service`]: "",
    [`/state/${unitOf("etcd")}`]: "active",
    [`/state/${unitOf("broker-a")}`]: "activating",
    [`${DATA}/etcd/member/wal/0`]: "",
    [`${DATA}/namesrv/commitlog/0`]: "",
    [`${DATA}/broker-a/commitlog/0`]: "",
    [`${DATA}/broker-a/brokerIdentity`]: "1",
    [`${DATA}/broker-a/rmq-last-master`]: "",
    [`${DATA}/broker-a/owner`]: "root",
    "/backups/broker-a/x": "",
  };
  for (const [path, text] of Object.entries(files)) root.write(path, text);
  assert.deepEqual(await look(), {
    ...empty,
    rmq: { digest, build: { version: "0.3.0", commit: "abc" } },
    hasEtcdData: true,
    lacksBackupLocation: false,
    localBackups: "used",
    files: {
      config: new Map([["my file", "é\n"], ["mark", ""]]),
      systemd: new Map([[unitOf("etcd"), "unit"]]),
    },
    running: ["etcd"],
    starting: ["broker-a"],
    withLog: ["broker-a"],
    withIdentity: ["broker-a"],
    withForeignStore: ["broker-a"],
  });
});

test("an inspection reads ports, and a clock that is ahead or behind", async () => {
  for (const aheadSeconds of [-7200, 7200]) {
    const run = async () =>
      `time ${Math.round(Date.now() / 1000) + aheadSeconds}\nport 2A9F\nhas systemd\ncores `;
    const state = await inspect({ run } as unknown as Ssh, site, "a");
    const { clockSkewMs, listeningPorts, hasSystemd, coreCount, etcd } = state;
    assert.deepEqual([Math.round(clockSkewMs / 3_600_000), listeningPorts, hasSystemd, coreCount, etcd], [
      2,
      [10911],
      true,
      0,
      undefined,
    ]);
  }
});

test("a step with nothing to do opens no connection", async () => {
  const host = new Host(site, "a", { run: () => assert.fail("connected") } as unknown as Ssh);
  await host.mark("users", []);
  await host.unmark("users", []);
  await host.install([]);
  await host.stop([]);
  await host.deleteFiles([]);
  await host.removeUnits([]);
  await host.startTimers([], []);
});

onHost("only the named files are deleted, and an emptied configuration directory goes too", async (root) => {
  for (const name of ["east.mirror.json", "east.mirror.key", "ca.pem"]) root.write(`${CONFIG}/${name}`);
  await root.host.deleteFiles(["east.mirror.json", "east.mirror.key", "missing"]);
  assert.deepEqual(root.list(CONFIG), ["ca.pem"]);
  await root.host.deleteConfiguration();
  assert.equal(root.list(CONFIG), undefined);
});

onHost(
  "a staged copy that is a hard link to the running executable is removed before the upload",
  async (root) => {
    root.write(`${RMQ}.new`);
    root.ssh.upload = () => Promise.reject(new Error("the connection was lost"));
    await assert.rejects(root.host.stage(programThat("")), /was lost/);
    assert.deepEqual(root.list("/usr/local/bin"), []);
  },
);

onHost(
  "a removed broker loses its backup timer first, and etcd stops before its data moves",
  async (root) => {
    const units = ["rmq-prod.broker-a.backup.timer", unitOf("broker-a.backup"), unitOf("broker-a")];
    for (const unit of [...units, unitOf("etcd")]) root.write(`${UNITS}/${unit}`);
    await root.host.removeBroker(broker);
    await root.host.resetEtcd(etcd);
    assert.deepEqual(root.calls(), [
      ...units.map((unit) => `systemctl disable --quiet --now ${unit}`),
      "systemctl daemon-reload",
      `systemctl reset-failed ${units.join(" ")}`,
      `systemctl stop ${unitOf("etcd")}`,
    ]);
  },
);

onHost(
  "an inspection finds a store that is being restored, and looks for no bucket on the disk",
  async (root) => {
    root.write(`${DATA}/broker-a/${RESTORE_MARK}`);
    root.write(`${DATA}/broker-a/owner`, "rmq");
    const s3 = { location: "s3://bucket/x", endpoint: "https://s3.example", credentialsFile: "keys" };
    for (const described of [siteWith(), siteWith({ backup: s3 })]) {
      const { withPartialStore, withForeignStore, lacksBackupLocation } = await inspect(
        root.ssh,
        described,
        "a",
      );
      assert.deepEqual([withPartialStore, withForeignStore, lacksBackupLocation], [["broker-a"], [], false]);
    }
  },
);
