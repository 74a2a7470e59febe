// SPDX-License-Identifier: Apache-2.0
/**
 * Assembles the parts of POP consumption. Members of a group pop from any queue, and a message belongs to one
 * member until it is acknowledged or its invisible time ends. `cursors/` keeps that state. The revive topic only
 * holds the checkpoints of Apache and of older versions.
 */
import { join } from "node:path";
import { setImmediate } from "node:timers";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { orderTableFromJson, type QueueOrder } from "../../protocol/bodies/order_info.ts";
import { clientIdOfName, groupOfName, isMemberName } from "../../protocol/broadcast.ts";
import { parentOrSelf } from "../../protocol/lite.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Files } from "../../store/files/files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageDraft, RetentionRules, StoredHost } from "../../store/types.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Durability } from "../durability/durability.ts";
import type { ServiceStore } from "../durability/service_store.ts";
import { GroupDefinitions, type GroupDefinitionsOptions } from "../groups/group_definitions.ts";
import type { Groups } from "../groups/groups.ts";
import { JsonFile } from "../state/json_file.ts";
import { RequestModes } from "../clients/request_modes.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Topics } from "../topics/topics.ts";
import type { UnreadablePlaces } from "../state/unreadable_places.ts";
import { Members, type MembersOptions } from "./broadcast/members.ts";
import type { Cursor, GroupQueue } from "./cursors/cursor.ts";
import { attemptsAfter, type Lease, NO_KEY } from "./cursors/lease.ts";
import { Cursors } from "./cursors/cursors.ts";
import { Deadlines } from "./cursors/deadlines.ts";
import { adoptOrderedPops } from "./apache/order_file.ts";
import { GroupStarts, type GroupStartsOptions } from "./group_starts.ts";
import { PopHold } from "./hold.ts";
import { LeasedCopies } from "./leased_copies.ts";
import { LoneDeliveries, type LoneDeliveriesOptions } from "./lone_deliveries.ts";
import { appendDeadLetter } from "../send/send_back.ts";
import { PopCounts } from "./pop_counts.ts";
import { PopReader } from "./reader.ts";
import type { RemoteMessages } from "./apache/remote_messages.ts";
import { normalTopicOf } from "../../protocol/message/retry_topic.ts";
import { Retries } from "./retries.ts";
import { Revive } from "./apache/revive.ts";
import { ReviveLog } from "./apache/revive_log.ts";
import { isReviveTopic, reviveTopicOf } from "../schedule/revive_topic.ts";

const logger = getLogger(["rmq", "pop"]);

/** The ordered pops of Apache and of older versions. */
const ORDER_FILE = "consumerOrderInfo.json";

export interface PopConsumptionOptions
  extends Pick<GroupDefinitionsOptions, "askDefinitions">, Pick<MembersOptions, "clientsOf"> {
  files: Files;
  clock: Clock;
  /** The `config` folder of the store. */
  directory: string;
  /** Supplies messages, and stores retries and checkpoints. */
  store: ServiceStore;
  /** The broker's own store. */
  log: MessageStore;
  isSlave: boolean;
  topics: Topics;
  groups: Groups;
  offsets: ConsumerOffsets;
  deletedTopics: Pick<DeletedTopics, "ends">;
  /** Decides when a write to `store` may be acknowledged. */
  durability: Pick<Durability, "when">;
  /** Reads the messages of checkpoints forwarded by other brokers. */
  remote: RemoteMessages;
  askOthers: GroupStartsOptions["askOthers"];
  addedMsOf?: GroupStartsOptions["addedMsOf"];
  otherTrials: Pick<LoneDeliveriesOptions, "hasOthers" | "askOthers">;
  statistics: Statistics;
  retentions?: Pick<RetentionRules, "msOf"> | undefined;
  unreadable: UnreadablePlaces;
  storeHost: StoredHost;
  /** True if checkpoints go to another broker, which then also schedules them. */
  storesRemotely: boolean;
  timers: PopTimers;
  settings: () => BrokerSettings;
}

/** What POP needs of timed messages. */
export interface PopTimers {
  /**
   * Converts a draft into a timed message that is delivered at its TIMER_DELIVER_MS.
   * @throws ResponseError if that time is too far ahead
   */
  draftFor(draft: MessageDraft): MessageDraft;
  /** Every timed message stored and due by this time has been delivered. */
  deliveredUpToMs(): number;
  /** After the clock was set back: how far delivery has come in the former time. */
  formerTimeMs(): number | undefined;
}

