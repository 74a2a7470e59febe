// SPDX-License-Identifier: Apache-2.0
/** One member of each set has a disk that rots. The others have intact copies, so it must cost no message. */
import { Buffer } from "node:buffer";
import { badPage } from "../../../../harness/bad_sector.ts";
import { STORE } from "../../../../harness/memory_broker.ts";
import type { MemoryFiles } from "../../../../harness/memory_files.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { BODY, TOPIC } from "../producers.ts";

const LOG = `${STORE}/commitlog`;

export const rot: Feature = {
  name: "rot",
  chance: 0.15,
  keys: ["scrubIntervalMs=20000"],
  needs: ["cluster init"],
  act(world, random) {
    const { servers, outages } = world;
    const set = pick(random, servers.sets);
    const machine = pick(world.randomFor(`bad disk of ${set}`), servers.membersOf(set));
    const { files } = machine;
    // During an outage this member may have the only copy.
    if (!outages.isOverFor(5000) || files.isDead) return;
    const damage = pick(random, [damageLog, damageLog, damageQueue])(files, random);
    if (damage === undefined) return;
    world.tell(`${damage} on the disk of ${machine.name}`);
    // A broker reads the end of its log from memory until it restarts.
    if (random.next() < 0.5) return;
    outages.lasts(`${machine.name} is killed, and stays down`, random, machine.holdDown());
    machine.process?.kill();
  },
};

/** @returns what has happened, if anything */
function damageLog(files: MemoryFiles, random: SeededRandom): string | undefined {
  const bodies = files.list(LOG).flatMap((name) => {
    const path = `${LOG}/${name}`;
    const matches = Buffer.from(files.read(path)).toString("latin1").matchAll(BODY);
    return [...matches].map(({ index, 1: id }) => ({ path, index, id }));
  });
  if (bodies.length === 0) return undefined;
  const { path, index, id } = pick(random, bodies);
  if (random.next() < 0.5) {
    badPage(files, path, index);
    return `the page of #${id} becomes unreadable`;
  }
  files.damage(path, index + 1, Buffer.of(id.charCodeAt(0) ^ 0x40));
  return `a bit flips in #${id}`;
}

function damageQueue(files: MemoryFiles, random: SeededRandom): string | undefined {
  const queue = `${STORE}/consumequeue/${TOPIC}/${random.between(0, 1)}`;
  const names = files.list(queue);
  if (names.length === 0) return undefined;
  const path = `${queue}/${pick(random, names)}`;
  badPage(files, path, 0);
  return `${path} becomes unreadable`;
}
