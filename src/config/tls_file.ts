// SPDX-License-Identifier: Apache-2.0
/** Reads Apache's `tls.properties`. */
import { accessSync, constants, existsSync } from "node:fs";
import { readConfigFile } from "./config_file.ts";
import { tlsArea } from "./keys/tls.ts";
import { nearestName } from "../base/text/near_name.ts";
import type { Source } from "./sources.ts";

const DEFAULT_FILE = "/etc/rocketmq/tls.properties";
const TLS_KEYS = Object.keys(tlsArea.keys).filter((key) => key.startsWith("tls."));

/** The `tls.*` keys of the file that `sources` name, or of the default file. @throws ConfigError */
export function tlsFileSources(sources: readonly Source[]): Source[] {
  const textOf = (name: string) =>
    sources.flatMap(({ entries }) => entries).findLast(({ key }) => key === name)?.value.trim();
  // The default file may belong to another user's server. That is an error only if TLS is required.
  const counts = textOf("tls.server.mode") === "enforcing" ? existsSync : isReadable;
  const path = textOf("tls.config.file") ?? (counts(DEFAULT_FILE) ? DEFAULT_FILE : "");
  if (path === "") return [];
  const source = readConfigFile(path);
  // A mistyped key stays, so that it is reported.
  const isMeantForTls = (key: string) => key.startsWith("tls.") || nearestName(key, TLS_KEYS) !== undefined;
  return [{ ...source, entries: source.entries.filter(({ key }) => isMeantForTls(key)) }];
}

function isReadable(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}
