// SPDX-License-Identifier: Apache-2.0
/** What an operator does to a running cluster. The model learns only what the commands show before they ask. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import type { Excuse, Terms } from "../model/excuses.ts";
import { dueMsOf, isIn, type Message } from "../model/message.ts";
import { resetTerms, skipTerms } from "../model/previews.ts";
import { EXISTS } from "../operator.ts";
import type { Group } from "../group.ts";
import { ROUTE_REFRESH_MS } from "../outages.ts";
import { TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";
import { INSPECTOR } from "./mirror.ts";

const SHORT_RETENTION_MS = 20_000;

const isOfTopic = ({ topic }: Message) => topic === TOPIC;

type Task = (world: World, random: SeededRandom, group: Group) => Promise<unknown>;

function operation(name: string, chance: number, task: Task): Feature {
  const act = (world: World, random: SeededRandom) =>
    world.operator.begin(() => task(world, random, pick(random, world.groups)));
  return { name, chance, needs: ANY_GROUP, act };
}

/** Runs a command, with the excuses that `termsOf` finds in what it shows. */
async function move(
  group: Group,
  command: string,
  termsOf: (shown: string, messages: () => Message[]) => Terms[],
): Promise<void> {
  const { world } = group;
  const { model, operator, outages } = world;
  const messages = () => model.messages.filter((one) => isOfTopic(one) && !one.isErased);
  const excuses: Excuse[] = [];
  const { isDone } = await operator.change(command, (shown) => {
    world.tell(`  shows: ${shown.replace(/ +/g, " ").replaceAll("\n", " | ")}`);
    for (const terms of termsOf(shown, messages)) {
      const excuse = group.beginExcuse(terms);
      // The operator has not agreed to lose a message that comes after the question.
      if (terms.allows === "repeat") excuses.push(excuse);
      else excuse.end();
    }
  });
  world.work(operator.process, async () => {
    if (!isDone) await outages.untilOver();
    for (const excuse of excuses) excuse.end();
  });
}

