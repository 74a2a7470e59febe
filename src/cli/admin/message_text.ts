// SPDX-License-Identifier: Apache-2.0
/** Formats messages as text and JSON. */
import type { ReceivedMessage } from "../../client/received_message.ts";
import { messageJson, SHOWN_ELSEWHERE } from "../../client/admin/message_json.ts";
import { Property } from "../../protocol/message/properties.ts";
import { readBody } from "../../client/admin/message_body.ts";
import { asWord, formatTime } from "../command/text.ts";
import { cutTo } from "../command/columns.ts";
import { printable } from "../../base/printable.ts";
import type { Output } from "../command/output.ts";

/** Keys of a message in JSON, for help texts. */
export const MESSAGE_JSON =
  `{"topic", "broker", "queueId", "queueOffset", "messageId", "offsetMessageId", "tags", "keys",
  "bornMs", "bornHost", "storedMs", "storeHost", "reconsumeTimes", "properties": {name: text},
  "body" (or "bodyBase64" if binary)}`;

export async function showMessage(out: Output, message: ReceivedMessage, broker: string): Promise<void> {
  const facts = messageJson(message, broker);
  const others = [...message.properties].filter(([name]) => !SHOWN_ELSEWHERE.has(name));
  await out.facts([
    ["Topic", message.topic],
    ["Queue", `${broker} ${message.queueId}, offset ${message.queueOffset}`],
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
  await out.line(bodyLines(message));
}

/** Keeps line breaks and escapes all other control characters. */
function bodyLines(message: ReceivedMessage): string {
  const body = readBody(message);
  if ("body" in body) {
    return body.body.split("\n").map((line) => printable(line.replace(/\r$/, ""))).join("\n");
  }
  return `(${body.isCompressed ? "compressed" : "binary"}, Base64) ${body.bodyBase64}`;
}

/** A one-line summary, truncated to the terminal width. */
export function messageLine(
  message: ReceivedMessage,
  broker: string,
  out: Output,
  terminalColumns: number | undefined,
): string {
  const time = formatTime(message.storeTimestampMs);
  const place = `${broker}/${message.queueId}@${message.queueOffset}`;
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
