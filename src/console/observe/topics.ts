// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { Broker, Cluster } from "../../admin/cluster.ts";
import { byName, byQueue } from "../../admin/names.ts";
import { topicExtras } from "../../admin/topics/topic_counts.ts";
import { kindOfTopic, reservedNames, type TopicKind } from "../../admin/topics/topic_facts.ts";
import { topicConfigs, topicStats } from "../../requests/topics.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { TopicExtras } from "../../protocol/bodies/whereabouts.ts";
import { href } from "../web/href.ts";
import { Rate, sum } from "./history.ts";
import { askUnlessFailed, dueOf, type PolledResource, type Round } from "./round.ts";

const MAX_POLLED_TOPICS = 2000;
const RATE_WINDOW_MS = 10_000;
const ACTIVE_MS = 300_000;

export interface QueueState {
  readonly broker: string;
  readonly queueId: number;
  readonly minOffset: number;
  readonly maxOffset: number;
  readonly lastMessageMs: number;
}

export class TopicState implements PolledResource {
  readonly name: string;
  readonly kind: TopicKind;
  readonly rate = new Rate(RATE_WINDOW_MS);
  configs: readonly (readonly [Broker, TopicConfig])[] = [];
  queues: readonly QueueState[] = [];
  /** Undefined until the topic was polled. */
  stored: number | undefined;
  extras: TopicExtras = { scheduled: 0, undecided: 0, abandoned: 0, settled: 0 };
  lastMessageMs = 0;
  askedMs = 0;
  shownMs = 0;

  constructor(name: string, kind: TopicKind) {
    this.name = name;
    this.kind = kind;
  }

  /** The letters of a dead-letter topic that were neither resent nor dropped. Undefined until it was polled. */
  get letterCount(): number | undefined {
    return this.stored && Math.max(0, this.stored - this.extras.settled);
  }

  get messageType(): string {
    return this.configs[0][1].attributes.get("message.type") ?? "NORMAL";
  }
}

/** @returns the topics that exist now, sorted by name */
export async function observeTopics(
  { cluster, readers, note }: Round,
  known: ReadonlyMap<string, TopicState>,
): Promise<Map<string, TopicState>> {
  const answers = await cluster.each(readers, topicConfigs);
  const reserved = await reservedNames(cluster);
  const all = answers.flatMap(([broker, table]) =>
    Array.from(table.values(), (config) => [broker, config] as const)
  );
  const configs = Map.groupBy(all, ([, { topicName }]) => topicName);
  const topics = new Map<string, TopicState>();
  for (const name of [...configs.keys()].sort(byName)) {
    const topic = known.get(name) ?? new TopicState(name, kindOfTopic(name, reserved));
    topic.configs = configs.get(name)!;
    topics.set(name, topic);
    if (topic.kind === "user" && !known.has(name)) {
      note([`Topic ${name} appeared`, `出现新主题 ${name}`], href("topics", name));
    }
  }
  for (const { name, kind } of known.values()) {
    if (kind === "user" && !topics.has(name)) {
      note([`Topic ${name} is gone`, `主题 ${name} 已消失`], "/topics");
    }
  }
  const activeSinceMs = Date.now() - ACTIVE_MS;
  const wanted = topics.values().filter(({ kind, shownMs }) => kind !== "system" || shownMs > activeSinceMs);
  const due = dueOf(wanted, MAX_POLLED_TOPICS, ({ lastMessageMs }) => lastMessageMs > activeSinceMs);
  await inParallel(due, (topic) => poll(cluster, topic));
  const responding = readers.filter(({ address }) =>
    !cluster.failures.some((one) => one.address === address)
  );
  const extras = await topicExtras(cluster, responding);
  for (const topic of topics.values()) topic.extras = extras.of(topic.name);
  return topics;
}

async function poll(cluster: Cluster, topic: TopicState): Promise<void> {
  const tables = await Promise.all(
    topic.configs.map(([broker]) => askUnlessFailed(cluster, broker, () => topicStats(broker, topic.name))),
  );
  const queues = tables.flatMap((table) => [...table?.offsetTable ?? []]).sort(byQueue)
    .map(([{ brokerName, queueId }, { minOffset, maxOffset, lastUpdateTimestamp }]) => {
      return { broker: brokerName, queueId, minOffset, maxOffset, lastMessageMs: lastUpdateTimestamp };
    });
  topic.askedMs = Date.now();
  topic.queues = queues;
  topic.stored = queues.length === 0 ? undefined : sum(queues, (queue) => queue.maxOffset - queue.minOffset);
  topic.lastMessageMs = queues.reduce((latest, queue) => Math.max(latest, queue.lastMessageMs), 0);
  topic.rate.sample(performance.now(), sum(queues, (queue) => queue.maxOffset), queues.length);
}
