// SPDX-License-Identifier: Apache-2.0
/**
 * Counts and logs, per group, the messages that were deleted before the group had finished them. The counts are
 * kept in `rmq/deleted_unread.json`, and go with the group. Messages that its filter would have skipped count too.
 * A file of 0.3.0 may also count, by topic, the delayed, timed and half messages that that version deleted.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { messageOf } from "../../base/message_of.ts";
import { printable } from "../../base/text/printable.ts";
import type { GroupSymptom, TopicSymptom } from "../../protocol/bodies/broker_health.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { ALL_MQTT_SESSIONS, mqttNameOf, type SubscriberLoss } from "../../protocol/mqtt_groups.ts";
import { RESERVE_TIME } from "../../protocol/retention.ts";
import { type ContentOf, decoderOf, OwnFiles } from "../../store/files/own_files.ts";
import type { BrokerContext } from "../context.ts";
import { ConfigFileError, type JsonFile } from "../state/json_file.ts";
import { positionOf, positionsOf, type PositionSources } from "../diagnostics/positions.ts";
import { isStillSubscribed } from "../offsets/admin_offset.ts";
import { type GroupTopic, isWatched, keyOf, reportedTopic, watchedGroups } from "./group_queues.ts";

const logger = getLogger(["rmq", "broker"]);

/** How long a loss stays a symptom. Deletions that are less than this apart are reported as one loss. */
const REPORTED_MS = 86_400_000;
const HOUR_MS = 3_600_000;
/** The group of a loss that concerns all consumers of its topic. */
const NO_GROUP = "";

export type Loss = ContentOf<typeof OwnFiles.deletedUnread>["losses"][number];

/** A queue with unfinished messages, just before a deletion. */
interface Behind extends GroupTopic {
  readonly queueId: number;
  readonly floor: number;
  /** From here on, the group has finished no message. */
  readonly next: number;
}

export interface DeletedUnreadOptions extends PositionSources, Pick<BrokerContext, "protocols"> {
  readonly clock: Clock;
  readonly file: JsonFile;
  /** Whether a master has the same messages, and counts them. */
  readonly isCopy: () => boolean;
}

export class DeletedUnread {
  readonly #options: DeletedUnreadOptions;
  readonly #losses: Map<string, Loss>;
  #isStopped = false;

  constructor(options: DeletedUnreadOptions) {
    this.#options = options;
    this.#losses = new Map(load(options.file).map((loss) => [`${loss.cause} ${keyOf(loss)}`, loss]));
    // A full disk must be cleaned even if its queues can't be read.
    options.store.watchDeletions(async (place) => {
      const behind = await this.#queuesBehind().catch(complain) ?? [];
      // MQTT reads only the log.
      const mqtt = options.isCopy() || place !== "log" ? undefined : options.protocols.get("mqtt");
      const lostByMqtt = await mqtt?.beforeDeletion?.().catch(complain);
      return (isEarly) =>
        this.#count(behind, lostByMqtt?.() ?? [], isEarly ? "deletedForSpace" : "expired").catch(complain);
    });
    options.store.retention.onExpiry = (...expired) => this.#countExpired(...expired);
  }

  losses(): Loss[] {
    return this.#kept().filter(({ group }) => group !== NO_GROUP);
  }

  /** The messages that were deleted before they had reached their topic. */
  waitingLosses(): Loss[] {
    return this.#kept().filter(({ group }) => group === NO_GROUP);
  }

  #saveSoon(): void {
    if (!this.#isStopped) this.#options.file.writeSoon(() => ({ losses: this.#kept() }));
  }

