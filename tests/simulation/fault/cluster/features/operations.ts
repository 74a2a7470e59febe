// SPDX-License-Identifier: Apache-2.0
/** What an operator does to a running cluster. The model learns only what the commands show before they ask. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { EXISTS } from "../operator.ts";
import type { Group } from "../group.ts";
import type { Preview } from "../model.ts";
import { TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";

type Task = (world: World, random: SeededRandom, group: Group) => Promise<unknown>;

function operation(name: string, chance: number, task: Task): Feature {
  const act = (world: World, random: SeededRandom) =>
    world.operator.begin(() => task(world, random, pick(random, world.groups)));
  return { name, chance, needs: ANY_GROUP, act };
}

/** Runs a command after which the group may get messages again, or lose those that `previewOf` finds in its output. */
function move(
  group: Group,
  command: string,
  previewOf: (shown: string) => Preview | undefined,
): Promise<void> {
  const { model, operator } = group.world;
  const onQuestion = (shown: string) => {
    const preview = previewOf(shown);
    group.world.tell(`  shows: ${shown.replace(/ +/g, " ").replaceAll("\n", " | ")}`);
    if (preview !== undefined) { for (const reader of group.readers) model.dropped(reader, preview); }
  };
  return group.repeating(async () => (await operator.change(command, onQuestion)).isDone);
}

function resetPreview(shown: string): Preview {
  const ranges = [...shown.matchAll(/^(broker-\w) +(\d+) +(\d+) +(\d+)/gm)].map(([, broker, ...numbers]) => {
    const [queueId, from, to] = numbers.map(Number);
    return { broker, queueId, from, to };
  });
  return { ranges, otherCount: Number(/(\d+) in retry topics/.exec(shown)?.[1] ?? 0) };
}

function skipPreview(shown: string): Preview | undefined {
  const [, offset, topic, broker, queueId] = /Skip message (\d+) of (\S+) (\S+)\/(\d+)/.exec(shown) ?? [];
  if (topic === undefined) return undefined;
  if (topic !== TOPIC) return { ranges: [], otherCount: 1 };
  return {
    ranges: [{ broker, queueId: Number(queueId), from: Number(offset), to: Number(offset) + 1 }],
    otherCount: 0,
  };
}

/** Runs `change`, and after some seconds `undo`. */
async function forATime(
  { operator }: World,
  random: SeededRandom,
  change: string,
  undo: string,
): Promise<void> {
  await operator.change(change);
  await sleep(random.between(1000, 10_000));
  await operator.insist(undo);
}

export const OPERATIONS: Feature[] = [
  operation("resets", 0.3, (world, random, group) => {
    const timeMs = world.scheduler.wallMs - random.between(0, pick(random, [1000, 30_000]));
    const target = pick(random, ["earliest", "latest", `@${timeMs}`, `@${timeMs}`]);
    const scope = pick(random, ["", "", " --rewind-only", " --queue 1", " --broker broker-a"]);
    return move(group, `offset reset ${group.name} ${TOPIC} --to ${target}${scope}`, resetPreview);
  }),
  operation(
    "skips",
    0.2,
    (_, random, group) =>
      move(group, `group skip ${group.name}${pick(random, ["", " --dead-letter"])}`, skipPreview),
  ),
  operation(
    "resends",
    0.35,
    (_, __, group) => move(group, `dlq resend ${group.name} --all`, () => undefined),
  ),
  operation("mode switches", 0.2, async ({ operator }, _, group) => {
    if (group.mode !== "pop" && group.mode !== "pull") return;
    group.kill();
    group.mode = group.mode === "pop" ? "pull" : "pop";
    // A group that pulls knows only its offset, so it repeats what lies beyond that at any later time.
    await group.repeating(async () => false);
    group.world.tell(`the members of ${group.name} are killed, and return to ${group.mode}`);
    await operator.insist(`group mode ${group.name} ${TOPIC} ${group.mode}`);
    group.start();
  }),
  operation(
    "pauses",
    0.1,
    (world, random, { name }) => forATime(world, random, `group pause ${name}`, `group resume ${name}`),
  ),
  operation("topic permissions", 0.1, (world, random) => {
    const update = `topic update ${TOPIC} --yes --perm`;
    return forATime(world, random, `${update} ${pick(random, ["r", "w", "none"])}`, `${update} rw`);
  }),
  operation("more queues", 0.1, ({ operator }) => operator.change(`topic update ${TOPIC} --queues 3`)),
  operation("short retention", 0.07, async ({ operator, model }) => {
    model.retains(TOPIC, 30_000);
    await operator.change(`topic update ${TOPIC} --retention 30s`);
  }),
  operation("quotas", 0.15, ({ operator }, random) => {
    const limit = pick(random, ["--send-messages 3", "--send-messages none", "--consume-messages 20"]);
    return operator.change(`quota set --topic ${TOPIC} ${limit}`);
  }),
  operation("recreated groups", 0.1, async ({ operator, model }, _, group) => {
    group.kill();
    group.world.tell(`${group.name} is stopped, deleted and created again`);
    await group.repeating(async () => {
      await group.listDeadLetters();
      await operator.insist(
        `group delete ${group.name} --dlq --yes`,
        /no group|unknown group|does not exist/,
      );
      await operator.insist(group.creation);
      return true;
    });
    // Its consumers start at the first message, so they are owed all that the log still has.
    for (const reader of group.readers) model.listedDeadLetters(reader, [], []);
    group.start();
  }),
  operation("recreated topics", 0.1, async (world) => {
    const { operator, model, groups } = world;
    const readers = groups.flatMap(({ readers }) => readers);
    // A pull does not say which of the two topics its offset belongs to.
    const pulling = groups.filter(({ mode }) => mode === "pull");
    for (const group of pulling) group.kill();
    world.tell(`${TOPIC} is deleted and created again, while the groups that pull are stopped`);
    const remembers = model.emptiesDedupWindow();
    await operator.insist(`topic delete ${TOPIC} --yes`, /no topic|unknown topic|does not exist/);
    for (const reader of readers) model.droppedAll(reader);
    await operator.insist(
      operator.definitions.find((command) => command.startsWith(`topic create ${TOPIC}`))!,
    );
    remembers();
    for (const group of pulling) group.start();
  }),
  operation("added set", 0.12, async (world) => {
    const { operator, servers } = world;
    if (servers.sets.length === 3) return;
    const set = servers.addSet();
    world.tell(`${set} is added`);
    // Groups come first, so that no consumer creates them with the default settings.
    const topicsLast = Object.groupBy(operator.definitions, (command) => String(command.startsWith("topic")));
    for (const command of [...topicsLast.false ?? [], ...topicsLast.true ?? []]) {
      await operator.insist(`${command} --broker ${set}`, EXISTS);
    }
  }),
];
