// SPDX-License-Identifier: Apache-2.0
/** How the administrator connects to a described cluster. */
import { join } from "node:path";
import { messageOf } from "../base/message_of.ts";
import { Cluster } from "../admin/cluster.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import type { Surroundings } from "../cli/command/command.ts";
import { clusterOptionsOf } from "../cli/admin/cluster_options.ts";
import { readContexts, writeContexts } from "../cli/admin/contexts.ts";
import { ADMIN_SECRET, innerUserOf, SECRETS } from "./secrets.ts";
import { ADMIN } from "./server_settings.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";

function connectionOptions(site: Site) {
  return {
    "namesrv": nameServerAddresses(site).join(";"),
    "access-key": ADMIN,
    "secret-key-file": join(site.folder, ADMIN_SECRET),
    "tls-ca": join(site.folder, "ca.pem"),
    "tls-verify": "name",
  };
}

export function asAdministrator<T>(site: Site, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  return connected(connectionOptions(site), use);
}

/** Signs as the servers' own user, for when they may know another password of the administrator. */
export function asInnerUser<T>(site: Site, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  const keys = {
    "access-key": innerUserOf(site.folder),
    "secret-key-file": join(site.folder, SECRETS, "inner.secret"),
  };
  return connected({ ...connectionOptions(site), ...keys }, use);
}

async function connected<T>(
  options: ReturnType<typeof connectionOptions>,
  use: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const cluster = new Cluster(clusterOptionsOf(options, {}));
  try {
    return await use(cluster);
  } finally {
    cluster.close();
  }
}

/** Only warns if it can't, because the cluster works without a context. */
export function saveContext(site: Site, { environment, complain }: Surroundings): void {
  const options = connectionOptions(site);
  try {
    const saved = readContexts(environment);
    const known = saved.contexts.get(site.context);
    if (known !== undefined && known["tls-ca"] !== options["tls-ca"]) {
      throw new Error("another cluster has that context. Delete it with `rmq context delete`, and repeat.");
    }
    if (known?.namesrv === options.namesrv) return;
    saved.contexts.set(site.context, { ...known, ...options });
    writeContexts(environment, saved);
  } catch (error) {
    complain(`warning: the context ${site.context} was not saved: ${messageOf(error)}\n`);
  }
}

/** What people and clients need in order to connect. */
export function accessFacts(site: Site): [string, string][] {
  const { sets } = site.description;
  const endpoints = (key: "grpcPort" | "mqttPort" | "amqpPort") => {
    const set = sets.find((one) => one[key] !== undefined);
    return set?.hosts.map((host) => addressAt(site, host, set[key]!)).join(";") ?? "";
  };
  const facts: [string, string][] = [
    ["Name servers", nameServerAddresses(site).join(";")],
    ["gRPC", endpoints("grpcPort")],
    ["MQTT", endpoints("mqttPort")],
    ["JMS", endpoints("amqpPort")],
    ["Console", `https://${nameServerAddresses(site, "console")[0]}`],
    ["Authority", join(site.folder, "ca.pem")],
    ["User", `${ADMIN}, with the password in ${join(site.folder, ADMIN_SECRET)}`],
    ["Commands", rmqCommand`doctor --context ${site.context}`],
  ];
  return facts.filter(([, value]) => value !== "");
}
