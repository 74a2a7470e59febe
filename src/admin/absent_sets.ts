// SPDX-License-Identifier: Apache-2.0
/** The broker sets whose master can't be asked, because no route leads to it. */
import { rmqCommand } from "../base/text/command_line.ts";
import type { KnownBroker } from "../protocol/bodies/absent_brokers.ts";
import type { ClusterInfo } from "../protocol/bodies/cluster_info.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { byName } from "./names.ts";

/** What one name server knows of brokers. */
export interface Registry {
  readonly info: ClusterInfo;
  /** The brokers that it has seen leave. Apache's name servers remember none. */
  readonly absent: readonly KnownBroker[];
  readonly catalogSet?: string | undefined;
}

export interface AbsentSet {
  readonly cluster: string;
  readonly name: string;
  /** The address of the set's last master if that is known, or else of another member. */
  readonly address: string;
  /** The addresses of the slaves that are still registered. */
  readonly slaves: readonly string[];
}

/** The sets that have no master in `registry`, sorted by name. @param others may know further sets */
export function absentSetsOf(registry: Registry, others: readonly Registry[] = []): AbsentSet[] {
  const known = [registry, ...others].flatMap(({ info, absent }) => [...absent, ...registeredIn(info)]);
  return [...Map.groupBy(known, ({ name }) => name)].flatMap(([name, members]) => {
    const registered = registry.info.brokerAddrTable.get(name)?.brokerAddrs ?? new Map<number, string>();
    if (registered.has(MASTER_ID)) return [];
    const { cluster, address } = members.find(({ id }) => id === MASTER_ID) ?? members[0];
    return [{ cluster, name, address, slaves: [...registered.values()] }];
  }).sort((a, b) => byName(a.name, b.name));
}

export function registeredIn({ brokerAddrTable }: ClusterInfo): KnownBroker[] {
  return [...brokerAddrTable].flatMap(([name, { cluster, brokerAddrs }]) =>
    Array.from(brokerAddrs, ([id, address]) => ({ cluster, name, id, address }))
  );
}

/** What the absence means for an answer. */
export function leftOutText({ slaves }: AbsentSet): string {
  return slaves.length > 0
    ? "no master is registered; figures from slaves may be old or incomplete"
    : "offline, so its topics, groups and messages are left out";
}

/** What the absence means for a change. @param remedy what to do once the set is back */
export function unchangedText({ name, slaves }: AbsentSet, remedy: string): string {
  if (slaves.length > 0) return `the master is offline; ${remedy} when it is back`;
  return `offline, so it misses this change; ${remedy} when it is back. ` +
    `If it is gone for good, run \`${rmqCommand`broker forget ${name}`}\`.`;
}
