// SPDX-License-Identifier: Apache-2.0
import { rmqCommand } from "../base/text/command_line.ts";
import type { Description } from "./description.ts";
import type { HostState } from "./host_state.ts";
import { MAX_BROKERS_PER_HOST } from "./placement.ts";

/** For the name server, etcd, the kernel and the brokers' background threads. */
const RESERVED_CORES = 2;

/** One broker uses one core. Undefined unless every host with brokers has a core to spare. */
export function unusedCoresAdvice(
  { folder, description: { sets } }: { folder: string; description: Pick<Description, "sets"> },
  states: ReadonlyMap<string, Pick<HostState, "coreCount">>,
): string | undefined {
  const hosts = [...states].map(([host, { coreCount }]) => ({
    coreCount,
    brokerCount: sets.filter((set) => set.hosts.includes(host)).length,
  })).filter(({ brokerCount }) => brokerCount > 0);
  const coreCount = Math.min(...hosts.map((host) => host.coreCount));
  const brokerCount = Math.max(...hosts.map((host) => host.brokerCount));
  const possibleCount = Math.min(coreCount - RESERVED_CORES, MAX_BROKERS_PER_HOST);
  if (hosts.length === 0 || possibleCount <= brokerCount) return undefined;
  const command = rmqCommand`cluster init ${folder} --brokers-per-host ${String(possibleCount)}`;
  return `One broker uses one core. Each host has at least ${coreCount} cores, and brokers for at most ${brokerCount}. ` +
    `For more throughput, run \`${command}\` and deploy again.`;
}
