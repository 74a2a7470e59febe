// SPDX-License-Identifier: Apache-2.0
import { readFileSync } from "node:fs";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { printable } from "../../../base/text/printable.ts";
import type { OutgoingMessage } from "../../../client/outgoing_message.ts";
import { Producer, type SendResult } from "../../../client/producer.ts";
import { messageOf } from "../../../base/message_of.ts";
import { savedLines } from "../../../base/text/saved_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { Property } from "../../../protocol/message/properties.ts";
import type { Surroundings } from "../../command/command.ts";
import { parseDuration, parseTime } from "../../../base/text/time_text.ts";
import { counted, formatTime } from "../../command/text.ts";
import { adminCommand, numberOption, pairOption, topicOperand } from "../command.ts";
import type { Cluster } from "../../../admin/cluster.ts";
import { type Imported, importedMessages } from "../../../admin/messages/message_import.ts";
import { delayLevelsOf, previewSend } from "../../../admin/messages/message_sending.ts";
import { withContext } from "../contexts.ts";
import { dueTexts } from "../../../admin/messages/whereabouts_text.ts";

const options = {
  key: { short: "k", value: "KEY", multiple: true, help: "Key to find the message by; may be repeated" },
  tag: { short: "t", value: "TAG", help: "Tag for consumers to filter by" },
  property: { value: "NAME=VALUE", multiple: true, help: "User property; may be repeated" },
  delay: { value: "TIME|LEVEL", help: "Delay delivery by a duration such as 90s (5.x), or by a delay level" },
  at: { value: "TIME", help: "Deliver at TIME (5.x): 04:30, 2026-11-21T04:30" },
  ttl: { value: "DURATION", help: "Time to live: deliver it to no consumer after this time, such as 30s" },
  broker: { short: "b", value: "NAME", help: "Send to this broker (name or address)" },
  queue: { short: "q", value: "QUEUE", help: "Send to this queue ID instead of round-robin" },
  file: { short: "f", value: "FILE", help: "Read the body from FILE" },
  lines: { short: "l", help: "Send each line as a separate message" },
  import: {
    help: "Read JSON lines or an array: body, tags, keys, messageGroup, properties;\nas the console exports",
  },
  repeat: { value: "COUNT", help: "Send COUNT times" },
} as const;

