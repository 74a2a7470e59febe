// SPDX-License-Identifier: Apache-2.0
/** Runs one plan: sets the cluster up, takes the steps, lets all faults heal, and asks the model. */
import process from "node:process";
import { crc32 } from "node:zlib";
import { configure, type LogRecord } from "@logtape/logtape";
import { onBrokenInvariant } from "../../../../src/base/invariant.ts";
import { clientConnections } from "../../../../src/base/os/descriptors.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import type { Violation } from "./model.ts";
import { LOG_HAS_EXPIRED, resynchronize } from "./features/days_away.ts";
import type { Plan } from "./plan.ts";
import { Producers, TOPIC } from "./producers.ts";
import { sleep } from "./runtime/process.ts";
import { Scheduler } from "./runtime/scheduler.ts";
import { World } from "./world.ts";

/** Covers the slowest retry, the longest wait for an absent master, and the refresh of routes. */
const PROGRESS_MS = 200_000;
const MAX_PHASE_MS = 600_000;

export interface Result {
  readonly violation: Violation | undefined;
  readonly story: readonly string[];
  readonly counts: Readonly<Record<string, number>>;
  /** Equal for two runs in which the same things happened at the same times. */
  readonly digest: number;
}

let current: World | undefined;

/** Makes uncaught errors violations. @param showsLogs adds the logs of all processes to the story */
export async function watchErrors(showsLogs: boolean): Promise<void> {
  process.on("unhandledRejection", (error) => {
    if (Scheduler.running === undefined) throw error;
    current!.onError(Scheduler.running, error);
  });
  onBrokenInvariant((error) => current!.onError(Scheduler.running!, error));
  const sink = ({ message, properties: { error } }: LogRecord) => {
    const { running } = Scheduler;
    if (running === undefined || running.isDead) return;
    const text = message.join("");
    if (showsLogs) current!.tell(`    ${running.name}: ${text}`);
    if (LOG_HAS_EXPIRED.test(text)) resynchronize(current!, running.name);
    if (error instanceof Error && /^(Type|Range|Reference)Error$/.test(error.name)) {
      current!.onError(running, error);
    }
  };
  await configure({
    sinks: { sink },
    loggers: [
      { category: "rmq", sinks: ["sink"], lowestLevel: showsLogs ? "info" : "warning" },
      { category: ["logtape", "meta"], sinks: [] },
    ],
  });
}

export async function runPlan({ seed, features, steps }: Plan): Promise<Result> {
  const world = current = new World(seed, features);
  const { model, scheduler } = world;
  const isBroken = () => model.violation !== undefined;
  const finishPending = async () => {
    await scheduler.run(MAX_PHASE_MS, () => isBroken() || world.pending.size === 0);
    for (const { name } of world.pending) model.fail("stuck", `${name} never ends`);
  };
  const operate = (task: () => Promise<void>) => {
    world.work(world.operator.process, task);
    return finishPending();
  };

  world.servers.start();
  await operate(() => setUp(world));
  for (const { feature, seed, pauseMs } of steps) {
    if (isBroken()) break;
    feature.act!(world, new SeededRandom(seed));
    await scheduler.run(pauseMs, isBroken);
  }
  await finishPending();
  world.isHealing = true;
  if (!isBroken()) world.tell("all faults have healed, and handlers succeed");
  const producers = world.the(Producers);
  for (const set of world.servers.sets) world.work(producers.process, () => sendUntilStored(world, set));
  await finishPending();
  await operate(() => settle(world));
  for (const { name, audit } of features) {
    if (audit !== undefined) await operate(() => audit(world, world.randomFor(`audit of ${name}`)));
  }

  const { eventCount: events, elapsedMs } = scheduler;
  const result = {
    violation: model.violation,
    story: [...world.story],
    counts: { ...model.counts, events, seconds: Math.round(elapsedMs / 1000) },
    digest: crc32([events, elapsedMs, ...model.history].join()),
  };
  await end(world);
  return result;
}

async function setUp(world: World): Promise<void> {
  for (const feature of world.features) await feature.setUp?.(world, world.randomFor(feature.name));
}

async function sendUntilStored(world: World, brokerName: string): Promise<void> {
  const { model, scheduler } = world;
  const endMs = scheduler.elapsedMs + PROGRESS_MS;
  while (!await world.the(Producers).attempt(model.sent({ topic: TOPIC }), { brokerName })) {
    if (scheduler.elapsedMs > endMs) return model.fail("stuck", `${brokerName} acknowledges no send`);
    await sleep(3000);
  }
}

/** Waits until nothing is owed. The dead letters are listed first, because a resend takes some off the list. */
async function settle(world: World): Promise<void> {
  const { model, scheduler, groups } = world;
  const endMs = scheduler.elapsedMs + PROGRESS_MS;
  for (let pauseMs = 1000; scheduler.elapsedMs < endMs; pauseMs = Math.min(2 * pauseMs, 16_000)) {
    await sleep(pauseMs);
    const listed = await Promise.all(groups.map((group) => group.listDeadLetters()));
    if (listed.every(Boolean) && model.isSettled) break;
  }
  model.judge();
}

/** Releases what the processes have counted in modules that the next run shares. */
async function end(world: World): Promise<void> {
  for (const one of world.processes) {
    one.onDeath = () => {};
    one.kill();
  }
  await world.scheduler.run(0, () => false);
  clientConnections.ports.clear();
}
