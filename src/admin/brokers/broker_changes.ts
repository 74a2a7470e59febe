// SPDX-License-Identifier: Apache-2.0
/** Configures and cleans running brokers. A preview changes nothing. */
import { UsageError } from "../../base/usage_error.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { unsetRequest } from "../../protocol/headers/member.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import {
  type RegisteredMember,
  reportAbsentMembers,
  warnOfUnchangedSlaves,
} from "../checks/absent_members.ts";
import { ask } from "../../requests/ask.ts";
import {
  brokerConfig,
  cleanExpiredQueues,
  cleanUnusedTopics,
  deleteExpiredLog,
  updateBrokerConfig,
} from "../../requests/brokers.ts";
import { type Answers, type Broker, type BrokerChoice, brokersOf, Cluster } from "../cluster.ts";
import { parseSettings, settingsText } from "../../requests/settings_text.ts";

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
  const answering: RegisteredMember[] = [];
  const brokers = await cluster.each(chosen, async (broker) => {
    const known = await settingsWith(broker, keys);
    answering.push({ broker, isControlled: known.get("enableControllerMode")?.toLowerCase() === "true" });
    return new Map(keys.map((key) => [key, known.get(key)!]));
  });
  if (choice.slaves && !isAddress) await reportAbsentMembers(cluster, choice, answering);
  if (!choice.slaves && !isAddress) await warnOfUnchangedSlaves(cluster, answering);
  return { changes, brokers };
}

/** @returns each broker's remark, such as that a key needs a restart */
export function applySettings(
  cluster: Cluster,
  { changes, brokers }: SettingsChange,
): Promise<Answers<Broker, string | undefined>> {
  const text = settingsText(changes);
  // A master precedes its slaves in the list, and is changed first: they copy its set-wide keys.
  const ofMasters = new Map<string, Promise<unknown>>();
  return cluster.each(brokersOf(brokers), async (broker) => {
    if (broker.id !== MASTER_ID) await ofMasters.get(broker.name)?.catch(() => {});
    const update = updateBrokerConfig(broker, text);
    if (broker.id === MASTER_ID) ofMasters.set(broker.name, update);
    return await update;
  });
}

/** Leaves set-wide keys to each member's configuration file again. @returns each master's remark */
export async function unsetSettings(
  cluster: Cluster,
  keys: readonly string[],
  choice: BrokerChoice,
): Promise<Answers<Broker, string | undefined>> {
  return await cluster.each(await cluster.mastersToChange(choice), async (broker) => {
    await settingsWith(broker, keys);
    const fields = unsetRequest.encode({ unsetKeys: keys.join(",") });
    return (await ask(broker, RequestCode.UPDATE_BROKER_CONFIG, fields)).remark ?? undefined;
  });
}

/** @throws Error if the broker does not know one of the keys */
async function settingsWith(broker: Broker, keys: readonly string[]): Promise<Map<string, string>> {
  const known = parseSettings(await brokerConfig(broker));
  const unknown = keys.filter((key) => !known.has(key));
  if (unknown.length > 0) throw new Error(`unknown key ${unknown.join(", ")}; nothing was changed`);
  return known;
}

const CLEANERS = { log: deleteExpiredLog, queues: cleanExpiredQueues, topics: cleanUnusedTopics } as const;

export interface CleanPlan {
  readonly what: keyof typeof CLEANERS;
  readonly brokers: readonly Broker[];
}

export async function previewClean(cluster: Cluster, what: string, choice: BrokerChoice): Promise<CleanPlan> {
  if (!Object.hasOwn(CLEANERS, what)) {
    throw new UsageError(`expected log, queues or topics, got "${what}".`);
  }
  const brokers = await cluster.brokers(choice);
  await cluster.willChange(choice);
  return { what: what as CleanPlan["what"], brokers };
}

export function applyClean(cluster: Cluster, { what, brokers }: CleanPlan): Promise<Answers<Broker, void>> {
  return cluster.each(brokers, CLEANERS[what]);
}
