// SPDX-License-Identifier: Apache-2.0
/** Reads messages in JSON: what the console exports, what `rmq message tail --json` prints, and what people write. */
import { Buffer, isUtf8 } from "node:buffer";
import { parse } from "@humanwhocodes/momoa";
import * as v from "valibot";
import { messageOf } from "../../base/message_of.ts";
import { savedBytes } from "../../base/text/saved_text.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { OutgoingMessage } from "../../client/outgoing_message.ts";
import { sendableProperties } from "./message_copy.ts";

export type Imported = Pick<OutgoingMessage, "body" | "tags" | "keys" | "properties">;

const text = v.nullish(v.string("must be a string"));
const keys = v.nullish(v.union([v.string(), v.array(v.string())], "must be a string or a list of strings"));
const MESSAGE = v.object({
  body: v.nullish(v.string("must be a string; put JSON into quotes")),
  bodyBase64: v.nullish(v.pipe(v.string("must be a string"), v.base64("is not Base64"))),
  isCompressed: v.nullish(v.boolean("must be true or false")),
  tags: text,
  tag: text,
  keys,
  key: keys,
  messageGroup: text,
  properties: v.nullish(v.record(v.string(), v.string("must be a string"), "must be an object")),
  failures: v.optional(v.unknown()),
});

/** The fields of an export that describe where the message was. */
const EXPORTED_FIELDS: readonly string[] = [
  "topic",
  "broker",
  "queueId",
  "queueOffset",
  "messageId",
  "offsetMessageId",
  "bornMs",
  "bornHost",
  "storedMs",
  "storeHost",
  "reconsumeTimes",
];

/** Properties that tie a message to the topic, group or transaction that it was exported from. */
const SOURCE_PROPERTIES: readonly string[] = [
  Property.RETRY_TOPIC,
  Property.ORIGIN_GROUP,
  Property.PRODUCER_GROUP,
  Property.TRANSACTION_ID,
  Property.TRANSACTION_CHECK_TIMES,
  Property.INNER_MULTI_DISPATCH,
  Property.INNER_MULTI_QUEUE_OFFSET,
  Property.TIMER_ENQUEUE_MS,
  Property.TIMER_DEQUEUE_MS,
];

export interface Import {
  readonly messages: Imported[];
  /** The names of the fields that have no effect. */
  readonly ignoredFields: string[];
}

/**
 * @param content a JSON object on each line, or one JSON array or object on any number of lines
 * @throws Error that names the first place which is not a message
 */
export function importedMessages(content: Uint8Array): Import {
  const ignored = new Set<string>();
  const messages = entriesOf(content).map(({ place, json }) => {
    const message = at(place, () => importedMessage(json));
    for (const name of Object.keys(json as object)) {
      if (!Object.hasOwn(MESSAGE.entries, name) && !EXPORTED_FIELDS.includes(name)) ignored.add(name);
    }
    return message;
  });
  return { messages, ignoredFields: [...ignored] };
}

function entriesOf(content: Uint8Array): { place: string; json: unknown }[] {
  const bytes = at("the input", () => savedBytes(content));
  const lines = bytes.toString("latin1").split(/\r\n?|\n/).map((line, index) => {
    const place = `line ${index + 1}`;
    return { place, text: at(place, () => utf8Of(Buffer.from(line, "latin1"))).trim() };
  });
  const filled = lines.filter(({ text }) => text !== "");
  // Neither an array nor an indented object begins with a line that is a whole object.
  if (filled.length === 0 || !/^(\[|\{$)/.test(filled[0].text)) {
    return filled.map(({ place, text }) => ({ place, json: at(place, () => parsed(text)) }));
  }
  const json = at("the input", () => parsed(lines.map(({ text }) => text).join("\n"), true));
  if (!Array.isArray(json)) return [{ place: "the input", json }];
  return json.map((item, index) => ({ place: `item ${index + 1} of the array`, json: item }));
}

function utf8Of(bytes: Buffer): string {
  if (!isUtf8(bytes)) throw new Error("it is not UTF-8; save the file as UTF-8");
  return bytes.toString();
}

/** The runtimes' own errors name no place, or differ in how they do. */
function parsed(text: string, namesLine = false): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new Error(`it is not JSON${placeOfMistake(text, namesLine)}`, { cause });
  }
}

function placeOfMistake(text: string, namesLine: boolean): string {
  try {
    parse(text);
    return "";
  } catch (error) {
    const { line, column } = error as { line?: number; column?: number };
    if (line === undefined) return "";
    return namesLine ? ` (line ${line})` : ` (column ${column})`;
  }
}

function at<T>(place: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    const problem = v.isValiError(cause)
      ? `${JSON.stringify(v.getDotPath(cause.issues[0]))} ${cause.issues[0].message}`
      : messageOf(cause);
    throw new Error(`${place} can't be imported, so nothing was sent: ${problem}.`, { cause });
  }
}

function importedMessage(json: unknown): Imported {
  if (typeof json !== "object" || json === null || Array.isArray(json)) {
    throw new Error('it is not an object such as {"body": "text"}');
  }
  const given = v.parse(MESSAGE, json);
  if (given.failures !== undefined) {
    throw new Error("it says that the export is incomplete; delete it to send the rest");
  }
  if (given.isCompressed) throw new Error("its body could not be decompressed");
  const body = typeof given.body === "string"
    ? Buffer.from(given.body)
    : Buffer.from(given.bodyBase64 ?? "", "base64");
  if (body.length === 0) throw new Error('it has no "body" or "bodyBase64"');
  const own = Object.entries(given.properties ?? {}).filter(([name]) => !SOURCE_PROPERTIES.includes(name));
  const properties = sendableProperties(own);
  const messageGroup = either(
    '"messageGroup" and its property',
    given.messageGroup,
    properties[Property.SHARDING_KEY],
  );
  if (messageGroup !== undefined) properties[Property.SHARDING_KEY] = messageGroup;
  return {
    body,
    tags: either('"tags" and "tag"', given.tags, given.tag),
    keys: either('"keys" and "key"', given.keys, given.key),
    properties,
  };
}

/** The value of a field that has two names. */
function either<T>(names: string, one: T | null | undefined, other: T | null | undefined): T | undefined {
  if (one && other && String(one) !== String(other)) throw new Error(`${names} differ`);
  return one || other || undefined;
}
