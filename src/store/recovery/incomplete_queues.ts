// SPDX-License-Identifier: Apache-2.0
/** Finds queues that are not whole, though it does not show in them. */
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

/** The queues that were being built again when a process died, opened where they have lost all of their files. */
export function interruptedQueues(queues: QueueTable, note: RebuildNote): AnyQueue[] {
  if (note.isDamaged) return [...queues.all()];
  return note.queues.flatMap(({ topic, queueId, isBatched }) => {
    try {
      return queues.getOrCreate(topic, queueId, isBatched);
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) throw error;
      logger.error("a queue was to be built again that can't be: {reason}", { reason: error.message });
      return [];
    }
  });
}

/**
 * Recovered queues that end before the place where a clean stop of ours has left them, though the messages between are
 * in the log: they were damaged when nobody had them, and the process died that might have found it out. Those of
 * topics that are gone are left out.
 * @param left the queues at that stop
 * @param log from `minOffset` to `trustedEnd`: what of the log had to be in the queues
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
        if (queues.isOfTopic(topic)) lacking.push(queues.getOrCreate(topic, queueId));
      } else if (queue.maxOffset < maxOffset && !isAnother(queue, state)) lacking.push(queue);
    }
  }
  return lacking;
}

/**
 * Recovered queues of inner batches of which the last unit numbers its messages otherwise than the record itself: they
 * seem to end where they do not.
 */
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

/** Whether its topic was deleted and made again: all entries are of messages that came later. */
function isAnother(queue: AnyQueue, { lastPhysicalEnd }: QueueState): boolean {
  const first = queue.entry(queue.minOffset);
  return first !== undefined && first.physicalOffset >= lastPhysicalEnd;
}
