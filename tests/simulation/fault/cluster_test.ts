// SPDX-License-Identifier: Apache-2.0
/** Fixed seeds of the simulated cluster. `cluster/seeds.ts` has the options for repeating one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { report, RUNTIME_HALF } from "./campaign.ts";
import { simulate } from "./cluster/child.ts";
import { DEFECTS } from "./cluster/defects.ts";

const timeout = 30 * 60_000;
const SEED_COUNT = 16;

/** @returns the counts of each seed */
async function passing(options: Record<string, string | number>): Promise<Record<string, number>[]> {
  const { isPassed, lines } = await simulate(options);
  assert.ok(
    isPassed,
    `${JSON.stringify(options)}\n${lines.filter((line) => !/ passes: /.test(line)).join("\n")}`,
  );
  return lines.map((line) => JSON.parse(line.slice(line.indexOf("{"))));
}

test("the model agrees with every seed, and a seed replays exactly", { timeout }, async () => {
  const seed = 1 + RUNTIME_HALF * SEED_COUNT;
  const runs = await passing({ seed, count: SEED_COUNT });
  const total = (name: string) => runs.reduce((sum, counts) => sum + counts[name], 0);
  assert.ok(
    runs.length === SEED_COUNT && total("consumed") > total("acknowledged") && total("deadLetters") > 0,
  );
  report("tests/simulation/fault/cluster_test.ts", {
    seeds: SEED_COUNT,
    acknowledged: total("acknowledged"),
  });

  assert.deepEqual(await passing({ seed: seed + SEED_COUNT - 2, count: 2 }), runs.slice(-2));
});

test("work per message does not grow with a backlog", { timeout }, async () => {
  await passing({ features: "pulling,popping,ordered,work" });
});

/** Each has lost messages, or published a stale will, in a former build. */
const FORMER_FAILURES = {
  "retries outlive the log in a topic with a long retention": [
    "long retention,popping,failing handlers,days away",
    2,
  ],
  "a reset drops no retry unannounced": ["popping,failing handlers,resets", 4],
  "a group that begins to pull gets its retries": ["popping,failing handlers,mode switches", 1],
  "a new group misses none of the first messages": ["latecomer", 9],
  "a share loses nothing while its master restarts": ["two sets,mqtt,clean share,restarts", 7],
  "a master that was frozen publishes no stale will": ["two sets,mqtt,wills,freezes", 4],
  "members and open transactions outlast a set that is down for days": [
    "two sets,controlled sets,long retention,sends,transactions,hot keys,time to live,pulling,popping," +
    "broadcasting,restarts,power cuts,freezes,slow disks,days away,skips,more queues,added set",
    700150,
  ],
  "timed messages outlast log files that expire at once": [
    "two sets,controlled sets,async flush,long retention,sends,dedup,transactions,delays,popping,ordered," +
    "broadcasting,consumer restarts,kills,freezes,partitions,broken connections,slow disks,disk errors," +
    "days away,resets,added set",
    1000341,
  ],
  "a mirror copies the new messages of a restored source whose clock is behind": [
    "two sets,async flush,sends,dedup,hot keys,failing handlers,hanging handlers,ordered,broadcasting," +
    "consumer restarts,kills,broken connections,disk errors,wrong clocks,mode switches,backups,tools,mirror",
    1100241,
  ],
  "one crash makes no dead letter on a second set": [
    "two sets,access control,sends,popping,latecomer,blame,catalog",
    37,
  ],
  "delays that are longer than the log's life arrive": ["popping,days away,long delays", 1],
  "a disk that another program fills costs a generated cluster no message": [
    "cluster init,popping,crowded disks",
    1,
  ],
  "a forced deletion spares timed messages": ["popping,crowded disks,forced deletion", 1],
  "a rolling deploy skips no message that a member wants": ["two sets,deploys", 1],
} as const;

test("MQTT holds through restarts, freezes, partitions and elections", { timeout }, async () => {
  const features = "two sets,controlled sets,mqtt,impatient masters,kept session,kept share,clean share," +
    "retained messages,wills,restarts,freezes,partitions,elections";
  await passing({ features, seed: 1 + 2 * RUNTIME_HALF, count: 2 });
});

test("a mirror holds through kills, power cuts and partitions", { timeout }, async () => {
  const features = "two sets,popping,ordered,failing handlers,delays,kills,power cuts,partitions,mirror";
  await passing({ features, seed: 1 + RUNTIME_HALF });
});

/** Each runtime takes half of the cases. */
function halfOf<T>(cases: readonly T[]): T[] {
  return cases.filter((_, index) => index % 2 === RUNTIME_HALF);
}

for (const [name, [features, seed]] of halfOf(Object.entries(FORMER_FAILURES))) {
  test(name, { timeout }, async () => void await passing({ features, seed }));
}

test("a failing seed shrinks to the features and steps that matter", { timeout }, async () => {
  const defect = "lets a message pass an earlier one of its key";
  const { lines } = await simulate({
    defect,
    features: "ordered,hanging handlers,delays,async flush",
    count: 10,
  });
  const story = lines.slice(lines.findIndex((line) => line.startsWith("with ")));
  assert.match(story[0], /^with sends, ordered(, hanging handlers)?:$/);
  assert.ok(story.length <= 20, story.join("\n"));
});

test("each rule exposes the defects that are planted for it", { timeout }, async () => {
  const names = halfOf(DEFECTS).map(({ name }) => name);
  const { lines } = await simulate({ expose: names.join(";"), count: 100 });
  assert.deepEqual(lines.map((line) => line.replace(/: exposed by seed .*/, "")), names);
});
