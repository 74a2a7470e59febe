// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";
import { UsageError } from "../../../base/usage_error.ts";
import { adminCommand, brokerOptions, type Context, numberOption, topicOperand } from "../command.ts";
import { messageJson } from "../../../admin/messages/message_json.ts";
import { MESSAGE_JSON, messageLine } from "./text.ts";
import { OutputClosedError } from "../../command/output.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { timeRange } from "../../command/time_range.ts";
import {
  type Filter,
  latest,
  pullSome,
  readAll,
  type ReadMessage,
  type Source,
  sourcesOf,
} from "../../../admin/messages/message_reading.ts";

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
  const queueId = numberOption("--queue", given.queue, undefined);
  const sources = await sourcesOf(cluster, { topic: operands[0], queueId, fromMs, toMs }, given);
  const print = async (found: readonly ReadMessage[]) => {
    for (const [broker, message] of found) {
      if (out.isJson) await out.jsonLine(messageJson(message, broker.name));
      else await out.line(messageLine(message, broker.name, out, surroundings.terminal?.columns));
    }
  };
  let isStopped = false;
  void surroundings.stopRequested.then(() => {
    isStopped = true;
  });
  if (count === Infinity) {
    for await (const found of readAll(cluster, sources, filter)) {
      if (isStopped) break;
      await print([found]);
    }
  } else if (count > 0) await print(await latest(cluster, sources, count, filter));
  if (!given.follow) return;
  for (const source of sources) source.offset = source.endOffset;
  await follow(context, sources, filter, print);
}

/** Long-polls all queues until the process is asked to stop. */
async function follow(
  { surroundings }: Context<typeof options>,
  sources: readonly Source[],
  filter: Filter,
  print: (found: readonly ReadMessage[]) => Promise<void>,
): Promise<void> {
  const complained = new Set<string>();
  let isStopped = false;
  void surroundings.stopRequested.then(() => {
    isStopped = true;
  });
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
