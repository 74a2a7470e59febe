// SPDX-License-Identifier: Apache-2.0
/** State that rmq keeps in the log: open transactions, and popped messages that await their ack. */
import type { RocksDb } from "../../../base/rocksdb/mod.ts";
import { systemClock } from "../../../base/loop/system_clock.ts";
import { ReviveLog } from "../../../broker/pop/apache/revive_log.ts";
import { reviveTopicOf } from "../../../broker/schedule/revive_topic.ts";
import { slotTimeOf, TIMER_TOPIC, timerDraft } from "../../../broker/schedule/timer_request.ts";
import { HALF_TOPIC, halfOf, toRenewed } from "../../../broker/transactions/half.ts";
import { opMessage } from "../../../broker/transactions/op_message.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import type { CheckPoint } from "../../../protocol/bodies/check_point.ts";
import { asInteger, asText } from "../../../protocol/bodies/json_fields.ts";
import { parseJsonObject } from "../../../protocol/java_json.ts";
import { encodeProperties, parseProperties, Property } from "../../../protocol/message/properties.ts";
import { readLong, type RecordFrame } from "../../../protocol/message/record.ts";
import { SystemTopic } from "../../../protocol/topic_name.ts";
import { propertyTextOf } from "../../../store/dispatch/record_targets.ts";
import type { Files } from "../../../store/files/files.ts";
import { MessageStore } from "../../../store/message_store.ts";
import type { MessageDraft, StoredHost } from "../../../store/types.ts";

const { ROCKSDB_TRANS_HALF, ROCKSDB_TRANS_OP_HALF } = SystemTopic;
/** In an op message of the RocksDB engine: the log offset of its half message. */
const TRANS_OFFSET = "TRANS_OFFSET";
const FLUSH_EVERY = 1000;
const NEVER_MS = 2 ** 31 - 1;

export type OpenHalf = readonly [physicalOffset: number, checkTimes: number];
export type Popped = Omit<CheckPoint, "brokerName">;

/** The database may lag behind the log, so both are read. [RMQ TransMessageRocksDBStore] */
export class TransactionSurvey {
  /** Check counts by log offset. */
  readonly #indexed = new Map<number, number>();
  readonly #open = new Map<number, number>();
  #lastIndexed = -1;

  constructor(database: RocksDb | undefined) {
    for (const [key, value] of database?.entries("trans") ?? []) {
      if (String(key) === "lastOffsetPy") this.#lastIndexed = readLong(value, 0);
      else this.#indexed.set(readLong(key, 0), value.readInt32BE());
    }
  }

