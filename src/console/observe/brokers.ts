// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../base/loop/in_parallel.ts";
import { type BrokerState, brokerState, versionWithCommit } from "../../admin/brokers/broker_state.ts";
import { isDenial } from "../../requests/answer.ts";
import { shownRuntimeInfo } from "../../requests/brokers.ts";
import { type Broker, type Cluster, memberName } from "../../admin/cluster.ts";
import { byName } from "../../admin/names.ts";
import { describeError } from "../../admin/checks/sentences.ts";
import type { KnownBroker } from "../../protocol/bodies/absent_brokers.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { href } from "../web/href.ts";
import type { Journal } from "./journal.ts";

/** After this long, a missing broker that only the console remembers is taken to be retired. */
const REMEMBER_MS = 86_400_000;

export interface SeenBroker {
  readonly broker: Broker;
  /** Undefined if the broker is gone or did not respond. */
  readonly state?: BrokerState;
  readonly version?: string;
  /** The longest time that storing a message took. */
  readonly slowestWriteMs?: number;
  readonly error?: string;
  /** The error is a missing right. */
  readonly isRefused?: boolean;
  /** The broker should be registered, and is not. */
  readonly isGone?: true;
  /** When it was last registered, as far as that is known. */
  readonly seenMs: number;
}

/** @returns the registered and the recently missing brokers, by member name */
export async function observeBrokers(
  cluster: Cluster,
  known: ReadonlyMap<string, SeenBroker>,
  journal: Journal,
): Promise<Map<string, SeenBroker>> {
  const registered = (await cluster.info()).brokerAddrTable.size === 0 ? [] : await cluster.brokers();
  const brokers = new Map(
    await inParallel(registered, async (one) => [memberName(one), await look(one)] as const),
  );
  for (const [name, { broker: { id, address } }] of brokers) {
    const before = known.get(name);
    if (id === MASTER_ID && before !== undefined && before.broker.address !== address) {
      const move = `${before.broker.address} → ${address}`;
      journal.add({
        what: [`New master of ${name}: ${move}`, `${name} 已切换主节点：${move}`],
        href: href("brokers", name),
      });
      continue;
    }
    if (known.size === 0 || before !== undefined && !before.isGone) continue;
    journal.add({
      what: [`Broker ${name} registered`, `Broker ${name} 已注册`],
      href: href("brokers", name),
    });
  }
  for (const [name, { broker, seenMs, isGone }] of known) {
    const hasNewRole = registered.some(({ address }) => address === broker.address);
    if (brokers.has(name) || hasNewRole) continue;
    brokers.set(name, { broker, seenMs, isGone: true });
    if (!isGone) {
      journal.add({ what: [`Broker ${name} is gone`, `Broker ${name} 已离线`], href: href("brokers", name) });
    }
  }
  return new Map([...brokers].sort(([a], [b]) => byName(a, b)));
}

/** The brokers that the console has seen leave, for name servers that don't remember them. */
export function goneOf(brokers: ReadonlyMap<string, SeenBroker>): KnownBroker[] {
  return [...brokers.values()].filter(({ isGone, seenMs }) => isGone && Date.now() - seenMs <= REMEMBER_MS)
    .map(({ broker, seenMs }) => ({ ...broker, leftMs: seenMs }));
}

/** Replaces the brokers that are gone by those that the health checks miss. */
export function withMissing(
  cluster: Cluster,
  brokers: ReadonlyMap<string, SeenBroker>,
  missing: readonly KnownBroker[],
): Map<string, SeenBroker> {
  const gone = missing.map((
    { leftMs = Date.now(), ...member },
  ): [string, SeenBroker] => [memberName(member), {
    broker: { ...cluster.at(member.address), ...member },
    seenMs: leftMs,
    isGone: true,
  }]);
  return new Map(
    [...gone, ...[...brokers].filter(([, { isGone }]) => !isGone)].sort(([a], [b]) => byName(a, b)),
  );
}

async function look(broker: Broker): Promise<SeenBroker> {
  try {
    const { info } = await shownRuntimeInfo(broker);
    return {
      broker,
      state: brokerState(info),
      version: versionWithCommit(info),
      slowestWriteMs: Number(info.get("putMessageEntireTimeMax") ?? 0),
      seenMs: Date.now(),
    };
  } catch (error) {
    return { broker, error: describeError(error), isRefused: isDenial(error), seenMs: Date.now() };
  }
}

/** The responding member with the lowest id of each broker group. */
export function readersOf(brokers: ReadonlyMap<string, SeenBroker>): Broker[] {
  const responding = [...brokers.values()].filter(({ state }) => state).map(({ broker }) => broker);
  return responding.filter(({ name, id }) => !responding.some((one) => one.name === name && one.id < id));
}
