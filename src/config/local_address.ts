// SPDX-License-Identifier: Apache-2.0
/** Chooses the address to advertise as Apache 5.3.1 and later do. [RMQ NetworkUtil.getLocalInetAddress] */
import { existsSync } from "node:fs";
import { isIPv4 } from "node:net";
import { networkInterfaces } from "node:os";
import { readSystemFile } from "../base/os/system_file.ts";

type Interfaces = Readonly<Record<string, readonly { address: string }[] | undefined>>;
type InterfaceKind = "bridge" | "point-to-point" | "ordinary";

const IFF_POINTOPOINT = 0x10;
const PRIVATE_IPV4 = /^(10|172\.(1[6-9]|2\d|3[01])|192\.168)\./;
const LOOPBACK_OR_LINK_LOCAL = /^(127\.|::1$|fe[89ab])/i;

/** The address, and the reason for the log. */
export function chooseLocalAddress(
  interfaces: Interfaces = networkInterfaces(),
  kindOf: (name: string) => InterfaceKind = kindOfInterface,
): { address: string; reason: string } {
  const all = addressesOf(interfaces).map((one) => ({ ...one, kind: kindOf(one.name) }));
  const ordinary = all.filter(({ kind }) => kind === "ordinary");
  const ipv4 = ordinary.filter(({ address }) => isIPv4(address));
  // Java lists interfaces and addresses backwards, so its first is the last here.
  const rules = [
    ["the last public IPv4 address", ipv4.findLast(({ address }) => !PRIVATE_IPV4.test(address))],
    ["the first private IPv4 address", ipv4.at(0)],
    // Java's order of IPv6 addresses follows a hash table of the kernel, so it is not imitated.
    ["the first IPv6 address", ordinary.at(0)],
    // Apache falls back to a link-local address or the host name's, which clients can rarely reach.
    ["the first point-to-point address", all.find(({ kind }) => kind === "point-to-point")],
  ] as const;
  for (const [rule, chosen] of rules) {
    if (chosen !== undefined) return { address: chosen.address, reason: `${rule}, on ${chosen.name}` };
  }
  return { address: "127.0.0.1", reason: "no interface but bridges has a usable address" };
}

/** Java counts the address of an alias (`eth0:1`) as an address of its interface. */
function addressesOf(interfaces: Interfaces): { name: string; address: string }[] {
  return Object.entries(interfaces)
    .flatMap(([label, list = []]) => list.map(({ address }) => ({ name: label.split(":")[0], address })))
    .filter(({ address }) => !LOOPBACK_OR_LINK_LOCAL.test(address));
}

function kindOfInterface(name: string): InterfaceKind {
  if (existsSync(`/sys/class/net/${name}/bridge`)) return "bridge";
  const flags = readSystemFile(`/sys/class/net/${name}/flags`);
  const isPointToPoint = flags === undefined
    ? /^(u?tun|ppp|wg|ipsec)\d/.test(name)
    : (Number(flags) & IFF_POINTOPOINT) !== 0;
  return isPointToPoint ? "point-to-point" : "ordinary";
}
