// SPDX-License-Identifier: Apache-2.0
/**
 * The parts of a broker that messages and consumers pass through, put together as the broker does it, but on
 * memory files, with a clock moved by hand and without sockets.
 */
import { Clients } from "../../src/broker/clients/clients.ts";
import { heartbeatHandlers } from "../../src/broker/clients/heartbeat.ts";
import { QueueLocks } from "../../src/broker/clients/queue_locks.ts";
import { Durability } from "../../src/broker/durability/durability.ts";
import { JsonFile } from "../../src/broker/files/json_file.ts";
import { UnreadablePlaces } from "../../src/broker/files/unreadable_places.ts";
import { ConsumerFilters } from "../../src/broker/filter/consumer_filters.ts";
import { Subscription } from "../../src/broker/filter/subscription.ts";
import { Groups } from "../../src/broker/groups/groups.ts";
import { ConsumerOffsets } from "../../src/broker/offsets/consumer_offsets.ts";
import { PullHold } from "../../src/broker/pull/pull_hold.ts";
import { pullHandlers, pullOperation } from "../../src/broker/pull/pull_message.ts";
import { queryMessageHandlers } from "../../src/broker/pull/query_message.ts";
import { ReadRules } from "../../src/broker/pull/read_rules.ts";
import { adminTimerHandlers } from "../../src/broker/schedule/admin_timer.ts";
import { DelayDelivery } from "../../src/broker/schedule/delay_delivery.ts";
import { withDelay } from "../../src/broker/schedule/delay_levels.ts";
import { DueMessages, toReadQueue } from "../../src/broker/schedule/due_messages.ts";
import { recallHandlers, recallOperation } from "../../src/broker/schedule/recall_message.ts";
import { Timers } from "../../src/broker/schedule/timers.ts";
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
import { encodeProperties, parseProperties } from "../../src/protocol/message/properties.ts";
import { decodeRecord, type MessageRecord } from "../../src/protocol/message/record.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import type { Response } from "../../src/remoting/command.ts";
import { Dispatch } from "../../src/remoting/dispatch.ts";
import { hostAddress } from "../../src/remoting/host_address.ts";
import type { MessageStore } from "../../src/store/message_store.ts";
import type { MessageDraft } from "../../src/store/types.ts";
import { ManualClock } from "./manual_clock.ts";
import { bodyBytes, MemoryConnection } from "./memory_connection.ts";
import { MemoryFiles } from "./memory_files.ts";
import { bodiesOf } from "./store.ts";
import { until } from "./until.ts";

const STORE = "/store";
/** The size of the timer wheel: about two and a half hours. */
export const TIMER_SLOTS = 10_000;
const STORE_HOST = hostAddress("10.1.2.3", 10911);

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

/** The parameters of a send; the defaults are those of a current Java client. */
export interface Sending {
  topic: string;
  body?: string | Uint8Array | null;
  properties?: Record<string, string>;
  /** Header fields by their long names; `undefined` leaves one out. */
  header?: Record<string, string | undefined>;
  code?: number;
  oneway?: boolean;
  version?: number;
}

/** The parameters of a pull. */
export interface Pulling {
  group: string;
  topic: string;
  header?: Record<string, string | undefined>;
  code?: number;
}

