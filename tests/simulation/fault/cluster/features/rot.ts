// SPDX-License-Identifier: Apache-2.0
/** Bits flip in the log of one member of each set. The others have intact copies, so it must cost no message. */
import { Buffer } from "node:buffer";
import { STORE } from "../../../../harness/memory_broker.ts";
import { type Feature, pick } from "../feature.ts";
import { BODY } from "../producers.ts";

const LOG = `${STORE}/commitlog`;

export const rot: Feature = {
  name: "rot",
  chance: 0,
  needs: ["cluster init"],
  act(world, random) {
    const { servers, outages } = world;
    const set = pick(random, servers.sets);
    const machine = pick(world.randomFor(`bad disk of ${set}`), servers.membersOf(set));
    const { files } = machine;
    // During an outage this member may have the only copy.
    if (!outages.isOverFor(5000) || files.isDead) return;
    const bodies = files.list(LOG).flatMap((name) => {
      const path = `${LOG}/${name}`;
      const matches = Buffer.from(files.read(path)).toString("latin1").matchAll(BODY);
      return [...matches].map(({ index, 1: id }) => ({ path, index, id }));
    });
    if (bodies.length === 0) return;
    const { path, index, id } = pick(random, bodies.slice(-20));
    world.tell(`a bit flips in #${id} on the disk of ${machine.name}`);
    files.damage(path, index + 1, Buffer.of(id.charCodeAt(0) ^ 0x40));
  },
};
