// SPDX-License-Identifier: Apache-2.0
/** The segments that make up this broker's history, and each queue's messages in them. Kept in memory only. */
import { promisify } from "node:util";
import { gunzip, gzip } from "node:zlib";
import { bisect } from "../../base/collections/bisect.ts";
import { messageOf } from "../../base/message_of.ts";
import type { ObjectStore } from "../../base/objects/object_store.ts";
import { type Contents, contentsKey, type Segment, type SegmentName } from "./format.ts";

const LOADS_AT_ONCE = 16;
const SIZE_SAMPLES = 16;
const MAX_CONTENTS_BYTES = 256 << 20;

/** A queue's messages in one segment; see `SpanNumbers`. */
export interface Span {
  readonly segment: Segment;
  readonly first: number;
  readonly last: number;
  readonly end: number;
  readonly firstMs: number;
  readonly lastMs: number;
  readonly firstRow: number;
  readonly rowCount: number;
  readonly rowsCrc: number;
}

/** The first record of a log file. */
export interface Anchor {
  readonly start: number;
  readonly link: string;
  /** 0 if the record is damaged. */
  readonly timeMs: number;
}

/**
 * The segments before `anchor`, oldest first. Where a file was never uploaded, the chain continues with the
 * latest segment that precedes the gap in both offset and time.
 */
export function chainBefore(anchor: Anchor, names: readonly SegmentName[]): SegmentName[] {
  const byNextLink = new Map(names.map((one) => [one.nextLink, one]));
  const chain: SegmentName[] = [];
  for (let { start, link, timeMs } = anchor;;) {
    const isBefore = (one: SegmentName) => one.start < start && (timeMs === 0 || one.closedMs <= timeMs);
    const linked = byNextLink.get(link);
    const found = linked !== undefined && linked.start < start
      ? linked
      : names.filter(isBefore).sort((a, b) => b.closedMs - a.closedMs || b.start - a.start)[0];
    if (found === undefined) return chain.reverse();
    chain.push(found);
    ({ start, link, closedMs: timeMs } = found);
  }
}

export class SegmentIndex {
  /** Oldest first. */
  readonly segments: Segment[] = [];
  /** By topic and queue id; oldest first, never empty. */
  readonly #topics = new Map<string, Map<number, Span[]>>();

  spansOf(topic: string, queueId: number): readonly Span[] {
    return this.#topics.get(topic)?.get(queueId) ?? [];
  }

  queuesOf(topic: string): Iterable<readonly Span[]> {
    return this.#topics.get(topic)?.values() ?? [];
  }

  topics(): IteratorObject<string> {
    return this.#topics.keys();
  }

  queueIdsOf(topic: string): Iterable<number> {
    return this.#topics.get(topic)?.keys() ?? [];
  }

  /** The first segment that has the topic. */
  firstSegmentOf(topic: string): Segment | undefined {
    let first: Segment | undefined;
    for (const [{ segment }] of this.queuesOf(topic)) {
      if (segment.start < (first?.start ?? Infinity)) first = segment;
    }
    return first;
  }

  /** The log offset of that segment; Infinity if there is none. */
  firstStartOf(topic: string): number {
    return this.firstSegmentOf(topic)?.start ?? Infinity;
  }

  /** The store time of the topic's last message in this segment or an earlier one; 0 if there is none. */
  lastMsUpTo({ start }: SegmentName, topic: string): number {
    let lastMs = 0;
    for (const spans of this.queuesOf(topic)) {
      const count = bisect(0, spans.length, (at) => spans[at].segment.start <= start);
      lastMs = Math.max(lastMs, spans[count - 1]?.lastMs ?? 0);
    }
    return lastMs;
  }

  /** The size of a message in some of the segments; undefined if the topic has no parts of its own there. */
  meanBytesOf(topic: string): number | undefined {
    const queues = [...this.queuesOf(topic)];
    const longest = queues.reduce((a, b) => b.length > a.length ? b : a, []);
    let [bytes, count] = [0, 0];
    for (let index = 0; index < longest.length; index += Math.ceil(longest.length / SIZE_SAMPLES)) {
      const { start, parts } = longest[index].segment;
      const own = parts.filter((part) => part.topic === topic);
      if (own.length === 0) continue;
      for (const part of own) bytes += part.bytes;
      for (const spans of queues) {
        const span = spans[bisect(0, spans.length, (at) => spans[at].segment.start < start)];
        if (span?.segment.start === start) count += span.end - span.first;
      }
    }
    return count > 0 ? bytes / count : undefined;
  }

