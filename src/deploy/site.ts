// SPDX-License-Identifier: Apache-2.0
/** Where a described cluster runs: on its hosts, or all of it on this machine. */
import { join, posix, resolve } from "node:path";
import { addressOf, type Description, portsOf } from "./description.ts";

export interface Directories {
  readonly config: string;
  readonly data: string;
  readonly logs: string;
}

export interface Site {
  readonly description: Description;
  /** Has the description. */
  readonly source: string;
  /** Takes the secrets and the generated files. */
  readonly folder: string;
  /** The name of the administrator's context. */
  readonly context: string;
  readonly isLocal: boolean;
  /** The name or IP address at which the servers of a described host are reached. */
  host(host: string): string;
  port(host: string, port: number): number;
  directories(host: string): Directories;
}

export function hostsSite(folder: string, description: Description): Site {
  const { name, directories: { config, data, logs } } = description;
  return {
    description,
    source: resolve(folder),
    folder: resolve(folder),
    context: name,
    isLocal: false,
    host: (host) => host,
    port: (_, port) => port,
    directories: () => ({
      config: posix.join(config, name),
      data: posix.join(data, name),
      logs: posix.join(logs, name),
    }),
  };
}

/**
 * With these, a trial's brokers would expire the objects of their namesakes, take their place in routes, or
 * outlast Ctrl-C.
 */
const OF_REAL_CLUSTER = ["tieredStoreUrl", "fetchNamesrvAddrByAddressServer", "shutdownForwardTime"];

/** Has secrets and an etcd of its own, so that a trial can't touch the real cluster. @throws Error */
export function localSite(source: string, described: Description, firstPort: number): Site {
  const brokerSettings = Object.fromEntries(
    Object.entries(described.brokerSettings).filter(([key]) => !OF_REAL_CLUSTER.includes(key)),
  );
  const description = {
    ...described,
    etcd: undefined,
    certificates: undefined,
    backup: undefined,
    mirrors: undefined,
    brokerSettings,
  };
  const folder = resolve(source, "local");
  if (folder.includes(",")) {
    throw new Error(`${folder} has a comma, at which brokers would split the path of their log.`);
  }
  const ports = portsOf(description);
  return {
    description,
    source: resolve(source),
    folder,
    context: `${description.name}-local`,
    isLocal: true,
    host: () => "127.0.0.1",
    port: (host, port) => firstPort + ports.findIndex((use) => use.host === host && use.port === port),
    directories: (host) => ({
      config: join(folder, "hosts", host, "config"),
      data: join(folder, "data", host),
      logs: join(folder, "logs", host),
    }),
  };
}

export function storeOf(site: Site, host: string, { name }: { readonly name: string }): string {
  return posix.join(site.directories(host).data, name);
}

export function addressAt(site: Site, host: string, port: number): string {
  return addressOf(site.host(host), site.port(host, port));
}

/** The address of one port on each name server's host. */
export function nameServerAddresses(site: Site, port: keyof Description["ports"] = "nameServer"): string[] {
  const { nameServers, ports } = site.description;
  return nameServers.map((host) => addressAt(site, host, ports[port]));
}
