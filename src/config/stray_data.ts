// SPDX-License-Identifier: Apache-2.0
/** Finds data that a server would leave behind because Apache RocketMQ reads the same path differently. */
import { readdirSync, realpathSync, statSync } from "node:fs";
import { resolve } from "node:path";

/**
 * The absolute path of data under Java's reading of a path, if that is not the place which rmq uses.
 * @param used undefined if rmq rejects the path
 */
export function strayData(javaText: string, used: string | undefined): string | undefined {
  const javaPath = javaText.replace(/[ \t\f]+$/, "");
  // In the POSIX locale, Java writes a question mark for each character outside ASCII.
  const spellings = [javaPath, javaPath.trim(), javaPath.replace(/\P{ASCII}/gu, "?")];
  const found = spellings.find((path) => path !== used && hasData(path) && !isSamePlace(path, used));
  return found && resolve(found);
}

function hasData(path: string): boolean {
  try {
    return statSync(path).isFile() || readdirSync(path).length > 0;
  } catch {
    return false;
  }
}

function isSamePlace(path: string, other: string | undefined): boolean {
  return other !== undefined && hasData(other) && realpathSync(path) === realpathSync(other);
}