  *queueEnds(): Iterable<{ topic: string; queueId: number; offset: number }> {
    for (const [topic, queues] of this.#topics) {
      for (const [queueId, spans] of queues) yield { topic, queueId, offset: spans.at(-1)!.end };
    }
  }

  /**
   * The segment index of `chain`: this one if the chain only lost old segments and gained new ones.
   * @throws errors of the object store; this segment index stays usable
   */
  async following(chain: readonly SegmentName[], objects: ObjectStore): Promise<SegmentIndex> {
    const gone = chain.length === 0 ? -1 : this.segments.findIndex(({ name }) => name === chain[0].name);
    const isContinued = gone >= 0 &&
      this.segments.slice(gone).every(({ name }, at) => name === chain[at]?.name);
    const segmentIndex = isContinued ? this : new SegmentIndex();
    if (isContinued && gone > 0) this.dropOldest(gone);
    while (segmentIndex.segments.length < chain.length) {
      const next = chain.slice(segmentIndex.segments.length, segmentIndex.segments.length + LOADS_AT_ONCE);
      const loaded = await Promise.all(next.map(({ name }) => loadContents(objects, name)));
      for (const [index, contents] of loaded.entries()) segmentIndex.#add(next[index], contents);
    }
    return segmentIndex;
  }

  /** Follows a segment whose contents were written again, and may have lost queues. */
  revise(name: string, { queues, parts, indexCrc, buckets }: Contents): void {
    const index = this.segments.findIndex((one) => one.name === name);
    if (index < 0) return;
    const { start } = this.segments[index];
    const segment = { ...this.segments[index], parts, indexCrc, buckets };
    this.segments[index] = segment;
    const revised = new Map(queues.map((queue) => [`${queue[1]}@${queue[0]}`, spanOf(segment, queue)]));
    for (const [topic, ofTopic] of this.#topics) {
      for (const [queueId, spans] of ofTopic) {
        const at = bisect(0, spans.length, (at) => spans[at].segment.start < start);
        if (spans[at]?.segment.name !== name) continue;
        const span = revised.get(`${queueId}@${topic}`);
        if (span !== undefined) spans[at] = span;
        else if (spans.length > 1) spans.splice(at, 1);
        else ofTopic.delete(queueId);
      }
      if (ofTopic.size === 0) this.#topics.delete(topic);
    }
  }

  #add(name: SegmentName, { queues, parts, indexCrc, buckets }: Contents): void {
    const segment = { ...name, parts, indexCrc, buckets };
    this.segments.push(segment);
    for (const queue of queues) {
      const [topic, queueId, first] = queue;
      const span = spanOf(segment, queue);
      const ofTopic = this.#topics.get(topic) ?? this.#topics.set(topic, new Map()).get(topic)!;
      const spans = ofTopic.get(queueId);
      // Offsets go back only if the topic was deleted and recreated.
      if (spans === undefined || first <= spans.at(-1)!.last) ofTopic.set(queueId, [span]);
      else spans.push(span);
    }
  }

  dropOldest(count: number): void {
    const gone = new Set(this.segments.splice(0, count));
    for (const [topic, queues] of this.#topics) {
      for (const [queueId, spans] of queues) {
        const kept = spans.findIndex(({ segment }) => !gone.has(segment));
        if (kept < 0) queues.delete(queueId);
        else if (kept > 0) queues.set(queueId, spans.slice(kept));
      }
      if (queues.size === 0) this.#topics.delete(topic);
    }
  }
}

export async function saveContents(objects: ObjectStore, name: string, contents: Contents): Promise<void> {
  await objects.put(contentsKey(name), await promisify(gzip)(JSON.stringify(contents)));
}

function spanOf(segment: Segment, [_topic, _queueId, ...numbers]: Contents["queues"][number]): Span {
  const [first, last, end, firstMs, lastMs, firstRow, rowCount, rowsCrc] = numbers;
  return { segment, first, last, end, firstMs, lastMs, firstRow, rowCount, rowsCrc };
}

/** gzip's checksum shows that these are the bytes that a broker wrote. */
export async function parseContents(stored: Uint8Array): Promise<Contents> {
  return JSON.parse((await promisify(gunzip)(stored, { maxOutputLength: MAX_CONTENTS_BYTES })).toString());
}

export async function loadContents(objects: ObjectStore, name: string): Promise<Contents> {
  const stored = await objects.get(contentsKey(name));
  try {
    return await parseContents(stored);
  } catch (error) {
    throw new Error(
      `${objects.name}/${contentsKey(name)} is damaged (${
        messageOf(error)
      }); restore it, or delete it to give up its messages`,
    );
  }
}
