// SPDX-License-Identifier: Apache-2.0
import { changeConfigFile, readConfigFile } from "./config_file.ts";
import { ConfigBlackListError, ConfigError } from "./config_error.ts";
import type { KeyTable } from "./key.ts";
import type { Machine } from "./machine.ts";
import { parseProperties, PropertiesSyntaxError, writeProperty } from "./properties_file.ts";
import { resolve, type Resolved } from "./resolve.ts";
import type { Role } from "./role.ts";
import type { Source } from "./sources.ts";

export interface ConfigurationOptions<K extends KeyTable, S> {
  role: Role<K, S>;
  /** Lowest precedence first. */
  sources: readonly Source[];
  /** Sources whose keys win over the file at every start: `--set`, the command line. */
  overriding: readonly Source[];
  machine: Machine;
  /** Where changes are saved; created if missing. */
  file: string;
}

export interface ConfigChange {
  /** Keys that took effect immediately. */
  readonly applied: readonly string[];
  readonly atNextStart: readonly string[];
  /** Unknown keys. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
}

/**
 * The configuration of a running name server or broker. `entries` includes changes that wait for a restart;
 * `settings` does not.
 */
export class Configuration<S, K extends KeyTable = KeyTable> {
  #options: ConfigurationOptions<K, S>;
  /** All changes since startup, and the subset that applied immediately. */
  #changed = new Map<string, string>();
  #changedLive = new Map<string, string>();
  #shown: Resolved<K>;
  #settings: S;
  #listeners: ((settings: S, keys: readonly string[]) => void)[] = [];

  /** @throws ConfigError listing every problem */
  constructor(options: ConfigurationOptions<K, S>) {
    this.#options = options;
    this.#shown = this.#resolve(this.#changed);
    this.#settings = options.role.toSettings(this.#shown.values, (name) => this.isSet(name));
  }

  /** Immutable: a change replaces the object. */
  get settings(): S {
    return this.#settings;
  }

  get warnings(): readonly string[] {
    return this.#shown.warnings;
  }

  /** Whether any source sets the key, as opposed to its default. */
  isSet(name: string): boolean {
    return this.#options.sources.some(({ entries }) => entries.some(({ key }) => key === name));
  }

  /** Whether `--set` or an option sets the key, which wins at every start. */
  isOverridden(name: string): boolean {
    return this.#options.overriding.some(({ entries }) => entries.some(({ key }) => key === name));
  }

  /** Every key with its text, in the documentation's order, unknown ones last. */
  get entries(): ReadonlyMap<string, string> {
    return this.#shown.texts;
  }

  /** The output of `-p` (all) or `-m` (important). An unset key is printed empty. */
  print(which: "all" | "important"): string {
    const { keys } = this.#options.role;
    const names = new Set([...Object.keys(keys), ...this.entries.keys()]);
    return [...names]
      .filter((name) => which === "all" || keys[name]?.important)
      .map((name) => `${writeProperty(name, this.entries.get(name) ?? "")}\n`)
      .join("");
  }

  /** The entries that a client may see: without secrets. */
  publicEntries(): ReadonlyMap<string, string> {
    const { keys } = this.#options.role;
    return new Map([...this.entries].filter(([name]) => !keys[name]?.secret));
  }

