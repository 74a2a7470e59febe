// SPDX-License-Identifier: Apache-2.0
import { ConfigError } from "./config_error.ts";

interface SourceEntry {
  readonly key: string;
  readonly value: string;
  readonly line?: number;
  /** The source's own name for the key, for errors. */
  readonly writtenKey?: string;
}

/** A source of keys, such as a file or `--set`. */
export interface Source {
  /** Shown in errors and warnings. */
  readonly name: string;
  readonly entries: readonly SourceEntry[];
  /** The entries come from a file, or will be saved to one. */
  readonly isInFile?: boolean;
  /** The file's entries as Java reads them. */
  readonly javaEntries?: Source["entries"];
}

export function placeOf(sourceName: string, line: number | undefined): string {
  return line === undefined ? sourceName : `${sourceName}:${line}`;
}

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
