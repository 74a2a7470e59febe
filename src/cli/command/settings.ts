// SPDX-License-Identifier: Apache-2.0
/** Parses, filters and changes the configuration of running servers. */
import { nearestName } from "../../base/text/near_name.ts";
import { UsageError } from "../../base/usage_error.ts";
import { matcher } from "../../admin/names.ts";
import { settingsText } from "../../requests/settings_text.ts";

/** The settings that match `keys` (names or patterns); all if `keys` is empty. */
export function chosenSettings(
  settings: ReadonlyMap<string, string>,
  keys: readonly string[],
): Map<string, string> {
  if (keys.length === 0) return new Map([...settings].sort());
  const isWanted = keys.map(keyMatcher);
  return new Map([...settings].filter(([name]) => isWanted.some((matches) => matches(name))).sort());
}

function keyMatcher(key: string): (name: string) => boolean {
  return /[*?]/.test(key) ? matcher(key) : (name) => name === key;
}

export function settingLines(settings: ReadonlyMap<string, string>, prefix: string): string {
  return [...settings].map(([key, value]) => `${prefix}${key}=${value}\n`).join("");
}

/** @throws Error if a key is in none of the configurations */
export function requireKeys(
  keys: readonly string[],
  configurations: readonly ReadonlyMap<string, string>[],
  who: string,
): void {
  const names = new Set(configurations.flatMap((settings) => [...settings.keys()]));
  const missing = keys.filter((key) => ![...names].some(keyMatcher(key)));
  if (missing.length === 0) return;
  const near = missing.map((key) => nearestName(key, names)).filter((name) => name !== undefined);
  const hint = near.length === 0 ? "." : `; did you mean ${near.join(", ")}?`;
  throw new Error(`unknown ${who} key ${missing.join(", ")}${hint}`);
}

/** Converts `KEY=VALUE` operands to Java properties text. @throws UsageError */
export function changeText(pairs: readonly string[]): string {
  return settingsText(parseChanges(pairs));
}

/** Parses `KEY=VALUE` operands. @throws UsageError */
export function parseChanges(pairs: readonly string[]): Map<string, string> {
  return new Map(pairs.map((pair) => {
    const equals = pair.indexOf("=");
    if (equals <= 0) throw new UsageError(`expected KEY=VALUE, got "${pair}".`);
    return [pair.slice(0, equals), pair.slice(equals + 1)];
  }));
}
