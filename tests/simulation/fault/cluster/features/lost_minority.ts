// SPDX-License-Identifier: Apache-2.0
/**
 * The check of progress, after TigerBeetle's simulator: only a majority heals. Faults that all heal would hide a set
 * that waits for one particular member.
 */
import { type Feature, pick } from "../feature.ts";
import { AFTERMATH_MS } from "../outages.ts";
import { requireDeliveries, requireSends } from "../progress.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

/** A request to the controllers that the lost members have sent has arrived. */
const LAST_REQUEST_MS = 2000;

export const lostMinority: Feature = {
  name: "lost minority",
  chance: 0.5,
  needs: ["cluster init"],
  async finish(world, random) {
    const { servers, outages } = world;
    const lost = [servers.controllers, ...servers.sets.map((set) => servers.membersOf(set))].map((machines) =>
      pick(random, machines)
    );
    const names = lost.map(({ name }) => name).join(", ");
    world.tell(`${names} vanish, and stay away until the others have caught up`);
    const releases = new Map(lost.map((machine) => [machine.ip, machine.holdDown()]));
    for (const { process } of lost) process?.kill(true);
    world.isHealing = true;
    const wereHealthy = outages.isOverFor(AFTERMATH_MS);
    outages.strike();
    await sleep(LAST_REQUEST_MS);
    await outages.untilOver();
    const end = outages.begin();
    for (const ip of wereHealthy ? [] : await soleHolders(world)) {
      if (!releases.has(ip)) continue;
      world.tell(`${ip} returns, because no other member is known to have all that it has confirmed`);
      world.soleHolderCount++;
      releases.get(ip)!();
      releases.delete(ip);
    }
    await requireSends(world);
    end();
    await requireDeliveries(world);
    // The audits ask every member.
    world.tell(`${names} return`);
    for (const release of releases.values()) release();
    await servers.untilRegistered();
  },
};

/** The hosts of members that are their set's only electable one. Without a loss, no majority can replace them. */
async function soleHolders({ operator }: World): Promise<string[]> {
  let sets: { members: { address: string; isInSync: boolean; isEligible: boolean }[] }[] | undefined;
  while ((sets = (await operator.read("broker set"))?.sets) === undefined) await sleep(1000);
  return sets.map(({ members }) => members.filter(({ isInSync, isEligible }) => isInSync || isEligible))
    .filter(({ length }) => length === 1).map(([{ address }]) => address.split(":")[0]);
}
