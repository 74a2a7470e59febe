// SPDX-License-Identifier: Apache-2.0
/** Assigns log and queue offsets to messages and encodes them into memory. */
import type { Clock } from "../../base/loop/clock.ts";
import { TurnValue } from "../../base/loop/turn_value.ts";
import {
  encodeProperties,
  joinProperties,
  Property,
  propertyItem,
  PropertyText,
  removeProperty,
} from "../../protocol/message/properties.ts";
import { measureRecord, type RecordFields, type RecordLengths } from "../../protocol/message/record.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { FurtherEntry, LightQueueProblem, LightQueues } from "../dispatch/light_queues.ts";
import { queueTagsCode } from "../dispatch/queue_tags.ts";
import type { MessageIndex } from "../index/message_index.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { MAX_INNER_MESSAGES } from "../queues/batch_unit.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import {
  type Appended,
  type AppendedBatch,
  type EncodedMessage,
  type EncodedParts,
  type KnownTopic,
  MAX_PROPERTIES_BYTES,
  type MessageDraft,
  MessageIllegalError,
  QueueRefusedError,
  StoreRefusedError,
} from "../types.ts";
import { BatchRun } from "./batch_run.ts";
import type { CommitLog } from "./commit_log.ts";
import { plainEntry } from "./plain_entry.ts";

const MAX_TOPIC_BYTES = 127;
const MAX_RETRY_TOPIC_BYTES = 255;
/** Properties that the store sets on a batch that is one record, whatever its sender says. */
const OWN_OF_INNER_BATCH: readonly string[] = [Property.CRC32, Property.INNER_NUM, Property.INNER_BASE];

export interface AppenderOptions {
  clock: Clock;
  log: CommitLog;
  queues: QueueTable;
  dispatcher: Dispatcher;
  index: MessageIndex | undefined;
  /** Undefined if light queues are disabled. */
  lightQueues: LightQueues | undefined;
  /** May change while the store is open. */
  limits: { readonly maxMessageBytes: number };
  /** Whether to add a checksum over the whole record. */
  appendRecordCrc: boolean;
  delayLevelsMs: readonly number[];
  lastStoreTimestampMs: number;
  /** Called when there is data to write. */
  onAppended: () => void;
  /** Called when the log rejects a message. @returns the error for the sender */
  onWriteFailed: (error: unknown) => StoreRefusedError;
}

export class Appender {
  readonly #options: AppenderOptions;
  readonly #log: CommitLog;
  /** The clock, read once per turn; precise enough for messages without a delay. */
  readonly #turnMs: TurnValue<number>;
  /** Store times never decrease. */
  lastStoreTimestampMs: number;

  constructor(options: AppenderOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#turnMs = new TurnValue(() => options.clock.nowMs());
    this.lastStoreTimestampMs = options.lastStoreTimestampMs;
  }

  /**
   * Appends a message to log and queue, in memory; it is written at the end of this turn.
   * @throws StoreRefusedError, MessageIllegalError
   */
  append(given: MessageDraft): Appended {
    const draft = this.#options.appendRecordCrc ? withoutCrc(given) : given;
    if (this.#options.lightQueues !== undefined && draft.propertyMap.has(Property.INNER_MULTI_DISPATCH)) {
      return this.#appendSpread(this.#options.lightQueues, draft);
    }
    const lengths = this.#measure(draft, draft.topic);
    return this.#appendMeasured(draft, lengths);
  }

