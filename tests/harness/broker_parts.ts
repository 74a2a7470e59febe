// SPDX-License-Identifier: Apache-2.0
/**
 * The parts of a broker that messages pass through, for tests that inspect them or start services by hand.
 * Other tests use the whole broker of memory_broker.ts.
 */
import { AcceptCounts } from "../../src/base/tls/accept_counts.ts";
import { Clients } from "../../src/broker/clients/clients.ts";
import { heartbeatHandlers } from "../../src/broker/clients/heartbeat.ts";
import { QueueLocks } from "../../src/broker/clients/queue_locks.ts";
import { Durability } from "../../src/broker/durability/durability.ts";
import { appendTargets } from "../../src/broker/replication/acting_master/open.ts";
import { UnreadablePlaces } from "../../src/broker/state/unreadable_places.ts";
import { ConsumerFilters } from "../../src/broker/filter/consumer_filters.ts";
import { Subscription } from "../../src/broker/filter/subscription.ts";
import { type BrokerContext, openContext } from "../../src/broker/context.ts";
import type { Groups } from "../../src/broker/groups/groups.ts";
import { openGroups } from "../../src/broker/groups/open.ts";
import { ConsumerOffsets } from "../../src/broker/offsets/consumer_offsets.ts";
import { openPull } from "../../src/broker/pull/open.ts";
import type { PullHold } from "../../src/broker/pull/pull_hold.ts";
import { pullHandlers, pullOperation } from "../../src/broker/pull/pull_message.ts";
import { queryMessageHandlers } from "../../src/broker/pull/query_message.ts";
import type { ReadRules } from "../../src/broker/pull/read_rules.ts";
import { adminTimerHandlers } from "../../src/broker/schedule/admin_timer.ts";
import type { DelayDelivery } from "../../src/broker/schedule/delay_delivery.ts";
import { openSchedule } from "../../src/broker/schedule/open.ts";
import { recallHandlers, recallOperation } from "../../src/broker/schedule/recall_message.ts";
import type { Timers } from "../../src/broker/schedule/timers.ts";
import { FastBatches } from "../../src/broker/send/fast/fast_batch.ts";
import { FastPuts } from "../../src/broker/send/fast/fast_put.ts";
import { FastSends } from "../../src/broker/send/fast/fast_send.ts";
import { replyHandlers } from "../../src/broker/send/reply_message.ts";
import { sendBackHandlers, sendBackOperation } from "../../src/broker/send/send_back.ts";
import { sendHandlers, sendOperation } from "../../src/broker/send/send_message.ts";
import { Statistics } from "../../src/broker/stats/statistics.ts";
import { openStore } from "../../src/broker/topics/queue_kinds.ts";
import { Topics } from "../../src/broker/topics/topics.ts";
import { endTransactionHandlers } from "../../src/broker/transactions/end_transaction.ts";
import { openTransactions, type TransactionService } from "../../src/broker/transactions/open.ts";
import { loadBrokerConfiguration } from "../../src/config/broker_config.ts";
import type { BrokerSettings } from "../../src/config/broker_settings.ts";
import { sourceOfPairs } from "../../src/config/sources.ts";
import { Perm } from "../../src/protocol/bodies/topic_config.ts";
import type { MessageRecord } from "../../src/protocol/message/record.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import type { Response } from "../../src/remoting/command.ts";
import { Dispatch } from "../../src/remoting/dispatch.ts";
import type { MessageStore } from "../../src/store/message_store.ts";
import type { MessageDraft } from "../../src/store/types.ts";
import { ManualClock } from "./manual_clock.ts";
import { MemoryConnection } from "./memory_connection.ts";
import { MemoryFiles } from "./memory_files.ts";
import { pullCommand, type Pulling, type Sending, sendRequest } from "./requests.ts";
import { bodiesOf } from "./store.ts";
import { until } from "./until.ts";

const STORE = "/store";
/** The size of the timer wheel: about two and a half hours. */
export const TIMER_SLOTS = 10_000;

export interface BrokerPartsOptions {
  /** The broker's configuration, `key=value` in Apache's names. */
  pairs?: readonly string[];
  files?: MemoryFiles;
  clock?: ManualClock;
  /** Applies a slave's read rules. */
  isSlave?: boolean;
  /** How much of the log's end counts as in memory. */
  inMemoryBytes?: number;
}

