// SPDX-License-Identifier: Apache-2.0
/** A master's side of the changes of topics and groups: the part that all sets share goes to the home first. */
import { isDeepStrictEqual } from "node:util";
import { signedRequestOf } from "../../catalog/questions.ts";
import type { RowChanges } from "../../catalog/rows.ts";
import { ON_ALL_SETS_FIELD } from "../../protocol/bodies/catalog.ts";
import { type GroupConfig, groupConfigToJson } from "../../protocol/bodies/subscription_group.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { stringifyJson } from "../../protocol/java_json.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Request } from "../../remoting/request.ts";
import type { SharedGroups } from "../groups/admin_group.ts";
import type { SharedTopics } from "../topics/admin_topic.ts";
import { closedError } from "../topics/topics.ts";
import type { Decision, DefinitionChange, Origin, TopicPut } from "./decisions.ts";
import {
  effectiveChanges,
  groupKey,
  type GroupSince,
  MAX_GROUPS_PER_TOPIC,
  maySpread,
  queuesOf,
  topicKey,
} from "./definitions.ts";
import type { SetTables } from "./set_tables.ts";

const ENLISTED_PER_REQUEST = 1000;

export interface SharedDefinitionsOptions {
  readonly tables: SetTables;
  /** Whether the broker works as if it had no catalog. */
  isApart(): boolean;
  /** Resolves once the home has made the change, and it has taken effect on this set. */
  change(change: DefinitionChange): Promise<unknown>;
  /** Gives these rows their effect again. */
  reapply(changes: RowChanges): void;
  /** Whether this broker's clients have the rights for all that they are served. */
  checksClients(): boolean;
  published(): Promise<void>;
}

export class SharedDefinitions implements SharedTopics, SharedGroups {
  readonly #options: SharedDefinitionsOptions;
  readonly #tables: SetTables;

  constructor(options: SharedDefinitionsOptions) {
    this.#options = options;
    this.#tables = options.tables;
  }

  /** Whether only the home may create the topic. */
  decidesTopic(topic: string): boolean {
    return !this.#options.isApart() && this.#tables.isSharedTopic(topic);
  }

  /** See `TopicRow.joinedSets`. */
  hasJoined(topic: string): boolean {
    return this.#tables.topicRow(topic)?.joinedSets?.includes(this.#tables.set) ?? false;
  }