  #appendSpread(lightQueues: LightQueues, given: MessageDraft): Appended {
    this.#measure(given, given.topic);
    const { draft, further } = lightQueues.spread(given);
    const appended = this.#appendMeasured(draft, this.#measure(draft, draft.topic), further);
    for (const { queue, queueOffset } of further) queue.nextOffset = queueOffset + 1;
    return appended;
  }

  /**
   * Fast path: appends a plain message whose strings are already encoded.
   * @throws StoreRefusedError, MessageIllegalError
   */
  appendEncoded(message: EncodedMessage): Appended {
    const lengths = this.#measure(message, message.knownTopic.text);
    const queue = this.#queueFor(message.knownTopic, message.queueId);
    const appended = this.#place(message, lengths, queue, this.#turnMs.value);
    this.#options.dispatcher.add(plainEntry(this.#options, queue, appended, message));
    this.#options.onAppended();
    return appended;
  }

  /**
   * Appends all messages of a batch or none. `parts` supplies the fields that differ from `message`.
   * @throws StoreRefusedError, MessageIllegalError
   */
  appendEncodedBatch(message: EncodedMessage, parts: EncodedParts): AppendedBatch {
    const { knownTopic } = message;
    parts.describeLongest(message);
    this.#measure(message, knownTopic.text);
    const queue = this.#queueFor(knownTopic, message.queueId);
    const nowMs = this.#turnMs.value;
    const batch: AppendedBatch = { physicalOffsets: [], queueOffset: queue.nextOffset, endOffset: 0 };
    while (batch.physicalOffsets.length < parts.count) this.#appendRun(message, parts, queue, nowMs, batch);
    return batch;
  }

  /** Appends the next message of a batch, and as many more as fit into the same chunk of the log. */
  #appendRun(
    message: EncodedMessage,
    parts: EncodedParts,
    queue: AnyQueue,
    nowMs: number,
    batch: AppendedBatch,
  ): void {
    const { physicalOffsets } = batch;
    parts.describe(physicalOffsets.length, message);
    const lengths = this.#measure(message, message.knownTopic.text);
    const first = this.#place(message, lengths, queue, nowMs);
    const run = new BatchRun(this.#options, queue, first, message);
    physicalOffsets.push(first.physicalOffset);
    let { endOffset } = first;
    const siblings = lengths.crcBytes > 0 ? undefined : this.#log.siblingsOfLast(lengths);
    while (siblings !== undefined && physicalOffsets.length < parts.count) {
      parts.describe(physicalOffsets.length, message);
      const bytes = this.#log.appendSibling(siblings, message, queue.nextOffset);
      if (bytes === 0) break;
      queue.nextOffset++;
      run.add(bytes, message);
      physicalOffsets.push(endOffset);
      endOffset += bytes;
    }
    batch.endOffset = endOffset;
    this.#options.dispatcher.add(run);
    this.#options.onAppended();
  }

  /**
   * Appends a batch as one record, whose body holds `messageCount` messages, to a queue of inner batches; `queueOffset`
   * is that of the first one. @throws StoreRefusedError, MessageIllegalError
   */
  appendInnerBatch(given: MessageDraft, messageCount: number): Appended {
    const queue = this.#queueFor(given.topic, given.queueId);
    if (!queue.isBatched || !(messageCount >= 1 && messageCount <= MAX_INNER_MESSAGES)) {
      throw new MessageIllegalError(
        `the queues of ${given.topic} can't hold ${messageCount} messages as one`,
      );
    }
    const properties = joinProperties(
      OWN_OF_INNER_BATCH.reduce(removeProperty, given.properties),
      propertyItem(Property.INNER_NUM, messageCount) + propertyItem(Property.INNER_BASE, queue.nextOffset),
    );
    const sysFlag = given.sysFlag | SysFlag.INNER_BATCH | SysFlag.NEED_UNWRAP;
    const draft = { ...given, sysFlag, properties, propertyMap: new PropertyText(properties) };
    return this.#appendMeasured(draft, this.#measure(draft, draft.topic), undefined, messageCount);
  }

  /** Appends messages of one queue with consecutive offsets: all, or none if this throws. */
  appendBatch(given: readonly MessageDraft[]): Appended[] {
    const drafts = this.#options.appendRecordCrc ? given.map(withoutCrc) : given;
    const lengths = drafts.map((draft) => this.#measure(draft, draft.topic));
    return drafts.map((draft, index) => this.#appendMeasured(draft, lengths[index]));
  }

  /** Opens or creates a queue, so that later appends can't fail for that reason. @throws like `append` */
  requireQueue(topic: string, queueId: number): void {
    this.#queueFor(topic, queueId);
  }

  /** See `LightQueues.problemOf`. */
  lightQueueProblem(names: string, propertiesLength: number): LightQueueProblem | undefined {
    if (this.#options.lightQueues === undefined) {
      return { text: "light queues are disabled (enableMultiDispatch, enableLmq)" };
    }
    return this.#options.lightQueues.problemOf(names, propertiesLength);
  }

  #measure(draft: RecordFields & { wasStored?: true }, topic: string): RecordLengths {
    const lengths = measureRecord(draft, this.#options.appendRecordCrc);
    const { maxMessageBytes } = this.#options.limits;
    if (lengths.bodyBytes > maxMessageBytes && draft.wasStored === undefined) {
      throw new MessageIllegalError(
        `the body has ${lengths.bodyBytes} bytes, at most ${maxMessageBytes} are allowed`,
      );
    }
    if (lengths.propertiesBytes > MAX_PROPERTIES_BYTES) {
      throw new MessageIllegalError(
        `the properties have ${lengths.propertiesBytes} bytes, at most ${MAX_PROPERTIES_BYTES} are allowed`,
      );
    }
    if (lengths.topicBytes > MAX_TOPIC_BYTES) requireRetryTopic(topic, lengths.topicBytes);
    if (lengths.totalBytes > this.#log.maxRecordBytes) {
      throw new MessageIllegalError(
        `the message is longer than a CommitLog file of ${this.#log.fileBytes} bytes`,
      );
    }
    return lengths;
  }

  #appendMeasured(
    draft: MessageDraft,
    lengths: RecordLengths,
    further?: readonly FurtherEntry[],
    messageCount = 1,
  ): Appended {
    const { topic, propertyMap: properties } = draft;
    const queue = this.#queueFor(topic, draft.queueId);
    const nowMs = this.#options.clock.nowMs();
    const appended = this.#place(draft, lengths, queue, nowMs, messageCount);
    const { physicalOffset, queueOffset, storeTimestampMs } = appended;
    this.#options.dispatcher.add({
      topic,
      queue,
      queueOffset,
      physicalOffset,
      bytes: lengths.totalBytes,
      messageCount,
      storeTimestampMs,
      // A delay counts from now, not from the store time, which stalls after the clock is set back.
      tagsCode: queueTagsCode(topic, properties, nowMs, this.#options.delayLevelsMs),
      uniqueKey: properties.get(Property.UNIQ_KEY),
      keys: properties.get(Property.KEYS),
      properties,
      further,
    });
    this.#options.onAppended();
    return appended;
  }

  /** Assigns the offsets and encodes the record into memory. */
  #place(
    fields: RecordFields,
    lengths: RecordLengths,
    queue: AnyQueue,
    nowMs: number,
    messageCount = 1,
  ): Appended {
    const storeTimestampMs = nowMs > this.lastStoreTimestampMs ? nowMs : this.lastStoreTimestampMs;
    const queueOffset = queue.nextOffset;
    let physicalOffset: number;
    try {
      physicalOffset = this.#log.append(fields, lengths, queueOffset, storeTimestampMs);
    } catch (error) {
      // An out-of-range field is the message's fault, not the disk's.
      if (error instanceof RangeError) {
        throw new MessageIllegalError(`the message can't be encoded: ${error.message}`, { cause: error });
      }
      throw this.#options.onWriteFailed(error);
    }
    this.lastStoreTimestampMs = storeTimestampMs;
    queue.nextOffset = queueOffset + messageCount;
    return { physicalOffset, queueOffset, endOffset: physicalOffset + lengths.totalBytes, storeTimestampMs };
  }

  /** @throws MessageIllegalError, or QueueRefusedError if the queue cannot be opened */
  #queueFor(topic: string | KnownTopic, queueId: number): AnyQueue {
    const { queues } = this.#options;
    try {
      return typeof topic === "string" ? queues.getOrCreate(topic, queueId) : queues.ofKnown(topic, queueId);
    } catch (error) {
      if (error instanceof MessageIllegalError) throw error;
      const name = typeof topic === "string" ? topic : topic.text;
      const message = `the ConsumeQueue of ${name}, queue ${queueId}, can't be created: ${
        (error as Error).message
      }`;
      throw new QueueRefusedError(message, { cause: error });
    }
  }
}

/** Only retry topics may exceed `MAX_TOPIC_BYTES`. */
function requireRetryTopic(topic: string, topicBytes: number): void {
  const maxTopicBytes = isRetryTopic(topic) ? MAX_RETRY_TOPIC_BYTES : MAX_TOPIC_BYTES;
  if (topicBytes <= maxTopicBytes) return;
  throw new MessageIllegalError(`the topic has ${topicBytes} bytes, at most ${maxTopicBytes} are allowed`);
}

/** An incoming checksum belongs to another record. */
function withoutCrc(draft: MessageDraft): MessageDraft {
  if (!draft.propertyMap.has(Property.CRC32)) return draft;
  const propertyMap = new Map(draft.propertyMap);
  propertyMap.delete(Property.CRC32);
  return { ...draft, propertyMap, properties: encodeProperties(propertyMap) };
}