export class BrokerParts {
  readonly files: MemoryFiles;
  readonly clock: ManualClock;
  readonly store: MessageStore;
  readonly topics: Topics;
  readonly groups: Groups;
  readonly offsets: ConsumerOffsets;
  readonly clients: Clients;
  readonly filters: ConsumerFilters;
  readonly locks: QueueLocks;
  readonly durability: Durability;
  readonly hold: PullHold;
  readonly rules: ReadRules;
  readonly delay: DelayDelivery;
  readonly unreadable: UnreadablePlaces;
  readonly timers: Timers;
  readonly transactions: TransactionService;
  readonly statistics: Statistics;
  readonly dispatch: Dispatch;
  readonly connection = new MemoryConnection();
  /** The current settings; a test may replace them. */
  settings: BrokerSettings;
  /** Whether a slave's master is available; a test may replace it. */
  masterServes = () => false;
  /** Resolves when name servers know the topics; a test may replace it. */
  published: () => Promise<void> = () => Promise.resolve();

  static async open(options: BrokerPartsOptions = {}): Promise<BrokerParts> {
    const clock = options.clock ?? new ManualClock();
    const files = options.files ?? new MemoryFiles({ nowMs: () => clock.nowMs() });
    const { configuration } = loadBrokerConfiguration({
      overriding: [sourceOfPairs("test", [
        "brokerName=broker-a",
        "brokerIP1=10.1.2.3",
        `storePathRootDir=${STORE}`,
        "mappedFileSizeCommitLog=1048576",
        "mappedFileSizeConsumeQueue=2000",
        "mapperFileSizeBatchConsumeQueue=460",
        "maxHashSlotNum=100",
        "maxIndexNum=400",
        ...options.pairs ?? [],
      ])],
    });
    const { settings } = configuration;
    const inMemoryBytes = options.inMemoryBytes ?? 1 << 30;
    let parts: BrokerParts | undefined;
    // `close` stops the parts itself.
    const context = await openContext({
      acceptCounts: new AcceptCounts(),
      files,
      clock,
      settings: () => parts?.settings ?? settings,
      onStop() {},
    });
    const { store, topics } = await openStore(
      { ...settings, files, clock, maxOpenFiles: 64, inMemoryBytes },
      () => Topics.open({ ...settings, ...context }),
    );
    return parts = new BrokerParts({ ...context, files, clock }, store, topics, options.isSlave ?? false);
  }

  private constructor(
    context: BrokerContext & { files: MemoryFiles; clock: ManualClock },
    store: MessageStore,
    topics: Topics,
    isSlave: boolean,
  ) {
    const { files, clock, directory, storeHost, settings: now } = context;
    const settings = this.settings = now();
    this.files = files;
    this.clock = clock;
    this.store = store;
    this.topics = topics;
    files.makeDirectory(directory);
    const groups = this.groups = openGroups(context);
    const flushIntervalMs = settings.consumerOffsetFlushIntervalMs;
    const offsets = this.offsets = ConsumerOffsets.open({ ...settings, ...context, flushIntervalMs });
    const clients = this.clients = new Clients(context);
    const filters = this.filters = ConsumerFilters.open({
      ...settings,
      ...context,
      isOnline: (group, topic) => clients.subscription(group, topic) !== undefined,
      lastStoreTimestampMs: () => store.lastStoreTimestampMs,
      wasStoppedCleanly: store.directory.wasLeftCleanly,
    });
    if (settings.filterBitMaps) {
      store.calculateBitMaps((topic, properties) => filters.bitMapOf(topic, properties));
    }
    this.locks = new QueueLocks({ clock });
    const durability = this.durability = new Durability({ ...settings, store, clock });
    const masterServes = () => this.masterServes();
    const { hold, rules } = openPull({ ...context, isSlave }, { store, offsets }, {
      get masterServes() {
        return masterServes();
      },
    });
    this.hold = hold;
    this.rules = rules;
    const isSystemTopic = (topic: string) => topics.isSystemTopic(topic);
    const statistics = this.statistics = new Statistics({ clock, isSystemTopic });
    files.makeDirectory(`${STORE}/rmq`);
    const unreadable = this.unreadable = new UnreadablePlaces({ ...settings, files, clock, store });
    const targets = appendTargets(context, store, durability, () => Promise.resolve(undefined));
    const withSmallWheel = { ...targets, timers: { ...targets.timers, slotCount: TIMER_SLOTS } };
    const { delay, timers, asStored } = openSchedule(context, {
      store,
      topics,
      deletedTopics: { ends: new Map() },
      unreadable,
      isHandedOver: () => false,
    }, withSmallWheel);
    this.delay = delay;
    this.timers = timers;
    const timed = (draft: MessageDraft) => this.timers.draftFor(draft);
    this.transactions = openTransactions({
      deletedTopics: { ends: new Map() },
      store,
      offsets,
      topics,
      clients,
      durability,
      statistics,
      unreadable,
      ...context,
      brokerName: settings.brokerName,
      asStored,
    });
    const sends = {
      store,
      durability,
      topics,
      groups,
      statistics,
      settings: now,
      storeHost,
      delayLevelCount: settings.delayLevelsMs.length,
    };
    const hasLocks = (group: string) => this.locks.hasLiveLock(group);
    const { clusterName, brokerName, queryMaxCount, indexQueryMaxCount } = settings;
    const more = { clock, clusterName, brokerName, timed };
    const onBegun = (topic: string) => this.transactions.metrics.onBegun(topic);
    const send = sendOperation({ ...sends, ...more, hasLocks, published: () => this.published(), onBegun });
    this.dispatch = new Dispatch(
      new Map([
        ...sendHandlers(send, now),
        ...recallHandlers(recallOperation({ ...sends, ...more }), now),
        ...adminTimerHandlers({ timers: this.timers }),
        ...sendBackHandlers(sendBackOperation(sends)),
        ...pullHandlers(pullOperation({
          store,
          topics,
          groups,
          offsets,
          hold,
          rules,
          statistics,
          clock,
          settings: now,
          clients,
          parseSubscription: Subscription.parse,
          filterOf: (group, topic, subscription) => filters.filterOf(group, topic, subscription),
        })),
        ...queryMessageHandlers({ store, queryMaxCount, indexQueryMaxCount }),
        ...heartbeatHandlers({ clock, clients, groups, topics, filters, settings: now }),
        ...endTransactionHandlers(this.transactions.end, this.transactions.operatorHandlers),
        ...replyHandlers({
          store,
          durability,
          topics,
          statistics,
          clock,
          settings: now,
          storeHost,
          connectionOf: (clientId) => clients.connectionOf(clientId),
        }),
      ]),
    );
    if (isSlave) return;
    const puts = new FastPuts({
      store,
      durability,
      topics,
      statistics,
      clock,
      clusterName,
      settings: now,
      storeHost,
      putTimes: { record: () => {} },
    });
    this.dispatch.useFastPaths(new FastSends(puts), new FastBatches(puts));
  }

