// SPDX-License-Identifier: Apache-2.0
/** Formats messages as text and JSON. */
import type { ReceivedMessage } from "../../../requests/received_message.ts";
import { messageJson, SHOWN_ELSEWHERE } from "../../../admin/messages/message_json.ts";
import { Property } from "../../../protocol/message/properties.ts";
import { type BodyEncoding, decodedBody, readBody } from "../../../admin/messages/message_body.ts";
import type { Located } from "../../../admin/messages/message_locating.ts";
import { isWaitingTopic } from "../../../protocol/topic_rules.ts";
import { showWhereabouts } from "./whereabouts_text.ts";
import { asWord, formatTime } from "../../command/text.ts";
import { cutTo } from "../../command/columns.ts";
import { printable } from "../../../base/text/printable.ts";
import type { Output } from "../../command/output.ts";

/** Keys of a message in JSON, for help texts. */
export const MESSAGE_JSON =
  `{"topic", "broker", "queueId", "queueOffset", "messageId", "offsetMessageId", "tags", "keys",
  "bornMs", "bornHost", "storedMs", "storeHost", "reconsumeTimes", "properties": {name: text},
  "body" (or "bodyBase64" if binary)}`;

export async function showMessage(out: Output, located: Located, encoding?: BodyEncoding): Promise<void> {
  const { message, broker, whereabouts } = located;
  const facts = messageJson(message, broker);
  const isWaiting = isWaitingTopic(message.topic);
  const others = [...message.properties].filter(([name]) => !SHOWN_ELSEWHERE.has(name));
  await out.facts([
    ["Topic", isWaiting ? whereabouts.topic : message.topic],
    isWaiting ? ["Broker", broker] : ["Queue", `${broker} ${message.queueId}, offset ${message.queueOffset}`],
    ["Message id", facts.messageId],
    ["Offset id", facts.offsetMessageId],
    ["Keys", facts.keys === null ? undefined : printable(facts.keys)],
    ["Tags", facts.tags === null ? undefined : printable(facts.tags)],
    ["Sent", `${formatTime(facts.bornMs)} from ${facts.bornHost}`],
    ["Stored", `${formatTime(facts.storedMs)} at ${facts.storeHost}`],
    ["Retries", facts.reconsumeTimes === 0 ? undefined : facts.reconsumeTimes],
    ["Properties", others.map(([name, value]) => `${asWord(name)}=${asWord(value)}`).join(" ") || undefined],
  ]);
  await out.line();
  await showWhereabouts(out, located);
  await out.line();
  await out.line(bodyLines(message, encoding));
}

/** Keeps line breaks and escapes all other control characters. */
function bodyLines(message: ReceivedMessage, encoding: BodyEncoding | undefined): string {
  const body = encoding === undefined ? readBody(message) : { body: decodedBody(message, encoding) };
  if ("body" in body) {
    return body.body.split("\n").map((line) => printable(line.replace(/\r$/, ""))).join("\n");
  }
  return `(${body.isCompressed ? "compressed" : "binary"}, Base64) ${body.bodyBase64}`;
}

const MAX_CELL_CHARS = 80;

/** The beginning of a body, for a table. */
export function bodyText(message: ReceivedMessage): string {
  const body = readBody(message);
  const text = "body" in body ? body.body : `base64:${body.bodyBase64}`;
  return cutTo(printable(text.slice(0, 4 * MAX_CELL_CHARS)), MAX_CELL_CHARS);
}

/** A one-line summary, truncated to the terminal width. */
export function messageLine(
  message: ReceivedMessage,
  broker: string,
  out: Output,
  terminalColumns: number | undefined,
): string {
  const time = formatTime(message.storeTimestampMs);
  const place = isWaitingTopic(message.topic)
    ? broker
    : `${broker}/${message.queueId}@${message.queueOffset}`;
  const labels = [
    ...message.tags === undefined ? [] : [`tags=${asWord(message.tags)}`],
    ...message.properties.has(Property.KEYS)
      ? [`keys=${asWord(message.properties.get(Property.KEYS)!)}`]
      : [],
    ...message.reconsumeTimes > 0 ? [`tries=${message.reconsumeTimes}`] : [],
  ].join(" ");
  const body = readBody(message);
  const text = "body" in body ? printable(body.body) : `base64:${body.bodyBase64}`;
  const head = `${time}  ${place}  ${labels === "" ? "" : `${labels}  `}`;
  const room = terminalColumns === undefined ? Infinity : Math.max(10, terminalColumns - head.length);
  return `${out.colour(`${time}  ${place}`, "dim")}  ${
    labels === "" ? "" : `${out.colour(labels, "cyan")}  `
  }${cutTo(text, room)}`;
}
