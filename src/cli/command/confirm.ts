// SPDX-License-Identifier: Apache-2.0
import type { Surroundings } from "./command.ts";

/**
 * Prompts before a destructive action.
 * @param what the question without its question mark, such as "Delete topic orders"
 * @throws Error unless the answer is yes
 */
export async function confirm({ ask }: Surroundings, isYes: boolean, what: string): Promise<void> {
  if (isYes) return;
  if (ask === undefined) throw new Error(`${what}? No terminal to confirm on; pass --yes.`);
  const answer = (await ask(`${what}? [y/N] `)).trim().toLowerCase();
  if (answer !== "y" && answer !== "yes") throw new Error("nothing was changed.");
}
