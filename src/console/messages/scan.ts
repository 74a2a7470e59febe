// SPDX-License-Identifier: Apache-2.0
/** Reads a topic backwards, within limits of time and work, and can continue where it stopped. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import type { Cluster } from "../../admin/cluster.ts";
import {
  type Filter,
  messagesBetween,
  type ReadMessage,
  type Source,
} from "../../admin/messages/message_reading.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { Refusal } from "../view.ts";

const MAX_SCAN_MS = 10_000;
const MAX_SCANNED = 100_000;
export const MAX_WINDOW = 32;

/** Which messages to show: brokers apply the filter, the console applies `matches`. */
export interface Selection {
  readonly filter: Filter;
  matches(message: ReceivedMessage): boolean;
  /** Leaves out messages by their place. */
  isHidden?(source: Source, offset: number): boolean;
}

interface Head<T> {
  readonly source: Source;
  /** Everything from this offset on was read. */
  offset: number;
  /** No unread message of the queue is newer. */
  boundMs: number;
  window: number;
  /** Matches that were read but not taken yet, oldest first. */
  pending: { offset: number; storedMs: number; item: T }[];
}

/** @param keep reduces a match to what is needed of it, so that large bodies are not held */
export async function scanBack<T>(
  cluster: Cluster,
  sources: readonly Source[],
  selection: Selection,
  count: number,
  keep: (found: ReadMessage) => T,
) {
  const endMs = performance.now() + MAX_SCAN_MS;
  const window = Math.min(MAX_WINDOW, Math.ceil(count / sources.length));
  const heads = sources.map((source): Head<T> => ({
    source,
    offset: source.endOffset,
    boundMs: Infinity,
    window,
    pending: [],
  }));
  const items: T[] = [];
  let scanned = 0;
  const read = async (head: Head<T>) => {
    const { source, offset: end } = head;
    const begin = Math.max(source.offset, end - head.window);
    const messages = await cluster.attempt(
      source.broker,
      () => messagesBetween(source, begin, end, selection.filter),
    );
    scanned += messages ? end - begin : 0;
    head.offset = messages ? begin : source.offset;
    head.window = Math.min(MAX_WINDOW, head.window * 2);
    head.boundMs = messages?.[0]?.storeTimestampMs ?? head.boundMs;
    const shown = (messages ?? []).filter(({ queueOffset }) => !selection.isHidden?.(source, queueOffset));
    head.pending = shown.filter(selection.matches).map((message) => {
      return {
        offset: message.queueOffset,
        storedMs: message.storeTimestampMs,
        item: keep([source.broker, message]),
      };
    });
  };
  const open = () => heads.filter((head) => head.pending.length > 0 || head.offset > head.source.offset);
  const newestMs = (head: Head<T>) => head.pending.at(-1)?.storedMs ?? head.boundMs;
  await inParallel(open(), read);
  for (let left = open(); left.length > 0 && items.length < count; left = open()) {
    const head = left.reduce((a, b) => newestMs(b) > newestMs(a) ? b : a);
    if (head.pending.length > 0) items.push(head.pending.pop()!.item);
    else if (scanned < MAX_SCANNED && performance.now() < endMs) await read(head);
    else break;
  }
  const rest = heads.map(({ source, offset, pending }) => ({
    ...source,
    endOffset: pending.length > 0 ? pending.at(-1)!.offset + 1 : offset,
  }));
  return { items, scanned, cursor: open().length > 0 ? cursorOf(rest) : undefined };
}

/** The end offsets of queues as text for an address: `broker-a:12.7.9,broker-b:3`. */
export function cursorOf(sources: readonly Source[]): string {
  return [...Map.groupBy(sources, ({ broker }) => broker.name)].map(([name, queues]) => {
    const offsets: number[] = [];
    for (const { queueId, endOffset } of queues) offsets[queueId] = endOffset;
    return `${name}:${offsets.join(".")}`;
  }).join(",");
}

/** @returns a look-up of a queue's offset. @throws Refusal */
export function parseCursor(cursor = ""): (source: Source) => number | undefined {
  const byBroker = new Map(
    cursor.split(",").filter(Boolean).map((part) => {
      const [, name, offsets] = /^(.+):([\d.]*)$/.exec(part) ?? [];
      if (name === undefined) {
        throw new Refusal("The position in this link is damaged.", "链接中的位置参数无效。");
      }
      return [name, offsets.split(".")];
    }),
  );
  return ({ broker, queueId }) => {
    const text = byBroker.get(broker.name)?.[queueId];
    return text ? Number(text) : undefined;
  };
}
