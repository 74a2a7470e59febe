// SPDX-License-Identifier: Apache-2.0
import { rmqCommand } from "../../../base/text/command_line.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { Cluster } from "../../../admin/cluster.ts";
import { BODY_ENCODINGS, plainBody } from "../../../admin/messages/message_body.ts";
import {
  type Located,
  locatedOf,
  locateMessages,
  preferringId,
} from "../../../admin/messages/message_locating.ts";
import { MAX_FOUND, messageAt, type SearchLimits } from "../../../admin/messages/message_search.ts";
import type { ReceivedMessage } from "../../../requests/received_message.ts";
import { isCopyTopic } from "../../../protocol/message/retry_topic.ts";
import type { Given } from "../../command/args.ts";
import { timeRange } from "../../command/time_range.ts";
import { adminCommand, brokerOptions, type Context, numberOption, topicOperand } from "../command.ts";
import { MESSAGE_JSON, messageLine, showMessage } from "./text.ts";
import { locatedJson, showWhereabouts, WHEREABOUTS_JSON } from "./whereabouts_text.ts";

const bodyOptions = {
  body: { help: "Print only the body, exactly as it was sent" },
  as: { value: "gbk|hex", help: "Show the body as GBK text, or as a hex dump" },
} as const;

const ONE_MESSAGE_JSON = `${MESSAGE_JSON}\nwith "failures"\n${WHEREABOUTS_JSON}`;

const get = adminCommand({
  name: "get",
  summary: "Show a message, and what has become of it",
  help:
    "ID is either of the IDs that a send returns, or a key. The message may be in its topic, scheduled, " +
    "recalled or in a transaction. Each group's line says whether it waits, is held, has failed or is done. " +
    "Apache brokers find only messages in topics, and tell only which groups are past them.",
  operands: [{ name: "ID" }],
  options: {
    topic: { short: "t", value: "TOPIC", help: "Search only this topic" },
    ...brokerOptions,
    ...bodyOptions,
  },
  examples: [
    ["message get AC11000200012A139A5C8E3B7F8C0000", "Look up a message ID from a producer's log"],
    ["message get AC11000200012A139A5C8E3B7F8C0000 --body > body", "Save the body to a file"],
  ],
  json: ONE_MESSAGE_JSON,
  async run(context) {
    const { cluster, given, operands: [key], surroundings } = context;
    const messages = preferringId(
      (await locateMessages(cluster, { key, topic: given.topic }, given)).messages,
      key,
    );
    if (messages.length === 0) throw new Error(whyNotFound(cluster, key, given.topic));
    // On Apache brokers, retries and dead letters are found beside their original.
    const originals = messages.filter(({ message }) => !isCopyTopic(message.topic));
    const candidates = originals.length > 0 ? originals : messages;
    if (new Set(candidates.map(({ message }) => message.messageId)).size > 1) {
      surroundings.complain(
        `This is the last of ${candidates.length}; see \`${rmqCommand`message find ${key}`}\`.\n`,
      );
    }
    const located = candidates.at(-1)!;
    if (given.body) await writeBody(located.message, context.out);
    else await show(context, located);
  },
});

async function show({ cluster, given, out }: Context<typeof bodyOptions>, located: Located): Promise<void> {
  const encoding = BODY_ENCODINGS.find((name) => name === given.as?.toLowerCase());
  if (given.as !== undefined && encoding === undefined) {
    throw new UsageError(`--as takes gbk or hex, not ${given.as}.`);
  }
  if (out.isJson) await out.json({ ...locatedJson(located), failures: cluster.failures });
  else await showMessage(out, located, encoding);
}

async function writeBody(message: ReceivedMessage, out: Context["out"]): Promise<void> {
  const body = plainBody(message);
  if (body === undefined) throw new Error("cannot decompress the message body.");
  await out.write(body);
}

function whyNotFound(cluster: Cluster, key: string, topic: string | undefined): string {
  const where = topic === undefined ? "no topic that you may read has a" : `${topic} has no`;
  return cluster.nothing(
    `${where} message with the key or ID ${key}; it was never stored, or has expired.`,
    `there is a message with the key or ID ${key}`,
  );
}

export const searchOptions = {
  ...brokerOptions,
  from: { value: "TIME", help: "Only messages stored since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
  to: { value: "TIME", help: "Only messages stored before TIME" },
  count: { value: "COUNT", help: `Maximum number of messages per broker (default ${MAX_FOUND})` },
} as const;

/** @throws UsageError */
export function limitsOf(given: Given<typeof searchOptions>): SearchLimits {
  const maxCount = numberOption("--count", given.count, MAX_FOUND, { min: 1 });
  return { ...timeRange(given, Date.now()), maxCount };
}

const find = adminCommand({
  name: "find",
  summary: "Find messages by key, and tell what has become of each",
  help:
    "KEY may also be a message ID. Without TOPIC, searches all topics. See `rmq message get` for the states.",
  operands: [{ ...topicOperand, isOptional: true }, { name: "KEY" }],
  options: searchOptions,
  examples: [
    ["message find order-7", "Find messages with this key or message ID"],
    ["message find orders order-7 --from 2h --json", "Search the last two hours of one topic and print JSON"],
  ],
  json: `{"messages": [${MESSAGE_JSON}],
 "isCut", "failures"}
${WHEREABOUTS_JSON}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [key, topic] = operands.toReversed();
    const { messages, isCut } = await locateMessages(cluster, { topic, key, ...limitsOf(given) }, given);
    if (out.isJson) {
      await out.json({ messages: messages.map(locatedJson), isCut, failures: cluster.failures });
    } else {
      for (const located of messages) {
        await out.line(messageLine(located.message, located.broker, out, surroundings.terminal?.columns));
        await showWhereabouts(out, located, "  ");
      }
      if (isCut) await out.line("There may be more; narrow the search with TOPIC, --from or --to.");
    }
    if (messages.length === 0) throw new Error(whyNotFound(cluster, key, topic));
  },
});

const at = adminCommand({
  name: "at",
  summary: "Show the message at a queue offset",
  operands: [topicOperand, { name: "QUEUE" }, { name: "OFFSET" }],
  options: { ...brokerOptions, ...bodyOptions },
  examples: [["message at orders 3 1207 -b broker-a", "Show the message at offset 1207 of queue 3"]],
  json: ONE_MESSAGE_JSON,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const [topic] = operands;
    const queueId = numberOption("QUEUE", operands[1], 0);
    const offset = numberOption("OFFSET", operands[2], 0);
    const found = await messageAt(cluster, { topic, queueId, offset }, given);
    if (given.body) await writeBody(found[1], out);
    else await show(context, await locatedOf(cluster, found, given));
  },
});

export const messageFindCommands = [get, find, at];
