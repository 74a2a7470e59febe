// SPDX-License-Identifier: Apache-2.0
/** Builds and runs the native load generator, and reads its reports. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { Child, runToEnd } from "../harness/processes/child.ts";
import type { Workload } from "./workloads.ts";

/** The parts of the generator's JSON report that are used here. */
export interface LoadReport {
  readonly command: string;
  readonly succeeded: boolean;
  /** Whether all its checks passed: nothing lost, corrupt, duplicated or misplaced. */
  readonly sound: boolean;
  readonly send?: {
    readonly throughput: Throughput;
    readonly latency: Latency | null;
    /** How late the generator itself was at a given rate, which is part of the latency. */
    readonly lag: Latency | null;
    readonly acked: number;
  };
  readonly receive?: {
    readonly throughput: Throughput;
    readonly end_to_end: Latency | null;
    readonly checks: Record<string, number>;
  };
  readonly verify?: {
    readonly by_status: Record<string, { acked: number; present: number; missing: number; wrong: number }>;
    readonly dense: boolean;
    readonly examples: readonly string[];
  };
  readonly error_count: number;
  readonly errors: Record<"by_code" | "other", Record<string, { count: number; first_remark: string }>>;
  readonly cost: { readonly target: { readonly cpu_us_per_msg: number | null } | null };
}

export interface Throughput {
  readonly messages: number;
  readonly seconds: number;
  readonly msgs_per_s: number;
}

export interface Latency {
  readonly p50_us: number;
  readonly p99_us: number;
}

const source = fileURLToPath(new URL("load", import.meta.url));

/**
 * The generator's executable: `RMQ_LOAD` if set, otherwise the result of an incremental cargo build.
 */
export async function generator(): Promise<string> {
  if (process.env.RMQ_LOAD) return process.env.RMQ_LOAD;
  const target = process.env.CARGO_TARGET_DIR ?? join(source, "target");
  await runToEnd("cargo", ["build", "--release", "--quiet", "--target-dir", target], {
    name: "cargo",
    cwd: source,
  });
  return join(target, "release", "rmq-load");
}

/** Runs the generator. Exit status 3 means a failed check, which the report describes. */
export async function runLoad(program: string, args: readonly string[]): Promise<LoadReport> {
  const child = spawn(program, [...args, "--json"], { stdio: ["ignore", "pipe", "inherit"] });
  const [output] = await Promise.all([text(child.stdout), once(child, "close")]);
  if (output === "") throw new Error(`rmq-load ${args.join(" ")}: no report, exit status ${child.exitCode}`);
  return JSON.parse(output);
}

/** The errors and failed checks of a run, in words. */
export function troublesOf(report: LoadReport): string[] {
  const troubles: string[] = [];
  for (const [code, { count, first_remark }] of Object.entries(report.errors.by_code)) {
    troubles.push(`${count} answers with code ${code} (${first_remark.slice(0, 80)})`);
  }
  for (const [kind, { count, first_remark }] of Object.entries(report.errors.other)) {
    troubles.push(`${count} × ${kind} (${first_remark.slice(0, 80)})`);
  }
  for (const [check, count] of Object.entries(report.receive?.checks ?? {})) {
    if (count > 0 && check !== "own" && check !== "foreign" && check !== "bytes") {
      troubles.push(`${count} ${check}`);
    }
  }
  if (!report.succeeded) troubles.push("nothing succeeded");
  else if (!report.sound) troubles.push("a check failed");
  return troubles;
}

export interface Target {
  readonly address: string;
  readonly pid: number;
}

/** Warm-up on the measured connections, so that both runtimes can compile the workload's code. */
const WARM_UP_S = 4;
/** Backlog size in messages per measured second. */
const BACKLOG_PER_SECOND = 150_000;
const BATCHED_BACKLOG_PER_SECOND = 500_000;
export const QUEUES = 8;

/** Runs one workload on a new `topic`. The last report is the measurement; an earlier one is the setup. */
export async function runWorkload(
  program: string,
  workload: Workload,
  target: Target,
  topic: string,
  seconds: number,
  leadInSeconds = WARM_UP_S,
): Promise<LoadReport[]> {
  const peer = aim(target, topic);
  const load = shape(workload);
  const time = ["--warmup", `${leadInSeconds}`, "--duration", `${seconds}`];
  switch (workload.kind) {
    case "send":
      return [await runLoad(program, ["send", ...peer, ...load, ...time])];
    case "e2e":
      return [await runLoad(program, ["e2e", ...peer, ...load, ...time])];
    case "consume": {
      const filled = await fillBacklog(program, workload, target, topic, seconds);
      if (!filled.succeeded) return [filled];
      return [filled, await readBacklog(program, workload, target, topic)];
    }
    case "client":
      throw new Error("this workload needs the TypeScript client, not the generator");
  }
}

/** Sends what `readBacklog` reads. */
export function fillBacklog(
  program: string,
  { bodyBytes, batch }: Workload,
  target: Target,
  topic: string,
  seconds: number,
): Promise<LoadReport> {
  const fill = [
    "--conns",
    "8",
    "--window",
    batch > 1 ? "4" : "64",
    "--size",
    `${bodyBytes}`,
    "--batch",
    `${batch}`,
  ];
  const count = [
    "--count",
    `${Math.round(seconds * (batch > 1 ? BATCHED_BACKLOG_PER_SECOND : BACKLOG_PER_SECOND))}`,
  ];
  return runLoad(program, ["send", ...aim(target, topic), ...fill, ...count]);
}

export function readBacklog(
  program: string,
  { connections, pullBatch = 32 }: Workload,
  target: Target,
  topic: string,
): Promise<LoadReport> {
  const read = ["--conns", `${connections}`, "--batch-size", `${pullBatch}`, "--until-idle", "1"];
  return runLoad(program, ["consume", ...aim(target, topic), ...read]);
}

/** The generator's maximum rate for a workload, in messages per second, if the server stores nothing. */
export async function generatorLimit(program: string, workload: Workload, seconds: number): Promise<number> {
  await using sink = await startStandIn(program, "sink");
  const target = ["--addr", sink.address, "--topic", "sink", "--queues", `${QUEUES}`, "--no-create"];
  const report = await runLoad(program, ["send", ...target, ...shape(workload), "--duration", `${seconds}`]);
  return report.send!.throughput.msgs_per_s;
}

/** Starts one of the generator's stand-ins for a broker. */
export async function startStandIn(
  program: string,
  command: "sink" | "floor",
  ...args: string[]
): Promise<Target & AsyncDisposable> {
  const child = new Child(program, [command, "--listen", "127.0.0.1:0", ...args], { name: command });
  const address = (await child.waitForLine(/^listening at /)).split(" ").at(-1)!;
  return { address, pid: child.pid, [Symbol.asyncDispose]: async () => void await child.kill() };
}

export function aim({ address, pid }: Target, topic: string): string[] {
  return ["--addr", address, "--pid", `${pid}`, "--topic", topic, "--queues", `${QUEUES}`];
}

export function shape(
  { connections, window, bodyBytes, batch, wholeBatches, rate, properties = {} }: Workload,
): string[] {
  return [
    ...["--conns", `${connections}`, "--window", `${window}`],
    ...["--size", `${bodyBytes}`, "--batch", `${batch}`],
    ...(wholeBatches ? ["--whole-batches"] : []),
    ...(rate === undefined ? [] : ["--rate", `${rate}`]),
    ...Object.entries(properties).flatMap(([name, value]) => ["--property", `${name}=${value}`]),
  ];
}
