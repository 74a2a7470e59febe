// SPDX-License-Identifier: Apache-2.0
/** The store's public types. */
import { type DescribedProperties, emptyDescribedProperties } from "../protocol/message/properties.ts";
import type { RecordFields } from "../protocol/message/record.ts";

/** A message to be appended. */
export interface MessageDraft {
  topic: string;
  queueId: number;
  /** User flag, opaque. */
  flag: number;
  sysFlag: number;
  bornTimestampMs: number;
  bornHost: StoredHost;
  storeHost: StoredHost;
  reconsumeTimes: number;
  preparedTransactionOffset: number;
  /** See `RecordFields`. */
  knownBodyCrc?: number;
  body: Uint8Array;
  /** Property string, `name \x01 value \x02 …`. */
  properties: string;
  /** `properties`, parsed. */
  propertyMap: ReadonlyMap<string, string>;
  /** Set for an accepted message that is stored again, and for the broker's own records: no size limit applies. */
  wasStored?: true;
}

/** The length field is a signed 16-bit integer. */
export { MAX_PROPERTIES_BYTES } from "../protocol/message/record.ts";

/** A fast-path message with pre-encoded strings. The store copies it, so the object can be reused. */
export interface EncodedMessage extends RecordFields, DescribedProperties {
  knownTopic: KnownTopic;
  /** The topic name in UTF-8. */
  topic: Uint8Array;
  bodyStart: number;
  bodyEnd: number;
  properties: Uint8Array;
  propertiesStart: number;
  propertiesEnd: number;
}

/** The fields that differ between the messages of a batch. */
export interface EncodedParts {
  readonly count: number;
  /** Fills in the fields of one message. */
  describe(index: number, message: EncodedMessage): void;
  /** Fills in the maximum length of each field, for validation. */
  describeLongest(message: EncodedMessage): void;
}

/** IP (4 or 16 bytes) and port, as stored. */
export interface StoredHost {
  readonly ip: Uint8Array;
  readonly port: number;
}

/** May be acknowledged once the watermark required by the durability policy reaches `endOffset`. */
export interface Appended {
  physicalOffset: number;
  queueOffset: number;
  /** End of the record (of the last one of a batch) in the log. */
  endOffset: number;
  storeTimestampMs: number;
}

/** The records of a batch, which have consecutive queue offsets. */
export interface AppendedBatch {
  physicalOffsets: number[];
  /** The queue offset of the first message. */
  queueOffset: number;
  endOffset: number;
}

/** Named as in the remark of a pull response. */
export type GetStatus =
  | "FOUND"
  | "NO_MATCHED_MESSAGE"
  | "MESSAGE_WAS_REMOVING"
  | "OFFSET_FOUND_NULL"
  | "OFFSET_OVERFLOW_BADLY"
  | "OFFSET_OVERFLOW_ONE"
  | "OFFSET_TOO_SMALL"
  | "NO_MATCHED_LOGIC_QUEUE"
  | "NO_MESSAGE_IN_QUEUE";

export interface GetResult {
  status: GetStatus;
  nextBeginOffset: number;
  minOffset: number;
  maxOffset: number;
  /** Complete records as on disk. Copy them before modifying. */
  records: readonly Uint8Array[];
  messageCount: number;
  byteCount: number;
  /** Releases `records` for reuse by later reads. Call at most once. */
  giveBack?: () => void;
}

export interface GetLimits {
  maxCount: number;
  filter?: MessageFilter | undefined;
  /** How far beyond the first message's offset another may be. Applies to compacted queues, which have gaps. */
  maxDistance?: number;
  /** A bulk read ignores the store's limits on the count of messages, and keeps those on bytes. */
  isBulk?: boolean;
}

/** Selects messages in two steps, the cheap one first. Neither may throw. */
export interface MessageFilter {
  /**
   * False if the queue entry rules the message out. @param tagsCode 32-bit hash of the tags, sign-extended
   */
  matchesEntry(tagsCode: number, extension?: QueueExtension): boolean;
  /** The second step; absent if the entry decides. */
  readonly properties?: PropertyFilter;
}

export interface QueueExtension {
  tagsCode: number;
  storeTimestampMs: number;
  /** The filters that the message matches, if computed. */
  bitMap: Uint8Array | undefined;
}

/** Decides by a message's properties. */
export interface PropertyFilter {
  matches(properties: ReadonlyMap<string, string>): boolean;
  /** Like `matches`, for encoded properties in `bytes[from..end)`. */
  matchesBytes(bytes: Uint8Array, from: number, end: number): boolean;
}