/** While producers learn of `change`, a key can be in two queues. */
async function changingQueues({ model }: World, change: () => Promise<unknown>): Promise<void> {
  const excuse = model.beginExcuse({
    allows: "overtaking",
    decision: "changed queues",
    covers: (earlier, later) => isOfTopic(earlier) && !isIn(earlier, later!.place),
  });
  await change();
  excuse.end(ROUTE_REFRESH_MS);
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
    return move(group, `offset reset ${group.name} ${TOPIC} --to ${target}${scope}`, resetTerms);
  }),
  operation(
    "skips",
    0.2,
    (_, random, group) =>
      move(group, `group skip ${group.name}${pick(random, ["", " --dead-letter"])}`, skipTerms),
  ),
  operation("resends", 0.35, ({ model }, _, group) => {
    const covers = (message: Message) => group.readers.some((reader) => model.mayBeDead(reader, message));
    return move(
      group,
      `dlq resend ${group.name} --all`,
      () => [{ allows: "repeat", decision: "resend", covers }],
    );
  }),
  operation("purges", 0.1, (world, random) => {
    const { operator, model, groups } = world;
    return operator.change(`topic purge ${TOPIC}${pick(random, ["", " --before 5s"])}`, (shown) => {
      world.tell(`  shows: ${shown}`);
      const excuse = (readers: string[], words: string) => {
        const count = Number(new RegExp(`\\b${words} (\\d+)`).exec(shown)?.[1] ?? 0);
        model.excuse({
          allows: "loss",
          decision: "purge",
          readers,
          covers: isOfTopic,
          maxCount: () => count,
        });
      };
      for (const { name, readers } of groups) excuse(readers, `${name} loses`);
      excuse([INSPECTOR], "Purge");
    });
  }),
  operation("mode switches", 0.2, async ({ operator }, _, group) => {
    if (group.mode !== "pop" && group.mode !== "pull") return;
    group.kill();
    group.mode = group.mode === "pop" ? "pull" : "pop";
    group.beginExcuse({ allows: "repeat", decision: "mode switch", covers: isOfTopic }).end();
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
    const change = `${update} ${pick(random, ["r", "w", "none"])}`;
    return changingQueues(world, () => forATime(world, random, change, `${update} rw`));
  }),
  operation(
    "more queues",
    0.1,
    (world) => changingQueues(world, () => world.operator.change(`topic update ${TOPIC} --queues 3`)),
  ),
  operation(
    "fewer queues",
    0.1,
    (world) => changingQueues(world, () => world.operator.change(`topic update ${TOPIC} --queues 1`)),
  ),
  operation("short retention", 0.07, async (world, random) => {
    const { model, scheduler } = world;
    const update = `topic update ${TOPIC} --yes --retention`;
    const usual = world.has("long retention") ? "365d" : "default";
    let endMs = Infinity;
    const excuse = model.beginExcuse({
      allows: "loss",
      decision: "retention",
      covers: (one) =>
        isOfTopic(one) &&
        dueMsOf(one) + SHORT_RETENTION_MS - model.slackMs <= Math.min(scheduler.wallMs, endMs),
    });
    await forATime(world, random, `${update} ${SHORT_RETENTION_MS / 1000}s`, `${update} ${usual}`);
    endMs = scheduler.wallMs;
    excuse.end();
  }),
  operation("quotas", 0.15, ({ operator }, random) => {
    const limit = pick(random, ["--send-messages 3", "--send-messages none", "--consume-messages 20"]);
    return operator.change(`quota set --topic ${TOPIC} ${limit}`);
  }),
  operation("recreated groups", 0.1, async ({ operator, model }, _, group) => {
    group.kill();
    group.world.tell(`${group.name} is stopped, deleted and created again`);
    group.beginExcuse({ allows: "repeat", decision: "deleted group", covers: isOfTopic, isOnce: true }).end();
    while (!await group.listDeadLetters()) await sleep(2000);
    await operator.insist(`group delete ${group.name} --dlq --yes`, /no group|unknown group|does not exist/);
    await operator.insist(group.creation);
    // Its retries and dead letters go with it, and their originals may be gone.
    const copied = new Set(
      model.messages.filter(({ id }) =>
        group.readers.some((reader) =>
          model.attemptsOf(reader, id) > 0 || model.deadLettersOf(reader).includes(id)
        )
      ),
    );
    group.beginExcuse({ allows: "loss", decision: "deleted group", covers: (one) => copied.has(one) }).end();
    model.listedDeadLetters(group.readers, []);
    group.start();
  }),
  operation("recreated topics", 0.1, async (world) => {
    const { operator, model, groups } = world;
    // A pull does not say which of the two topics its offset belongs to.
    const pulling = groups.filter(({ mode }) => mode === "pull");
    for (const group of pulling) group.kill();
    world.tell(`${TOPIC} is deleted and created again, while the groups that pull are stopped`);
    const decision = "deleted topic";
    const excuses = [
      model.beginExcuse({ allows: "loss", decision, covers: isOfTopic }),
      model.beginExcuse({ allows: "duplicate", decision, covers: (one) => one.isSentRepeatedly === true }),
    ];
    await operator.insist(`topic delete ${TOPIC} --yes`, /no topic|unknown topic|does not exist/);
    for (const excuse of excuses) excuse.end();
    for (const message of model.messages.filter(isOfTopic)) message.isErased = true;
    const creation = operator.definitions.find((command) => command.startsWith(`topic create ${TOPIC}`))!;
    await changingQueues(world, () => operator.insist(creation));
    for (const group of pulling) group.start();
  }),
  operation("added set", 0.12, async (world) => {
    const { operator, servers } = world;
    if (servers.sets.length === 3) return;
    const set = servers.addSet();
    world.tell(`${set} is added`);
    // Groups come first, so that no consumer creates them with the default settings.
    const topicsLast = Object.groupBy(operator.definitions, (command) => String(command.startsWith("topic")));
    await changingQueues(world, async () => {
      for (const command of [...topicsLast.false ?? [], ...topicsLast.true ?? []]) {
        await operator.insist(`${command} --broker ${set}`, EXISTS);
      }
    });
  }),
];
