// SPDX-License-Identifier: Apache-2.0
/** Configures and cleans running brokers. A preview changes nothing. */
import { UsageError } from "../../base/usage_error.ts";
import {
  brokerConfig,
  cleanExpiredQueues,
  cleanUnusedTopics,
  deleteExpiredLog,
  updateBrokerConfig,
} from "./brokers.ts";
import { type Answers, type Broker, type BrokerChoice, brokersOf, Cluster } from "./cluster.ts";
import { parseSettings, settingsText } from "./settings_text.ts";

export interface SettingsChange {
  readonly changes: ReadonlyMap<string, string>;
  /** The brokers that know all changed keys, with the current values of those keys. */
  readonly brokers: Answers<Broker, Map<string, string>>;
}

/** Selects masters, unless `slaves` is set or a slave is selected by address. */
export async function previewSettings(
  cluster: Cluster,
  changes: ReadonlyMap<string, string>,
  choice: BrokerChoice & { slaves?: boolean },
): Promise<SettingsChange> {
  const keys = [...changes.keys()];
  const all = await cluster.brokers(choice);
  const isAddress = all.some(({ address }) => address === choice.broker);
  const chosen = choice.slaves || isAddress ? all : await cluster.mastersToChange(choice);
  const brokers = await cluster.each(chosen, async (broker) => {
    const known = parseSettings(await brokerConfig(broker));
    const unknown = keys.filter((key) => !known.has(key));
    if (unknown.length > 0) throw new Error(`unknown key ${unknown.join(", ")}; nothing was changed`);
    return new Map(keys.map((key) => [key, known.get(key)!]));
  });
  return { changes, brokers };
}

/** @returns each broker's remark, such as that a key needs a restart */
export function applySettings(
  cluster: Cluster,
  { changes, brokers }: SettingsChange,
): Promise<Answers<Broker, string | undefined>> {
  return cluster.each(brokersOf(brokers), (broker) => updateBrokerConfig(broker, settingsText(changes)));
}

const CLEANERS = { log: deleteExpiredLog, queues: cleanExpiredQueues, topics: cleanUnusedTopics } as const;

export interface Cleaning {
  readonly what: keyof typeof CLEANERS;
  readonly brokers: readonly Broker[];
}

export async function previewClean(cluster: Cluster, what: string, choice: BrokerChoice): Promise<Cleaning> {
  if (!Object.hasOwn(CLEANERS, what)) {
    throw new UsageError(`expected log, queues or topics, got "${what}".`);
  }
  return { what: what as Cleaning["what"], brokers: await cluster.brokers(choice) };
}

export function applyClean(cluster: Cluster, { what, brokers }: Cleaning): Promise<Answers<Broker, void>> {
  return cluster.each(brokers, CLEANERS[what]);
}
