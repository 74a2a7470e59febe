// SPDX-License-Identifier: Apache-2.0
/** Selects the records of one answer to another master's read. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { type Broker, isDeleted, STATE_TOPIC } from "../broker_view.ts";
import type { RecordVisitor } from "../delivery/log_walker.ts";
import type { TopicMapping } from "../messages/topics.ts";
import type { LogMark } from "../sessions/changes.ts";
import type { PeerFilters } from "./filter_list.ts";
import { VisitedRecord } from "./log_tail.ts";
import { MAX_RECORD_BYTES, type ReadQuestion } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

export class ReadBatch {
  readonly records: Buffer[] = [];
  /** The topics whose read permission the answer reports. */
  readonly topics: Set<string>;
  /** Marks the last visited record, wanted or not. */
  mark: LogMark | undefined;
  readonly #broker: Broker;
  readonly #mapping: TopicMapping;
  readonly #ignored: Set<string>;
  readonly #filters: PeerFilters | undefined;
  readonly #maxBytes: number;
  #bytes = 0;
  /** The last record is a retained message. Its row follows, and a subscription between the two would miss both. */
  #awaitsRow = false;

  /** @param filters undefined if the other master's are not known */
  constructor(
    broker: Broker,
    mapping: TopicMapping,
    question: ReadQuestion,
    filters: PeerFilters | undefined,
  ) {
    this.#broker = broker;
    this.#mapping = mapping;
    this.topics = new Set(question.unreadable);
    this.#ignored = new Set(question.ignored);
    this.#filters = filters;
    this.#maxBytes = question.takesPieces ? Infinity : MAX_RECORD_BYTES;
  }

  get isComplete(): boolean {
    return this.records.length > 0 && !(this.#awaitsRow && this.#bytes < MAX_RECORD_BYTES / 3);
  }

  readonly visit: RecordVisitor = (bytes, frame, at) => {
    const { physicalOffset, totalBytes } = frame;
    const record = new VisitedRecord(bytes, frame, this.#mapping);
    this.mark = [physicalOffset, frame.storeTimestampMs];
    this.#awaitsRow = false;
    if (!this.wants(record)) return;
    if (this.#bytes + totalBytes > this.#maxBytes) {
      const problem =
        "the record at offset {physicalOffset} is too large for MQTT subscribers on a master before 0.4.0";
      return logger.warn(problem, { physicalOffset });
    }
    this.records.push(Buffer.from(bytes.subarray(at, at + totalBytes)));
    this.#bytes += totalBytes;
    this.topics.add(record.topic);
    this.#awaitsRow = record.isRetained;
  };

  wants(record: VisitedRecord): boolean {
    const { topic, frame: { propertiesBytes } } = record;
    // Of the journal's records, only the announced ones have a property.
    if (topic === STATE_TOPIC) return propertiesBytes > 0;
    if (!record.isMessage) return false;
    const isWanted = !this.#ignored.has(topic) && this.#passesFilters(record) || record.isUnverifiedWill;
    return isWanted && !this.#isGone(record);
  }

  #isGone({ topic, frame: { physicalOffset, storeTimestampMs } }: VisitedRecord): boolean {
    return isDeleted(this.#broker, topic, physicalOffset) ||
      this.#broker.store.retention.hides({ topic, storeTimestampMs });
  }

  #passesFilters(record: VisitedRecord): boolean {
    const filters = this.#filters;
    if (filters === undefined || record.isRetained) return true;
    return !filters.isEmpty && record.mqttTopics.some((topic) => filters.mayMatch(topic));
  }
}
