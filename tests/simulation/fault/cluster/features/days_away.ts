// SPDX-License-Identifier: Apache-2.0
/** A group dies with messages in hand, and returns after all log files of that time have expired. */
import { type Feature, pick } from "../feature.ts";
import type { Group } from "../group.ts";
import { dueMsOf, type Message } from "../model/message.ts";
import { Producers, TOPIC } from "../producers.ts";
import { requireDeliveries } from "../progress.ts";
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
      await settleOthers(world, group);
      await fillLogFiles(world);
      passDays(world);
      await sleep(10_000);
      group.start();
    });
  },
};

function expiresWithLog(world: World, message: Message): boolean {
  return !(message.topic === TOPIC && world.has("long retention"));
}

/** The expiry must not hide what another reader has lost before. */
async function settleOthers(world: World, away: Group): Promise<void> {
  const nowMs = world.scheduler.wallMs;
  const isAwaited = (message: Message, reader: string) =>
    !away.readers.includes(reader) && dueMsOf(message) <= nowMs && expiresWithLog(world, message);
  const { model } = world;
  if (
    !model.readers.some((reader) => model.owed(reader).some((id) => isAwaited(model.messages[id], reader)))
  ) return;
  world.isHealing = true;
  await requireDeliveries(world, isAwaited);
  world.isHealing = false;
}

/** A message that still waits for its time has not entered its topic, and so does not expire. */
function passDays(world: World): void {
  const { model, scheduler } = world;
  const dueMs = scheduler.wallMs + model.slackMs;
  const covers = (message: Message) => dueMsOf(message) <= dueMs && expiresWithLog(world, message);
  model.excuse({ allows: "loss", decision: "retention", covers });
  model.erasedDeadLetters(covers);
  model.excuse({
    allows: "duplicate",
    decision: "dedup window",
    covers: (one) => one.isSentRepeatedly === true,
  });
  world.tell(`${2 * LOG_RETENTION_HOURS} hours pass`);
  scheduler.jumpedMs += 2 * LOG_RETENTION_HOURS * 3_600_000;
}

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
