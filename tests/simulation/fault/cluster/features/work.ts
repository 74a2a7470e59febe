// SPDX-License-Identifier: Apache-2.0
/** A broker's work per message must not grow with a backlog. Steps are counted, because times vary. */
import { plant } from "../../plant.ts";
import type { Feature } from "../feature.ts";
import { Producers } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import { Scheduler } from "../runtime/scheduler.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";

const SMALL_COUNT = 120;
const LARGE_COUNT = 960;
const MAX_GROWTH = 1.5;

/** A scan, a lookup or a read of the log calls at least one of these for each item. */
const STEPS: [prototype: object, names: string[]][] = [
  [Map.prototype, ["get", "has"]],
  [Set.prototype, ["has"]],
  [Object.getPrototypeOf(new Map().keys()), ["next"]],
  [Object.getPrototypeOf(new Set().keys()), ["next"]],
  [Object.getPrototypeOf([].values()), ["next"]],
  [Array.prototype, ["push"]],
];

/** The steps of the first broker while `task` runs. */
async function stepsDuring({ servers }: World, task: () => Promise<void>): Promise<number> {
  const [{ process }] = servers.brokers;
  let count = 0;
  const repairs = STEPS.flatMap(([prototype, names]) =>
    names.map((name) =>
      plant(
        prototype as Record<string, unknown>,
        name,
        (original) =>
          function (this: unknown, ...values: unknown[]) {
            if (Scheduler.running === process) count++;
            return Reflect.apply(original as () => unknown, this, values);
          },
      )
    )
  );
  await task();
  for (const repair of repairs) repair();
  return count;
}

/** @returns the steps per message with which each group catches up */
async function drain(world: World, count: number): Promise<number[]> {
  const { groups, model } = world;
  for (const group of groups) group.kill();
  world.the(Producers).send(
    Array.from({ length: count }, (_, index) => ({ key: index % 50 ? "hot" : "rare" })),
  );
  while (model.owed(groups[0].readers[0]).length < count) await sleep(1000);
  const costs: number[] = [];
  for (const group of groups) {
    group.start();
    const steps = await stepsDuring(world, async () => {
      while (group.readers.some((reader) => model.owed(reader).length > 0)) await sleep(200);
    });
    costs.push(steps / count);
  }
  return costs;
}

export const work: Feature = {
  name: "work",
  // Only on request: it takes as long as several seeds, and needs a healthy cluster.
  chance: 0,
  needs: ANY_GROUP,
  async audit(world) {
    const small = await drain(world, SMALL_COUNT);
    const large = await drain(world, LARGE_COUNT);
    for (const [index, { name }] of world.groups.entries()) {
      const text = `${name} costs ${Math.round(small[index])} steps per message behind ${SMALL_COUNT}, ` +
        `and ${Math.round(large[index])} behind ${LARGE_COUNT}`;
      world.tell(text);
      if (large[index] > small[index] * MAX_GROWTH) world.model.fail("work", text);
    }
  },
};
