// SPDX-License-Identifier: Apache-2.0
/** The records of JMS commits. Reads throw I/O errors, and return undefined for an expired or corrupt record. */
import { Buffer } from "node:buffer";
import type { Clock } from "../../base/loop/clock.ts";
import { JMS_COMMITS_TOPIC } from "../../protocol/message/private_topics.ts";
import {
  appendProperty,
  parseProperties,
  Property,
  PropertyText,
} from "../../protocol/message/properties.ts";
import { asBuffer, type MessageRecord } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import type { Appended, MessageDraft, StoredHost } from "../../store/types.ts";
import { PrivateQueue } from "../state/private_queue.ts";
import type { Row } from "./consumed.ts";

const Queue = { DECISIONS: 0, STAGED: 1 } as const;
/** The queue id and topic that a staged message is for. */
const DESTINATION = "JMS_STAGED_FOR_QUEUE";

/** The body of a decision record, in JSON. */
export interface Decision {
  /** The queue offsets of its staged messages. */
  readonly staged: readonly [from: number, end: number];
  /** None of these messages follows it: the next records are those of other senders. */
  readonly isPause?: boolean;
  /** Groups whose consumed messages are due again. */
  readonly rewound: readonly string[];
  readonly consumed: readonly Row[];
  /** The queue offset of the last decision that lists all consumed messages. */
  readonly base: number;
}

export interface RecordOptions {
  store: MessageStore;
  clock: Clock;
  storeHost: StoredHost;
}

export class CommitRecords {
  readonly #store: MessageStore;
  readonly #decisions: PrivateQueue;
  readonly #staged: PrivateQueue;

  constructor(options: RecordOptions) {
    this.#store = options.store;
    this.#decisions = new PrivateQueue(options, JMS_COMMITS_TOPIC, Queue.DECISIONS);
    this.#staged = new PrivateQueue(options, JMS_COMMITS_TOPIC, Queue.STAGED);
  }

  /** The queue offset of the next decision. */
  get nextOffset(): number {
    return this.#decisions.nextOffset;
  }

  /** False while a decision waits for the flush or for slaves. */
  get isReadable(): boolean {
    return this.#decisions.isReadable;
  }

  /**
   * A staged record is larger than its message, so the store will accept the message too.
   * @returns its queue offset @throws StoreRefusedError, MessageIllegalError
   */
  stage(draft: MessageDraft): number {
    const properties = appendProperty(draft.properties, DESTINATION, `${draft.queueId} ${draft.topic}`);
    const propertyMap = new PropertyText(properties);
    const staged = { ...draft, topic: JMS_COMMITS_TOPIC, queueId: Queue.STAGED, propertyMap, properties };
    return this.#store.append(staged).queueOffset;
  }

  /** @throws StoreRefusedError, MessageIllegalError */
  decide(decision: Decision): Appended {
    return this.#decisions.appendState(Buffer.from(JSON.stringify(decision)));
  }

  decisionAt(queueOffset: number): Decision & { endOffset: number } | undefined {
    const record = this.#decisions.recordAt(queueOffset);
    if (record === undefined) return undefined;
    const endOffset = record.physicalOffset + record.totalBytes;
    return { ...JSON.parse(asBuffer(record.body).toString()), endOffset };
  }

  stagedAt(queueOffset: number): MessageDraft | undefined {
    const record = this.#staged.recordAt(queueOffset);
    const propertyMap = parseProperties(record?.properties ?? "");
    const [queueId, topic] = propertyMap.get(DESTINATION)?.split(" ") ?? [];
    if (record === undefined || topic === undefined) return undefined;
    propertyMap.delete(DESTINATION);
    propertyMap.delete(Property.CRC32);
    return draftOfRecord(record, { topic, queueId: Number(queueId) }, propertyMap);
  }

  /** If the record that follows `offset` is this message, its end. */
  endOfCopy(offset: number, draft: MessageDraft): number | undefined {
    // A record that does not fit into a file begins the next one.
    const record = this.#written(offset) ?? this.#written(this.#store.nextLogFileOffset(offset));
    const isCopy = record?.topic === draft.topic && record.queueId === draft.queueId &&
      parseProperties(record.properties).get(Property.UNIQ_KEY) === draft.propertyMap.get(Property.UNIQ_KEY);
    return isCopy ? record.physicalOffset + record.totalBytes : undefined;
  }

  #written(physicalOffset: number): MessageRecord | undefined {
    const bytes = this.#store.readWrittenRecord(physicalOffset);
    return bytes && requireRecord(bytes, 0, false);
  }
}