  #kept(): Loss[] {
    for (const [key, { group, topic, lastMs }] of this.#losses) {
      // An MQTT share is in no table.
      const isKept = this.#options.groups.table.groups.has(group) || group === ALL_MQTT_SESSIONS ||
        (group === NO_GROUP && this.#options.topics.has(topic)) ||
        (mqttNameOf(group) !== undefined && this.#options.clock.nowMs() - lastMs < REPORTED_MS);
      if (!isKept) this.#losses.delete(key);
    }
    return [...this.#losses.values()];
  }

  symptoms(): GroupSymptom[] {
    const nowMs = this.#options.clock.nowMs();
    const all = this.losses().filter(({ lastMs }) => nowMs - lastMs < REPORTED_MS)
      .map(({ cause: kind, group, topic, recentCount: count, lastMs }): GroupSymptom => (
        { kind, group, topic, count, ageMs: Math.max(0, nowMs - lastMs) }
      ));
    const ofSessions = all.filter(({ group }) => group === ALL_MQTT_SESSIONS);
    if (ofSessions.length === 0) return all;
    // Every fleet has devices that never come back, so their losses must not raise the alarm of a group's.
    return [...all.filter((one) => !ofSessions.includes(one)), {
      ...ofSessions[0],
      kind: "sessionsMissed",
      count: ofSessions.reduce((sum, { count }) => sum + count, 0),
      ageMs: Math.min(...ofSessions.map(({ ageMs }) => ageMs)),
    }];
  }

  topicSymptoms(): TopicSymptom[] {
    const nowMs = this.#options.clock.nowMs();
    const recent = this.waitingLosses().filter(({ lastMs }) => nowMs - lastMs < REPORTED_MS);
    return Array.from(Map.groupBy(recent, ({ topic }) => topic), ([topic, some]) => {
      const count = some.reduce((sum, { recentCount }) => sum + recentCount, 0);
      const ageMs = Math.max(0, nowMs - Math.max(...some.map(({ lastMs }) => lastMs)));
      return { kind: "waitingDeleted", topic, count, totalCount: count, ageMs };
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#options.file.flush().catch(complain);
  }

  /** Positions are taken beforehand, because a running consumer skips deleted messages at once. */
  async #queuesBehind(): Promise<Behind[]> {
    const { clock, isCopy } = this.#options;
    const behind: Behind[] = [];
    if (this.#isStopped || isCopy()) return behind;
    const positions = watchedGroups(this.#options).flatMap((group) => positionsOf(this.#options, group));
    await eachSliced(clock, positions, ({ cursor, end, ...queue }) => {
      // What a pulling group has fetched and not committed may never have been processed.
      if (queue.floor < end) behind.push(cursor === undefined ? { ...queue, next: queue.floor } : queue);
    });
    return behind;
  }

  async #count(
    behind: readonly Behind[],
    ofMqtt: readonly SubscriberLoss[],
    cause: Loss["cause"],
  ): Promise<void> {
    const { clock } = this.#options;
    const lost = new Map<string, SubscriberLoss>();
    const add = (row: GroupTopic, count: number) => {
      if (count > 0) lost.set(keyOf(row), { ...row, count: count + (lost.get(keyOf(row))?.count ?? 0) });
    };
    await eachSliced(clock, behind, (queue) => {
      add({ group: queue.group, topic: reportedTopic(queue) }, this.#lostIn(queue));
    });
    for (const { count, ...row } of ofMqtt) add(row, count);
    await eachSliced(clock, lost.values(), (one) => this.#record(one, cause));
    if (lost.size > 0) this.#saveSoon();
  }

  /** For a topic's own retention. What a consumer already has does not count, because it may still finish it. */
  #countExpired(topic: string, queueId: number, fromOffset: number, endOffset: number): void {
    const { offsets, groups, clients, isCopy } = this.#options;
    if (this.#isStopped || isCopy()) return;
    for (const group of new Set(offsets.groupsOf(topic).map(groupOfName))) {
      if (
        !groups.table.groups.has(group) || !isWatched(this.#options, group) ||
        !isStillSubscribed(clients, group, topic)
      ) continue;
      const count = endOffset -
        Math.max(fromOffset, positionOf(this.#options, { topic, group, queueId }).next);
      if (count <= 0) continue;
      this.#record({ group, topic: reportedTopic({ group, topic }), count }, "expired");
      this.#saveSoon();
    }
  }

  #lostIn({ group, topic, queueId, floor, next }: Behind): number {
    const { store, pop } = this.#options;
    const start = store.minOffset(topic, queueId);
    let count = Math.max(0, start - Math.max(next, store.retention.reportedOffset(topic, queueId)));
    for (const offset of pop.cursors.find(topic, group, queueId)?.pending.keys() ?? []) {
      if (offset >= Math.min(start, next)) break;
      if (offset >= floor && !pop.leased.has({ topic, queueId }, offset)) count++;
    }
    return count;
  }

  #record({ group, topic, count, example }: SubscriberLoss, cause: Loss["cause"]): void {
    const key = `${cause} ${keyOf({ group, topic })}`;
    const known = this.#losses.get(key);
    const lastMs = this.#options.clock.nowMs();
    const hasRetention = cause === "expired" &&
      this.#options.store.retention.rules.msOf(topic) !== undefined;
    const how = cause === "expired"
      ? `expired (${hasRetention ? RESERVE_TIME : "fileReservedTime"})`
      : "were deleted because the disk is nearly full (diskSpaceCleanForciblyRatio)";
    // Such a topic's messages expire all the time, not file by file.
    const isLogged = !hasRetention ||
      Math.floor(lastMs / HOUR_MS) !== Math.floor((known?.lastMs ?? 0) / HOUR_MS);
    if (example !== undefined) {
      const details = { count, example: printable(example) };
      logger.warn(
        `{count} messages ${how} before MQTT sessions had consumed them, such as {example}`,
        details,
      );
    } else if (isLogged) {
      const details = { count, topic, group };
      logger.error(`{count} messages of {topic} ${how} before the group {group} had consumed them`, details);
    }
    const totalCount = count + (known?.totalCount ?? 0);
    const recentCount = count + (known && lastMs - known.lastMs < REPORTED_MS ? known.recentCount : 0);
    this.#losses.set(key, { group, topic, cause, totalCount, recentCount, lastMs });
  }
}

function complain(error: unknown): undefined {
  logger.warn("the counts of deleted messages are incomplete: {problem}", { problem: messageOf(error) });
}

/** No message depends on these counts, so an unreadable file must not prevent startup. */
function load(file: JsonFile): Loss[] {
  try {
    return file.load(decoderOf(OwnFiles.deletedUnread))?.losses ?? [];
  } catch (error) {
    if (!(error instanceof ConfigFileError)) throw error;
    logger.warn("{problem}; the counts of deleted messages restart from 0", { problem: error.message });
    return [];
  }
}
