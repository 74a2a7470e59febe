// SPDX-License-Identifier: Apache-2.0
/** Reads the queues of a topic without a consumer group. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { type Broker, type BrokerChoice, Cluster } from "../cluster.ts";
import { pull, type PullFrom } from "../../requests/messages.ts";
import { maxOffset, minOffset, offsetByTime } from "../../requests/offsets.ts";
import { oneTopic } from "../topics/topic_facts.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";

export type Filter = Pick<PullFrom, "tags" | "sql">;

/** A queue that is read. */
export interface Source {
  readonly broker: Broker;
  readonly topic: string;
  readonly queueId: number;
  /** Exclusive. */
  readonly endOffset: number;
  offset: number;
}

export type ReadMessage = readonly [Broker, ReceivedMessage];

/** Messages per pull. */
const PULL_COUNT = 32;

export interface ReadRange {
  readonly topic: string;
  /** Default: all queues. */
  readonly queueId?: number | undefined;
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
}

export async function sourcesOf(
  cluster: Cluster,
  { topic, queueId: wanted, fromMs, toMs }: ReadRange,
  choice: BrokerChoice,
): Promise<Source[]> {
  const { configs } = await oneTopic(cluster, topic, choice);
  const queues = configs.flatMap(([broker, { readQueueNums, writeQueueNums }]) => {
    const ids = Array.from({ length: Math.max(readQueueNums, writeQueueNums) }, (_, queueId) => queueId);
    return ids.filter((queueId) => wanted === undefined || queueId === wanted).map((queueId) => ({
      broker,
      queueId,
    }));
  });
  if (queues.length === 0) throw new Error(`${topic} has no queue ${wanted}.`);
  const sources = await inParallel(
    queues,
    ({ broker, queueId }) =>
      cluster.attempt(broker, async (): Promise<Source> => {
        const offset = fromMs === undefined
          ? await minOffset(broker, topic, queueId)
          : await offsetByTime(broker, topic, queueId, fromMs);
        const endOffset = toMs === undefined
          ? await maxOffset(broker, topic, queueId)
          : await offsetByTime(broker, topic, queueId, toMs);
        return { broker, topic, queueId, offset, endOffset };
      }),
  );
  return sources.filter((source) => source !== undefined);
}

/** The last `count` messages across all queues, by store time. */
export async function latest(
  cluster: Cluster,
  sources: readonly Source[],
  count: number,
  filter: Filter,
): Promise<ReadMessage[]> {
  const found = await inParallel(sources, (source) =>
    cluster.attempt(source.broker, async () => {
      const messages: ReceivedMessage[] = [];
      // With a filter, matches may be far back: search backwards in windows of doubling size.
      let end = source.endOffset;
      for (
        let width = Math.max(count, PULL_COUNT);
        end > source.offset && messages.length < count;
        width *= 2
      ) {
        const begin = Math.max(source.offset, end - width);
        messages.unshift(...await messagesBetween(source, begin, end, filter));
        end = begin;
      }
      return messages.slice(-count).map((message): ReadMessage => [source.broker, message]);
    }));
  return inOrder(found.flatMap((some) => some ?? [])).slice(-count);
}

/** Yields all messages by store time, holding at most one pull per queue in memory. Advances `sources`. */
export async function* readAll(
  cluster: Cluster,
  sources: readonly Source[],
  filter: Filter,
): AsyncGenerator<ReadMessage> {
  // A k-way merge: each queue has buffered messages until it is exhausted.
  const heads = new Map<Source, ReceivedMessage[]>();
  const fill = async (source: Source) => {
    const some: ReceivedMessage[] = [];
    while (some.length === 0 && source.offset < source.endOffset) {
      const pulled = await cluster.attempt(source.broker, () => pullSome(source, source.offset, filter));
      if (pulled === undefined) source.offset = source.endOffset;
      else {
        some.push(...pulled.messages.filter(({ queueOffset }) => queueOffset < source.endOffset));
        source.offset = Math.max(source.offset + 1, pulled.nextOffset);
      }
    }
    if (some.length > 0) heads.set(source, some);
    else heads.delete(source);
  };
  await inParallel(sources, fill);
  while (heads.size > 0) {
    const [source, messages] = [...heads].reduce((a, b) => isBefore(a[1][0], b[1][0]) ? a : b);
    yield [source.broker, messages.shift()!];
    if (messages.length === 0) await fill(source);
  }
}

export async function messagesBetween(
  source: Source,
  begin: number,
  end: number,
  filter: Filter,
): Promise<ReceivedMessage[]> {
  const found: ReceivedMessage[] = [];
  for (let offset = begin; offset < end;) {
    const { messages, nextOffset } = await pullSome(source, offset, filter);
    found.push(...messages.filter(({ queueOffset }) => queueOffset < end));
    offset = Math.max(offset + 1, nextOffset);
  }
  return found;
}

export function pullSome(
  { broker, topic, queueId }: Source,
  offset: number,
  filter: Filter,
  suspendMs?: number,
) {
  return pull(broker, { topic, queueId, offset, maxCount: PULL_COUNT, ...filter, suspendMs });
}

function inOrder(found: ReadMessage[]): ReadMessage[] {
  return found.sort(([, a], [, b]) => isBefore(a, b) ? -1 : 1);
}

function isBefore(a: ReceivedMessage, b: ReceivedMessage): boolean {
  return (a.storeTimestampMs - b.storeTimestampMs || a.queueId - b.queueId || a.queueOffset - b.queueOffset) <
    0;
}