export const messageSendCommand = adminCommand({
  name: "send",
  summary: "Send messages",
  help: "The body is taken from BODY, --file or standard input. Without --timeout, each try waits 3 s.",
  operands: [topicOperand, { name: "BODY", isOptional: true }],
  options,
  examples: [
    ["message send orders '{\"id\": 7}' --key order-7", "Send one message"],
    ["message send orders --lines < orders.jsonl", "Send one message per line of a file"],
    ["message send orders --import -f orders.jsonl", "Send an export; add -b and -q to keep its order"],
    ["message send orders hello --delay 90s", "Deliver in 90 seconds (--delay 3 would mean delay level 3)"],
  ],
  json: `one line per message:
{"status": SEND_OK|FLUSH_DISK_TIMEOUT|…, "messageId", "offsetMessageId", "broker", "queueId", "queueOffset",
 "recallHandle", "dueMs"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [topic, body] = operands;
    const bodies = await bodiesOf(body, given.file, given.lines && !given.import, surroundings);
    const contents = given.import ? imported(bodies[0], surroundings) : bodies.map((body) => ({ body }));
    // Typically a script with empty standard input.
    if (bodies.every(({ length }) => length === 0)) throw new UsageError("the body is empty.");
    const count = numberOption("--repeat", given.repeat, 1, { min: 1 });
    const message: Omit<OutgoingMessage, "body"> = {
      topic,
      keys: given.key.length > 0 ? given.key : undefined,
      tags: given.tag,
      brokerName: given.broker === undefined
        ? undefined
        : (await cluster.masters({ broker: given.broker }))[0].name,
      properties: Object.fromEntries(given.property.map((text) => pairOption("--property", text))),
      ...deliveryTime(given.delay, given.at),
      ttlMs: ttlOf(given.ttl),
      queueId: given.queue === undefined ? undefined : numberOption("--queue", given.queue, 0),
    };
    await previewSend(cluster, message);
    const dueMsOn = dueTimes(cluster, message);
    const hasTimeout = withContext(given, surroundings.environment).timeout !== undefined;
    const timeoutMs = hasTimeout ? cluster.producerOptions.timeoutMs : SEND_TIMEOUT_MS;
    const producer = new Producer({ ...cluster.producerOptions, timeoutMs });
    let isStopped = false;
    void surroundings.stopRequested.then(() => {
      isStopped = true;
    });
    let sent = 0;
    let unconfirmedCount = 0;
    let dueMs: number | undefined;
    try {
      for (let round = 0; round < count && !isStopped; round++) {
        for (const content of contents) {
          if (isStopped) break;
          const result = await producer.send(withContent(message, content));
          sent++;
          if (result.status !== "SEND_OK") unconfirmedCount++;
          dueMs = await dueMsOn(result.brokerName);
          if (out.isJson) await out.jsonLine({ ...resultJson(result), dueMs: dueMs ?? null });
          else if (contents.length * count <= MAX_LISTED) await out.line(resultLine(message, result, dueMs));
          else surroundings.showProgress?.(`${sent} of ${contents.length * count} sent`);
        }
      }
    } catch (error) {
      if (sent > 0) surroundings.complain(`rmq message send: failed after ${counted(sent, "message")}:\n`);
      throw error;
    } finally {
      surroundings.showProgress?.("");
      producer.stop();
    }
    if (!out.isJson && contents.length * count > MAX_LISTED) {
      const due = dueMs === undefined ? "" : `, the last due at ${dueText(dueMs)}`;
      const note = unconfirmedCount === 0 ? "" : ` (${unconfirmedCount} ${UNCONFIRMED})`;
      await out.line(`Sent ${counted(sent, "message")}${due}${note}.`);
    }
    return isStopped ? 1 : 0;
  },
});

/** Not above a broker's wait for its disk or slave, so that scripts get exit status 1 when either hangs. */
const SEND_TIMEOUT_MS = 3000;
/** Above this many messages, only a total is printed. */
const MAX_LISTED = 100;
const UNCONFIRMED = "stored, but durability is not confirmed";

async function bodiesOf(
  body: string | undefined,
  file: string | undefined,
  isLines: boolean,
  { readInput }: Surroundings,
): Promise<Uint8Array[]> {
  if (body !== undefined && file !== undefined) {
    throw new UsageError("BODY and --file cannot be used together.");
  }
  let bytes: Uint8Array;
  if (body !== undefined && body !== "-") bytes = new TextEncoder().encode(body);
  else if (file !== undefined) bytes = readFileSync(file);
  else if (readInput !== undefined) bytes = await readInput();
  else throw new UsageError("BODY is missing.");
  if (!isLines) return [bytes];
  try {
    return savedLines(bytes);
  } catch (cause) {
    throw new Error(`cannot read the lines of ${file ?? "standard input"}: ${messageOf(cause)}.`, { cause });
  }
}

/** @throws UsageError, and as `importedMessages` */
function imported(content: Uint8Array, { complain }: Surroundings): Imported[] {
  const { messages, ignoredFields } = importedMessages(content);
  if (messages.length === 0) throw new UsageError("there is no message to import.");
  if (ignoredFields.length > 0) {
    const names = printable(ignoredFields.slice(0, MAX_LISTED).join(", "));
    complain(`rmq message send: these fields are ignored: ${names}\n`);
  }
  return messages;
}

/** When a message is to be delivered. @throws UsageError */
function deliveryTime(delay: string | undefined, at: string | undefined) {
  if (delay !== undefined && at !== undefined) {
    throw new UsageError("--delay and --at cannot be used together.");
  }
  if (at !== undefined) {
    const nowMs = Date.now();
    const deliverAtMs = parseTime(at, nowMs, nowMs);
    if (deliverAtMs === undefined) throw new UsageError(`--at takes a time, not ${at}.`);
    return { deliverAtMs };
  }
  if (delay === undefined) return {};
  const delayMs = parseDuration(delay);
  return delayMs === undefined ? { delayLevel: numberOption("--delay", delay, 0, { min: 1 }) } : { delayMs };
}

/** @throws UsageError */
function ttlOf(text: string | undefined): number | undefined {
  const ttlMs = text === undefined ? undefined : parseDuration(text);
  if (text !== undefined && !ttlMs) throw new UsageError(`--ttl takes a duration such as 30s, not ${text}.`);
  return ttlMs;
}

function resultJson({ brokerName, ...result }: SendResult) {
  return {
    status: result.status,
    messageId: result.messageId,
    offsetMessageId: result.offsetMessageId,
    broker: brokerName,
    queueId: result.queueId,
    queueOffset: result.queueOffset,
    recallHandle: result.recallHandle ?? null,
  };
}

/** Options override what an imported line says. */
function withContent(
  message: Omit<OutgoingMessage, "body">,
  { body, tags, keys, properties }: Imported,
): OutgoingMessage {
  const merged = { ...properties, ...message.properties };
  const isPlaced = message.queueId !== undefined;
  return {
    ...message,
    body,
    tags: message.tags ?? tags,
    keys: message.keys ?? keys,
    properties: merged,
    // In turn over all queues, the messages of one message group would lose their order.
    messageGroup: isPlaced ? undefined : merged[Property.SHARDING_KEY] || undefined,
  };
}

/** @returns a function that tells when a message is due that a broker has just stored; undefined if that is unknown */
function dueTimes(cluster: Cluster, { delayLevel, delayMs, deliverAtMs }: Omit<OutgoingMessage, "body">) {
  const levels = new Map<string, Awaited<ReturnType<typeof delayLevelsOf>>>();
  return async (broker: string): Promise<number | undefined> => {
    const nowMs = Date.now();
    if (deliverAtMs !== undefined) return deliverAtMs > nowMs ? deliverAtMs : undefined;
    if (delayLevel === undefined) return delayMs ? nowMs + delayMs : undefined;
    if (!levels.has(broker)) levels.set(broker, await delayLevelsOf(cluster, broker));
    const levelMs = levels.get(broker)?.slice(0, delayLevel).at(-1);
    return levelMs && nowMs + levelMs;
  };
}

function dueText(dueMs: number): string {
  return dueTexts(dueMs, formatTime)[0];
}

function resultLine(
  { topic, delayLevel }: Omit<OutgoingMessage, "body">,
  result: SendResult,
  dueMs: number | undefined,
): string {
  const { status, messageId, brokerName, queueId, queueOffset, recallHandle } = result;
  const note = status === "SEND_OK" ? "" : ` (${status}: ${UNCONFIRMED})`;
  if (dueMs === undefined && delayLevel === undefined && recallHandle === undefined) {
    return `Sent ${messageId} to ${brokerName}, queue ${queueId}, offset ${queueOffset}${note}`;
  }
  const level = delayLevel === undefined ? "" : ` at delay level ${delayLevel}`;
  const due = dueMs === undefined ? "" : `, due at ${dueText(dueMs)}`;
  const cancel = recallHandle === undefined
    ? ""
    : ` To cancel: ${rmqCommand`message recall ${topic} ${recallHandle}`}`;
  return `Scheduled ${messageId} on ${brokerName}${level}${due}${note}.${cancel}`;
}
