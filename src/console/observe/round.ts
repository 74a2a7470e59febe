// SPDX-License-Identifier: Apache-2.0
import type { Broker, Cluster } from "../../admin/cluster.ts";
import type { Text } from "../text/locale.ts";

/** How long a topic or group counts as shown after a page rendered it. */
const SHOWN_MS = 60_000;

/** One look at the cluster. */
export interface Round {
  readonly cluster: Cluster;
  /** One responding broker of each broker group. */
  readonly readers: readonly Broker[];
  /** The names of the broker groups that should be there, and of which no member responds. */
  readonly unread: ReadonlySet<string>;
  /** Records an event, unless it may only be due to a broker that left or returned. */
  note(what: Text, href: string): void;
}

/** Skips a broker that failed in this round: thousands of requests would each wait for their timeout. */
export async function askUnlessFailed<T>(
  cluster: Cluster,
  broker: Broker,
  ask: () => Promise<T>,
): Promise<T | undefined> {
  if (cluster.failures.some(({ address }) => address === broker.address)) return undefined;
  return await cluster.attempt(broker, ask);
}

/** Something that takes a request of its own to keep up to date. */
export interface PolledResource {
  /** 0 if never. */
  askedMs: number;
  shownMs: number;
}

/** Chooses up to `limit` items to poll: half of them shown or active, the rest in turns. */
export function dueOf<T extends PolledResource>(
  items: Iterable<T>,
  limit: number,
  isActive: (item: T) => boolean,
): T[] {
  const waiting = [...items].sort((a, b) => a.askedMs - b.askedMs);
  const shownSinceMs = Date.now() - SHOWN_MS;
  const urgent = new Set([
    ...waiting.filter(({ shownMs }) => shownMs > shownSinceMs),
    ...waiting.filter(isActive),
  ]);
  return [...new Set([...[...urgent].slice(0, limit / 2), ...waiting])].slice(0, limit);
}
