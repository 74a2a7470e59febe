// SPDX-License-Identifier: Apache-2.0
/** Runs one plan: sets the cluster up, takes the steps, lets all faults heal, and asks the model. */
import process from "node:process";
import { crc32 } from "node:zlib";
import { configure, type LogRecord } from "@logtape/logtape";
import { onBrokenInvariant } from "../../../../src/base/invariant.ts";
import { clientConnections } from "../../../../src/base/os/descriptors.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import type { Violation } from "./model/model.ts";
import type { Plan } from "./plan.ts";
import { requireDeliveries, requireSends } from "./progress.ts";
import { Scheduler } from "./runtime/scheduler.ts";
import { World } from "./world.ts";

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
    if (showsLogs) current!.tell(`    ${running.name}: ${message.join("")}`);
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
  for (const { name, finish } of features) {
    if (finish === undefined) continue;
    await scheduler.run(MAX_PHASE_MS, () => isBroken() || !world.operator.isBusy);
    await operate(() => finish(world, world.randomFor(`finish of ${name}`)));
  }
  await finishPending();
  world.isHealing = true;
  if (!isBroken()) world.tell("all faults have healed, and handlers succeed");
  await operate(() => requireSends(world));
  await operate(() => requireDeliveries(world));
  model.judge();
  for (const { name, audit } of features) {
    if (audit !== undefined) await operate(() => audit(world, world.randomFor(`audit of ${name}`)));
  }

  const { eventCount: events, elapsedMs } = scheduler;
  const result = {
    violation: model.violation,
    story: [...world.story],
    counts: {
      ...model.counts,
      soleHolders: world.soleHolderCount,
      events,
      seconds: Math.round(elapsedMs / 1000),
    },
    digest: crc32([events, elapsedMs, ...model.history].join()),
  };
  await end(world);
  return result;
}

async function setUp(world: World): Promise<void> {
  for (const feature of world.features) await feature.setUp?.(world, world.randomFor(feature.name));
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
