// SPDX-License-Identifier: Apache-2.0
/** The processes of a cluster. */
import { posix } from "node:path";
import { type BrokerSet, hasOwnEtcd, type MirrorSource } from "./description.ts";
import { mirrorArgumentsOf, mirrorNameOf } from "./mirrors.ts";
import type { Site } from "./site.ts";

export interface Server {
  readonly kind: "etcd" | "namesrv" | "broker" | "mirror";
  /** Unique on its host. */
  readonly name: string;
  readonly host: string;
  readonly set?: BrokerSet;
  readonly source?: MirrorSource;
}

/** The servers in the order in which they start. */
export function serversOf({ description }: Site): Server[] {
  const { nameServers, sets, mirrors = [] } = description;
  const each = (kind: "etcd" | "namesrv") => nameServers.map((host): Server => ({ kind, name: kind, host }));
  return [
    ...hasOwnEtcd(description) ? each("etcd") : [],
    ...each("namesrv"),
    ...sets.flatMap((set) =>
      set.hosts.map((host): Server => ({ kind: "broker", name: set.name, host, set }))
    ),
    ...mirrors.flatMap((source) =>
      source.hosts.map((host): Server => ({ kind: "mirror", name: mirrorNameOf(source), host, source }))
    ),
  ];
}

export const serversOn = (site: Site, host: string) => serversOf(site).filter((one) => one.host === host);

/** Whether a server answers requests, and so has users. */
export const takesRequests = ({ kind }: Server) => kind === "namesrv" || kind === "broker";

export const titleOf = ({ name, host }: Server) => `${name} on ${host}`;

export const isAmong = (servers: readonly Server[], { name, host }: Server) =>
  servers.some((one) => one.name === name && one.host === host);

export function configFileOf({ kind, name }: Server): string {
  if (kind === "mirror") return `${name}.json`;
  return kind === "etcd" ? "etcd.yml" : `${name}.properties`;
}

/** The arguments of `etcd` or `rmq`. */
export function argumentsOf(site: Site, server: Server): string[] {
  const { config, logs } = site.directories(server.host);
  const file = posix.join(config, configFileOf(server));
  if (server.kind === "etcd") return ["--config-file", file];
  if (server.source) return mirrorArgumentsOf(site, server.source, file);
  return [server.kind, "-c", file, "--log-dir", posix.join(logs, server.name)];
}
