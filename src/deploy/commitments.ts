// SPDX-License-Identifier: Apache-2.0
/**
 * What a rolling restart can't change without losing data or locking servers out. Each host keeps these lines
 * in a file, and a deployment may only add to them.
 */
import { X509Certificate } from "node:crypto";
import { type BrokerSet, hasFailover, hasOwnEtcd } from "./description.ts";
import { nameServerAddresses, type Site } from "./site.ts";

export const COMMITMENTS = "deployed.txt";

export const commitmentOfSet = ({ name, port }: BrokerSet) => `${name} on port ${port}`;

/** @param authority the cluster's certificate, which stands for all its secrets */
export function commitmentsOf(site: Site, host: string, authority: string): string {
  const { description } = site;
  const sets = description.sets.filter(({ hosts }) => hosts.includes(host));
  const etcd = hasOwnEtcd(description) ? nameServerAddresses(site, "etcdPeer").join(";") : "elsewhere";
  const roles = hasFailover(description)
    ? [`controllers ${nameServerAddresses(site, "controller").join(";")}`, `etcd ${etcd}`]
    : sets.map(({ name, hosts }) => `fixed master of ${name} on ${hosts[0]}`);
  return [
    `authority ${new X509Certificate(authority).fingerprint256}`,
    `name servers ${nameServerAddresses(site).join(";")}`,
    `data in ${site.directories(host).data}`,
    ...sets.map(commitmentOfSet),
    ...roles,
  ].map((line) => `${line}\n`).join("");
}
