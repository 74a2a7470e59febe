// SPDX-License-Identifier: Apache-2.0
/** How `rmq cluster up` starts, watches and stops its processes. Shell scripts stand in for the servers. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { localEtcd } from "../../../src/deploy/programs.ts";
import { type OnWait, RunningCluster } from "../../../src/deploy/readiness.ts";
import type { Surroundings } from "../../../src/cli/command/command.ts";
import { until } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { onEmptyHosts, replace, type World } from "./world.ts";

const PORT_COUNT = 36;
const SERVER_COUNT = 9;

const freePorts = () => freePort(Array.from({ length: PORT_COUNT }, (_, offset) => offset));

/** Notes its start and its stop. A server of the kind $FAILING ends at once. */
const standIn = (version: string) =>
  `#!/bin/sh
if [ "$1" = --version ]; then echo "etcd Version: ${version}"; exit; fi
case "$*" in *etcd.yml) kind=etcd;; *namesrv.properties*) kind=namesrv;; *) kind=broker;; esac
if [ $kind = "$FAILING" ]; then printf '%s\\n' 1 2 3 4 5 6; exit 3; fi
trap 'echo stop $kind >>"$JOURNAL"; exit 1' TERM
echo start $kind >>"$JOURNAL"
while kill -0 $PPID; do sleep 0.1; done
`;

function install(directory: string, version: string): string {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "etcd"), standIn(version), { mode: 0o755 });
  return directory;
}

class Trial {
  out = "";
  err = "";
  master = "a";
  readonly moves: string[] = [];
  readonly progress: string[] = [];
  readonly #world: World;
  readonly #journal: string;
  readonly #stop = Promise.withResolvers<void>();

