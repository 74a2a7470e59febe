// SPDX-License-Identifier: Apache-2.0
/**
 * Finds the queues to build. Their entries come from the log, because Apache writes them without a write-ahead
 * log. The database tells which queues exist, and where those end whose messages have all expired.
 * [RMQ RocksDBConsumeQueueOffsetTable]
 */
import { parseProperties, Property } from "../../../protocol/message/properties.ts";
import { readLong, type RecordFrame } from "../../../protocol/message/record.ts";
import { furtherQueues } from "../../../store/dispatch/light_queues.ts";
import { isInQueues, propertyTextOf } from "../../../store/dispatch/record_targets.ts";
import type { StoreLayout } from "../../../store/inspect/layout.ts";
import { QueueView } from "../../../store/inspect/queue_view.ts";
import type { StoreReader } from "../../../store/inspect/reader.ts";
import type { QueueToBuild } from "../../../store/inspect/rebuild.ts";
import { isDirectoryName } from "../../../store/queues/queue_files.ts";
import type { Databases } from "./databases.ts";

/** This topic's "max" entry is the log offset up to which the database is complete. */
const CHECKPOINT_TOPIC = "CHECKPOINT_TOPIC";

export class QueueSurvey {
  readonly from: string | undefined;
  readonly #queues = new Map<string, QueueToBuild>();
  #completeUpTo = Infinity;

  constructor(databases: Databases, reader: StoreReader, layout: StoreLayout) {
    this.from = ["consumequeue_rocksdb", "consumequeue"].find((path) => databases.has(path));
    if (this.from === undefined) return;
    this.#completeUpTo = 0;
    const logStart = layout.log.files[0]?.start ?? 0;
    const onDisk = new Map(layout.queues.map((place) => [keyOf(place), place]));
    // length 4 │ 1 │ topic │ 1 │ "max" or "min" │ 1 │ queue 4 → log offset 8 │ queue offset 8
    for (const [key, value] of databases.get(this.from)!.entries("offset")) {
      const topicEnd = 5 + key.readInt32BE();
      if (key.toString("latin1", topicEnd + 1, topicEnd + 4) !== "max") continue;
      const queue = { topic: key.toString("utf8", 5, topicEnd), queueId: key.readInt32BE(topicEnd + 5) };
      const physicalOffset = readLong(value, 0);
      if (queue.topic === CHECKPOINT_TOPIC) this.#completeUpTo = physicalOffset;
      else if (physicalOffset >= logStart) this.#add(queue);
      else {
        const queueOffset = readLong(value, 8);
        // If queues were also written to files, these may be ahead.
        const place = onDisk.get(keyOf(queue));
        if (place !== undefined && !place.isBatched && new QueueView(reader, place, 1).end() > queueOffset) {
          continue;
        }
        this.#add({ ...queue, lastExpired: { queueOffset, physicalOffset, size: 1, tagsCode: 0 } });
      }
    }
  }

  get queues(): QueueToBuild[] {
    return [...this.#queues.values()];
  }

  /** Adds the queues that a crash kept out of the database. */
  onRecord(topic: string, frame: RecordFrame, bytes: Buffer): void {
    if (frame.physicalOffset < this.#completeUpTo || !isInQueues(frame)) return;
    this.#add({ topic, queueId: frame.queueId });
    const text = propertyTextOf(frame, bytes);
    if (!text.includes(Property.INNER_MULTI_DISPATCH)) return;
    for (const further of furtherQueues(topic, parseProperties(text), frame.queueId)) {
      this.#add({ topic: further.topic, queueId: further.queueId });
    }
  }

  #add(queue: QueueToBuild): void {
    const isValid = isDirectoryName(queue.topic) && queue.queueId >= 0;
    if (isValid && !this.#queues.has(keyOf(queue))) this.#queues.set(keyOf(queue), queue);
  }
}

function keyOf({ topic, queueId }: { topic: string; queueId: number }): string {
  return `${queueId} ${topic}`;
}
