// SPDX-License-Identifier: Apache-2.0
/** What a benchmark costs the brokers, from their runtime tables before and after. */
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { runtimeInfo } from "../../requests/brokers.ts";
import type { Broker } from "../cluster.ts";

/** Null stands for what a broker does not report: Apache's have no processor time and no memory. */
export interface BrokerCost {
  readonly name: string;
  readonly id: number;
  readonly address: string;
  /** 1 is one core, fully used. It covers the broker's whole process. */
  readonly cores: number | null;
  readonly cpuUsPerMessage: number | null;
  readonly logBytesPerMessage: number | null;
  readonly memoryBytes: number | null;
}

export type Readings = ReadonlyMap<
  Broker,
  { readonly info: ReadonlyMap<string, string>; readonly atMs: number }
>;

/** Leaves out brokers that don't respond: a benchmark may be meant to show a failover. */
export async function takeReadings(brokers: readonly Broker[]): Promise<Readings> {
  const results = await Promise.allSettled(
    brokers.map(async (broker) =>
      [broker, { info: await runtimeInfo(broker), atMs: performance.now() }] as const
    ),
  );
  return new Map(results.flatMap((result) => result.status === "fulfilled" ? [result.value] : []));
}

const COUNTERS = { stored: "msgPutTotalTodayNow", delivered: "msgGetTotalTodayNow" };

/** @param per the messages to divide by: those of a broker's master, whether from the benchmark or not */
export function costsOf(
  brokers: readonly Broker[],
  before: Readings,
  after: Readings,
  per: keyof typeof COUNTERS,
): BrokerCost[] {
  /** NaN if unknown, as after a restart. */
  const growthOf = (broker: Broker, key: string) => {
    const [first, last] = [before, after].map((readings) => readings.get(broker)?.info);
    const isSameRun = first?.get("bootTimestamp") === last?.get("bootTimestamp");
    return isSameRun ? Number(last?.get(key)) - Number(first?.get(key)) : NaN;
  };
  return brokers.map((broker) => {
    const { name, id, address } = broker;
    const master = brokers.find((other) => other.name === name && other.id === MASTER_ID) ?? broker;
    const count = growthOf(master, COUNTERS[per]);
    const cpuUs = growthOf(broker, "processCpuTimeUs");
    return {
      name,
      id,
      address,
      cores: known(cpuUs / 1000 / (Number(after.get(broker)?.atMs) - Number(before.get(broker)?.atMs))),
      cpuUsPerMessage: known(cpuUs / count),
      logBytesPerMessage: known(growthOf(broker, "commitLogMaxOffset") / count),
      memoryBytes: known(Number(after.get(broker)?.info.get("residentMemoryBytes"))),
    };
  });
}

function known(value: number): number | null {
  return Number.isFinite(value) ? value : null;
}
