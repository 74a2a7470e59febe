// SPDX-License-Identifier: Apache-2.0
import type { ReceivedMessage } from "../../client/received_message.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { plainBody } from "../../client/admin/message_body.ts";
import { adminCommand, brokerOptions, type Context, numberOption, topicOperand } from "./command.ts";
import { messageJson } from "../../client/admin/message_json.ts";
import { MESSAGE_JSON, messageLine, showMessage } from "./message_text.ts";
import { timeRange } from "../command/time_range.ts";
import type { Given } from "../command/args.ts";
import {
  MAX_FOUND,
  messageAt,
  messageById,
  messagesByKey,
  type SearchLimits,
} from "../../client/admin/message_search.ts";

const bodyOption = { body: { help: "Print only the body, exactly as it was sent" } } as const;

const get = adminCommand({
  name: "get",
  summary: "Show a message by its ID",
  help: "ID is either of the IDs that a send returns: the message ID (unique key), which requires " +
    "--topic, or the offset message ID.",
  operands: [{ name: "ID" }],
  options: {
    topic: { short: "t", value: "TOPIC", help: "Topic of the message; required with a message ID" },
    ...brokerOptions,
    ...bodyOption,
  },
  examples: [
    ["message get 7F00000100002A9F0000000000000000", "Look up an offset message ID"],
    ["message get AC11000200012A139A5C8E3B7F8C0000 -t orders", "Look up a message ID from a producer's log"],
    ["message get AC11000200012A139A5C8E3B7F8C0000 -t orders --body > body", "Save the body to a file"],
  ],
  json: MESSAGE_JSON,
  async run({ cluster, given, operands, out }) {
    const [id] = operands;
    const found = await messageById(cluster, id, given.topic, given);
    if (found === undefined) throw new Error(whyNotFound(id, given.topic));
    const [broker, message] = found;
    if (given.body) return await writeBody(message, out);
    if (out.isJson) await out.json(messageJson(message, broker));
    else await showMessage(out, message, broker);
  },
});

async function writeBody(message: ReceivedMessage, out: Context["out"]): Promise<void> {
  const body = plainBody(message);
  if (body === undefined) throw new Error("cannot decompress the message body.");
  await out.write(body);
}

function whyNotFound(id: string, topic: string | undefined): string {
  if (topic !== undefined) return `${topic} has no message ${id}; it may have expired.`;
  if (parseOffsetMessageId(id) === undefined) return `${id} is not an offset message ID; pass --topic.`;
  return `no broker has the offset message ID ${id}. If it is a message ID, pass --topic.`;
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
  summary: "Find messages by key",
  operands: [topicOperand, { name: "KEY" }],
  options: searchOptions,
  examples: [
    ["message find orders order-7", "Find messages with this key or message ID"],
    ["message find orders order-7 --from 2h --json", "Search the last two hours and print JSON"],
  ],
  json: `{"messages": [${MESSAGE_JSON}],
 "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [topic, key] = operands;
    const found = await messagesByKey(cluster, { topic, key, ...limitsOf(given) }, given);
    if (out.isJson) {
      const messages = found.map(([broker, message]) => messageJson(message, broker));
      await out.json({ messages, failures: cluster.failures });
    } else {
      for (const [broker, message] of found) {
        await out.line(messageLine(message, broker, out, surroundings.terminal?.columns));
      }
    }
    if (found.length === 0) throw new Error(`${topic} has no message with the key ${key}.`);
  },
});

const at = adminCommand({
  name: "at",
  summary: "Show the message at a queue offset",
  operands: [topicOperand, { name: "QUEUE" }, { name: "OFFSET" }],
  options: { ...brokerOptions, ...bodyOption },
  examples: [["message at orders 3 1207 -b broker-a", "Show the message at offset 1207 of queue 3"]],
  json: MESSAGE_JSON,
  async run({ cluster, given, operands, out }) {
    const [topic] = operands;
    const queueId = numberOption("QUEUE", operands[1], 0);
    const offset = numberOption("OFFSET", operands[2], 0);
    const [broker, message] = await messageAt(cluster, { topic, queueId, offset }, given);
    if (given.body) return await writeBody(message, out);
    if (out.isJson) await out.json(messageJson(message, broker));
    else await showMessage(out, message, broker);
  },
});

export const messageFindCommands = [get, find, at];
