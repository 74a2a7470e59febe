// SPDX-License-Identifier: Apache-2.0
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import type { World } from "./world.ts";

/** Something that a seed switches on: a layout, a kind of client, a fault, or an operator's action. */
export interface Feature {
  readonly name: string;
  /** The share of seeds that have it. */
  readonly chance: number;
  /** How often it takes a step, relative to the others. Default: 1. */
  readonly weight?: number;
  /** At least one of these must be on. */
  readonly needs?: readonly string[];
  /** These are switched on with it. */
  readonly includes?: readonly string[];
  /** Only for features that contradict each other, never for a pair that fails. */
  readonly excludes?: readonly string[];
  /** For the configuration of every broker. */
  readonly keys?: readonly string[];
  /** Runs in the operator's process, once the cluster is up. */
  setUp?(world: World, random: SeededRandom): Promise<void> | void;
  /** One step. It runs outside every process, and tells what it does. */
  act?(world: World, random: SeededRandom): void;
  /** A decision that only a user can make. Runs in the operator's process, again and again while messages are owed. */
  decide?(world: World): Promise<unknown>;
  /** Runs in the operator's process after the last step, while faults may still last. */
  finish?(world: World, random: SeededRandom): Promise<void>;
  /** Runs in the operator's process, once all faults have healed and all messages have arrived. */
  audit?(world: World, random: SeededRandom): Promise<void>;
}

export function pick<T>(random: SeededRandom, items: readonly T[]): T {
  return items[random.between(0, items.length - 1)];
}