export class PopConsumption {
  readonly modes: RequestModes;
  readonly cursors: Cursors;
  readonly leased: LeasedCopies;
  readonly starts: GroupStarts;
  readonly definitions: GroupDefinitions;
  readonly members: Members;
  /** Long-polling pops. */
  readonly hold: PopHold;
  /** Long-polling notification requests. */
  readonly notifications: PopHold;
  readonly counts = new PopCounts();
  readonly reviveLog: ReviveLog;
  readonly reader: PopReader;
  readonly lone: LoneDeliveries;
  readonly revive: Revive;
  readonly retries: Retries;
  readonly durability: Pick<Durability, "when">;
  /** True if another broker stores the checkpoints. */
  readonly storesRemotely: boolean;
  readonly #deadlines: Deadlines;
  /** The batches of `ORDER_FILE`, until the cursors have taken them over. */
  #orderedPops: readonly QueueOrder[] | undefined;
  #reviveTopic: string;
  #options: PopConsumptionOptions;
  #isPaused = false;
  #onTrialEnded: ((group: string) => void) | undefined;
  #onQueueFree: ((topic: string, group: string) => void) | undefined;

  /** @throws ConfigFileError */
  constructor(options: PopConsumptionOptions) {
    this.#options = options;
    const { files, clock, directory, store, log, settings, storeHost, timers, storesRemotely } = options;
    this.durability = options.durability;
    this.storesRemotely = storesRemotely;
    const { clusterName, brokerName, controllerMode } = settings();
    const reviveTopic = reviveTopicOf(clusterName);
    this.#reviveTopic = reviveTopic;
    const file = (name: string) => new JsonFile(files, clock, join(directory, name));
    this.modes = new RequestModes(file("messageRequestMode.json"));
    this.#orderedPops = options.isSlave ? undefined : file(ORDER_FILE).load(orderTableFromJson);
    this.hold = new PopHold({ store: log, clock, settings, wakes: "first" });
    this.notifications = new PopHold({ store: log, clock, settings, wakes: "last" });
    this.cursors = new Cursors({
      clock,
      storeHost,
      log,
      store,
      durability: options.durability,
      offsets: options.offsets,
      watch: options.unreadable.watch(),
      isSlave: options.isSlave,
      isControlled: controllerMode,
      flushDelayMs: settings().commitLogFlushIntervalMs,
      onOpened: (isTrusted) => {
        if (!options.isSlave) this.#restoreRetryTopics(retries);
        this.#adoptOrderFile(isTrusted);
        this.members.load();
      },
      // An ack and the delivery that it allows share a write, a flush and a round to the slaves.
      beforeBatch: () => this.hold.serveWoken(),
      beforePulling: (cursor) => this.retryCarried(cursor),
      onDeadline: (cursor, dueMs) => this.#deadlines.watch(cursor, dueMs),
    });
    const { cursors, counts } = this;
    const leased = new LeasedCopies({ ...options, store: log, cursors });
    this.leased = leased;
    log.holders.add(leased);
    log.readCarried = (physicalOffset) => leased.originalAt(physicalOffset);
    log.findCarried = (...query) => leased.originalsByKey(...query);
    const wakeGroup = (topic: string, group: string) => this.#wakeGroup(topic, group);
    this.definitions = new GroupDefinitions(options);
    this.members = new Members({
      clock,
      groups: options.groups,
      offsets: options.offsets,
      clientsOf: options.clientsOf,
      isSlave: options.isSlave,
      cursors,
    });
    this.starts = new GroupStarts({
      clock,
      log,
      offsets: options.offsets,
      groups: options.groups,
      askOthers: options.askOthers,
      addedMsOf: options.addedMsOf,
      settings,
      cursors,
      onStarted: wakeGroup,
    });
    const retries = new Retries({
      store,
      topics: options.topics,
      groups: options.groups,
      offsets: options.offsets,
      statistics: options.statistics,
      retentions: options.retentions,
      storeHost,
      settings,
      counts,
      whenStored: (endOffset, settle) => options.durability.when(endOffset, true, settle),
      onStored: (topic, group) => {
        wakeGroup(topic, group);
        for (const { name } of this.members.of(group, topic)) wakeGroup(topic, name);
      },
    });
    this.retries = retries;
    this.#deadlines = new Deadlines({
      clock,
      store: leased,
      cursors,
      retries,
      storeDeadLetter: options.isSlave
        ? undefined
        : (cursor, record) => this.#storeDeadLetter(cursor, record),
      onEnded: (cursor) => this.#onEnded(cursor),
    });
    this.lone = new LoneDeliveries({
      cursors,
      clock,
      ...options.otherTrials,
      wake: (topic, group) => this.#wakeForSuspects(topic, group),
    });
    this.reader = new PopReader({
      store,
      leased,
      offsets: options.offsets,
      statistics: options.statistics,
      clock,
      settings,
      cursors,
      retries,
      lone: this.lone,
      counts,
      brokerName,
      leavesOffsets: () => storesRemotely && !settings().slaveChecksOffsets,
      onQueueFree: (topic, group, queueId) => this.wakeAt(topic, group, queueId),
    });
    const timed = (draft: MessageDraft) => storesRemotely ? draft : timers.draftFor(draft);
    this.reviveLog = new ReviveLog({ store, clock, storeHost, reviveTopic, timed, counts });
    this.revive = new Revive({
      store,
      leased,
      clock,
      unreadable: options.unreadable,
      deletedTopics: options.deletedTopics,
      offsets: options.offsets,
      storesRemotely,
      remote: options.remote,
      settings,
      reviveLog: this.reviveLog,
      retries,
      brokerName,
      reviveTopic,
      counts,
      deliveredUpToMs: () => timers.deliveredUpToMs(),
      formerTimeMs: () => timers.formerTimeMs(),
      formerTopics: () => log.topics().filter((topic) => isReviveTopic(topic) && topic !== reviveTopic),
    });
  }

  /** While paused, nothing is delivered, not even to requests that were already waiting. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  start(): void {
    this.#isPaused = false;
    this.#deadlines.start();
    this.cursors.start();
    this.leased.start();
    this.members.start();
    this.revive.start();
  }

  /** Responds to all waiting requests. Call it while connections are still open. */
  stopWaiting(): void {
    this.hold.stop();
    this.notifications.stop();
  }

  async stop(): Promise<void> {
    this.stopWaiting();
    await this.pause();
  }

  /** Stops delivery until `start`. */
  async pause(): Promise<void> {
    this.#isPaused = true;
    this.starts.stop();
    this.members.stop();
    this.lone.stop();
    await Promise.all([this.#deadlines.stop(), this.revive.stop()]);
    await this.cursors.stop();
  }

  /** Finishes a pending message, and wakes the pops that it has held up. */
  acknowledge(cursor: Cursor, offset: number, lease: Lease): void {
    const { inherited, renewalMs, key } = lease;
    const { topic, group, queueId } = cursor;
    const wasFull = this.reader.isFull(cursor);
    this.cursors.finish(cursor, offset);
    this.counts.onAcknowledged(topic, group);
    // The client is working through the messages that it got before the restart.
    if (inherited !== undefined) inherited.untilMs = this.#options.clock.monotonicMs() + renewalMs;
    const isFree = cursor.isOrdered &&
      (key === NO_KEY ? !this.isBlocked(topic, group, queueId) : !cursor.lines?.ofKey(key)?.runningCount);
    if (isFree || (wasFull && !this.reader.isFull(cursor))) this.wakeAt(topic, group, queueId);
    this.onAnswered(cursor, lease);
  }

  /**
   * Moves the pending messages whose log file is deleted to the retry topic, where they need no cursor.
   * @throws if one can't be read or stored
   */
  retryCarried(cursor: Cursor): void {
    const { topic, group, queueId } = cursor;
    if (this.#options.isSlave || isMemberName(group)) return;
    const popTimeMs = this.#options.clock.nowMs();
    for (const [offset, record] of this.leased.orphansOf(cursor)) {
      this.cursors.requireWritable();
      const attempts = attemptsAfter(cursor.pending.get(offset)!);
      this.retries.store({ topic, group, queueId, popTimeMs, attempts, isLocal: true }, record);
      this.cursors.finish(cursor, offset);
    }
  }

  /** The consumer has acknowledged a message or reported its failure. After a suspect, it may get the next. */
  onAnswered({ topic, group }: Cursor, lease: Lease): void {
    if (this.lone.isTrial(lease)) this.#wakeForSuspects(normalTopicOf(topic, groupOfName(group)), group);
  }

  #wakeForSuspects(topic: string, group: string): void {
    this.hold.wakeAllOf(topic, group);
    this.#onTrialEnded?.(group);
  }

  /** Calls `listener` when a consumer of the group may get suspects again. */
  onTrialEnded(listener: (group: string) => void): void {
    this.#onTrialEnded = listener;
  }

  #storeDeadLetter({ topic, group: name }: Cursor, record: MessageRecord): void {
    const group = groupOfName(name);
    const member = clientIdOfName(name);
    const cause = member === undefined
      ? "its last attempt was not acknowledged"
      : `the member ${member} has failed`;
    appendDeadLetter(
      this.#options,
      { group, cause, originTopic: normalTopicOf(parentOrSelf(topic), group) },
      record,
    );
  }

  /** Whether a pop in the order of the whole queue must wait for a lease. */
  isBlocked(topic: string, group: string, queueId: number): boolean {
    const cursor = this.cursors.find(topic, group, queueId);
    return cursor !== undefined && cursor.isLeased(this.#options.clock.monotonicMs());
  }

  /** The groups that a limit on unacknowledged messages keeps from new ones, the largest queue's first. */
  groupsAtLimit(): string[] {
    const full = [...this.cursors.all()].filter((cursor) => this.reader.isFull(cursor));
    full.sort((one, other) => other.pending.size - one.pending.size);
    return [...new Set(full.map(({ group }) => groupOfName(group)))];
  }

  /** Whether the group was reset in the queue, and has not popped since. */
  isReset({ topic, group, queueId }: GroupQueue): boolean {
    return this.#options.offsets.pendingReset(group, topic, queueId) !== undefined;
  }

  #onEnded({ topic, group, queueId, isOrdered }: Cursor): void {
    if (!isOrdered || this.#options.settings().popWakesWhenOrderFree) this.wakeAt(topic, group, queueId);
    else this.#onQueueFree?.(topic, group);
  }

  #restoreRetryTopics(retries: Retries): void {
    for (const { topic, group: name } of this.cursors.rows()) {
      const group = groupOfName(name);
      try {
        retries.restoreTopics(normalTopicOf(topic, group), group);
      } catch (error) {
        logger.error("can't create the retry topic of {group} for {topic}: {error}", { group, topic, error });
      }
    }
  }

  /** The file is left over if the journal counts, and of no use once the journal has its batches. */
  #adoptOrderFile(isTrusted: boolean): void {
    const { files, directory, log, clock } = this.#options;
    const batches = this.#orderedPops;
    if (batches === undefined) return;
    this.#orderedPops = undefined;
    try {
      if (!isTrusted) adoptOrderedPops({ cursors: this.cursors, log, clock }, batches);
      for (const name of [`${ORDER_FILE}.bak`, ORDER_FILE]) files.remove(join(directory, name));
    } catch (error) {
      logger.warn("can't take over {file}, so its messages may be delivered again: {error}", {
        file: ORDER_FILE,
        error,
      });
    }
  }

  /** Calls `listener` when a queue that was busy or blocked may have messages for a group again. */
  onQueueFree(listener: (topic: string, group: string) => void): void {
    this.#onQueueFree = listener;
  }

  /** Wakes requests waiting on a queue. A retry queue also wakes those waiting on its original topic. */
  wakeAt(topic: string, group: string, queueId: number): void {
    this.#onQueueFree?.(topic, group);
    this.hold.wakeOneAtAny(topic, group, queueId);
    this.notifications.wakeOneAtAny(topic, group, queueId);
    const normalTopic = normalTopicOf(topic, groupOfName(group));
    if (normalTopic !== topic) this.#wakeGroup(normalTopic, group);
  }

  #wakeGroup(topic: string, group: string): void {
    this.hold.wakeGroup(topic, group);
    this.notifications.wakeGroup(topic, group);
  }

  /** @throws ResponseError MESSAGE_ILLEGAL for a queue that the revive topic does not have */
  requireReviveQueue(queueId: number): void {
    const { topics, settings } = this.#options;
    const count = Math.max(settings().reviveQueueCount, topics.get(this.#reviveTopic)?.readQueueNums ?? 0);
    if (queueId >= 0 && queueId < count) return;
    throw new ResponseError(
      ResponseCode.MESSAGE_ILLEGAL,
      `the receipt names a revive queue ${queueId} of ${count}`,
    );
  }

  forgetTopic(topic: string): void {
    this.counts.forgetTopic(topic);
    // Wake after the deletion. Requests served earlier would keep waiting and recreate consumer offsets.
    setImmediate(() => {
      this.hold.wakeTopic(topic);
      this.notifications.wakeTopic(topic);
    });
  }

  forgetGroup(group: string): void {
    this.counts.forgetGroup(group);
    this.members.forgetGroup(group);
  }
}
