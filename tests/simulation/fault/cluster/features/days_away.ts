// SPDX-License-Identifier: Apache-2.0
/** A group dies with messages in hand, and returns after all log files of that time have expired. */
import { type Feature, pick } from "../feature.ts";
import { Producers } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import { LOG_FILE_BYTES, LOG_RETENTION_HOURS } from "../servers.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";

const FILLER_BYTES = 7000;

export const daysAway: Feature = {
  name: "days away",
  chance: 0.2,
  needs: ANY_GROUP,
  setUp: (world) => world.operator.define("topic create filler --replace --yes --queues 1"),
  act(world, random) {
    world.operator.begin(async () => {
      const group = pick(random, world.groups);
      world.tell(`the members of ${group.name} are killed, and stay away`);
      group.kill();
      await sleep(random.between(1, 25_000));
      await fillLogFiles(world);
      world.tell("two days pass");
      const remembers = world.model.emptiesDedupWindow();
      world.scheduler.jumpedMs += 2 * LOG_RETENTION_HOURS * 3_600_000;
      remembers();
      await sleep(10_000);
      group.start();
    });
  },
};

/** The file that is being written never expires. */
function fillLogFiles(world: World): Promise<unknown> {
  const producers = world.the(Producers);
  const body = new Uint8Array(FILLER_BYTES);
  world.work(producers.process, () => {
    const count = Math.ceil(LOG_FILE_BYTES / FILLER_BYTES);
    const sets = world.servers.sets.flatMap((set) => Array<string>(count).fill(set));
    return Promise.allSettled(
      sets.map((brokerName) => producers.producer.send({ topic: "filler", body, brokerName })),
    );
  });
  return sleep(1000);
}

/** What a member logs whose master has deleted the part of the log that it needs. */
export const LOG_HAS_EXPIRED =
  /(there would be a gap|is left on both|\)\. To resynchronize).* move its store away/;

/** The operator does as that line says. */
export function resynchronize(world: World, name: string): void {
  const machine = world.servers.brokers.find((one) => one.name === name)!;
  const { process } = machine;
  if (!world.has("days away")) return;
  world.operator.process.post(() => {
    if (machine.process !== process) return;
    world.tell(`${name} was away for longer than the log is kept, and starts with an empty store`);
    process?.kill();
    machine.files.kill();
    machine.files = machine.newDisk();
  });
}
