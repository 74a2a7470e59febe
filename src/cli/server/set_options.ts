// SPDX-License-Identifier: Apache-2.0
/** The options with which brokers and name servers override their configuration file. */
import { readConfigFile } from "../../config/config_file.ts";
import { type Source, sourceOfPairs } from "../../config/sources.ts";
import type { Given, Options } from "../command/args.ts";

export const setOptions = {
  "set": { value: "KEY=VALUE", multiple: true, help: "Set a key, overriding the file; may be repeated" },
  "set-file": { value: "FILE", help: "Like --set for each key in FILE, which is never written; for secrets" },
} as const satisfies Options;

/** @throws ConfigError */
export function setSources(given: Given<typeof setOptions>): Source[] {
  const file = given["set-file"];
  return [...file === undefined ? [] : [readConfigFile(file)], sourceOfPairs("--set", given.set)];
}
