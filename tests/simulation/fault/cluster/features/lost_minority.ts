// SPDX-License-Identifier: Apache-2.0
/**
 * The check of progress, after TigerBeetle's simulator: only a majority heals. Faults that all heal would hide a set
 * that waits for one particular member.
 */
import { type Feature, pick } from "../feature.ts";
import { requireDeliveries, requireSends } from "../progress.ts";

export const lostMinority: Feature = {
  name: "lost minority",
  chance: 0,
  needs: ["cluster init"],
  async finish(world, random) {
    const { servers, outages } = world;
    const lost = [servers.controllers, ...servers.sets.map((set) => servers.membersOf(set))].map((machines) =>
      pick(random, machines)
    );
    const names = lost.map(({ name }) => name).join(", ");
    world.tell(`${names} vanish, and stay away until the others have caught up`);
    const releases = lost.map((machine) => machine.holdDown());
    for (const { process } of lost) process?.kill(true);
    world.isHealing = true;
    const end = outages.begin();
    await requireSends(world);
    end();
    await requireDeliveries(world);
    // The audits ask every member.
    world.tell(`${names} return`);
    for (const release of releases) release();
    await servers.untilRegistered();
  },
};