  constructor(world: World) {
    this.#world = world;
    this.#journal = join(world.folder.home, "journal");
    writeFileSync(this.#journal, "");
  }

  events(verb: "start" | "stop"): string[] {
    return readFileSync(this.#journal, "utf8").match(RegExp(`(?<=^${verb} ).*`, "gm")) ?? [];
  }

  stop(): void {
    this.#stop.resolve();
  }

  /** @param isWhole whether the started servers count as serving @returns the status */
  async run(args: string[], { isWhole = true, failing = "" } = {}): Promise<number> {
    const { home } = this.#world.folder;
    const bin = install(join(home, "bin"), "3.5.0");
    const hasStarted = () => isWhole && this.events("start").length === SERVER_COUNT;
    const { execPath } = process;
    process.execPath = join(bin, "etcd");
    const undos = [
      replace(RunningCluster, "untilWhole", async function (this: RunningCluster, onWait: OnWait) {
        onWait("broker-a on a: its catalog is frozen");
        await until(() => this.stop.aborted || hasStarted());
        this.stop.throwIfAborted();
      }),
      replace(RunningCluster, "masterOf", async () => this.master),
      replace(RunningCluster, "moveMaster", async (_: unknown, host: string) => void this.moves.push(host)),
      () => process.execPath = execPath,
    ];
    const { status } = await this.#world.run("up", args, {
      program: "file:///$bunfs/root/rmq",
      environment: { HOME: home, PATH: `${bin}:/usr/bin:/bin`, JOURNAL: this.#journal, FAILING: failing },
      print: (text) => void (this.out += text),
      complain: (text) => void (this.err += text),
      showProgress: (text) => void this.progress.push(text),
      stopRequested: this.#stop.promise,
    }).finally(() => undos.forEach((undo) => undo()));
    return status;
  }
}

onEmptyHosts(
  "a trial lists its servers, names one that dies, and stops brokers first and etcd last",
  async (world) => {
    const port = await freePorts();
    const trial = new Trial(world);
    trial.master = "b";
    const ended = trial.run(["--local", "--port", `${port}`]);
    try {
      await until(() => trial.out.includes("The cluster is ready") || trial.err !== "");
      const rows = [...trial.out.matchAll(/^(\S+) +([abc]) +(\d+) +(\S+)$/gm)];
      assert.deepEqual(rows.map(([, name, host, , role]) => `${name} ${host} ${role}`).slice(5), [
        "namesrv c -",
        "broker-a a master",
        "broker-a b slave",
        "broker-a c slave",
      ], trial.err);
      assert.match(
        trial.out,
        RegExp(
          `^Starting 9 servers\\. Logs are in .*/local/logs\\.\n\nSERVER[^]*\n\nName servers +127.0.0.1:${port};`,
        ),
      );
      process.kill(Number(rows[0][3]), "SIGINT");
      process.kill(Number(rows[7][3]), "SIGKILL");
      await until(() => trial.err !== "");
    } finally {
      trial.stop();
      await ended;
    }
    assert.deepEqual([await ended, trial.moves], [0, ["a"]]);
    assert.match(trial.err, /^broker-a on b ended \(SIGKILL\)\. Its last output:\s*$/);
    // A test runner in the background may pass on that SIGINT is ignored.
    assert.match(trial.events("stop").join(" "), /^broker broker namesrv namesrv namesrv( etcd){2,3}$/);
    assert.match(await world.folder.ok("context", "list"), RegExp(`^prod-local .*127.0.0.1:${port}`, "m"));

    const again = new Trial(world);
    const endedAgain = again.run(["--local"]);
    await until(() => again.out.includes("The cluster is ready") || again.err !== "").finally(() =>
      again.stop()
    );
    assert.deepEqual([await endedAgain, again.err, again.moves], [0, "", []]);
    assert.ok(again.out.includes(`127.0.0.1:${port};`), "the ports of the last run");
  },
);

onEmptyHosts(
  "a server that fails at its start ends the trial with its last lines, and Ctrl-C ends it quietly",
  async (world) => {
    const args = ["--local", "--port", `${await freePorts()}`];
    const failed = new Trial(world);
    assert.equal(await failed.run(args, { failing: "namesrv" }), 1);
    assert.match(failed.err, /namesrv on [abc] ended \(status 3\)\. Its last output:\s+2\s+3\s+4\s+5\s+6\n$/);

    const interrupted = new Trial(world);
    interrupted.stop();
    assert.deepEqual([await interrupted.run(args, { isWhole: false }), interrupted.err], [0, ""]);
    assert.deepEqual(interrupted.progress, ["Waiting: broker-a on a: its catalog is frozen", ""]);
    assert.doesNotMatch(failed.out + interrupted.out, /ready/);
  },
);

onEmptyHosts(
  "a trial starts nothing without --local, on a port in use, or on other ports than last time",
  async (world) => {
    const refusalOf = async (...args: string[]) => {
      const trial = new Trial(world);
      trial.stop();
      assert.deepEqual([await trial.run(args) !== 0, trial.out], [true, ""]);
      return trial.err;
    };
    const port = await freePorts();
    const [last, local] = [port + PORT_COUNT - 1, join(world.folder.path, "local")];
    assert.match(await refusalOf(), /--local is required/);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(last, "127.0.0.1", resolve));
    const refusal = await refusalOf("--local", "--port", `${port}`).finally(() => server.close());
    assert.match(refusal, RegExp(`port ${last} is in use`));
    assert.ok(!existsSync(local));
    mkdirSync(local);
    writeFileSync(join(local, "first-port"), "19000\n");
    assert.match(await refusalOf("--local", "--port", "19100"), /etcd remembers port 19000/);
  },
);

onEmptyHosts("the first etcd on the PATH is taken, unless it is too old", async ({ folder: { home } }) => {
  const [old, recent] = ["3.3.25", "3.10.1"].map((version) => install(join(home, version), version));
  mkdirSync(join(home, "etcd"));
  const foundOn = (...paths: string[]) =>
    localEtcd({ environment: { PATH: paths.join(":") } } as unknown as Surroundings);
  const { file, version, path } = foundOn("", join(home, "missing"), home, recent, old)!;
  assert.deepEqual([file, version, path], [join(recent, "etcd"), "3.10.1", "/usr/local/bin/etcd"]);
  assert.deepEqual([foundOn(old, recent), foundOn(home)], [undefined, undefined]);
});
