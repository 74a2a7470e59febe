// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";
import { pull, type PullFrom } from "../../client/admin/messages.ts";
import { maxOffset, minOffset, offsetByTime } from "../../client/admin/offsets.ts";
import type { ReceivedMessage } from "../../client/received_message.ts";
import { UsageError } from "../../base/usage_error.ts";
import { type Broker, type Cluster, inParallel } from "../../client/admin/cluster.ts";
import { adminCommand, brokerOptions, type Context, numberOption, topicOperand } from "./command.ts";
import { MESSAGE_JSON, messageJson, messageLine } from "./message_text.ts";
import { OutputClosedError } from "../command/output.ts";
import { describeError } from "../../client/admin/sentences.ts";
import { oneTopic } from "../../client/admin/topic_facts.ts";
import { timeRange } from "../command/time_range.ts";

const options = {
  ...brokerOptions,
  follow: { short: "f", help: "Keep printing new messages until Ctrl-C" },
  count: { value: "COUNT", help: "Number of latest messages to show (default 10; all with --from)" },
  from: { value: "TIME", help: "Only messages stored since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
  to: { value: "TIME", help: "Only messages stored before TIME" },
  queue: { short: "q", value: "QUEUE", help: "Only this queue" },
  tags: { short: "t", value: "TAGS", help: "Only these tags, separated by ||" },
  sql: { value: "EXPR", help: "Filter by an SQL92 expression (requires enablePropertyFilter=true)" },
} as const;

export const messageTailCommand = adminCommand({
  name: "tail",
  summary: "Show or follow the latest messages of a topic",
  help:
    "Needs no group and changes no consumer offset. Messages from several queues are merged by store time.",
  operands: [topicOperand],
  options,
  examples: [
    ["message tail orders", "Show the last ten messages"],
    ["message tail orders -f --count 0", "Show only new messages"],
    ["message tail orders --from 30m --tags 'paid || refunded'", "Filter the last 30 minutes by tag"],
    ["message tail '%DLQ%billing' --json | head -1", "Print a dead letter as JSON"],
  ],
  json: `one line per message:
${MESSAGE_JSON}`,
  run: tail,
});

type Filter = Pick<PullFrom, "tags" | "sql">;

/** A queue that is read. */
interface Source {
  readonly broker: Broker;
  readonly topic: string;
  readonly queueId: number;
  /** Exclusive. */
  readonly endOffset: number;
  offset: number;
}

type Found = readonly [Broker, ReceivedMessage];

/** Messages per pull. */
const PULL_COUNT = 32;
const SUSPEND_MS = 10_000;
/** Delay after a failed pull. */
const RETRY_MS = 1000;

async function tail(context: Context<typeof options>): Promise<void> {
  const { cluster, given, operands, out, surroundings } = context;
  const nowMs = Date.now();
  const { fromMs, toMs } = timeRange(given, nowMs);
  if (given.tags !== undefined && given.sql !== undefined) {
    throw new UsageError("--tags and --sql cannot be used together.");
  }
  const filter = { tags: given.tags, sql: given.sql };
  const isAll = fromMs !== undefined && given.count === undefined;
  const count = isAll ? Infinity : numberOption("--count", given.count, 10);
  if (given.follow && toMs !== undefined) throw new UsageError("--follow and --to cannot be used together.");
  const sources = await sourcesOf(context, operands[0], fromMs, toMs);
  const print = async (found: readonly Found[]) => {
    for (const [broker, message] of found) {
      if (out.isJson) await out.jsonLine(messageJson(message, broker.name));
      else await out.line(messageLine(message, broker.name, out, surroundings.terminal?.columns));
    }
  };
  let isStopped = false;
  void surroundings.stopRequested.then(() => isStopped = true);
  if (count === Infinity) await printAll(cluster, sources, filter, print, () => isStopped);
  else if (count > 0) await print(await latest(cluster, sources, count, filter));
  if (!given.follow) return;
  for (const source of sources) source.offset = source.endOffset;
  await follow(context, sources, filter, print);
}

async function sourcesOf(
  { cluster, given }: Context<typeof options>,
  topic: string,
  fromMs: number | undefined,
  toMs: number | undefined,
): Promise<Source[]> {
  const { configs } = await oneTopic(cluster, topic, given);
  const wanted = given.queue === undefined ? undefined : numberOption("--queue", given.queue, 0);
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
async function latest(
  cluster: Cluster,
  sources: readonly Source[],
  count: number,
  filter: Filter,
): Promise<Found[]> {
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
      return messages.slice(-count).map((message): Found => [source.broker, message]);
    }));
  return inOrder(found.flatMap((some) => some ?? [])).slice(-count);
}

/** Prints all messages by store time, holding at most one pull per queue in memory. */
async function printAll(
  cluster: Cluster,
  sources: readonly Source[],
  filter: Filter,
  print: (found: readonly Found[]) => Promise<void>,
  isStopped: () => boolean,
): Promise<void> {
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
  while (heads.size > 0 && !isStopped()) {
    const [source, messages] = [...heads].reduce((a, b) => isBefore(a[1][0], b[1][0]) ? a : b);
    await print([[source.broker, messages.shift()!]]);
    if (messages.length === 0) await fill(source);
  }
}

async function messagesBetween(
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

function pullSome(
  { broker, topic, queueId }: Source,
  offset: number,
  filter: Filter,
  suspendMs?: number,
) {
  return pull(broker, { topic, queueId, offset, maxCount: PULL_COUNT, ...filter, suspendMs });
}

/** Long-polls all queues until the process is asked to stop. */
async function follow(
  { surroundings }: Context<typeof options>,
  sources: readonly Source[],
  filter: Filter,
  print: (found: readonly Found[]) => Promise<void>,
): Promise<void> {
  const complained = new Set<string>();
  let isStopped = false;
  void surroundings.stopRequested.then(() => isStopped = true);
  const all = Promise.all(sources.map(async (source) => {
    while (!isStopped) {
      try {
        const { messages, nextOffset } = await pullSome(source, source.offset, filter, SUSPEND_MS);
        await print(messages.map((message) => [source.broker, message]));
        source.offset = nextOffset;
        complained.delete(source.broker.address);
      } catch (error) {
        // Stopping closes the connections, which fails pending pulls.
        if (isStopped) return;
        if (error instanceof OutputClosedError) {
          isStopped = true;
          throw error;
        }
        if (!complained.has(source.broker.address)) {
          surroundings.complain(
            `rmq message tail: ${source.broker.name}: ${describeError(error)}; trying again\n`,
          );
        }
        complained.add(source.broker.address);
        await setTimeout(RETRY_MS);
      }
    }
  }));
  // Don't wait for pending long polls.
  await Promise.race([surroundings.stopRequested, all]);
}

function inOrder(found: Found[]): Found[] {
  return found.sort(([, a], [, b]) => isBefore(a, b) ? -1 : 1);
}

function isBefore(a: ReceivedMessage, b: ReceivedMessage): boolean {
  return (a.storeTimestampMs - b.storeTimestampMs || a.queueId - b.queueId || a.queueOffset - b.queueOffset) <
    0;
}
