// SPDX-License-Identifier: Apache-2.0
/** A message that crashes its consumers ends as a dead letter, and those that were fetched with it don't. */
import type { Feature } from "../feature.ts";
import { type Order, Producers } from "../producers.ts";
import { sleep } from "../runtime/process.ts";

export const blame: Feature = {
  name: "blame",
  chance: 0.1,
  needs: ["popping", "ordered"],
  // It comes before the first step, because other crashes and lost responses use up attempts too.
  async setUp(world, random) {
    const { model } = world;
    const groups = world.groups.filter(({ mode }) => mode === "pop" || mode === "ordered");
    const orders: Order[] = Array.from({ length: 10 }, (_, index) => ({ key: `key${index % 3}` }));
    const at = random.between(0, orders.length - 1);
    const poison = world.the(Producers).send(orders.with(at, { ...orders[at], trouble: "crashes" }))[at];
    world.tell(`#${poison} crashes its consumers, among healthy messages`);
    for (const group of groups) {
      do await sleep(4000); while (!await group.listDeadLetters() || model.owed(group.name).length > 0);
      const letters = model.deadLettersOf(group.name);
      if (letters.some((id) => id !== poison)) {
        model.fail("blame", `${group.name} has the dead letters ${letters}`);
      }
    }
  },
};
