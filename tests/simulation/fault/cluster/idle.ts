// SPDX-License-Identifier: Apache-2.0
/** Counts what the servers of a simulated cluster do in a minute without clients. */
import { PeriodicTasks } from "../../../../src/base/loop/periodic_tasks.ts";
import { REQUEST_NAMES } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { FEATURES } from "./features/all.ts";
import { type Process, running } from "./runtime/process.ts";
import { World } from "./world.ts";

const MINUTE_MS = 60_000;

export interface IdleCounts {
  /** The instants at which a timer fired. */
  readonly wakeUps: number;
  /** The requests that it served, by name. */
  readonly requests: Record<string, number>;
  /** How often it replaced a whole file. */
  readonly rewrites: number;
}

class Tally {
  readonly wakeUpsMs = new Set<number>();
  readonly requests: Record<string, number> = {};
  rewrites = 0;
}

/** @returns the counts of the second minute, by server */
export async function countIdleMinute(names: readonly string[]): Promise<Record<string, IdleCounts>> {
  const world = new World(1, FEATURES.filter(({ name }) => names.includes(name)));
  const tallies = new Map<Process, Tally>();
  const tally = () => tallies.get(running());
  world.servers.start();
  const servers = [...world.servers.others, ...world.servers.brokers].map(({ process }) => process!);
  for (const process of servers) {
    shareWakeUps(process, () => tally()?.wakeUpsMs.add(process.monotonicMs()));
  }
  const { handle } = Dispatch.prototype;
  Dispatch.prototype.handle = function (request) {
    const { requests = {} } = tally() ?? {};
    const name = REQUEST_NAMES.get(request.code) ?? request.code;
    requests[name] = (requests[name] ?? 0) + 1;
    handle.call(this, request);
  };
  const { replace } = MemoryFiles.prototype;
  MemoryFiles.prototype.replace = function (...values) {
    const counts = tally();
    if (counts !== undefined) counts.rewrites++;
    replace.apply(this, values);
  };

  await world.scheduler.run(MINUTE_MS, () => false);
  for (const process of servers) tallies.set(process, new Tally());
  await world.scheduler.run(MINUTE_MS, () => false);
  if (world.model.violation !== undefined) throw new Error(JSON.stringify(world.model.violation));
  return Object.fromEntries(
    Array.from(tallies, ([{ name }, { wakeUpsMs, requests, rewrites }]) => [
      name,
      { wakeUps: wakeUpsMs.size, requests, rewrites },
    ]),
  );
}

/** Gives a process the periodic tasks of the system clock, which share their wake-ups. */
function shareWakeUps(process: Process, onTimer: () => void): void {
  const after = process.after.bind(process);
  process.after = (delayMs, callback) =>
    after(delayMs, () => {
      onTimer();
      callback();
    });
  const tasks = new PeriodicTasks(process);
  process.every = (periodMs, callback) => tasks.every(periodMs, callback);
}
