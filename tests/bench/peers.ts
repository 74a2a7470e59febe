// SPDX-License-Identifier: Apache-2.0
/** The brokers that are compared, each started on an empty store with the same configuration file. */
import { mkdir, writeFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { apacheMissing, startJava } from "../harness/processes/apache.ts";
import { Child, runToEnd } from "../harness/processes/child.ts";
import { freeBrokerPort } from "../harness/processes/ports.ts";
import { LoopDelayMeter } from "./loop_delay.ts";
import { lineOf } from "./machine.ts";
import type { FlushMode } from "./workloads.ts";
import { RUN_ARGS } from "../harness/runtime.ts";

export interface Peer {
  readonly name: string;
  /** The exact version, for the report. */
  readonly version: string;
  /** Bytes at the end of the log that stay in the page cache after startup. */
  readonly warmBytes: number;
  /** Starts the broker in a new or used directory. Resolves once it answers requests. */
  start(directory: string, flush: FlushMode, keys?: Record<string, string>): Promise<RunningPeer>;
  /** Starts several brokers in one process, if supported. The first address identifies the process. */
  startSeveral?(directory: string, count: number): Promise<RunningPeer & { readonly addresses: string[] }>;
}

export interface RunningPeer {
  readonly address: string;
  readonly pid: number;
  /** From starting the process to its first answer. */
  readonly startMs: number;
  /** Measures event loop delay, if the server has an event loop. */
  readonly loopDelay?: LoopDelayMeter;
  stop(): Promise<void>;
  /** Quicker than `stop`, for a store that is not used again. */
  kill(): Promise<void>;
}

export const APACHE_VERSION = "5.5.0";

/** Rebuilds the executable, so that a stale build is never measured. */
export async function rmqPeer(root: string, executable: string | undefined): Promise<Peer> {
  if (executable === undefined) {
    await runToEnd(process.execPath, [...RUN_ARGS, "build.ts"], { name: "build", cwd: root });
  }
  const program = executable === undefined ? join(root, "dist", "rmq") : resolve(executable);
  const commit = lineOf("git", ["-C", root, "describe", "--always", "--dirty"]);
  return {
    name: "rmq",
    version: `rmq ${commit}${executable === undefined ? "" : ` (${executable})`}`,
    warmBytes: 0,
    async start(directory, flush, keys = {}) {
      const { file, port } = await writeBrokerFile(directory, "bench", flush, keys);
      const meter = new LoopDelayMeter(join(directory, "loop_delay.json"));
      const options = { name: "rmq", cwd: directory, env: meter.environment };
      const spawn = () => new Child(program, ["broker", "-c", file], options);
      const running = await started(spawn, port, /^exit code 0$/);
      meter.pid = running.pid;
      return { ...running, loopDelay: meter };
    },
    async startSeveral(directory, count) {
      const brokers: { file: string; port: number }[] = [];
      for (let index = 0; index < count; index++) {
        brokers.push(await writeBrokerFile(join(directory, `${index}`), `bench-${index}`, "ASYNC_FLUSH"));
      }
      const args = ["broker", ...brokers.flatMap(({ file }) => ["-c", file])];
      const ports = brokers.map(({ port }) => port);
      const spawn = () => new Child(program, args, { name: "rmq", cwd: directory });
      const running = await started(spawn, ports, /^exit code 0$/);
      return { ...running, addresses: ports.map((port) => `127.0.0.1:${port}`) };
    },
  };
}

/** Apache's broker with its own defaults and a fixed heap of 4 GB; it serves without a name server. */
export async function apachePeer(): Promise<Peer> {
  const missing = await apacheMissing(APACHE_VERSION);
  if (missing !== undefined) throw new Error(`no Apache RocketMQ to compare with: ${missing}`);
  return {
    name: "Apache",
    version: `Apache RocketMQ ${APACHE_VERSION}, ${lineOf("java", ["--version"])}, heap 4 GB`,
    warmBytes: 3 * 2 ** 30, // mapped, and walked whenever it starts: the last three files
    async start(directory, flush, keys = {}) {
      const { file, port } = await writeBrokerFile(directory, "bench", flush, keys);
      const home = join(directory, "home");
      const spawn = () =>
        startJava(APACHE_VERSION, "org.apache.rocketmq.broker.BrokerStartup", ["-c", file], {
          name: "apache",
          home,
          jvm: ["-Xms4g", "-Xmx4g"],
          systemProperties: Object.fromEntries(
            Object.entries(keys).filter(([key]) => key.startsWith("tls.")),
          ),
        });
      return await started(spawn, port, /^exit code 143$/); // a JVM's orderly end
    },
  };
}

/** Sets only the keys needed to run side by side on one machine; the rest keep their defaults. */
export async function writeBrokerFile(
  directory: string,
  brokerName: string,
  flush: FlushMode,
  keys: Record<string, string> = {},
): Promise<{ file: string; port: number }> {
  const store = join(directory, "store");
  await mkdir(store, { recursive: true });
  const port = await freeBrokerPort();
  const settings = {
    brokerClusterName: "DefaultCluster",
    brokerName,
    brokerId: 0,
    bindAddress: "127.0.0.1",
    brokerIP1: "127.0.0.1",
    listenPort: port,
    storePathRootDir: store,
    storePathCommitLog: join(store, "commitlog"),
    flushDiskType: flush,
    enablePropertyFilter: true, // for client-read-sql
    maxTransferCountOnMessageInMemory: 512, // for backlog-batches; other workloads ask for 32
    ...keys,
  };
  const file = join(directory, "broker.conf");
  await writeFile(file, Object.entries(settings).map(([key, value]) => `${key}=${value}\n`).join(""));
  return { file, port };
}

/** Starts a process and waits for its first response. Stopping fails unless its exit matches `orderly`. */
async function started(
  spawn: () => Child | Promise<Child>,
  ports: number | readonly number[],
  orderly: RegExp,
): Promise<RunningPeer> {
  const all = [ports].flat();
  const begin = performance.now();
  const child = await spawn();
  try {
    while (!(await Promise.all(all.map(answers))).every(Boolean)) {
      if (!child.isRunning) throw new Error(`${child.name} ended (${await child.ended})\n${child.tail()}`);
      if (performance.now() - begin > START_TIMEOUT_MS) {
        throw new Error(`${child.name} does not answer\n${child.tail()}`);
      }
      await delay(READY_POLL_MS);
    }
  } catch (error) {
    await child.kill();
    throw error;
  }
  const startMs = performance.now() - begin;
  return {
    address: `127.0.0.1:${all[0]}`,
    pid: child.pid,
    startMs,
    kill: async () => void await child.kill(),
    async stop() {
      const end = await child.stop(STOP_TIMEOUT_MS);
      if (!orderly.test(end)) {
        throw new Error(`${child.name}: ${end}\n${child.tail()}`);
      }
    },
  };
}

const START_TIMEOUT_MS = 120_000;
const STOP_TIMEOUT_MS = 120_000;
/** The polling interval also limits the precision of the measured startup time. */
const READY_POLL_MS = 2;

/** Whether a broker answers a request (for its statistics) on this port. */
function answers(port: number): Promise<boolean> {
  const header = new TextEncoder().encode(`{"code":28,"flag":0,"language":"OTHER","opaque":1,"version":0}`);
  const frame = new Uint8Array(8 + header.length);
  const view = new DataView(frame.buffer);
  view.setUint32(0, 4 + header.length);
  view.setUint32(4, header.length);
  frame.set(header, 8);
  return new Promise((resolve) => {
    const socket = createConnection({ port, host: "127.0.0.1" });
    const end = (answered: boolean) => (socket.destroy(), resolve(answered));
    socket.setTimeout(5_000, () => end(false));
    socket.on("connect", () => socket.write(frame));
    socket.on("data", () => end(true));
    socket.on("error", () => end(false));
    socket.on("close", () => end(false));
  });
}