  /** Sends in the fields of SEND_MESSAGE_V2, or of SEND_MESSAGE where the code says so. */
  send(sending: Sending, connection = this.connection): Promise<Response> {
    return connection.ask(this.dispatch, { ...sendRequest(sending), oneway: sending.oneway });
  }

  pull(pulling: Pulling, connection = this.connection): Promise<Response> {
    return connection.ask(this.dispatch, pullCommand(pulling));
  }

  /** Starts a pull that may be held; `response` is set when it ends. */
  pullLater(pulling: Pulling, connection = this.connection): { response: Response | undefined } {
    const later: { response: Response | undefined } = { response: undefined };
    void this.pull(pulling, connection).then((response) => later.response = response);
    return later;
  }

  /** Registers a consumer of one topic. */
  async heartbeat(
    group: string,
    topic: string,
    given: Record<string, unknown> = {},
    connection = this.connection,
  ): Promise<Response> {
    const { subString = "*", subVersion = 1, expressionType = "TAG", codeSet = [], ...more } = given;
    const body = {
      clientID: `client@${connection.id}`,
      producerDataSet: [],
      consumerDataSet: [{
        groupName: group,
        consumeType: "CONSUME_PASSIVELY",
        messageModel: "CLUSTERING",
        consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
        subscriptionDataSet: [{ topic, subString, subVersion, expressionType, codeSet, tagsSet: [] }],
        ...more,
      }],
    };
    return await connection.ask(this.dispatch, {
      code: RequestCode.HEART_BEAT,
      body: new TextEncoder().encode(JSON.stringify(body)),
    });
  }

  /** Creates a topic. */
  createTopic(topic: string, queueCount = 1, perm = Perm.READ | Perm.WRITE): void {
    this.topics.createForSendBack(topic, { queueCount, perm });
  }

  /** The last message of a queue. */
  async last(topic: string, queueId = 0): Promise<MessageRecord> {
    await this.#visible();
    const entry = this.store.queueEntry(topic, queueId, this.store.maxOffset(topic, queueId) - 1);
    const record = entry && this.store.readMessage(entry.physicalOffset);
    if (record === undefined) throw new Error(`${topic}/${queueId} has no message`);
    return record;
  }

  /** The bodies of a queue's messages. */
  async bodies(topic: string, queueId = 0): Promise<string[]> {
    await this.#visible();
    return await bodiesOf(this.store, topic, queueId);
  }

  /** Stops in the order of a broker. */
  async close(): Promise<void> {
    this.hold.stop();
    await this.delay.stop();
    await this.timers.stop();
    await this.transactions.stop();
    this.durability.stop();
    await this.offsets.close();
    this.filters.flush();
    this.groups.flush();
    this.topics.flush();
    await this.store.close();
  }

  async #visible(): Promise<void> {
    await until(() => this.store.dispatchedOffset === this.store.maxPhysicalOffset);
  }
}
