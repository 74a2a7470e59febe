// SPDX-License-Identifier: Apache-2.0
import type { KeyTable, ValuesOf } from "./key.ts";

/** How a broker or a name server is configured. */
export interface Role<K extends KeyTable, S = unknown> {
  /** In the plural: `brokers`. */
  readonly title: string;
  readonly keys: K;
  /** Keys of the other role, to recognise a mix-up. */
  readonly foreign: { readonly title: string; readonly keys: KeyTable };
  /** The key that reports the path of the configuration file. */
  readonly fileKey: string;
  /** The keys that say where the server's data is, the main one first. */
  readonly dataKeys: readonly string[];
  /** Keys that can't be changed over the network, whatever `configBlackList` says. */
  readonly unchangeable: readonly string[];
  /** Finds values that are valid alone but conflict with each other. */
  contradiction?(values: ValuesOf<K>): { key: string; reason: string } | undefined;
  /** Warnings about values that protect less than they seem to. */
  risks?(values: ValuesOf<K>): string[];
  toSettings(values: ValuesOf<K>, isSet: (name: string) => boolean): S;
}
