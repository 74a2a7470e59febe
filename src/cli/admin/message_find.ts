// SPDX-License-Identifier: Apache-2.0
import { ALL_TIME, findMessages, pull, viewMessage } from "../../client/admin/messages.ts";
import type { ReceivedMessage } from "../../client/received_message.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { plainBody } from "../command/message_body.ts";
import { UsageError } from "../../base/usage_error.ts";
import { type Broker, brokerNames, brokersOf, type Cluster } from "../../client/admin/cluster.ts";
import { adminCommand, brokerOptions, type Context, numberOption, topicOperand } from "./command.ts";
import { MESSAGE_JSON, messageJson, messageLine, showMessage } from "./message_text.ts";
import { oneTopic } from "../../client/admin/topic_facts.ts";
import { timeRange } from "../command/time_range.ts";

const bodyOption = { body: { help: "Print only the body, exactly as it was sent" } } as const;

type Found = readonly [broker: string, message: ReceivedMessage];

const get = adminCommand({
  name: "get",
  summary: "Show a message by its ID",
  help: "ID is either of the IDs that a send returns: the message ID (unique key), which requires " +
    "--topic, or the offset message ID.",
  operands: [{ name: "ID" }],
  options: {
    topic: { short: "t", value: "TOPIC", help: "Topic of the message; required with a message ID" },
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
    const found = await byId(cluster, id, given.topic);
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

async function byId(cluster: Cluster, id: string, topic: string | undefined): Promise<Found | undefined> {
  if (topic !== undefined) {
    const { configs } = await oneTopic(cluster, topic, {});
    const query = { topic, key: id, isUniqueKey: true, maxCount: 1, ...ALL_TIME };
    const answers = await cluster.each(brokersOf(configs), (broker) => findMessages(broker, query));
    for (const [broker, messages] of answers) {
      if (messages.length > 0) return [broker.name, messages[0]];
    }
  }
  const place = parseOffsetMessageId(id);
  if (place === undefined) return undefined;
  const address = `${place.ip.join(".")}:${place.port}`;
  // If no broker has this address, the ID is a unique key.
  const broker = (await cluster.brokers()).find((one) => one.address === address);
  if (broker === undefined) return undefined;
  const message = await viewMessage(broker, topic, place.physicalOffset);
  return message && [broker.name, message];
}

function whyNotFound(id: string, topic: string | undefined): string {
  if (topic !== undefined) return `${topic} has no message ${id}; it may have expired.`;
  if (parseOffsetMessageId(id) === undefined) return `${id} is not an offset message ID; pass --topic.`;
  return `no broker has the offset message ID ${id}. If it is a message ID, pass --topic.`;
}

const MAX_FOUND = 64;

const find = adminCommand({
  name: "find",
  summary: "Find messages by key",
  operands: [topicOperand, { name: "KEY" }],
  options: {
    ...brokerOptions,
    from: { value: "TIME", help: "Only messages stored since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
    to: { value: "TIME", help: "Only messages stored before TIME" },
    count: { value: "COUNT", help: `Maximum number of messages per broker (default ${MAX_FOUND})` },
  },
  examples: [
    ["message find orders order-7", "Find messages with this key or message ID"],
    ["message find orders order-7 --from 2h --json", "Search the last two hours and print JSON"],
  ],
  json: `{"messages": [${MESSAGE_JSON}],
 "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [topic, key] = operands;
    const nowMs = Date.now();
    const { fromMs = 0, toMs = Number.MAX_SAFE_INTEGER } = timeRange(given, nowMs);
    const range = { fromMs, toMs };
    const maxCount = numberOption("--count", given.count, MAX_FOUND, { min: 1 });
    const { configs } = await oneTopic(cluster, topic, given);
    const brokers = brokersOf(configs);
    const search = (isUniqueKey: boolean) =>
      cluster.each(
        brokers,
        (broker) => findMessages(broker, { topic, key, isUniqueKey, maxCount, ...range }),
      );
    let found = foundIn(await search(false));
    if (found.length === 0) found = foundIn(await search(true));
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

function foundIn(answers: readonly (readonly [Broker, ReceivedMessage[]])[]): Found[] {
  return answers.flatMap(([broker, messages]) => messages.map((message): Found => [broker.name, message]))
    .sort(([, a], [, b]) => a.storeTimestampMs - b.storeTimestampMs);
}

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
    const { configs } = await oneTopic(cluster, topic, given);
    if (configs.length > 1) {
      const names = brokerNames(configs).join(", ");
      throw new UsageError(`${topic} is on several brokers (${names}); select one with --broker.`);
    }
    const [[broker]] = configs;
    const pulled = await pull(broker, { topic, queueId, offset, maxCount: 1 });
    const message = pulled.messages.find(({ queueOffset }) => queueOffset === offset);
    if (message === undefined) {
      const { minOffset, maxOffset } = pulled;
      throw new Error(
        `queue ${queueId} of ${topic} on ${broker.name} has no message at ${offset}; ` +
          (maxOffset > minOffset ? `it has ${minOffset} to ${maxOffset - 1}.` : "it is empty."),
      );
    }
    if (given.body) return await writeBody(message, out);
    if (out.isJson) await out.json(messageJson(message, broker.name));
    else await showMessage(out, message, broker.name);
  },
});

export const messageFindCommands = [get, find, at];