/** The store's interface for queue readers. */
export interface ReadableQueues {
  /** Reads from `offset` on; synchronous near the end of the log. */
  getMessages(
    topic: string,
    queueId: number,
    offset: number,
    limits: GetLimits,
  ): GetResult | Promise<GetResult>;
  minOffset(topic: string, queueId: number): number;
  /** One past the last message that consumers may see. */
  maxOffset(topic: string, queueId: number): number;
}

/**
 * What an append is for. On a disk that fills up, new messages stop first, so that consumers can drain it. Then
 * copies stop: retries, dead letters and a slave's log. What is carried out of an old log file frees that file, and
 * goes on almost to the end. The state of consumers stops last.
 */
export type AppendKind = "message" | "copy" | "carry" | "state";

/** Why the store rejects appends. */
export type RefusalReason =
  | "SHUT_DOWN"
  | "IS_COPY"
  | "REPLACED"
  | "DISK_FULL"
  | "WRITE_FAILED"
  | "SYNC_FAILED";

/** The store currently rejects appends; nothing was stored. */
export class StoreRefusedError extends Error {
  override name = "StoreRefusedError";

  constructor(readonly reason: RefusalReason, message: string, options?: { cause?: unknown }) {
    super(message, options);
  }
}

/** The message's queue cannot be opened; other queues may still work. */
export class QueueRefusedError extends StoreRefusedError {
  constructor(message: string, options: { cause: unknown }) {
    super("WRITE_FAILED", message, options);
  }
}

/** This message can't be stored at all (too long, …); nothing was stored. */
export class MessageIllegalError extends Error {
  override name = "MessageIllegalError";
}

/** Replicated data is invalid at `physicalOffset`; nothing from that offset on was appended. */
export class ReplicaError extends Error {
  override name = "ReplicaError";

  constructor(readonly physicalOffset: number, message: string) {
    super(message);
  }
}

/** Invalid files keep the store from opening; nothing was changed. */
export class StoreCorruptError extends Error {
  override name = "StoreCorruptError";

  constructor(readonly file: string, message: string, options?: { cause?: unknown }) {
    super(`${file}: ${message}`, options);
  }
}

/** An interned topic name that caches its queues: with many queues, a lookup costs more than an append. */
export interface KnownTopic {
  readonly text: string;
  /** Private to `QueueTable`. */
  found?: object;
}

/** A message for a fast path to fill in and reuse. */
export function blankMessage(storeHost: StoredHost): EncodedMessage {
  const none = new Uint8Array(0);
  return {
    knownTopic: { text: "" },
    topic: none,
    queueId: 0,
    flag: 0,
    sysFlag: 0,
    bornTimestampMs: 0,
    bornHost: storeHost,
    storeHost,
    reconsumeTimes: 0,
    preparedTransactionOffset: 0,
    body: none,
    bodyStart: 0,
    bodyEnd: 0,
    knownBodyCrc: undefined,
    ...emptyDescribedProperties(),
  };
}

/** Resolves when the earlier deletions have ended, and their watcher is ready for the next. */
export type BeginDeletion = () => Promise<EndDeletion>;

/** Call once, when queues have their new start or the deletion has failed. Never rejects. */
export type EndDeletion = (isEarly: boolean) => Promise<void>;

export type DeletionPlace = "log" | "tier";

/**
 * Awaited before old messages are deleted. The function that it returns is called once queues have their new start;
 * `isEarly` if messages were deleted before they expired. Neither may reject. Deletions never overlap.
 */
export type DeletionWatcher = (place: DeletionPlace) => Promise<EndDeletion>;

/** How long topics are kept. The answers may change at any time. */
export interface RetentionRules {
  /** Undefined for a topic that is kept as long as the store keeps messages anyway. */
  msOf(topic: string): number | undefined;
  /** Like `msOf`, but also for a retry topic that is kept as long as its originals. That hides no message. */
  keptMsOf(topic: string): number | undefined;
  /** The highest `msOf`; 0 if no topic has any. */
  longestMs(): number;
  /** Each topic that has a `keptMsOf`, except lite topics. It is a new map after a change. */
  all(): ReadonlyMap<string, number>;
  /** False for topics where a message's own time to live does not count, such as those in which it waits. */
  isDelivered(topic: string): boolean;
}

/** What a store must know to keep messages until they are consumed, or to purge them. */
export interface KeepRules {
  /** Whether `keeps` may be true for any topic. */
  keepsAny(): boolean;
  /** Whether a topic's messages stay until they are consumed; undefined if neither topic nor broker says so. */
  keeps(topic: string): boolean | undefined;
  /** The queue offset of the first message that a reader has yet to finish. */
  firstUnconsumed(topic: string, queueId: number): number;
  /** The topic's records before this log offset belong to a deleted topic of its name. */
  deletedBefore(topic: string): number;
  /** An operator has given up the messages that were stored before this time. */
  purgedBeforeMs(topic: string): number | undefined;
}