/** Letters of SEND_MESSAGE_V2. */
const V2: Record<string, string> = {
  producerGroup: "a",
  topic: "b",
  defaultTopic: "c",
  defaultTopicQueueNums: "d",
  queueId: "e",
  sysFlag: "f",
  bornTimestamp: "g",
  flag: "h",
  properties: "i",
  reconsumeTimes: "j",
  unitMode: "k",
  maxReconsumeTimes: "l",
  batch: "m",
};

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
    const { store, topics } = await openStore(
      { ...settings, files, clock, maxOpenFiles: 64, inMemoryBytes },
      () => {
        const now = () => parts?.settings ?? settings;
        return Topics.open({ ...settings, files, clock, directory: `${STORE}/config`, settings: now });
      },
    );
    return parts = new BrokerParts(files, clock, settings, store, topics, options.isSlave ?? false);
  }

  private constructor(
    files: MemoryFiles,
    clock: ManualClock,
    settings: BrokerSettings,
    store: MessageStore,
    topics: Topics,
    isSlave: boolean,
  ) {
    this.files = files;
    this.clock = clock;
    this.settings = settings;
    this.store = store;
    const directory = `${STORE}/config`;
    files.makeDirectory(directory);
    const now = () => this.settings;
    const common = { files, clock, directory, settings: now };
    this.topics = topics;
    const groups = this.groups = Groups.open({ ...common, lightQueues: settings.lightQueues });
    const flushIntervalMs = settings.consumerOffsetFlushIntervalMs;
    const offsets = this.offsets = ConsumerOffsets.open({
      ...{ files, clock, directory, flushIntervalMs, lightQueues: settings.lightQueues },
    });
    const clients = this.clients = new Clients({ clock, settings: now });
    const filters = this.filters = ConsumerFilters.open({
      ...{ ...settings, ...common },
      isOnline: (group, topic) => clients.subscription(group, topic) !== undefined,
      lastStoreTimestampMs: () => store.lastStoreTimestampMs,
      wasStoppedCleanly: store.directory.wasLeftCleanly,
    });
    if (settings.filterBitMaps) {
      store.calculateBitMaps((topic, properties) => filters.bitMapOf(topic, properties));
    }
    this.locks = new QueueLocks({ clock });
    const durability = this.durability = new Durability({ ...settings, store, clock });
    const hold = this.hold = new PullHold(store, clock);
    const rules = this.rules = new ReadRules({
      isSlave,
      masterServes: () => this.masterServes(),
      isResetAtMaster: (...queue) => offsets.isResetAtMaster(...queue),
      isHot: (topic, queueId, queueOffset) => store.isHot(topic, queueId, queueOffset),
      settings: now,
    });
    const isSystemTopic = (topic: string) => topics.isSystemTopic(topic);
    const statistics = this.statistics = new Statistics({ clock, isSystemTopic });
    files.makeDirectory(`${STORE}/rmq`);
    const unreadable = this.unreadable = new UnreadablePlaces({ ...settings, files, clock, store });
    const due = new DueMessages({ topics, clock, settings: now });
    const append = (draft: MessageDraft) => due.append(store, draft);
    this.delay = new DelayDelivery({
      ...settings,
      store,
      append,
      clock,
      unreadable,
      file: new JsonFile(files, clock, `${directory}/delayOffset.json`),
      whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
    });
    this.timers = new Timers({
      ...{ store, files, clock, settings: now, storeDirectory: STORE, slotCount: TIMER_SLOTS },
      whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
      hasTopic: (topic) => topics.get(topic) !== undefined,
      unreadable,
      append,
    });
    const timed = (draft: MessageDraft) => this.timers.draftFor(draft);
    this.transactions = openTransactions({
      ...{ store, offsets, topics, clients, durability, statistics, unreadable, ...common },
      storeHost: STORE_HOST,
      brokerName: settings.brokerName,
      asStored: (draft) => timed(withDelay(toReadQueue(topics, draft), settings.delayLevelsMs.length)),
    });
    const sends = {
      ...{ store, durability, topics, groups, statistics, settings: now },
      storeHost: STORE_HOST,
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
          ...{ store, topics, groups, offsets, hold, rules, statistics, clock, settings: now },
          online: (group) => clients.consumerGroup(group),
          parseSubscription: Subscription.parse,
          filterOf: (group, topic, subscription) => filters.filterOf(group, topic, subscription),
        })),
        ...queryMessageHandlers({ store, queryMaxCount, indexQueryMaxCount }),
        ...heartbeatHandlers({ clock, clients, groups, topics, filters, settings: now }),
        ...endTransactionHandlers(this.transactions.end, this.transactions.resumeCheck),
        ...replyHandlers({
          ...{ store, durability, topics, statistics, clock, settings: now, storeHost: STORE_HOST },
          connectionOf: (clientId) => clients.connectionOf(clientId),
        }),
      ]),
    );
    if (isSlave) return;
    const puts = new FastPuts({
      ...{ store, durability, topics, statistics, clock, clusterName, settings: now },
      ...{ storeHost: STORE_HOST, putTimes: { record: () => {} } },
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

/** A request as `MemoryConnection.ask` takes it. */
export function sendRequest(sending: Sending) {
  const { topic, body = "hello", properties = {}, header = {}, version } = sending;
  const code = sending.code ?? RequestCode.SEND_MESSAGE_V2;
  const isV1 = code === RequestCode.SEND_MESSAGE || code === RequestCode.SEND_REPLY_MESSAGE;
  const fields: Record<string, string> = {};
  const long: Record<string, string | undefined> = {
    producerGroup: "pg",
    topic,
    defaultTopic: "TBW102",
    defaultTopicQueueNums: "4",
    queueId: "0",
    sysFlag: "0",
    bornTimestamp: "1600000000000",
    flag: "0",
    properties: encodeProperties(Object.entries(properties)),
    reconsumeTimes: "0",
    unitMode: "false",
    batch: "false",
    ...header,
  };
  for (const [name, value] of Object.entries(long)) {
    if (value !== undefined) fields[isV1 ? name : V2[name] ?? name] = value;
  }
  return { code, version, fields, body: typeof body === "string" ? new TextEncoder().encode(body) : body };
}

function pullCommand({ group, topic, header, code }: Pulling) {
  const fields: Record<string, string> = {};
  const given: Record<string, string | undefined> = {
    consumerGroup: group,
    topic,
    queueId: "0",
    queueOffset: "0",
    maxMsgNums: "32",
    sysFlag: "4",
    commitOffset: "0",
    suspendTimeoutMillis: "15000",
    subVersion: "0",
    ...header,
  };
  for (const [name, value] of Object.entries(given)) if (value !== undefined) fields[name] = value;
  return { code: code ?? RequestCode.PULL_MESSAGE, fields };
}

/** The messages in the body of a response. */
export function recordsIn(response: Response): MessageRecord[] {
  const bytes = bodyBytes(response);
  const records: MessageRecord[] = [];
  for (let at = 0; at < bytes.length;) {
    const record = decodeRecord(bytes, at);
    if (typeof record === "string") throw new Error(`no record at ${at}: ${record}`);
    records.push(record);
    at += record.totalBytes;
  }
  return records;
}

export function bodyOf(record: MessageRecord): string {
  return new TextDecoder().decode(record.body);
}

export function propertiesOf(record: MessageRecord): Record<string, string> {
  return Object.fromEntries(parseProperties(record.properties));
}
