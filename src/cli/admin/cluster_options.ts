// SPDX-License-Identifier: Apache-2.0
/** Turns the connection options of a command into those of a `Cluster`. */
import { splitAddresses } from "../../base/net/addresses.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import { type ClusterOptions, DEFAULT_TIMEOUT_MS } from "../../admin/cluster.ts";
import { isHostAndPort } from "../../config/kinds.ts";
import type { Given } from "../command/args.ts";
import type { Surroundings } from "../command/command.ts";
import { credentialsOf, tlsOf } from "../command/credentials.ts";
import { type clusterOptions, DEFAULT_NAME_SERVERS } from "./command.ts";

const DEFAULT_PORT = 9876;

/** @throws UsageError, or Error if a file is unreadable */
export function clusterOptionsOf(
  given: Partial<Given<typeof clusterOptions>>,
  environment: Surroundings["environment"],
): ClusterOptions {
  return {
    nameServers: nameServersOf(given.namesrv || environment?.NAMESRV_ADDR || DEFAULT_NAME_SERVERS),
    timeoutMs: timeoutOf(given.timeout),
    credentials: credentialsOf(given, environment),
    tls: tlsOf(given, environment),
  };
}

/** Adds the default port where none is given. @throws UsageError */
function nameServersOf(text: string): string {
  return splitAddresses(text).map((item) => {
    const address = [item, `${item}:${DEFAULT_PORT}`].find(isHostAndPort);
    if (address !== undefined) return address;
    throw new UsageError(
      `invalid name server address "${item}": expected host or host:port, separated by ";".`,
    );
  }).join(";");
}

function timeoutOf(text: string | undefined): number {
  if (text === undefined) return DEFAULT_TIMEOUT_MS;
  const ms = parseDuration(text);
  if (!ms) throw new UsageError(`--timeout takes a time such as 10s, not ${text}.`);
  return ms;
}
