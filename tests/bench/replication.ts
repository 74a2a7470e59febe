// SPDX-License-Identifier: Apache-2.0
/**
 * Measures replication on one machine: sends to an ASYNC_MASTER and a SYNC_MASTER with one slave each, for
 * rmq and Apache. Also measures how fast an empty rmq slave catches up, with and without producers, compared
 * with plain file writes.
 */
import {
  closeSync,
  fdatasyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { MasterApi } from "../../src/requests/master_api.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { apacheMissing, startJava } from "../harness/processes/apache.ts";
import { Child, runToEnd } from "../harness/processes/child.ts";
import { freeBrokerPort, freePort } from "../harness/processes/ports.ts";
import { generator, type LoadReport, runLoad } from "./generator.ts";
import { loadAverage, machineFacts, processCpuSeconds } from "./machine.ts";
import { APACHE_VERSION } from "./peers.ts";
import { RUN_ARGS } from "../harness/runtime.ts";

const HELP = `deno task bench replication [options]

  --peers NAME,…    Servers to measure: rmq apache (default: both)
  --seconds N       Measured time of each load (5)
  --megabytes N     Backlog for the catch-up measurement (2000)
  --executable FILE Measure this rmq instead of building dist/rmq
  --directory DIR   Where the stores go, by default dist/

Set RMQ_LOAD to use a prebuilt load generator.
`;

const root = resolve(fileURLToPath(new URL("../..", import.meta.url)));
const LOADS = [{ name: "1 × 1", conns: 1, window: 1 }, { name: "8 × 64", conns: 8, window: 64 }];
const TIMEOUT_MS = 120_000;
/** The JVM needs this warm-up to compile its code. */
const WARM_UP_S = 10;

type Role = "ASYNC_MASTER" | "SYNC_MASTER" | "SLAVE";

/** Starts the processes of one broker implementation. */
interface Peer {
  readonly name: string;
  /** Extra settings, such as the `inSyncReplicas` that Apache's SYNC_MASTER needs in order to wait. */
  settings(role: Role): Record<string, string | number>;
  spawn(command: "namesrv" | "broker", file: string, directory: string): Child | Promise<Child>;
}

function rmqPeer(executable: string): Peer {
  return {
    name: "rmq",
    settings: () => ({}),
    spawn: (command, file, cwd) => new Child(executable, [command, "-c", file], { name: command, cwd }),
  };
}

/** Each Apache broker gets a 2 GB heap. */
function apachePeer(): Peer {
  const mains = {
    namesrv: "org.apache.rocketmq.namesrv.NamesrvStartup",
    broker: "org.apache.rocketmq.broker.BrokerStartup",
  };
  return {
    name: `Apache ${APACHE_VERSION}`,
    settings(role): Record<string, number> {
      return role === "SYNC_MASTER" ? { inSyncReplicas: 2 } : {};
    },
    spawn: (command, file, directory) =>
      startJava(APACHE_VERSION, mains[command], ["-c", file], {
        name: `apache-${command}`,
        home: join(directory, "home"),
        jvm: command === "broker" ? ["-Xms2g", "-Xmx2g"] : ["-Xmx256m"],
      }),
  };
}

/** Starts a peer's processes in one directory, and stops what it started. */
class World {
  readonly client = new RemotingClient();
  readonly #peer: Peer;
  readonly #directory: string;
  readonly #running = new Set<Child>();
  nameServer = "";

  constructor(peer: Peer, directory: string) {
    this.#peer = peer;
    this.#directory = directory;
  }

  async startNameServer(): Promise<void> {
    const port = await freePort();
    this.nameServer = `127.0.0.1:${port}`;
    const kvConfigPath = join(this.#directory, "kvConfig.json");
    await this.#start("namesrv", { listenPort: port, kvConfigPath }, /boot success/);
  }

  async startBroker(name: string, role: Role, store: string): Promise<Broker> {
    const port = await freeBrokerPort();
    const storePathRootDir = join(this.#directory, store);
    const child = await this.#start("broker", {
      brokerName: name,
      brokerRole: role,
      brokerId: role === "SLAVE" ? 1 : 0,
      bindAddress: "127.0.0.1",
      brokerIP1: "127.0.0.1",
      brokerIP2: "127.0.0.1",
      namesrvAddr: this.nameServer,
      listenPort: port,
      haListenPort: port + 1,
      storePathRootDir,
      storePathCommitLog: join(storePathRootDir, "commitlog"),
      ...this.#peer.settings(role),
    }, /boot success/);
    const address = `127.0.0.1:${port}`;
    return { child, address, api: MasterApi.at(this.client, address), store: storePathRootDir };
  }

  async stop(child: Child): Promise<void> {
    this.#running.delete(child);
    await child.stop(TIMEOUT_MS);
  }

  async stopAll(): Promise<void> {
    this.client.close();
    for (const child of [...this.#running].reverse()) await this.stop(child);
  }

  async #start(
    command: "namesrv" | "broker",
    settings: Record<string, string | number>,
    ready: RegExp,
  ): Promise<Child> {
    const file = join(this.#directory, `${command}-${settings.listenPort}.conf`);
    writeFileSync(file, Object.entries(settings).map(([key, value]) => `${key}=${value}\n`).join(""));
    const child = await this.#peer.spawn(command, file, this.#directory);
    this.#running.add(child);
    await child.waitForLine(ready, TIMEOUT_MS);
    return child;
  }
}

interface Broker {
  readonly child: Child;
  readonly address: string;
  readonly api: MasterApi;
  readonly store: string;
}

function micros(value: number | undefined): string {
  if (value === undefined) return "?";
  return value < 1000 ? `${Math.round(value)} µs` : `${(value / 1000).toFixed(1)} ms`;
}

/** Resolves when the slave reaches the master's current log end. @returns that offset */
async function caughtUp(master: Broker, slave: Broker): Promise<number> {
  const { maxOffset } = await master.api.log();
  while ((await slave.api.log()).maxOffset < maxOffset) await delay(25);
  return maxOffset;
}

function send(program: string, broker: Broker, topic: string, more: readonly string[]): Promise<LoadReport> {
  const peer = ["--addr", broker.address, "--pid", `${broker.child.pid}`, "--topic", topic, "--queues", "8"];
  return runLoad(program, ["send", ...peer, ...more]);
}

/** The results for one role under one load. */
interface Row {
  readonly peer: string;
  readonly role: Role;
  readonly load: string;
  readonly rate: number;
  readonly p50Us: number;
  readonly p99Us: number;
  readonly masterUs: number;
  readonly slaveUs: number;
  readonly errors: number;
}

/** Measures sends to a master with one slave, one row per load. */
async function measureRole(
  world: World,
  peer: string,
  program: string,
  role: Role,
  seconds: number,
): Promise<Row[]> {
  const name = role.toLowerCase();
  const master = await world.startBroker(name, role, `${name}-master`);
  const slave = await world.startBroker(name, "SLAVE", `${name}-slave`);
  // A SYNC_MASTER does not answer SEND_OK until its slave connects.
  const warm = ["--conns", "8", "--window", "64", "--size", "256"];
  for (let seconds = WARM_UP_S; seconds > 0; seconds -= 5) {
    await send(program, master, "Warm", [...warm, "--duration", "5"]);
    await caughtUp(master, slave);
  }
  const rows: Row[] = [];
  for (const { name: load, conns, window } of LOADS) {
    const before = processCpuSeconds(slave.child.pid);
    const shape = ["--conns", `${conns}`, "--window", `${window}`, "--size", "256"];
    const topic = `Load${conns}x${window}`;
    const report = await send(program, master, topic, [...shape, "--duration", `${seconds}`]);
    await caughtUp(master, slave);
    const { acked, throughput, latency } = report.send!;
    rows.push({
      peer,
      role,
      load,
      rate: throughput.msgs_per_s,
      errors: report.error_count,
      p50Us: latency?.p50_us ?? NaN,
      p99Us: latency?.p99_us ?? NaN,
      masterUs: report.cost.target?.cpu_us_per_msg ?? NaN,
      slaveUs: (processCpuSeconds(slave.child.pid) - before) * 1e6 / acked,
    });
  }
  await world.stop(slave.child);
  await world.stop(master.child);
  return rows;
}

function lineOfRow({ peer, role, load, rate, p50Us, p99Us, masterUs, slaveUs, errors }: Row): string {
  const latency = `${micros(p50Us)} · ${micros(p99Us)}`;
  const cells = [
    peer,
    role,
    load,
    Math.round(rate),
    latency,
    masterUs.toFixed(1),
    slaveUs.toFixed(1),
    errors,
  ];
  return `| ${cells.join(" | ")} |`;
}

/** Ratios for each load: SYNC_MASTER to ASYNC_MASTER, and rmq to Apache. */
function comparisons(rows: readonly Row[]): string[] {
  const lines: string[] = [];
  const find = (peer: string, role: Role, load: string) =>
    rows.find((row) => row.peer.startsWith(peer) && row.role === role && row.load === load);
  for (const { name: load } of LOADS) {
    for (const peer of ["rmq", "Apache"]) {
      const [sync, async] = [find(peer, "SYNC_MASTER", load), find(peer, "ASYNC_MASTER", load)];
      if (sync === undefined || async === undefined) continue;
      lines.push(
        `${load}: SYNC_MASTER of ${peer} reaches ${(sync.rate / async.rate).toFixed(2)} of its ASYNC_MASTER`,
      );
    }
    const [rmq, apache] = [find("rmq", "SYNC_MASTER", load), find("Apache", "SYNC_MASTER", load)];
    if (rmq === undefined || apache === undefined) continue;
    lines.push(
      `${load}, SYNC_MASTER, rmq against Apache: ${
        (rmq.rate / apache.rate).toFixed(1)
      } × the messages, p50 ` +
        `${(rmq.p50Us / apache.p50Us).toFixed(2)} ×, processor time 1/${
          (apache.masterUs / rmq.masterUs).toFixed(1)
        } ` +
        `on the master and 1/${(apache.slaveUs / rmq.slaveUs).toFixed(1)} on the slave`,
    );
  }
  return lines;
}

/** The disk's write rate in MB/s, using 64 KiB blocks as a slave does. */
function plainWriteRate(directory: string, megabytes: number): number {
  const file = join(directory, "plain-write");
  const block = new Uint8Array(1 << 16).fill(1);
  const descriptor = openSync(file, "w");
  const startMs = performance.now();
  const count = Math.ceil(megabytes * 1e6 / block.length);
  for (let index = 0; index < count; index++) writeSync(descriptor, block);
  fdatasyncSync(descriptor);
  const rate = count * block.length / 1000 / (performance.now() - startMs);
  closeSync(descriptor);
  rmSync(file);
  return rate;
}

/** Measures an empty slave's catch-up, first without producers and then with them. */
async function measureCatchUp(world: World, program: string, megabytes: number): Promise<string[]> {
  const master = await world.startBroker("catch-up", "ASYNC_MASTER", "catch-up-master");
  const lines: string[] = [];
  for (const bodyBytes of [1024, 4096]) {
    const count = Math.round(megabytes * 1e6 / 2 / bodyBytes);
    const shape = ["--conns", "8", "--window", "64", "--size", `${bodyBytes}`, "--count", `${count}`];
    await send(program, master, `Fill${bodyBytes}`, shape);
  }
  const run = async (store: string, load: Promise<LoadReport> | undefined) => {
    const slave = await world.startBroker("catch-up", "SLAVE", store);
    while ((await slave.api.log()).maxOffset === 0) await delay(1);
    const startMs = performance.now();
    const bytes = await caughtUp(master, slave);
    const rate = bytes / 1000 / (performance.now() - startMs);
    const report = await load;
    await world.stop(slave.child);
    rmSync(slave.store, { recursive: true, force: true });
    return { rate, latency: report?.send?.latency };
  };
  const paced = () =>
    send(program, master, "Beside", [
      "--conns",
      "8",
      "--window",
      "64",
      "--rate",
      "20000",
      "--duration",
      "10",
    ]);
  const alone = await paced();
  lines.push(`a slave catches up with ${Math.round((await run("catch-up-1", undefined)).rate)} MB/s`);
  const beside = await run("catch-up-2", paced());
  lines.push(
    `… with ${Math.round(beside.rate)} MB/s beside 20,000 messages a second, whose p99 is ` +
      `${micros(beside.latency?.p99_us)} (without a slave: ${micros(alone.send?.latency?.p99_us)})`,
  );
  await world.stop(master.child);
  return lines;
}

async function main(): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      peers: { type: "string", default: "rmq,apache" },
      seconds: { type: "string", default: "5" },
      megabytes: { type: "string", default: "2000" },
      executable: { type: "string" },
      directory: { type: "string", default: join(root, "dist") },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP);
  if (options.executable === undefined && options.peers.includes("rmq")) {
    await runToEnd(process.execPath, [...RUN_ARGS, "build.ts"], { name: "build", cwd: root });
  }
  mkdirSync(options.directory, { recursive: true });
  const directory = mkdtempSync(join(options.directory, "bench-"));
  const facts = [...machineFacts(directory), `Load average before the run ${loadAverage().toFixed(2)}`];
  const peers: Peer[] = [];
  for (const name of options.peers.split(",")) {
    if (name === "rmq") peers.push(rmqPeer(resolve(options.executable ?? join(root, "dist", "rmq"))));
    else if (name === "apache") {
      const missing = await apacheMissing(APACHE_VERSION);
      if (missing !== undefined) throw new Error(`no Apache RocketMQ to compare with: ${missing}`);
      peers.push(apachePeer());
    } else throw new Error(`unknown peer ${name}; use rmq or apache`);
  }
  const worlds: World[] = [];
  try {
    const program = await generator();
    const rows: Row[] = [];
    const lines: string[] = [];
    for (const peer of peers) {
      const own = join(directory, peer.name.split(" ")[0]);
      mkdirSync(own);
      const world = new World(peer, own);
      worlds.push(world);
      await world.startNameServer();
      for (const role of ["ASYNC_MASTER", "SYNC_MASTER"] as const) {
        rows.push(...await measureRole(world, peer.name, program, role, Number(options.seconds)));
      }
      if (peer.name === "rmq") {
        const megabytes = Number(options.megabytes);
        lines.push(
          `the disk takes ${Math.round(plainWriteRate(own, megabytes))} MB/s from a program that only writes`,
        );
        lines.push(...await measureCatchUp(world, program, megabytes));
      }
      await world.stopAll();
      rmSync(own, { recursive: true, force: true });
    }
    console.log([
      ...facts.map((line) => `- ${line}`),
      "",
      "| peer | role | load, 256 B | msgs/s | p50 · p99 | µs CPU/msg master | µs CPU/msg slave | errors |",
      "| :-- | :-- | :-- | --: | --: | --: | --: | --: |",
      ...rows.map(lineOfRow),
      "",
      ...[...comparisons(rows), ...lines].map((line) => `- ${line}`),
    ].join("\n"));
  } finally {
    for (const world of worlds) await world.stopAll();
    rmSync(directory, { recursive: true, force: true });
  }
}

await main();
// Deno may wait for the pipes of processes that have ended.
process.exit();
