// SPDX-License-Identifier: Apache-2.0
/** What a seed stands for: features, and steps of those features. Any of them can be left out. */
import { crc32 } from "node:zlib";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { type Feature, pick } from "./feature.ts";
import { FEATURES } from "./features/all.ts";

export interface Step {
  readonly feature: Feature;
  readonly seed: number;
  /** Until the next step. */
  readonly pauseMs: number;
}

export interface Plan {
  readonly seed: number;
  readonly features: readonly Feature[];
  readonly steps: readonly Step[];
}

/**
 * @param only these features and those that every seed has, in place of the seed's own choice
 * @param also these features besides the seed's own choice
 */
export function planOf(seed: number, only?: readonly string[], also: readonly string[] = []): Plan {
  const unknown = [...only ?? [], ...also].find((name) => !FEATURES.some((feature) => feature.name === name));
  if (unknown !== undefined) throw new Error(`unknown feature "${unknown}"`);
  const isChosen = ({ name, chance }: Feature) =>
    only === undefined
      ? also.includes(name) || new SeededRandom(crc32(`${name} ${seed}`)).next() < chance
      : chance === 1 || only.includes(name);
  const features = consistent(FEATURES.filter(isChosen));
  const random = new SeededRandom(seed);
  const lots = features.flatMap((feature) => feature.act ? Array(feature.weight ?? 1).fill(feature) : []);
  const steps = Array.from({ length: random.between(15, 45) }, () => ({
    feature: pick<Feature>(random, lots),
    seed: random.between(0, 2 ** 31),
    pauseMs: random.between(0, pick(random, [10, 500, 4000])),
  }));
  return { seed, features, steps };
}

/**
 * Adds the features that the chosen ones include. Leaves out each that lacks an earlier one which it needs, or meets
 * one which it excludes.
 */
function consistent(chosen: readonly Feature[]): Feature[] {
  const included = chosen.flatMap(({ includes = [] }) => includes);
  const features = FEATURES.filter((feature) => chosen.includes(feature) || included.includes(feature.name));
  const kept: Feature[] = [];
  const isKept = (name: string) => kept.some((feature) => feature.name === name);
  for (const feature of features) {
    if ((feature.needs?.some(isKept) ?? true) && !feature.excludes?.some(isKept)) kept.push(feature);
  }
  return kept;
}

/** Leaves out features and steps, first many at a time, for as long as the plan `fails`. */
export async function shrink(plan: Plan, fails: (plan: Plan) => Promise<boolean>): Promise<Plan> {
  const optional = () => plan.features.filter(({ chance }) => chance < 1);
  const leaveOut = async (items: readonly (Feature | Step)[]) => {
    const features = consistent(plan.features.filter((feature) => !items.includes(feature)));
    const steps = stepsWhere(plan.steps, (step) => features.includes(step.feature) && !items.includes(step));
    const smaller = { ...plan, features, steps };
    if (await fails(smaller)) plan = smaller;
  };
  const halve = async (items: () => readonly (Feature | Step)[], firstSize: number) => {
    for (let size = firstSize; size > 0; size >>= 1) {
      for (let end = items().length; end > 0; end -= size) {
        await leaveOut(items().slice(Math.max(0, end - size), end));
      }
    }
  };
  await halve(optional, 2);
  await halve(() => plan.steps, Math.ceil(plan.steps.length / 2));
  await halve(optional, 1);
  return plan;
}

/** The steps that stay keep their distance in time. */
function stepsWhere(steps: readonly Step[], isKept: (step: Step) => boolean): Step[] {
  const kept: Step[] = [];
  for (const step of steps) {
    const last = kept.at(-1);
    if (isKept(step)) kept.push(step);
    else if (last !== undefined) kept[kept.length - 1] = { ...last, pauseMs: last.pauseMs + step.pauseMs };
  }
  return kept;
}
