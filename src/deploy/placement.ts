// SPDX-License-Identifier: Apache-2.0
/** Places new broker sets on hosts. Existing sets never move, because their messages would not. */
import { type BrokerSet, type Layout, SET_SIZES } from "./description.ts";

export const MAX_BROKERS_PER_HOST = 32;
export const NAME_SERVER_COUNT = 3;
const LETTERS = "abcdefghijklmnopqrstuvwxyz";

/** Pairs are placed crosswise, so each host has a master and a slave. */
export function defaultBrokersPerHost(layout: Layout): number {
  return SET_SIZES[layout] === 2 ? 2 : 1;
}

/** The sets to add until every host has `brokersPerHost` brokers. The first host of a set is its master. */
export function newSets(
  layout: Layout,
  hosts: readonly string[],
  brokersPerHost: number,
  existing: readonly BrokerSet[],
): BrokerSet[] {
  const sets = [...existing];
  while (hosts.some((host) => brokerCountOn(host, sets) < brokersPerHost)) {
    sets.push(unusedSet(sets, filledHosts(layout, hosts, sets, [])));
  }
  return sets.slice(existing.length);
}

const brokerCountOn = (host: string, sets: readonly BrokerSet[]) =>
  sets.filter((set) => set.hosts.includes(host)).length;

/** The hosts of one more set: `chosen`, and then the least busy ones until the layout has enough. */
export function filledHosts(
  layout: Layout,
  hosts: readonly string[],
  sets: readonly BrokerSet[],
  chosen: readonly string[],
): string[] {
  const brokers = (host: string) => brokerCountOn(host, sets);
  const masters = (host: string) => sets.filter((set) => set.hosts[0] === host).length;
  const others = hosts.filter((host) => !chosen.includes(host))
    .sort((a, b) => masters(a) - masters(b) || brokers(a) - brokers(b));
  const first = chosen.length > 0 ? chosen : others.splice(0, 1);
  // Among equally busy hosts, those that still lack a master keep their room for it.
  others.sort((a, b) => brokers(a) - brokers(b) || masters(b) - masters(a));
  return [...first, ...others].slice(0, Math.max(first.length, SET_SIZES[layout]));
}

export function unusedSet(sets: readonly BrokerSet[], hosts: string[]): BrokerSet {
  for (let index = 0;; index++) {
    const name = `broker-${LETTERS[index] ?? index + 1}`;
    const port = 10911 + 10 * index;
    const grpcPort = 8081 + index;
    if (sets.some((set) => set.name === name || Math.abs(set.port - port) < 4 || set.grpcPort === grpcPort)) {
      continue;
    }
    return { name, hosts, port, grpcPort, metricsPort: 5557 + 10 * index };
  }
}
