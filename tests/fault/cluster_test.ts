// SPDX-License-Identifier: Apache-2.0
/** Fixed seeds of the simulated cluster. `cluster/seeds.ts` has the options for repeating one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { report, RUNTIME_HALF } from "./campaign.ts";
import { simulate } from "./cluster/child.ts";
import { DEFECTS } from "./cluster/defects.ts";

const timeout = 30 * 60_000;
const SEED_COUNT = 20;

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
  report("tests/fault/cluster_test.ts", { seeds: SEED_COUNT, acknowledged: total("acknowledged") });

  assert.deepEqual(await passing({ seed: seed + SEED_COUNT - 2, count: 2 }), runs.slice(-2));
});

test("work per message does not grow with a backlog", { timeout }, async () => {
  await passing({ features: "pulling,popping,ordered,work" });
});

for (const [index, [defect, { features, rule }]] of Object.entries(DEFECTS).entries()) {
  if (index % 2 !== RUNTIME_HALF) continue;
  test(`the simulation exposes a broker that ${defect}`, { timeout }, async () => {
    const { lines } = await simulate({ defect, features, count: 100, failure: "tell" });
    assert.match(
      lines.find((line) => !/ passes: /.test(line)) ?? "",
      new RegExp(`breaks the rule "${rule}"`),
    );
  });
}
