// SPDX-License-Identifier: Apache-2.0
/** The settings of a name server on loopback, from configuration keys. */
import { join } from "node:path";
import { loadNameServerConfiguration } from "../../src/config/name_server_config.ts";
import type { NameServerSettings } from "../../src/config/name_server_settings.ts";
import { sourceOfPairs } from "../../src/config/sources.ts";

/** @param directory takes its files */
export function nameServerSettingsOf(directory: string, ...pairs: string[]): NameServerSettings {
  return nameServerConfigurationOf(directory, ...pairs).settings;
}

export function nameServerConfigurationOf(directory: string, ...pairs: string[]) {
  const source = sourceOfPairs("test", [
    "listenPort=0",
    "bindAddress=127.0.0.1",
    `kvConfigPath=${join(directory, "kvConfig.json")}`,
    `configStorePath=${join(directory, "namesrv.properties")}`,
    ...pairs,
  ]);
  return loadNameServerConfiguration({ overriding: [source] }).configuration;
}
