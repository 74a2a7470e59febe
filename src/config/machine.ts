// SPDX-License-Identifier: Apache-2.0
import { existsSync } from "node:fs";
import { isIPv4 } from "node:net";
import { availableParallelism, homedir, hostname, networkInterfaces } from "node:os";
import process from "node:process";

/** The properties of the host that defaults depend on. */
export interface Machine {
  readonly processors: number;
  readonly hostName: string;
  readonly homeDirectory: string;
  /** The default advertised address. */
  readonly localAddress: string;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

export function thisMachine(): Machine {
  return {
    processors: availableParallelism(),
    hostName: hostname() || "DEFAULT_BROKER",
    homeDirectory: homedir(),
    localAddress: chooseLocalAddress(networkInterfaces(), isBridge),
    environment: process.env,
  };
}

interface InterfaceAddress {
  address: string;
  internal: boolean;
}

/**
 * The address that peers can most likely reach: the first IPv4 address outside 192.168/16, else the last IPv4
 * address, else the first IPv6 address that is not link-local, else 127.0.0.1. Skips container bridges.
 * [RMQ NetworkUtil.getLocalAddress]
 */
export function chooseLocalAddress(
  interfaces: Readonly<Record<string, InterfaceAddress[] | undefined>>,
  isBridge: (interfaceName: string) => boolean,
): string {
  const addresses = Object.entries(interfaces)
    .filter(([interfaceName]) => !isBridge(interfaceName))
    .flatMap(([, list]) => list ?? [])
    .filter(({ internal }) => !internal)
    .map(({ address }) => address);
  const ipv4 = addresses.filter(isIPv4);
  return ipv4.find((address) => !/^(192\.168|127\.0|0)\./.test(address)) ?? ipv4.at(-1) ??
    addresses.find((address) => !/^fe[89ab]/i.test(address)) ?? "127.0.0.1";
}

function isBridge(interfaceName: string): boolean {
  return process.platform === "linux" && existsSync(`/sys/class/net/${interfaceName}/bridge`);
}
