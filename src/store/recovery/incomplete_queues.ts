// SPDX-License-Identifier: Apache-2.0
/** Finds queues that look valid but are incomplete. */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { parseProperties } from "../../protocol/message/properties.ts";
import { frameRecord } from "../../protocol/message/record.ts";
import { isLightQueue } from "../dispatch/light_queues.ts";
import { propertyTextOf } from "../dispatch/record_targets.ts";
import type { SegmentFiles } from "../files/segment_files.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { QueueState, QueueStates } from "../queues/queue_states.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { RebuildNote } from "../queues/rebuild_note.ts";
import { MessageIllegalError } from "../types.ts";

const logger = getLogger(["rmq", "store"]);

/** The queues whose rebuild was interrupted, recreated if they have no files. */
export function interruptedQueues(queues: QueueTable, note: RebuildNote): AnyQueue[] {
  if (note.isDamaged) return [...queues.all()];
  return note.queues.flatMap(({ topic, queueId, isBatched }) => {
    try {
      return queues.getOrCreate(topic, queueId, isBatched);
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) throw error;
      logger.error("cannot resume rebuilding a queue: {reason}", { reason: error.message });
      return [];
    }
  });
}

/**
 * Queues that end before their state at the last clean shutdown, although the log has the messages. They were
 * damaged offline, and the broker crashed before noticing. Deleted topics are skipped.
 * @param left the states saved at that shutdown
 * @param log the range of the log that must be in the queues
 */
export function incompleteQueues(
  queues: QueueTable,
  left: ReadonlyMap<string, QueueStates>,
  log: { minOffset: number; trustedEnd: number },
): AnyQueue[] {
  const lacking: AnyQueue[] = [];
  for (const [topic, ofTopic] of left) {
    for (const state of ofTopic.all()) {
      const { queueId, maxOffset, lastPhysicalEnd } = state;
      if (maxOffset === 0 || lastPhysicalEnd <= log.minOffset || lastPhysicalEnd > log.trustedEnd) continue;
      const queue = queues.get(topic, queueId);
      if (queue === undefined) {
        if (queues.hasTopic(topic)) lacking.push(queues.getOrCreate(topic, queueId));
      } else if (queue.maxOffset < maxOffset && !isRecreated(queue, state)) lacking.push(queue);
    }
  }
  return lacking;
}

/** Batch queues whose last unit disagrees with its record, so that their end offset is wrong. */
export function wronglyNumberedQueues(queues: Iterable<AnyQueue>, log: SegmentFiles): AnyQueue[] {
  return [...queues].filter((queue) => {
    const unit = queue.isBatched && !isLightQueue(queue.topic) ? queue.lastUnit : undefined;
    if (unit === undefined || unit.physicalOffset < log.minOffset || unit.size > log.fileBytes) return false;
    const bytes = Buffer.allocUnsafe(unit.size);
    if (log.read(bytes, unit.physicalOffset) < unit.size) return false;
    const frame = frameRecord(bytes, 0, false);
    if (typeof frame === "string") return false;
    return frame.queueOffset !== unit.baseOffset ||
      innerMessageCount(parseProperties(propertyTextOf(frame, bytes))) !== unit.messageCount;
  });
}

/** Whether the topic was recreated: all entries are newer than the saved state. */
function isRecreated(queue: AnyQueue, { lastPhysicalEnd }: QueueState): boolean {
  const first = queue.entry(queue.minOffset);
  return first !== undefined && first.physicalOffset >= lastPhysicalEnd;
}
