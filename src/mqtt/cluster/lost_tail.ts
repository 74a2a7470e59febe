// SPDX-License-Identifier: Apache-2.0
/**
 * A master may lose the end of its log, and then assigns those offsets again. It keeps no list of its runs, so another
 * master's position holds a mark, by which a later run finds where its log differs from the one that was read.
 */
import { Slices } from "../../base/loop/slices.ts";
import type { Broker } from "../broker_view.ts";
import { LogWalker } from "../delivery/log_walker.ts";
import type { LogMark } from "../sessions/changes.ts";

/** Whether the log still has the marked record, and so all before it. @throws I/O errors */
export function hasMark({ store }: Pick<Broker, "store">, [offset, storedMs]: LogMark): boolean {
  return offset !== null && store.readAppendedMessage(offset)?.storeTimestampMs === storedMs;
}

/**
 * The offset of the first record that is newer than the mark, or `endOffset` if none precedes that.
 * @throws I/O errors
 */
export async function firstAfterMark(
  { store, clock }: Pick<Broker, "store" | "clock">,
  [, storedMs]: LogMark,
  endOffset: number,
  isStopped: () => boolean,
): Promise<number> {
  const walker = new LogWalker(store);
  const startsEarlier = (fileOffset: number) =>
    (store.readMessage(fileOffset)?.storeTimestampMs ?? Infinity) <= storedMs;
  walker.offset = endOffset - endOffset % store.logFileBytes;
  while (walker.offset > store.minPhysicalOffset && !startsEarlier(walker.offset)) {
    walker.offset -= store.logFileBytes;
  }
  const slices = new Slices(clock);
  let firstOffset = endOffset;
  while (walker.offset < Math.min(firstOffset, store.dispatchedOffset) && !isStopped()) {
    await walker.step((_, { physicalOffset, storeTimestampMs }) => {
      if (storeTimestampMs > storedMs) firstOffset = Math.min(firstOffset, physicalOffset);
    });
    if (slices.isOver) await slices.pause();
  }
  return firstOffset;
}
