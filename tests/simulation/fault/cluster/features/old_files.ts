// SPDX-License-Identifier: Apache-2.0
/** A group dies with messages in hand, and stays away while the brokers want to delete the log files of that time. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import type { Group } from "../group.ts";
import { dueMsOf, type Message } from "../model/message.ts";
import { idsText, type Order, Producers, TOPIC } from "../producers.ts";
import { requireDeliveries } from "../progress.ts";
import { sleep } from "../runtime/process.ts";
import { DELAY_LEVELS_MS, LOG_FILE_BYTES, LOG_RETENTION_HOURS } from "../servers.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";
import { INSPECTOR } from "./mirror.ts";

const FILLER_BYTES = 7000;
const HOUR_MS = 3_600_000;
const AWAY_MS = 2 * LOG_RETENTION_HOURS * HOUR_MS;
const LONG_DELAY_MS = DELAY_LEVELS_MS.at(-1)!;
const CROWDED_MS = 20_000;

function whileGroupIsAway(
  task: (world: World, random: SeededRandom, away: Group) => Promise<void>,
): Pick<Feature, "needs" | "setUp" | "act"> {
  return {
    needs: ANY_GROUP,
    setUp: (world) => world.operator.define("topic create filler --replace --yes --queues 1"),
    act(world, random) {
      world.operator.begin(async () => {
        const group = pick(random, world.groups);
        world.tell(`the members of ${group.name} are killed, and stay away`);
        group.kill();
        await sleep(random.between(1, 25_000));
        await task(world, random, group);
        group.start();
      });
    },
  };
}

async function expireLog(world: World, _: SeededRandom, away: Group): Promise<void> {
  await settleOthers(world, away);
  const hasLongDelays = world.has("long delays");
  await sendIntoOldFiles(
    world,
    hasLongDelays ? [{ delayLevel: DELAY_LEVELS_MS.length }, { delayMs: LONG_DELAY_MS }] : [],
  );
  excuseDeletion(world, "retention", 0);
  await pass(world, AWAY_MS);
  if (hasLongDelays) await pass(world, LONG_DELAY_MS - AWAY_MS + HOUR_MS);
}

async function pass(world: World, ms: number): Promise<void> {
  world.tell(`${ms / HOUR_MS} hours pass`);
  world.model.excuse({
    allows: "duplicate",
    decision: "dedup window",
    covers: (one) => one.isSentRepeatedly === true,
  });
  world.scheduler.jumpedMs += ms;
  await sleep(10_000);
}

/** Between the share at which a broker may delete files early and that at which it rejects sends. */
async function crowdDisks(world: World, random: SeededRandom, away: Group): Promise<void> {
  const set = pick(random, world.servers.sets);
  const members = world.servers.membersOf(set);
  if (world.has("forced deletion")) await settleOthers(world, away);
  await sendIntoOldFiles(world, Array(3).fill({ delayMs: 2 * CROWDED_MS, brokerName: set }));
  const foreignBytes = pick(random, [1e6, 1e9]);
  world.tell(`another program fills the disks of ${set} to 88 %, with ${foreignBytes} bytes`);
  if (world.has("forced deletion")) excuseDeletion(world, "forced deletion", CROWDED_MS);
  const end = world.outages.begin();
  for (const member of members) member.files.fill(88, foreignBytes);
  await sleep(CROWDED_MS);
  for (const member of members) member.files.free();
  end();
}

/** @param hasGroup whether the brokers know a group that waits for the message */
function goesWithLog(world: World, { topic }: Message, hasGroup = true): boolean {
  const isKept = hasGroup && world.servers.brokers[0].settings.keepUntilConsumed;
  return !(isKept || world.has("tiers") || topic === TOPIC && world.has("long retention"));
}

/** The deletion must not hide what another reader has lost before. */
async function settleOthers(world: World, away: Group): Promise<void> {
  const { model, scheduler: { wallMs } } = world;
  const isAwaited = (message: Message, reader: string) =>
    !away.readers.includes(reader) && dueMsOf(message) <= wallMs && goesWithLog(world, message);
  if (
    !model.readers.some((reader) => model.owed(reader).some((id) => isAwaited(model.messages[id], reader)))
  ) return;
  world.isHealing = true;
  await requireDeliveries(world, isAwaited);
  world.isHealing = false;
}

/** Covers what has entered its topic within `durationMs`, but no message that still waits for its time. */
export function excuseDeletion(
  world: World,
  decision: "retention" | "forced deletion",
  durationMs: number,
): void {
  const { model, scheduler } = world;
  const endMs = scheduler.wallMs + durationMs + model.slackMs;
  const covers = (message: Message) => dueMsOf(message) <= endMs && goesWithLog(world, message);
  model.beginExcuse({ allows: "loss", decision, covers }).end(durationMs);
  model.erasedDeadLetters(covers);
  model.beginExcuse({
    allows: "loss",
    decision,
    readers: [INSPECTOR],
    covers: (message) => dueMsOf(message) <= endMs && goesWithLog(world, message, false),
  }).end(durationMs);
}

/** Fills a log file behind the messages, because the file that is being written is never deleted. */
function sendIntoOldFiles(world: World, orders: readonly Order[]): Promise<void> {
  const producers = world.the(Producers);
  const body = new Uint8Array(FILLER_BYTES);
  const count = Math.ceil(LOG_FILE_BYTES / FILLER_BYTES);
  const sets = world.servers.sets.flatMap((set) => Array<string>(count).fill(set));
  const ids = orders.map((order) => producers.announce(order));
  if (ids.length > 0) world.tell(`${idsText(ids)}: delayed beyond the life of their log file`);
  return world.call(producers.process, async () => {
    await Promise.all(ids.map((id, index) => producers.attempt(id, orders[index])));
    await Promise.allSettled(
      sets.map((brokerName) => producers.producer.send({ topic: "filler", body, brokerName })),
    );
  });
}

export const OLD_FILES: Feature[] = [
  { name: "days away", chance: 0.2, ...whileGroupIsAway(expireLog) },
  {
    name: "long delays",
    chance: 0.6,
    needs: ["days away"],
    keys: [`timerMaxDelaySec=${2 * LONG_DELAY_MS / 1000}`],
  },
  { name: "crowded disks", chance: 0.15, ...whileGroupIsAway(crowdDisks) },
  {
    name: "forced deletion",
    chance: 0.4,
    excludes: ["cluster init"],
    keys: ["cleanFileForciblyEnable=true"],
  },
];