  /** Keys that no client may change. */
  get blackList(): readonly string[] {
    const listed = (this.#shown.values as { configBlackList?: readonly string[] }).configBlackList ?? [];
    return [...new Set([...this.#options.role.unchangeable, ...listed])];
  }

  /** Calls `listener` after each live change with the new settings and the changed keys. */
  onChange(listener: (settings: S, keys: readonly string[]) => void): void {
    this.#listeners.push(listener);
  }

  /**
   * Validates the changes, saves them, then applies them. Unknown keys are ignored, as in Apache.
   *
   * @throws ConfigBlackListError, ConfigError, or a `node:fs` error if a key that needs a restart can't be
   *   saved. Nothing has changed in these cases.
   */
  update(asked: ReadonlyMap<string, string>): ConfigChange {
    const forbidden = this.blackList.filter((name) => asked.has(name));
    if (forbidden.length > 0) throw new ConfigBlackListError(forbidden);
    const isKnown = (name: string) => this.entries.has(name) || Object.hasOwn(this.#options.role.keys, name);
    const changes = new Map(
      [...asked].filter(([name, value]) => isKnown(name) && this.entries.get(name) !== value),
    );
    const shown = this.#resolve(new Map([...this.#changed, ...changes]));
    const live = [...changes].filter(([name]) => this.#options.role.keys[name]?.live);
    const changedLive = new Map([...this.#changedLive, ...live]);
    const settings = this.#options.role.toSettings(
      this.#resolve(changedLive).values,
      (name) => this.isSet(name),
    );
    const warnings = [
      ...this.#persist(new Map([...this.#lackingInFile(asked), ...changes])),
      ...this.#overriddenAtStart(changes),
      ...shown.warnings.filter((warning) => !this.#shown.warnings.includes(warning)),
    ];

    for (const [name, value] of changes) this.#changed.set(name, value);
    this.#changedLive = changedLive;
    this.#shown = shown;
    this.#settings = settings;
    const applied = live.map(([name]) => name);
    if (applied.length > 0) { for (const listener of this.#listeners) listener(settings, applied); }
    return {
      applied,
      atNextStart: [...changes.keys()].filter((name) => !applied.includes(name)),
      ignored: [...asked.keys()].filter((name) => !isKnown(name)),
      warnings,
    };
  }

  #resolve(changes: ReadonlyMap<string, string>): Resolved<K> {
    const { role, sources, machine } = this.#options;
    const entries = [...changes].map(([key, value]) => ({ key, value }));
    const change = { name: "request", entries, isInFile: true };
    return resolve(role, [...sources, change], machine);
  }

  /** Requested values that are already set but not in the file, after a failed write or a manual edit. */
  #lackingInFile(asked: ReadonlyMap<string, string>): [name: string, value: string][] {
    const shown = [...asked].filter(([name, value]) => this.entries.get(name) === value);
    if (shown.length === 0) return [];
    const texts = textsIn(this.#options.file);
    return shown.filter(([name, value]) => {
      const text = texts.get(name);
      return text === undefined ? this.#changed.has(name) : text !== value;
    });
  }

  /** An unwritable file (a read-only mount) must not block a live change. */
  #persist(changes: ReadonlyMap<string, string>): string[] {
    if (changes.size === 0) return [];
    try {
      changeConfigFile(this.#options.file, changes);
      return [];
    } catch (error) {
      if ([...changes.keys()].some((name) => !this.#options.role.keys[name]?.live)) throw error;
      return [
        `The change lasts only until the next start: ${this.#options.file} can't be written: ${error}.`,
      ];
    }
  }

  #overriddenAtStart(changes: ReadonlyMap<string, string>): string[] {
    const { overriding, role } = this.#options;
    return overriding.flatMap(({ name, entries }) =>
      entries.filter(({ key }) => changes.has(key)).map(({ key, value }) => {
        const text = role.keys[key]?.secret ? "its old value" : value;
        return `At the next start ${name} sets ${key} to ${text} again.`;
      })
    );
  }
}

/** The file's current entries; empty if it is unreadable. */
function textsIn(file: string): ReadonlyMap<string, string> {
  try {
    return new Map(readConfigFile(file).entries.map(({ key, value }) => [key, value]));
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    return new Map();
  }
}

/** Parses a request body of Java properties. @throws ConfigError */
export function parseChanges(body: string): ReadonlyMap<string, string> {
  try {
    return new Map(parseProperties(body).map(({ key, value }) => [key, value]));
  } catch (error) {
    if (!(error instanceof PropertiesSyntaxError)) throw error;
    const problem = { place: `line ${error.line}`, key: undefined, message: `${error.message}.` };
    throw new ConfigError([problem], { cause: error });
  }
}
