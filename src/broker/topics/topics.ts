// SPDX-License-Identifier: Apache-2.0
/**
 * The topic table and the rules for creating topics; `topics_file.ts` persists it.
 *
 * A change is durable when the call returns. If the write fails, the call throws and nothing changes. Topics
 * created by heartbeats are the exception: they are written in a batch shortly afterwards, because the next
 * heartbeat would recreate them.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { TOPIC_ATTRIBUTES } from "../../protocol/attributes.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import {
  brokerMembersOf,
  hasOrderedMessages,
  isInheritable,
  Perm,
  type TopicConfig,
  topicConfig,
} from "../../protocol/bodies/topic_config.ts";
import type { TopicQueueMapping } from "../../protocol/bodies/topic_queue_mapping.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { type Files, isSpaceError } from "../../store/files/files.ts";
import { RecentChanges } from "../state/recent_changes.ts";
import { alterAttributes, requireFitAttributes } from "./attributes.ts";
import { Mappings } from "./static/mappings.ts";
import { type SystemTopicOptions, systemTopics } from "./system_topics.ts";
import { isLightName, SYSTEM_TOPIC_PREFIX, SYSTEM_TOPICS, SystemTopic } from "../../protocol/topic_name.ts";
import { TopicsFile } from "./topics_file.ts";

const logger = getLogger(["rmq", "broker"]);

export interface TopicsOptions extends SystemTopicOptions {
  readonly files: Files;
  /** The store's `config` directory. */
  readonly directory: string;
  readonly clock: Clock;
  readonly settings: () => TopicsSettings;
  /** Whether names that start with `%LMQ%` are light queues. */
  readonly lightQueues?: boolean;
  /** Auto-creation stops at this many topics, because clients choose the names. */
  readonly maxAutoCreated?: number;
  /** Above this many topics, changes go to a journal. */
  readonly maxPlainTopics?: number;
}

/** Settings that can change at run time. System topics are fixed at startup. */
export type TopicsSettings = Pick<BrokerSettings, "autoCreateTopic">;

/** The configuration for a topic that a send or heartbeat creates. */
export interface NewTopic {
  readonly queueCount: number;
  readonly perm: number;
  readonly order?: boolean | undefined;
  readonly topicSysFlag?: number;
  readonly attributes?: ReadonlyMap<string, string> | undefined;
  /** Defer the write; for topics that would be recreated automatically. */
  readonly soon?: boolean;
}

/** Receives the created or changed topics; the list is empty after a deletion. */
export type TopicsListener = (changed: readonly TopicConfig[]) => void;

const MAX_AUTO_CREATED = 100_000;
const MAX_GROWTHS = 8;

export class Topics {
  /** The queue mappings of static topics. */
  readonly mappings: Mappings;
  readonly recentChanges = new RecentChanges();
  /** False for a topic that only the catalog creates. */
  mayCreateForSend = (_topic: string) => true;
  /** Amends what `update` is about to make of an existing topic. */
  beforeUpdate = (config: TopicConfig, _current: TopicConfig) => config;
  readonly #file: TopicsFile;
  readonly #clock: Clock;
  readonly #maxAutoCreated: number;
  readonly #systemNames: Set<string>;
  readonly #settings: () => TopicsSettings;
  readonly #hasLightQueues: boolean;
  readonly #table = new Map<string, TopicConfig>();
  readonly #listeners: TopicsListener[] = [];
  #dataVersion: DataVersion;

  private constructor(options: TopicsOptions) {
    this.#file = new TopicsFile({
      maxPlainTopics: options.maxPlainTopics,
      files: options.files,
      clock: options.clock,
      directory: options.directory,
      current: () => ({ table: this.#table, dataVersion: this.#dataVersion }),
    });
    this.mappings = new Mappings(options.files, options.clock, options.directory);
    this.#clock = options.clock;
    this.#maxAutoCreated = options.maxAutoCreated ?? MAX_AUTO_CREATED;
    this.#settings = options.settings;
    this.#hasLightQueues = options.lightQueues ?? false;
    this.#dataVersion = DataVersion.initial(options.clock.nowMs());
    const fromStart = systemTopics(options);
    for (const config of fromStart) this.#table.set(config.topicName, config);
    this.#systemNames = new Set([...SYSTEM_TOPICS, ...fromStart.map((config) => config.topicName)]);
  }

  /** Loads the table, which overrides the defaults of system topics. @throws ConfigFileError */
  static open(options: TopicsOptions): Topics {
    const topics = new Topics(options);
    const loaded = topics.#file.load();
    if (loaded === undefined) return topics;
    for (const [name, config] of loaded.table) topics.#load(name, config);
    topics.#dataVersion = loaded.dataVersion;
    return topics;
  }

