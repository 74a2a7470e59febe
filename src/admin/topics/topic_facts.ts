// SPDX-License-Identifier: Apache-2.0
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import { doesNotExist } from "../checks/sentences.ts";
import { topicConfigOf, topicConfigs } from "../../requests/topics.ts";
import { permText, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { isDlqTopic, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { type Broker, type BrokerChoice, type Cluster, NoNameServerError } from "../cluster.ts";
import { byName } from "../names.ts";

/** A topic across the brokers of a cluster. */
export interface TopicFacts {
  readonly topic: string;
  readonly kind: TopicKind;
  /** The `message.type` attribute: NORMAL, FIFO, DELAY or TRANSACTION. */
  readonly messageType: string;
  readonly configs: readonly (readonly [Broker, TopicConfig])[];
}

export type TopicKind = "user" | "retry" | "dlq" | "system";

/** Apache's proxies share their clients through the first; JMS keeps temporary queues in the second. */
const GATEWAY_TOPICS = ["DefaultHeartBeatSyncerTopic", "JMS_TEMPORARY"];

export function kindOfTopic(topic: string, namesOfBrokersAndClusters: ReadonlySet<string>): TopicKind {
  if (isRetryTopic(topic)) return "retry";
  if (isDlqTopic(topic)) return "dlq";
  const isSystem = isInternalTopic(topic) ||
    topic.endsWith("_REPLY_TOPIC") || GATEWAY_TOPICS.includes(topic) || namesOfBrokersAndClusters.has(topic);
  return isSystem ? "system" : "user";
}

/** Broker and cluster names, each of which is also a system topic. */
export async function reservedNames(cluster: Cluster): Promise<Set<string>> {
  try {
    const { brokerAddrTable, clusterAddrTable } = await cluster.info();
    return new Set([...brokerAddrTable.keys(), ...clusterAddrTable.keys()]);
  } catch (error) {
    // A broker selected by address can be queried without a name server.
    if (error instanceof NoNameServerError) return new Set();
    throw error;
  }
}

/** All topics on the selected brokers, sorted by name. */
export async function topicFacts(cluster: Cluster, choice: BrokerChoice): Promise<TopicFacts[]> {
  const answers = await cluster.each(await cluster.readers(choice), topicConfigs);
  const reserved = await reservedNames(cluster);
  const names = new Set(answers.flatMap(([, configs]) => [...configs.keys()]));
  return [...names].sort(byName).map((topic) => {
    const configs = answers.flatMap(([broker, known]) => {
      const config = known.get(topic);
      return config === undefined ? [] : [[broker, config] as const];
    });
    return factsOf(topic, configs, reserved);
  });
}

export class UnknownTopicError extends Error {
  override name = "UnknownTopicError";
}

/** @throws UnknownTopicError if no selected broker has the topic */
export async function oneTopic(cluster: Cluster, topic: string, choice: BrokerChoice): Promise<TopicFacts> {
  const answers = await cluster.each(await cluster.readers(choice), (broker) => topicConfigOf(broker, topic));
  const configs = answers.flatMap(([broker, config]) => {
    return config === undefined ? [] : [[broker, config] as const];
  });
  if (configs.length > 0) return factsOf(topic, configs, await reservedNames(cluster));
  throw new UnknownTopicError(await noSuchTopic(cluster, topic, "See `rmq topic list`."));
}

/** Says that a topic does not exist, and suggests one that does. */
export async function noSuchTopic(cluster: Cluster, topic: string, advice: string): Promise<string> {
  // Commands also look for the dead-letter and trace topics, whose names nobody has typed.
  const isTyped = kindOfTopic(topic, new Set()) === "user";
  const known = isTyped ? await cluster.askNameServer((server) => server.topics()).catch(() => []) : [];
  return cluster.nothing(`${doesNotExist("topic", topic, known)} ${advice}`, `the topic ${topic} exists`);
}

function factsOf(topic: string, configs: TopicFacts["configs"], reserved: ReadonlySet<string>): TopicFacts {
  const types = new Set(configs.map(([, config]) => config.attributes.get("message.type") ?? "NORMAL"));
  return { topic, kind: kindOfTopic(topic, reserved), messageType: [...types].join("/"), configs };
}

/** The value if all brokers agree, otherwise `min..max`. */
export function agreed(values: readonly number[]): string {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  return min === max ? String(min) : `${min}..${max}`;
}

/** `RW`, `R` or `W`; separated by slashes if brokers differ. */
export function permsOf(configs: TopicFacts["configs"]): string {
  return [...new Set(configs.map(([, { perm }]) => shortPerm(perm)))].join("/");
}

export function shortPerm(perm: number): string {
  return permText(perm).replaceAll("-", "") || "none";
}

/** A topic's configuration at a broker, in JSON. */
export function configJson([broker, config]: readonly [Broker, TopicConfig]) {
  return {
    cluster: broker.cluster,
    broker: broker.name,
    readQueues: config.readQueueNums,
    writeQueues: config.writeQueueNums,
    perm: config.perm,
    order: config.order,
    attributes: Object.fromEntries(config.attributes),
  };
}
