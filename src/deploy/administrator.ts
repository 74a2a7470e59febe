// SPDX-License-Identifier: Apache-2.0
/** How the administrator connects to a described cluster. */
import { join } from "node:path";
import { Cluster, DEFAULT_TIMEOUT_MS } from "../admin/cluster.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import { readSecretKey } from "../base/text/text_file.ts";
import { ADMIN_SECRET, innerUserOf, SECRETS } from "./secrets.ts";
import { ADMIN } from "./server_settings.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";

export function asAdministrator<T>(site: Site, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  return connected(site, ADMIN, ADMIN_SECRET, use);
}

/** Signs as the servers' own user, for when they may know another password of the administrator. */
export function asInnerUser<T>(site: Site, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  return connected(site, innerUserOf(site.folder), join(SECRETS, "inner.secret"), use);
}

async function connected<T>(
  site: Site,
  accessKey: string,
  secretFile: string,
  use: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const cluster = new Cluster({
    nameServers: nameServerAddresses(site).join(";"),
    timeoutMs: DEFAULT_TIMEOUT_MS,
    credentials: { accessKey, secretKey: readSecretKey(join(site.folder, secretFile)) },
    tls: { trustCertPath: join(site.folder, "ca.pem"), verifiesServer: true, verifiesHostname: true },
  });
  try {
    return await use(cluster);
  } finally {
    cluster.close();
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