  get dataVersion(): DataVersion {
    return this.#dataVersion;
  }

  /** A live view, by topic name. */
  get table(): ReadonlyMap<string, TopicConfig> {
    return this.#table;
  }

  get(topic: string): TopicConfig | undefined {
    return this.#table.get(topic) ?? this.#lightQueue(topic);
  }

  has(topic: string): boolean {
    return this.get(topic) !== undefined;
  }

  /** A light queue has no table entry and acts as a topic with one queue. [RMQ LmqTopicConfigManager] */
  #lightQueue(topic: string): TopicConfig | undefined {
    if (!this.#hasLightQueues || !isLightName(topic)) return undefined;
    return topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1, perm: Perm.READ | Perm.WRITE });
  }

  isOrderTopic(topic: string): boolean {
    return this.#table.get(topic)?.order ?? false;
  }

  /** Whether administrators may not create, change or delete a topic. */
  isSystemTopic(topic: string): boolean {
    return this.#systemNames.has(topic) || topic.startsWith(SYSTEM_TOPIC_PREFIX);
  }

  systemTopicNames(): string[] {
    return [...this.#systemNames];
  }

  /** `listener` must not throw. */
  onChange(listener: TopicsListener): void {
    this.#listeners.push(listener);
  }

  /**
   * Creates or replaces topics atomically, skipping unchanged ones. Attribute names carry their sign
   * (`+name`, `-name`); other attributes stay.
   * @throws ResponseError if an attribute is invalid or the write fails
   */
  update(...requested: readonly TopicConfig[]): void {
    const changed: TopicConfig[] = [];
    for (
      const {
        catalogId: _id,
        closedPerm: _perm,
        wantedReadQueueNums: _count,
        purgedBeforeMs: _ms,
        releasedReaders: _readers,
        ...wanted
      } of requested
    ) {
      const current = this.#table.get(wanted.topicName);
      const attributes = alterAttributes(TOPIC_ATTRIBUTES, current?.attributes, wanted.attributes);
      // Without a catalog, an update is the way to open a topic that one has closed.
      const { closedPerm: _, ...listed } = brokerMembersOf(current);
      const config = { ...wanted, attributes, ...listed };
      requireFitAttributes(config, wanted.attributes);
      const amended = current === undefined ? config : this.beforeUpdate(config, current);
      if (current === undefined || !isSame(current, amended)) changed.push(amended);
    }
    this.#put(changed);
  }

  /** Like `update`, for complete configurations that need no check. @throws ResponseError if the write fails */
  define(configs: readonly TopicConfig[]): void {
    this.#put(configs.filter((config) => {
      const current = this.#table.get(config.topicName);
      return current === undefined || !isSame(current, config);
    }));
  }

  /**
   * Like `define`, for a change that frees disk space. On a full disk it takes effect, and is written once there is room.
   * @returns whether it is durable @throws ResponseError if the write fails for another reason
   */
  defineToFreeSpace(config: TopicConfig): boolean {
    try {
      this.#put([config]);
      return true;
    } catch (error) {
      if (!(error instanceof ResponseError && isSpaceError(error.cause))) throw error;
      this.#put([config], true);
      return false;
    }
  }

  /**
   * Creates or changes a static topic. The mapping is written first: without it, clients would take the
   * physical queues for those of an ordinary topic.
   * @throws ResponseError if a write fails
   */
  updateStatic(config: TopicConfig, mapping: TopicQueueMapping): void {
    const current = this.#table.get(config.topicName);
    this.mappings.set(config.topicName, mapping);
    // Even if it is unchanged: name servers take a mapping only with a new version of the table.
    this.#put([
      current === undefined
        ? config
        : { ...config, order: current.order, attributes: current.attributes, ...brokerMembersOf(current) },
    ]);
  }

  /** False if the topic does not exist. @throws ResponseError if the write fails */
  delete(topic: string): boolean {
    this.mappings.set(topic, undefined);
    const config = this.#table.get(topic);
    if (config === undefined) return false;
    this.recentChanges.note([topic]);
    const remove = () => this.#table.delete(topic);
    this.#change(remove, () => this.#table.set(topic, config), (from) => {
      this.#file.saveChange({ from, changed: [], gone: [topic] });
    });
    logger.info("deleted the topic {topic}", { topic });
    this.#notify([]);
    return true;
  }

  /**
   * Returns a send's topic, creating it as `proposeForSend` says if needed.
   * @throws ResponseError if the write fails
   */
  createForSend(...given: Parameters<Topics["proposeForSend"]>): TopicConfig | undefined {
    const [topic] = given;
    const existing = this.#table.get(topic);
    if (existing !== undefined || !this.mayCreateForSend(topic)) return existing;
    const config = this.proposeForSend(...given);
    if (config !== undefined) this.#put([config]);
    return config;
  }

  /**
   * The topic that a send would create from the client's template. Undefined if the template is missing or not
   * inheritable, the topic would have no queues, or the table is full.
   */
  proposeForSend(
    topic: string,
    defaultTopic: string,
    clientQueueCount: number,
    topicSysFlag: number,
    attributes: ReadonlyMap<string, string> = new Map(),
  ): TopicConfig | undefined {
    const template = this.#template(defaultTopic);
    if (template === undefined) return undefined;
    const queueCount = Math.min(clientQueueCount, template.writeQueueNums);
    if (queueCount <= 0 || this.#isFull(topic)) return undefined;
    return topicConfig(topic, {
      readQueueNums: queueCount,
      writeQueueNums: queueCount,
      perm: template.perm & ~Perm.INHERIT,
      topicSysFlag,
      topicFilterType: template.topicFilterType,
      attributes,
    });
  }

  /**
   * Returns a retry or dead-letter topic, creating it if needed; undefined if the table is full. An existing
   * topic only has `order` updated, and gains queues if it has none: it was created with `retryQueueNums` 0,
   * and its messages would be unreadable.
   * @throws ResponseError if the write fails
   */
  createForSendBack(topic: string, wanted: NewTopic): TopicConfig | undefined {
    const existing = this.#table.get(topic);
    if (existing !== undefined) {
      const { order = existing.order, queueCount } = wanted;
      const lacksQueues = queueCount > 0 && Math.max(existing.readQueueNums, existing.writeQueueNums) <= 0;
      if (order === existing.order && !lacksQueues) return existing;
      const queued = lacksQueues
        ? { ...existing, readQueueNums: queueCount, writeQueueNums: queueCount }
        : existing;
      const config = { ...queued, order };
      this.#put([config], wanted.soon);
      return config;
    }
    if (this.#isFull(topic)) return undefined;
    const config = topicConfig(topic, {
      readQueueNums: wanted.queueCount,
      writeQueueNums: wanted.queueCount,
      perm: wanted.perm,
      order: wanted.order,
      topicSysFlag: wanted.topicSysFlag,
      attributes: wanted.attributes,
    });
    this.#put([config], wanted.soon);
    return config;
  }

  /** Marks topics that a name server lists as ordered; others stay as they are. [RMQ updateOrderTopicConfig] */
  markOrdered(topics: Iterable<string>): void {
    const changed: TopicConfig[] = [];
    for (const topic of topics) {
      const config = this.#table.get(topic);
      if (config !== undefined && !config.order) changed.push({ ...config, order: true });
    }
    this.#put(changed, true);
  }

  /**
   * Replaces the table and version with another broker's, keeping system topics that it lacks.
   * @param names if given, only these topics are replaced or removed
   * @returns the removed topics
   * @throws ResponseError if the write fails
   */
  adopt(table: ReadonlyMap<string, TopicConfig>, version: DataVersion, names?: readonly string[]): string[] {
    if (!names?.length && version.equals(this.#dataVersion)) return [];
    this.recentChanges.voidCursors();
    const gone = [...new Set(names ?? this.#table.keys())]
      .filter((topic) => this.#table.has(topic) && !table.has(topic) && !this.isSystemTopic(topic));
    const changed = [...table.values()].filter((config) => {
      const current = this.#table.get(config.topicName);
      return current === undefined || !isSame(current, config);
    });
    const before = [...gone, ...changed.map(({ topicName }) => topicName)]
      .map((topic) => [topic, this.#table.get(topic)] as const);
    const apply = () => {
      for (const topic of gone) this.#table.delete(topic);
      for (const config of changed) this.#table.set(config.topicName, config);
    };
    const undo = () => {
      for (const [topic, config] of before) {
        if (config === undefined) this.#table.delete(topic);
        else this.#table.set(topic, config);
      }
    };
    this.#change(apply, undo, (from) => this.#file.saveChange({ from, changed, gone }), version);
    if (gone.length > 0) logger.info("topics that the master no longer has: {gone}", { gone });
    if (changed.length > 0 || gone.length > 0) this.#notify(changed);
    return gone;
  }

  /**
   * Advances the version for a change that affects all topics, such as the broker's permission. Name servers
   * ignore a registration with an unchanged version, so this succeeds even if the write fails.
   */
  touch(): void {
    this.#change(() => {}, () => {}, (from) => this.#file.saveChange({ from, changed: [], gone: [] }, true));
    this.#notify([]);
  }

  /** Brings `topics.json` up to date. @throws ResponseError if the write fails */
  flush(): void {
    this.#file.flush();
  }

  /** Flushes and waits for background writes. Rejects with ResponseError if the write fails. */
  async close(): Promise<void> {
    await this.#file.close();
  }

  #load(name: string, config: TopicConfig): void {
    this.#table.set(name, config);
    for (const [attribute, value] of config.attributes) {
      const problem = TOPIC_ATTRIBUTES.get(attribute)?.problem(value);
      if (problem === undefined) continue;
      const details = { name, attribute, value, problem };
      logger.warn("the topic {name} has {attribute}={value}, which {problem}", details);
    }
  }

  #template(defaultTopic: string): TopicConfig | undefined {
    // A table written while auto-creation was on still holds the template.
    // [RMQ createTopicInSendMessageMethod]
    if (defaultTopic === SystemTopic.AUTO_CREATE && !this.#settings().autoCreateTopic) return undefined;
    const template = this.#table.get(defaultTopic);
    return template !== undefined && isInheritable(template.perm) ? template : undefined;
  }

  #isFull(topic: string): boolean {
    if (this.#table.size < this.#maxAutoCreated) return false;
    logger.warn(
      "not auto-creating topic {topic}: there are {count} topics already. Delete unused topics or create it " +
        "manually, and check for a client that keeps generating new names",
      { topic, count: this.#table.size },
    );
    return true;
  }

  #put(wanted: readonly TopicConfig[], soon = false): void {
    if (wanted.length === 0) return;
    const configs = wanted.map((config) =>
      withGrowths(config, this.#table.get(config.topicName), this.#clock.nowMs())
    );
    this.recentChanges.note(configs.map(({ topicName }) => topicName));
    const before = configs.map((config) => this.#table.get(config.topicName));
    const apply = () => configs.forEach((config) => this.#table.set(config.topicName, config));
    const undo = () =>
      configs.forEach((config, i) => {
        if (before[i] === undefined) this.#table.delete(config.topicName);
        else this.#table.set(config.topicName, before[i]);
      });
    this.#change(apply, undo, (from) => this.#file.saveChange({ from, changed: configs, gone: [] }, soon));
    for (const [i, { topicName, ...config }] of configs.entries()) {
      const done = before[i] === undefined ? "created" : "changed";
      logger.info("{done} the topic {topicName}: {config}", { done, topicName, config });
    }
    this.#notify(configs);
  }

  /** @param keep persists the change, given the previous version; throws on failure */
  #change(
    apply: () => void,
    undo: () => void,
    keep: (from: DataVersion) => void,
    version?: DataVersion,
  ): void {
    const before = this.#dataVersion;
    apply();
    this.#dataVersion = version ?? before.next(this.#clock.nowMs());
    try {
      keep(before);
    } catch (error) {
      undo();
      this.#dataVersion = before;
      throw error;
    }
  }

  #notify(changed: readonly TopicConfig[]): void {
    for (const listener of this.#listeners) listener(changed);
  }
}

/** NO_PERMISSION makes producers try another broker. */
export function closedError(topic: string): ResponseError {
  return new ResponseError(
    ResponseCode.NO_PERMISSION,
    `the topic ${topic} is closed on this broker, because it was deleted in the catalog; see rmq catalog status`,
  );
}

/** Keeps the growths of the current configuration, and adds this one. See `pop/growth_fence.ts`. */
function withGrowths(config: TopicConfig, current: TopicConfig | undefined, timeMs: number): TopicConfig {
  const { growths: given, ...plain } = config;
  const growths = [...current?.growths ?? []];
  const [fromCount, toCount] = [current?.writeQueueNums ?? 0, config.writeQueueNums];
  if (fromCount > 0 && toCount > fromCount && hasOrderedMessages(config)) {
    growths.push({ timeMs, fromCount, toCount });
  }
  if (growths.length > 0) return { ...plain, growths: growths.slice(-MAX_GROWTHS) };
  return given === undefined ? config : plain;
}

function isSame(a: TopicConfig, b: TopicConfig): boolean {
  return a.readQueueNums === b.readQueueNums && a.writeQueueNums === b.writeQueueNums && a.perm === b.perm &&
    a.topicFilterType === b.topicFilterType && a.topicSysFlag === b.topicSysFlag && a.order === b.order &&
    a.wantedReadQueueNums === b.wantedReadQueueNums &&
    a.catalogId === b.catalogId && a.closedPerm === b.closedPerm && a.purgedBeforeMs === b.purgedBeforeMs &&
    a.releasedReaders?.join() === b.releasedReaders?.join() &&
    a.attributes.size === b.attributes.size &&
    [...a.attributes].every(([name, value]) => b.attributes.get(name) === value);
}