  get halves(): OpenHalf[] {
    return [...this.#open];
  }

  onRecord(topic: string, frame: RecordFrame, bytes: Buffer): void {
    const { physicalOffset } = frame;
    if (topic === ROCKSDB_TRANS_OP_HALF) {
      this.#open.delete(Number(parseProperties(propertyTextOf(frame, bytes)).get(TRANS_OFFSET)));
    } else if (topic === ROCKSDB_TRANS_HALF) {
      // Apache removes a transaction from the database when it gives up on it.
      const checkTimes = physicalOffset > this.#lastIndexed ? 0 : this.#indexed.get(physicalOffset);
      if (checkTimes !== undefined) this.#open.set(physicalOffset, checkTimes);
    }
  }
}

/** Ordered by the end of their invisible time. [RMQ PopConsumerRecord] */
export function readPops(database: RocksDb | undefined): Popped[] {
  return Array.from(database?.entries("popState") ?? [], ([, value]) => {
    const row = parseJsonObject(value);
    const offset = asInteger(row.offset, 0);
    return {
      topic: asText(row.topicId, ""),
      group: asText(row.groupId, ""),
      queueId: asInteger(row.queueId, 0),
      popTimeMs: asInteger(row.popTime, 0),
      invisibleMs: asInteger(row.invisibleTime, 0),
      startOffset: offset,
      offsets: [offset],
      acked: 0,
      rePutTimes: 0,
      isSuspended: row.suspend === true,
    };
  });
}

export interface ImportedRecords {
  readonly halves: readonly OpenHalf[];
  readonly pops: readonly Popped[];
  /** `messageCountOf` before the first append. Everything since is this import's, in order. */
  readonly countBefore?: number;
}

/**
 * Appends the messages that are not in the log yet. Durable on return.
 * @param onBegin must save `countBefore` durably
 */
export async function appendMessages(
  files: Files,
  settings: BrokerSettings,
  appends: ImportedRecords,
  onBegin: (countBefore: number) => void,
): Promise<void> {
  const store = await MessageStore.open({
    ...settings,
    files,
    clock: systemClock,
    maxOpenFiles: 256,
    inMemoryBytes: 0,
    isImporting: true,
    // Expiry could delete a half message before it is copied.
    cleanIntervalMs: NEVER_MS,
  });
  try {
    const { countBefore = messageCountOf(store) } = appends;
    if (appends.countBefore === undefined) onBegin(countBefore);
    const doneCount = messageCountOf(store) - countBefore;
    let count = 0;
    for (const draft of transactionDrafts(store, appends.halves)) {
      if (count++ >= doneCount) store.append(draft);
      if (count % FLUSH_EVERY === 0) await store.flush();
    }
    const log = reviveLogOf(store, settings);
    for (const popped of appends.pops) {
      if (count++ >= doneCount) log?.appendCheckPoint({ ...popped, brokerName: settings.brokerName }, 0);
      if (count % FLUSH_EVERY === 0) await store.flush();
    }
    await store.flush();
  } finally {
    await store.close();
  }
}

function messageCountOf(store: MessageStore): number {
  return [HALF_TOPIC, ROCKSDB_TRANS_OP_HALF, TIMER_TOPIC].reduce(
    (sum, topic) => sum + store.maxOffset(topic, 0),
    0,
  );
}

function* transactionDrafts(store: MessageStore, halves: readonly OpenHalf[]): Generator<MessageDraft> {
  for (const [physicalOffset, checkTimes] of halves) {
    const record = store.readMessage(physicalOffset);
    const half = record && halfOf(record);
    if (half === undefined) continue;
    yield toRenewed(half, checkTimes);
    yield settling(physicalOffset, half.properties, half.record.storeHost);
  }
}

/** Undefined if the log is empty, which leaves nothing to redeliver. */
function reviveLogOf(store: MessageStore, settings: BrokerSettings): ReviveLog | undefined {
  const storeHost = store.readMessage(store.lastRecordOffset)?.storeHost;
  return storeHost && new ReviveLog({
    store,
    storeHost,
    clock: systemClock,
    reviveTopic: reviveTopicOf(settings.clusterName),
    counts: { onPut() {} },
    // Even an overdue checkpoint goes through the timer topic, where `messageCountOf` sees it.
    timed: (draft) => {
      const dueMs = Number(draft.propertyMap.get(Property.TIMER_DELIVER_MS));
      return timerDraft(draft, slotTimeOf(dueMs, settings.timerPrecisionMs));
    },
  });
}

/** Closes the original for Apache's RocksDB engine and for a later import, so that only the copy commits. */
function settling(physicalOffset: number, half: ReadonlyMap<string, string>, host: StoredHost): MessageDraft {
  const draft = opMessage([0], host, Date.now());
  const propertyMap = new Map(draft.propertyMap).set(TRANS_OFFSET, String(physicalOffset))
    .set(Property.TRANSACTION_ID, half.get(Property.UNIQ_KEY) ?? "")
    .set(Property.REAL_TOPIC, half.get(Property.REAL_TOPIC)!);
  return { ...draft, topic: ROCKSDB_TRANS_OP_HALF, propertyMap, properties: encodeProperties(propertyMap) };
}
