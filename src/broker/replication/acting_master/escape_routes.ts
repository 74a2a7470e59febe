// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../../base/loop/clock.ts";
import { mastersOf, type TopicRouteData } from "../../../protocol/bodies/topic_route.ts";
import { javaHashCode } from "../../../protocol/message/java_string.ts";
import { writableQueueCount } from "../../../protocol/topic_rules.ts";
import type { RouteCache } from "../../../requests/route_cache.ts";

/** A master in the cluster that accepts messages for a topic. */
export interface EscapeTarget {
  readonly brokerName: string;
  readonly address: string;
  readonly writeQueueCount: number;
}

export interface EscapeRoutesOptions {
  clock: Clock;
  clusterName: string;
  /** This broker's name, which is never a target. */
  brokerName: string;
  routes: RouteCache;
}

const MAX_AFFINITY_KEYS = 10_000;
/** A sticky target is replaced after failing for this long: splitting messages beats not storing them. */
const MAX_FAILING_MS = 5000;

interface Chosen {
  readonly brokerName: string;
  /** When it started failing; undefined while it accepts messages. */
  refusesSinceMs: number | undefined;
}

/** Chooses the masters to which messages are forwarded. */
export class EscapeRoutes {
  readonly #options: EscapeRoutesOptions;
  /** The sticky target for each affinity key. */
  readonly #chosen = new Map<string, Chosen>();
  #turn = 0;

  constructor(options: EscapeRoutesOptions) {
    this.#options = options;
  }

  /** The other masters of a topic, sorted by name. Rejects if its route is unknown. */
  async targets(topic: string): Promise<readonly EscapeTarget[]> {
    const route = await this.#options.routes.read(topic);
    return route === undefined ? [] : targetsOf(route, this.#options);
  }

  /** Makes the next use look the route up. */
  expire(topic: string): void {
    this.#options.routes.expire(topic);
  }

  /** The targets in round-robin order. */
  inTurn(targets: readonly EscapeTarget[]): EscapeTarget[] {
    if (targets.length === 0) return [];
    const first = this.#turn++ % targets.length;
    return [...targets.slice(first), ...targets.slice(0, first)];
  }

  /** A key keeps its target for as long as that is listed and accepts messages. */
  stickyTarget(targets: readonly EscapeTarget[], affinityKey: string): EscapeTarget | undefined {
    if (targets.length === 0) return undefined;
    const chosen = this.#chosen.get(affinityKey);
    const before = targets.findIndex(({ brokerName }) => brokerName === chosen?.brokerName);
    const refusesSinceMs = chosen?.refusesSinceMs ?? Infinity;
    const isGivenUp = this.#options.clock.monotonicMs() - refusesSinceMs >= MAX_FAILING_MS;
    if (before >= 0 && !isGivenUp) return targets[before];
    const at = before >= 0
      ? (before + 1) % targets.length
      : Math.abs(javaHashCode(this.#options.brokerName + affinityKey) % targets.length);
    if (this.#chosen.size >= MAX_AFFINITY_KEYS) this.#chosen.clear();
    this.#chosen.set(affinityKey, { brokerName: targets[at].brokerName, refusesSinceMs: undefined });
    return targets[at];
  }

  /** Records whether a sticky target accepted a message. */
  noteAnswer({ brokerName }: EscapeTarget, affinityKey: string, isTaken: boolean): void {
    const chosen = this.#chosen.get(affinityKey);
    if (chosen?.brokerName !== brokerName) return;
    if (isTaken) chosen.refusesSinceMs = undefined;
    else chosen.refusesSinceMs ??= this.#options.clock.monotonicMs();
  }
}

function targetsOf(
  route: TopicRouteData,
  { clusterName, brokerName: own }: EscapeRoutesOptions,
): EscapeTarget[] {
  return mastersOf(route)
    .filter(({ cluster, brokerName }) => cluster === clusterName && brokerName !== own)
    // An acting master is not writable.
    .filter((master) => writableQueueCount(master) > 0)
    .map(({ brokerName, address, writeQueueNums }) => ({
      brokerName,
      address,
      writeQueueCount: writeQueueNums,
    }))
    .sort((a, b) => (a.brokerName < b.brokerName ? -1 : 1));
}
