// SPDX-License-Identifier: Apache-2.0
/** The operation that a folder has begun and not finished. It may hold new secrets, so it is kept with those. */
import { rmSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { readIfPresent, SECRETS, writeSecret } from "./secrets.ts";

const NAME = "unfinished.json";

const schema = v.object({
  /** The words of the command after its folder. */
  command: v.string(),
  operand: v.optional(v.string()),
  /** What the command must remember to go on. */
  values: v.record(v.string(), v.string()),
});

export type Unfinished = v.InferOutput<typeof schema>;

/** @throws Error if the file is damaged */
export function unfinishedIn(folder: string): Unfinished | undefined {
  const path = join(folder, SECRETS, NAME);
  const text = readIfPresent(path);
  try {
    return text === undefined ? undefined : v.parse(schema, JSON.parse(text));
  } catch (cause) {
    throw new Error(`${path} is damaged. Restore it, or delete it and repeat the last command.`, { cause });
  }
}

/** @returns the values, if this very operation was begun @throws Error if another one was */
export function resume(folder: string, command: string, operand?: string): Unfinished["values"] | undefined {
  const found = unfinishedIn(folder);
  if (found === undefined || (found.command === command && found.operand === operand)) return found?.values;
  const line = ["rmq cluster", found.command, folder, found.operand].join(" ").trim();
  throw new Error(`\`${line}\` was begun and not finished. Repeat it first.`);
}

export function noteUnfinished(folder: string, unfinished: Unfinished): void {
  writeSecret(folder, NAME, JSON.stringify(unfinished));
}

export function noteFinished(folder: string): void {
  rmSync(join(folder, SECRETS, NAME), { force: true });
}
