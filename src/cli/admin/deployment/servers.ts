// SPDX-License-Identifier: Apache-2.0
/** The processes of a cluster. */
import { posix } from "node:path";
import { type BrokerSet, hasOwnEtcd } from "./description.ts";
import type { Site } from "./site.ts";

export interface Server {
  readonly kind: "etcd" | "namesrv" | "broker";
  /** Unique on its host. */
  readonly name: string;
  readonly host: string;
  readonly set?: BrokerSet;
}

/** The servers in the order in which they start. */
export function serversOf({ description }: Site): Server[] {
  const { nameServers, sets } = description;
  const each = (kind: "etcd" | "namesrv") => nameServers.map((host): Server => ({ kind, name: kind, host }));
  return [
    ...hasOwnEtcd(description) ? each("etcd") : [],
    ...each("namesrv"),
    ...sets.flatMap((set) =>
      set.hosts.map((host): Server => ({ kind: "broker", name: set.name, host, set }))
    ),
  ];
}

export const serversOn = (site: Site, host: string) => serversOf(site).filter((one) => one.host === host);

export const titleOf = ({ name, host }: Server) => `${name} on ${host}`;

export const isAmong = (servers: readonly Server[], { name, host }: Server) =>
  servers.some((one) => one.name === name && one.host === host);

export function configFileOf({ kind, name }: Server): string {
  return kind === "etcd" ? "etcd.yml" : `${name}.properties`;
}

/** The arguments of `etcd` or `rmq`. */
export function argumentsOf(site: Site, server: Server): string[] {
  const { config, logs } = site.directories(server.host);
  const file = posix.join(config, configFileOf(server));
  if (server.kind === "etcd") return ["--config-file", file];
  return [server.kind, "-c", file, "--log-dir", posix.join(logs, server.name)];
}
