// SPDX-License-Identifier: Apache-2.0
import { ConfigError } from "./config_error.ts";
import type { Source } from "./resolve.ts";

/** Parses `key=value` arguments, as given to `--set`. @throws ConfigError */
export function sourceOfPairs(name: string, pairs: readonly string[]): Source {
  const entries = pairs.map((pair) => {
    const at = pair.indexOf("=");
    if (at <= 0) {
      const message = `${name} takes key=value, not ${JSON.stringify(pair)}.`;
      throw new ConfigError([{ place: undefined, key: undefined, message }]);
    }
    return { key: pair.slice(0, at).trim(), value: pair.slice(at + 1) };
  });
  return { name, entries };
}

export function sourceOfKey(name: string, key: string, value: string): Source {
  return { name, entries: [{ key, value }] };
}
