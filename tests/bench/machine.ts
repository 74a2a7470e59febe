// SPDX-License-Identifier: Apache-2.0
/** Facts about this machine and its processes, read from /proc (Linux only, as the generator is). */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, statfsSync } from "node:fs";
import { availableParallelism, cpus, release, totalmem } from "node:os";
import { basename } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

export interface ProcessMemory {
  /** Everything resident, mapped files included. */
  readonly residentBytes: number;
  /** Anonymous memory: heaps and buffers. */
  readonly anonymousBytes: number;
  /** Peak resident memory. */
  readonly peakResidentBytes: number;
}

export function processMemory(pid: number): ProcessMemory {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  const bytes = (name: string) =>
    Number(new RegExp(`^${name}:\\s+(\\d+) kB`, "m").exec(status)?.[1] ?? 0) * 1024;
  return {
    residentBytes: bytes("VmRSS"),
    anonymousBytes: bytes("RssAnon"),
    peakResidentBytes: bytes("VmHWM"),
  };
}

/** One process, or those of a cluster. */
type Pids = number | readonly number[];

/** User plus system time that the processes have used. */
export function processCpuSeconds(pids: Pids): number {
  return [pids].flat().map(processTimes).reduce((sum, [user, system]) => sum + user + system, 0);
}

/** A process rests when it uses less than `REST_SHARE` of a core for this long. */
const REST_MS = 300;
const REST_SHARE = 0.1;

/** Waits until a server has done its deferred work. @returns false if it is still busy after `maxMs` */
export async function comesToRest(pids: Pids, maxMs: number): Promise<boolean> {
  const all = [pids].flat();
  for (let waitedMs = 0; waitedMs < maxMs; waitedMs += REST_MS) {
    const before = all.map(processCpuSeconds);
    await delay(REST_MS);
    const usedMs = all.map((pid, index) => (processCpuSeconds(pid) - before[index]) * 1000);
    if (Math.max(...usedMs) < REST_MS * REST_SHARE) return true;
  }
  return false;
}

/** The names of the compiler threads of a JVM and of Bun. */
const COMPILER_THREAD = /^(C[12] Compiler|JITWorker)/;

/** The CPU time of each compiler thread of the processes, in seconds by thread. */
export function compilerSeconds(pids: readonly number[]): Map<string, number> {
  const seconds = new Map<string, number>();
  const threads = pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((id) => `${pid}/task/${id}`));
  for (const thread of threads) {
    try {
      if (!COMPILER_THREAD.test(readFileSync(`/proc/${thread}/comm`, "utf8"))) continue;
      const [user, system] = processTimes(thread);
      seconds.set(thread, user + system);
    } catch {
      // The thread has ended.
    }
  }
  return seconds;
}

/** User and system time of a process, and of its children that have ended, in seconds. */
function processTimes(pid: number | string): number[] {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  // The command's name may hold spaces; utime, stime, cutime and cstime are the fields 14 to 17.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return fields.slice(11, 15).map((ticks) => Number(ticks) / TICKS_PER_SECOND);
}

/**
 * Measures noise: CPU time used since `since` by processes other than `pids`, this process and its children
 * (the generator), as a share of all cores.
 */
export function timeOfOthers(pids: Pids, since?: MachineTimes): { share: number; now: MachineTimes } {
  // user nice system idle iowait irq softirq steal; guests' time is in user already.
  const line = readFileSync("/proc/stat", "utf8").split("\n")[0];
  const ticks = line.trim().split(/\s+/).slice(1, 9).map(Number);
  const all = ticks.reduce((sum, part) => sum + part, 0) / TICKS_PER_SECOND;
  const idle = (ticks[3] + ticks[4]) / TICKS_PER_SECOND;
  const ours = processCpuSeconds(pids) + processTimes(process.pid).reduce((sum, part) => sum + part, 0);
  const now = { all, others: all - idle - ours };
  if (since === undefined || now.all === since.all) return { share: 0, now };
  return { share: Math.max(0, (now.others - since.others) / (now.all - since.all)), now };
}

export interface MachineTimes {
  readonly all: number;
  readonly others: number;
}

/** USER_HZ, which is 100 on every Linux platform that Deno and Bun run on. */
const TICKS_PER_SECOND = 100;

/** Describes the machine and the disk that holds `directory`. */
export function machineFacts(directory: string): string[] {
  const memory = (totalmem() / 2 ** 30).toFixed(0);
  return [
    `${new Date().toISOString().slice(0, 10)}, ${availableParallelism()} cores (${
      cpus()[0].model
    }), ${memory} GiB`,
    `Linux ${release()}, stores on ${disk(directory)}`,
  ];
}

function disk(directory: string): string {
  const line = lineOf("df", ["--output=source,fstype", directory], -1);
  const [source, type] = line.split(/\s+/);
  const { bsize, blocks } = statfsSync(directory);
  const kind = rotational(source);
  return `${type} (${source}, ${(bsize * blocks / 1e9).toFixed(0)} GB${
    kind === undefined ? "" : `, ${kind}`
  })`;
}

function rotational(device: string): string | undefined {
  try {
    const flag = readFileSync(`/sys/class/block/${basename(device)}/queue/rotational`, "utf8").trim();
    return flag === "1" ? "rotating or unknown to the guest" : "not rotating";
  } catch {
    return undefined; // a partition or no block device
  }
}

/** One line of a program's output. A negative `index` counts from the end. */
export function lineOf(program: string, args: readonly string[], index = 0): string {
  const output = execFileSync(program, args, { encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] });
  return output.trim().split("\n").at(index) ?? "";
}

/** The one-minute load average. Results from a busy machine are unreliable. */
export function loadAverage(): number {
  return Number(readFileSync("/proc/loadavg", "utf8").split(" ")[0]);
}

if (process.platform !== "linux") throw new Error("the benchmark needs Linux: it reads /proc");