  async putTopics(request: Request, configs: readonly TopicConfig[]): Promise<TopicConfig[]> {
    const shared = configs.filter(({ topicName }) => this.decidesTopic(topicName));
    const topics = shared.map((config) => this.#putOf(config, config.attributes));
    this.#requireOpen(shared);
    if (topics.some(needsHome)) await this.#ask(request, { action: "putTopics", topics });
    else if (topics.length > 0) {
      // The row only tells a set that has lost its disks which queues it had, so nothing waits for it.
      const ofQueues = topics.map((put) => ({ ...put, changes: [] }));
      this.#ask(request, { action: "putTopics", topics: ofQueues }).catch(() => {});
    }
    this.#requireOpen(shared);
    const isShared = new Set(shared);
    return configs.map((config) => isShared.has(config) ? { ...config, attributes: new Map() } : config);
  }

  async dropTopics(request: Request, names: readonly string[], deleteHere: () => void): Promise<void> {
    const { topics } = this.#tables;
    const shared = this.#options.isApart()
      ? []
      : names.filter((topic) =>
        this.#tables.isSharedTopic(topic) || topics.get(topic)?.catalogId !== undefined
      );
    const dropped = shared.filter((topic) => topics.get(topic)?.closedPerm === undefined)
      .map((topic) => ({ topic, id: topics.get(topic)?.catalogId }));
    if (dropped.length > 0) {
      const onAllSets = request.fields?.[ON_ALL_SETS_FIELD] === "true";
      await this.#ask(request, { action: "dropTopics", topics: dropped, onAllSets });
    }
    // The route of the closed topic must not arrive after a tool has deleted the routes.
    await this.#options.published();
    // A topic that has been created anew meanwhile is not the one that was meant.
    const recreated = dropped.find(({ topic, id }) => (topics.get(topic)?.catalogId ?? id) !== id);
    if (recreated !== undefined) throw refused(`the topic ${recreated.topic} has just been created anew`);
    deleteHere();
    this.#options.reapply(this.#tables.rowsOf(shared.map(topicKey)));
  }

  /**
   * Has the home create a topic on all writable sets, unless it has a row.
   * @param config as this set would have it @param joins see `Decision`
   */
  async createTopic(config: TopicConfig, queueCount: number, joins = false): Promise<void> {
    const { topicName: topic, attributes } = config;
    const { set } = this.#tables;
    const row = this.#tables.topicRow(topic);
    const isElsewhere = row !== undefined && !row.sets.some((one) => one.set === set);
    if (isElsewhere && !(joins && maySpread(topic, row))) return;
    const queues = queuesOf(set, config);
    await this.#ask(undefined, {
      action: "createTopic",
      topic,
      attributes: [...attributes],
      queues,
      queueCount,
      joins,
    });
  }

  /** Gives a closed topic back to clients, as a part of the topic that has its name now. */
  async reopenTopic(request: Request, topic: string): Promise<void> {
    const closed = this.#tables.topics.get(topic);
    if (closed?.closedPerm === undefined) throw refused(`the topic ${topic} is not closed on this broker`);
    const put = this.#putOf({ ...closed, perm: closed.closedPerm }, new Map());
    const held = { id: undefined, attributes: [...closed.attributes] };
    await this.#ask(request, { action: "putTopics", topics: [{ ...put, held }] });
    if (this.#tables.topics.get(topic) === closed) this.#tables.reopen(closed);
    await this.#options.published();
  }

  async putGroups(request: Request, configs: readonly GroupConfig[]): Promise<GroupConfig[]> {
    const shared = configs.filter(({ groupName }) => this.#decidesGroup(groupName));
    if (shared.length === 0) return [...configs];
    await this.#ask(request, {
      action: "putGroups",
      groups: shared.map((config) => this.#groupPutOf(config)),
    });
    this.#tables.resetGroups(shared.map(({ groupName }) => groupName));
    return configs.filter(({ groupName }) => !this.#decidesGroup(groupName));
  }

  async dropGroups(request: Request, names: readonly string[]): Promise<void> {
    const groups = names.filter((group) => this.#decidesGroup(group));
    const onAllSets = request.fields?.[ON_ALL_SETS_FIELD] === "true";
    if (groups.length > 0) await this.#ask(request, { action: "dropGroups", groups, onAllSets });
  }

  /** Gives the catalog the topics and groups that this set had before it. */
  async enlist(): Promise<void> {
    const tables = this.#tables;
    const topics = tables.unlistedTopics().map((config) => this.#putOf(config, new Map()));
    while (topics.length > 0) {
      await this.#askAs("checked", { action: "putTopics", topics: topics.splice(0, ENLISTED_PER_REQUEST) });
    }
    const groups = tables.unlistedGroups()
      .filter(({ groupName }) => tables.tree.get(groupKey(groupName)) === undefined)
      .map((config) => this.#groupPutOf({ ...config, attributes: new Map() }));
    while (groups.length > 0) {
      await this.#askAs("checked", { action: "putGroups", groups: groups.splice(0, ENLISTED_PER_REQUEST) });
    }
  }

  /**
   * Updates `SetQueues.readers`, and the `popStarts` of a topic that other sets have too, or is kept for its readers.
   * A home of 0.3.0 stores them unawares.
   */
  async putTopicGroups(
    topic: string,
    popStarts: readonly GroupSince[],
    readerNames: readonly string[],
    nowMs: number,
  ): Promise<void> {
    const config = this.#tables.topics.get(topic);
    if (config?.catalogId === undefined || config.closedPerm !== undefined || !this.decidesTopic(topic)) {
      return;
    }
    const sets = this.#tables.topicRow(topic)?.sets ?? [];
    const own = sets.find(({ set }) => set === this.#tables.set);
    if (own === undefined) return;
    const listed = new Map(own.readers);
    const readers = readerNames.map((group): GroupSince => [group, listed.get(group) ?? nowMs])
      .sort(([, oneMs], [, otherMs]) => oneMs - otherMs).slice(0, MAX_GROUPS_PER_TOPIC);
    const needsStarts = sets.length > 1 || readers.length > 0;
    const hasNewStarts = needsStarts && !isDeepStrictEqual(own.popStarts ?? [], popStarts);
    if (!hasNewStarts && isDeepStrictEqual(own.readers ?? [], readers)) return;
    const queues = { ...own, popStarts, ...(readers.length > 0 || listed.size > 0) && { readers } };
    const put = { ...this.#putOf(config, new Map()), queues };
    await this.#ask(undefined, { action: "putTopics", topics: [put] });
  }

  #decidesGroup(group: string): boolean {
    return !this.#options.isApart() && this.#tables.isSharedGroup(group);
  }

  #requireOpen(configs: readonly TopicConfig[]): void {
    for (const { topicName } of configs) {
      if (this.#tables.topics.get(topicName)?.closedPerm !== undefined) throw closedError(topicName);
    }
  }

  #putOf(config: TopicConfig, changes: ReadonlyMap<string, string>): TopicPut {
    const own = this.#tables.topics.get(config.topicName);
    return {
      topic: config.topicName,
      queues: queuesOf(this.#tables.set, config),
      changes: [...changes],
      held: own && { id: own.catalogId, attributes: [...own.attributes] },
    };
  }

  #groupPutOf(config: GroupConfig) {
    const own = this.#tables.groups.get(config.groupName);
    return { config: stringifyJson(groupConfigToJson(config)), held: own && [...own.attributes] };
  }

  /** Servers in this process check their clients themselves, and their requests have no signature. */
  #ask(request: Request | undefined, decision: Decision): Promise<unknown> {
    const isChecked = this.#options.checksClients();
    if (request !== undefined && (request.signer !== undefined || !isChecked)) {
      return this.#askAs(signedRequestOf(request), decision);
    }
    return this.#askAs(isChecked ? "checked" : "unchecked", decision);
  }

  #askAs(origin: Origin, decision: Decision): Promise<unknown> {
    return this.#options.change({ kind: "definitionChange", set: this.#tables.set, origin, decision });
  }
}

/** Queue counts and permissions belong to the set, and can be changed while the home is down. */
function needsHome({ held, changes }: TopicPut): boolean {
  return held?.id === undefined || effectiveChanges(new Map(held.attributes), changes).size > 0;
}
