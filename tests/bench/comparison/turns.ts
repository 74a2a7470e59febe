// SPDX-License-Identifier: Apache-2.0
/** Warms servers up under one load, and then measures them in turns: a host's speed changes by the minute. */
import { setTimeout as delay } from "node:timers/promises";
import { count, median } from "../figures.ts";
import { comesToRest, processCpuSeconds, timeOfOthers } from "../machine.ts";
import { syncDisk } from "../session.ts";
import type { Figures, Row, ServerName, WarmUp } from "./results.ts";
import type { Site } from "./site.ts";
import { warmUntilSteady } from "./steady.ts";

export interface Plan {
  readonly rounds: number;
  readonly roundSeconds: number;
  readonly windowSeconds: number;
  readonly latencySeconds: number;
  /** Messages in a backlog that was sent in batches. */
  readonly backlogCount: number;
}

/** What a part works with. */
export interface Context {
  readonly site: Site;
  readonly plan: Plan;
  /** The load generator's executable. */
  readonly generator: string;
  /** How long the next warm-up may take, given that it is worth at most `seconds`. */
  allowance(seconds: number): number;
  note(text: string): void;
}

export interface Sample extends Figures {
  readonly messageCount: number;
  readonly messagesPerSecond: number;
  /** Errors and failed checks. */
  readonly troubles?: readonly string[];
}

/** A server with the generator for its protocol. */
export interface Contender {
  readonly name: ServerName;
  readonly pid: number;
  /** All processes of a cluster, whose CPU time is summed. */
  readonly pids?: readonly number[] | undefined;
  run(seconds: number): Promise<Sample>;
  /** How long after a load its deferred work can begin, if later than the next flush. */
  readonly deferredMs?: number;
}

/** For each process: the compilers of a cluster share the cores with each other and with the load. */
const MAX_WARM_UP_SECONDS = { rmq: 40, Apache: 150, NATS: 12, Kafka: 120, floor: 8 };
/** With the time that a server must rest, this covers the flush interval of both brokers. */
const DEFERRED_MS = 250;
const MAX_DEFERRED_MS = 8000;
/** Kernel work for the benchmark, such as writeback, counts as the work of others too. */
const BUSY_SHARE = 0.25;

export async function warmUp(context: Context, { name, pid, pids = [pid], run }: Contender): Promise<WarmUp> {
  await context.site.wake(pid);
  const runWindow = async () => (await run(context.plan.windowSeconds)).messagesPerSecond;
  const maxSeconds = context.allowance(MAX_WARM_UP_SECONDS[name] * pids.length);
  const warmUp = await warmUntilSteady(pids, runWindow, maxSeconds);
  const state = warmUp.isSteady ? "steady" : "NOT steady";
  console.log(
    `  ${name} ${state} after ${warmUp.seconds.toFixed(0)} s: ${warmUp.rates.map(count).join(" ")}`,
  );
  // Deferred work of the warm-up must not be left for a measured round.
  await comesToRest(pids, MAX_DEFERRED_MS);
  return warmUp;
}

/** The server's CPU time is counted until it rests again. */
export async function measure(context: Context, contender: Contender, seconds: number): Promise<Figures> {
  const { name, pid, pids = [pid], deferredMs = DEFERRED_MS } = contender;
  syncDisk();
  await context.site.wake(pid);
  const machine = timeOfOthers(pids).now;
  const cpuSeconds = processCpuSeconds(pids);
  const { messageCount, troubles = [], ...figures } = await contender.run(seconds);
  // Kafka's client is a JVM that stays, so its time can't be told from that of others.
  if (name !== "Kafka" && timeOfOthers(pids, machine).share > BUSY_SHARE) {
    context.note("In some rounds the host or other processes took over a quarter of the cores.");
  }
  await delay(deferredMs);
  if (!await comesToRest(pids, MAX_DEFERRED_MS)) context.note(`${name} deferred work that is not counted.`);
  if (messageCount === 0) throw new Error(`${name} handled no message: ${troubles.join("; ")}`);
  if (troubles.length > 0) console.log(`  ${name}: ${troubles.join("; ")}`);
  if (troubles.length > 0) context.note(`${name} failed some requests or checks.`);
  const cpuMicrosPerMessage = (processCpuSeconds(pids) - cpuSeconds) * 1e6 / messageCount;
  console.log(`  ${name} ${count(figures.messagesPerSecond)} msgs/s, ${cpuMicrosPerMessage.toFixed(2)} µs`);
  return { ...figures, cpuMicrosPerMessage };
}

export async function compare(context: Context, contenders: readonly Contender[]): Promise<Row> {
  const sides = [];
  for (const contender of contenders) {
    sides.push({ contender, warmUp: await warmUp(context, contender), rounds: [] as Figures[] });
  }
  for (let round = 0; round < context.plan.rounds; round++) {
    for (const { contender, rounds } of round % 2 === 0 ? sides : sides.toReversed()) {
      rounds.push(await measure(context, contender, context.plan.roundSeconds));
    }
  }
  return Object.fromEntries(
    sides.map(({ contender, warmUp, rounds }) => [contender.name, { ...median(rounds), warmUp, rounds }]),
  );
}
