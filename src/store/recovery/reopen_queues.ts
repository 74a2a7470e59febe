// SPDX-License-Identifier: Apache-2.0
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import type { DerivedFlusher } from "../checkpoint/derived_flusher.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import { enqueue } from "../dispatch/enqueue.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import type { QueueEntry } from "../queues/queue_entry.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { MessageLookup } from "../read/message_lookup.ts";

export interface Reopening {
  queues: QueueTable;
  dispatcher: Pick<Dispatcher, "replaceQueue">;
  derived: Pick<DerivedFlusher, "forget">;
  lookup: Pick<MessageLookup, "readMessage">;
}

/**
 * Durably rebuilds a topic's queues if they are of the wrong kind. @throws I/O errors; nothing changes then
 */
export function reopenQueues(topic: string, { queues, dispatcher, derived, lookup }: Reopening): void {
  const reopened = queues.reopen(topic);
  if (reopened.length === 0) return;
  try {
    for (const { from, to } of reopened) {
      refill(from, to, (physicalOffset) => lookup.readMessage(physicalOffset));
      to.nextOffset = Math.max(from.nextOffset, to.nextOffset);
      to.entries.syncNow();
    }
  } catch (error) {
    queues.putBack(topic, reopened);
    throw error;
  }
  for (const { from, to } of reopened) dispatcher.replaceQueue(from, to);
  derived.forget(reopened.map(({ from }) => from));
  for (const { from } of reopened) from.destroy();
  queues.removeMisplaced();
}

/** Copies a queue into an empty one of the other kind, using the records in the log. */
function refill(
  from: AnyQueue,
  to: AnyQueue,
  messageAt: (physicalOffset: number) => MessageRecord | undefined,
): void {
  for (const { physicalOffset, size, tagsCode } of entriesOf(from)) {
    const message = messageAt(physicalOffset);
    if (message === undefined) continue;
    const { queueOffset, storeTimestampMs } = message;
    const messageCount = innerMessageCount(parseProperties(message.properties));
    enqueue(to, { queueOffset, physicalOffset, bytes: size, tagsCode, storeTimestampMs, messageCount });
  }
}

function* entriesOf(queue: AnyQueue): Generator<QueueEntry> {
  if (queue.isBatched) return yield* queue.units();
  for (let queueOffset = queue.minOffset; queueOffset < queue.maxOffset; queueOffset++) {
    const entry = queue.entry(queueOffset);
    if (entry !== undefined) yield entry;
  }
}
