// SPDX-License-Identifier: Apache-2.0
/**
 * What a source's master has at one moment. The order of the questions matters. A group passes a failed message only
 * after its retry is stored, and a delay level passes a message only after it is delivered. So all that the offsets
 * have passed lies before the ends of the queues, which are read last.
 */
import { inParallel } from "../base/loop/in_parallel.ts";
import { parseDuration } from "../base/text/time_text.ts";
import { asInteger, asObject, type JsonObject } from "../protocol/bodies/json_fields.ts";
import type { GroupPosition, WaitingProgress } from "../protocol/bodies/mirror.ts";
import type { GroupConfig } from "../protocol/bodies/subscription_group.ts";
import { isReadable, type TopicConfig } from "../protocol/bodies/topic_config.ts";
import { retryTopicsOf } from "../protocol/message/copies.ts";
import { asBuffer, readLong } from "../protocol/message/record.ts";
import { isLightName, isSystemGroup, SystemTopic } from "../protocol/topic_name.ts";
import { isUserTopic } from "../protocol/topic_rules.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { brokerConfig } from "../requests/brokers.ts";
import { groupConfigs } from "../requests/groups.ts";
import { pagedTables } from "../requests/large_tables.ts";
import { MasterApi } from "../requests/master_api.ts";
import { consumeStats, maxOffset, minOffset } from "../requests/offsets.ts";
import { parseSettings } from "../requests/settings_text.ts";
import { topicStats } from "../requests/topics.ts";

/** How often the settings of known groups are read again. */
const GROUP_SETTINGS_MS = 10_000;

export interface SourceQueue {
  readonly topic: string;
  readonly queueId: number;
  /** Where a new copy begins. */
  readonly start: number;
  readonly end: number;
  /** See `appendMirroredRequest`. */
  readonly delayMs: number;
  /** True for a delay level beyond the queues that its topic lists. */
  readonly isUnlisted?: boolean;
}

export interface Survey {
  readonly timeMs: number;
  /** The mirrored topics, and the retry topics of their groups. */
  readonly topics: ReadonlyMap<string, TopicConfig>;
  readonly groups: ReadonlyMap<string, GroupConfig>;
  /** Also those in which messages wait for their time. */
  readonly queues: readonly SourceQueue[];
  readonly positions: readonly GroupPosition[];
  readonly progress: WaitingProgress;
  /** The matching topics that can't be mirrored, with the reason. */
  readonly refused: ReadonlyMap<string, string>;
}

/** The timer checkpoint's `readTime` and `masterQueueOffset`. [RMQ TimerCheckpoint] */
const [TIMER_READ_AT, TIMER_OFFSET_AT] = [0, 24];

export class Surveyor {
  readonly #master: AdminPeer;
  readonly #api: MasterApi;
  readonly #isOwnTopic: (topic: string) => boolean;
  readonly #matches: (topic: string) => boolean;
  readonly #delayLevelsMs: readonly number[];
  /** Undefined if the source has no timers. */
  readonly #timerPrecisionMs: number | undefined;
  /** Undefined for a name with offsets that is no group, such as a member of a broadcasting one. */
  readonly #groups = new Map<string, GroupConfig | undefined>();
  #groupsReadMs = -Infinity;

  static async of(master: AdminPeer, matches: (topic: string) => boolean): Promise<Surveyor> {
    return new Surveyor(master, matches, parseSettings(await brokerConfig(master)));
  }

