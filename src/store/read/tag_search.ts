// SPDX-License-Identifier: Apache-2.0
/**
 * Finds messages by the tag hash in their queue entries. This needs no extra writes and works on any store;
 * Apache indexes tags instead. [RMQ 5.4 IndexService]
 */
import { setImmediate } from "node:timers/promises";
import type { Clock } from "../../base/loop/clock.ts";
import { type ConsumeQueue, ENTRY_BYTES } from "../queues/consume_queue.ts";
import { extensionOffset } from "../queues/consume_queue_extension.ts";
import { isOfMessage, readEntry } from "../queues/queue_entry.ts";

/** Entries of a queue from `from` on, up to `end`. */
export interface QueueSpan {
  readonly queue: ConsumeQueue;
  readonly from: number;
  readonly end: number;
}

/** Entries scanned before yielding. */
const CHUNK = 4096;
/** After this time a search returns a partial result, since clients wait only a few seconds. */
const MAX_MS = 5000;

/** Physical offsets of the newest messages whose tags have this hash, oldest first. Hashes may collide. */
export async function offsetsByTag(
  spans: readonly QueueSpan[],
  tagsCode: number,
  maxCount: number,
  clock: Pick<Clock, "monotonicMs">,
): Promise<number[]> {
  const untilMs = clock.monotonicMs() + MAX_MS;
  const found: number[] = [];
  let open = spans.map((span) => ({ ...span, count: 0 }));
  for (;;) {
    open = open.filter(({ from, end, count }) => from < end && count < maxCount);
    if (open.length === 0 || clock.monotonicMs() > untilMs) break;
    for (const span of open) {
      const start = Math.max(span.from, span.end - CHUNK);
      const offsets = offsetsIn(span.queue, start, span.end, tagsCode);
      found.push(...offsets);
      span.count += offsets.length;
      span.end = start;
      await setImmediate();
    }
  }
  return found.sort((a, b) => a - b).slice(Math.max(0, found.length - maxCount));
}

function offsetsIn(queue: ConsumeQueue, start: number, end: number, tagsCode: number): number[] {
  const offsets: number[] = [];
  for (let at = start; at < end;) {
    const bytes = queue.read(at, end - at);
    if (bytes.length === 0) break;
    for (let place = 0; place < bytes.length; place += ENTRY_BYTES) {
      const entry = readEntry(bytes, place);
      const code = extensionOffset(entry.tagsCode) === undefined
        ? entry.tagsCode
        : queue.extensionAt(entry.tagsCode)?.tagsCode;
      if (code === tagsCode && isOfMessage(entry)) offsets.push(entry.physicalOffset);
    }
    at += bytes.length / ENTRY_BYTES;
  }
  return offsets;
}