  private constructor(
    master: AdminPeer,
    matches: (topic: string) => boolean,
    settings: ReadonlyMap<string, string>,
  ) {
    this.#master = master;
    this.#api = new MasterApi(master.peer, master.timeoutMs);
    this.#matches = matches;
    const cluster = settings.get("brokerClusterName");
    const own = [cluster, `${cluster}_REPLY_TOPIC`, settings.get("brokerName")];
    this.#isOwnTopic = (topic) => own.includes(topic) || !isUserTopic(topic) || isLightName(topic);
    this.#delayLevelsMs = (settings.get("messageDelayLevel") ?? "").trim().split(/\s+/).map((level) => {
      const delayMs = parseDuration(level);
      if (delayMs === undefined) throw new Error(`its messageDelayLevel has the invalid level "${level}"`);
      return delayMs;
    });
    const hasTimers = settings.get("timerWheelEnable") === "true";
    this.#timerPrecisionMs = hasTimers ? asInteger(settings.get("timerPrecisionMs"), 1000) : undefined;
  }

  async survey(): Promise<Survey> {
    const timeMs = Date.now();
    const offsets = asObject((await this.#api.consumerOffsets()).offsetTable);
    const progress = await this.#progress();
    const { topics: all, staticTopics } = await pagedTables(this.#master).topics();
    const topics = new Map<string, TopicConfig>();
    const refused = new Map<string, string>();
    for (const [name, config] of all) {
      if (this.#isOwnTopic(name) || !this.#matches(name)) continue;
      const reason = staticTopics?.mappings.has(name) ? "it is a static topic" : refusalOf(config);
      if (reason === undefined) topics.set(name, config);
      else refused.set(name, reason);
    }
    const pairs = await this.#consumedTopics(offsets, topics, all);
    for (const { topic } of pairs) topics.set(topic, all.get(topic)!);
    const positions = await inParallel(
      pairs,
      (pair) => this.#positionOf(pair, offsets, topics.get(pair.topic)!),
    );
    const copied = await inParallel([...topics.values()], (config) => this.#queuesOf(config));
    const waiting = await this.#waitingQueues(all, progress);
    const groups = new Map(pairs.map(({ group }) => [group, this.#groups.get(group)!]));
    return { timeMs, topics, groups, queues: [...copied.flat(), ...waiting], positions, progress, refused };
  }

  async #progress(): Promise<WaitingProgress> {
    const levels = asObject((await this.#api.delayOffsets()).offsetTable);
    const length = Math.max(this.#delayLevelsMs.length, Object.keys(levels).length);
    const delayOffsets = Array.from({ length }, (_, index) => asInteger(levels[index + 1], 0));
    if (this.#timerPrecisionMs === undefined) return { delayOffsets, timerOffset: 0, timerReadMs: 0 };
    const checkpoint = asBuffer(await this.#api.timerCheckpoint());
    return {
      delayOffsets,
      timerOffset: readLong(checkpoint, TIMER_OFFSET_AT),
      timerReadMs: readLong(checkpoint, TIMER_READ_AT),
    };
  }

  /** The groups of the mirrored topics, each with these topics and its retry topics. */
  async #consumedTopics(
    offsets: JsonObject,
    mirrored: ReadonlyMap<string, unknown>,
    all: ReadonlyMap<string, unknown>,
  ) {
    const consuming = Object.keys(offsets).map((key) => key.split("@"))
      .filter(([topic, group]) => mirrored.has(topic) && !isSystemGroup(group));
    const isOutdated = performance.now() - this.#groupsReadMs >= GROUP_SETTINGS_MS;
    if (consuming.some(([, group]) => isOutdated || !this.#groups.has(group))) {
      const configs = await groupConfigs(this.#master);
      this.#groupsReadMs = performance.now();
      for (const [, group] of consuming) this.#groups.set(group, configs.get(group));
    }
    const pairs = new Map<string, { group: string; topic: string }>();
    for (const [origin, group] of consuming.filter(([, group]) => this.#groups.get(group) !== undefined)) {
      for (const topic of [origin, ...retryTopicsOf(origin, group).filter((name) => all.has(name))]) {
        pairs.set(`${topic}@${group}`, { group, topic });
      }
    }
    return [...pairs.values()];
  }

  /** In a queue where the group has no offset, it has consumed nothing. */
  async #positionOf(
    { group, topic }: { group: string; topic: string },
    offsets: JsonObject,
    { readQueueNums }: TopicConfig,
  ): Promise<GroupPosition> {
    let row = asObject(offsets[`${topic}@${group}`]);
    // Apache writes a row that a clone shares with its origin as a reference.
    if (row.$ref !== undefined) {
      const { offsetTable } = await consumeStats(this.#master, group, topic);
      row = Object.fromEntries(
        offsetTable.map(([{ queueId }, { consumerOffset }]) => [queueId, consumerOffset]),
      );
    }
    const offsetIn = (queueId: number) => Math.max(0, asInteger(row[queueId], 0));
    return { group, topic, offsets: Array.from({ length: readQueueNums }, (_, id) => [id, offsetIn(id)]) };
  }

  async #queuesOf({ topicName: topic, readQueueNums }: TopicConfig): Promise<SourceQueue[]> {
    const master = this.#master;
    const stats = await topicStats(master, topic);
    const ranges = new Map(Array.from(stats?.offsetTable ?? [], ([{ queueId }, range]) => [queueId, range]));
    return await inParallel(Array.from({ length: readQueueNums }, (_, id) => id), async (queueId) => ({
      topic,
      queueId,
      // Apache lists only the queues that can be written.
      start: ranges.get(queueId)?.minOffset ?? await minOffset(master, topic, queueId),
      end: ranges.get(queueId)?.maxOffset ?? await maxOffset(master, topic, queueId),
      delayMs: 0,
    }));
  }

  async #waitingQueues(all: ReadonlyMap<string, TopicConfig>, { delayOffsets }: WaitingProgress) {
    const waiting: SourceQueue[] = [];
    const topic = SystemTopic.SCHEDULE;
    const listed = all.has(topic) ? await this.#queuesOf(all.get(topic)!) : [];
    for (const [queueId, start] of delayOffsets.entries()) {
      const end = listed.at(queueId)?.end ?? await maxOffset(this.#master, topic, queueId);
      // A level that was taken out of the configuration has the last level's delay.
      const delayMs = this.#delayLevelsMs.at(queueId) ?? this.#delayLevelsMs.at(-1)!;
      waiting.push({ topic, queueId, start, end, delayMs, isUnlisted: queueId >= listed.length });
    }
    const timers = all.get(SystemTopic.WHEEL_TIMER);
    if (this.#timerPrecisionMs !== undefined) {
      if (timers === undefined) {
        throw new Error(`it has timers, but does not show ${SystemTopic.WHEEL_TIMER}`);
      }
      waiting.push({ ...(await this.#queuesOf(timers))[0], delayMs: this.#timerPrecisionMs });
    }
    // An unused level counts too. If it were first used while the source is lost, its stream would begin too late.
    return waiting;
  }
}

function refusalOf({ perm, attributes }: TopicConfig): string | undefined {
  if (!isReadable(perm)) return "it is not readable";
  if (attributes.get("queue.type") === "BatchCQ") return "it stores batches as one record";
  return attributes.get("message.type") === "LITE" ? "it is a parent of lite topics" : undefined;
}
