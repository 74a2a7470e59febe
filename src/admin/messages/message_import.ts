// SPDX-License-Identifier: Apache-2.0
/** Reads the JSON lines that the console exports, and that `rmq message tail --json` prints. */
import { Buffer } from "node:buffer";
import * as v from "valibot";
import { Property } from "../../protocol/message/properties.ts";
import type { OutgoingMessage } from "../../client/outgoing_message.ts";
import { sendableProperties } from "./message_copy.ts";

export type Imported = Pick<OutgoingMessage, "body" | "tags" | "keys" | "properties">;

const LINE = v.object({
  body: v.optional(v.string()),
  bodyBase64: v.optional(v.pipe(v.string(), v.base64())),
  isCompressed: v.optional(v.boolean()),
  tags: v.nullish(v.string()),
  keys: v.nullish(v.string()),
  properties: v.optional(v.record(v.string(), v.string())),
  failures: v.optional(v.unknown()),
});

/** Properties that tie a message to the topic, group or transaction that it was exported from. */
const OF_THE_SOURCE: readonly string[] = [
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

/** @throws Error that names the first line which is not a message */
export function importedMessages(lines: readonly Uint8Array[]): Imported[] {
  return lines.map((line, index) => {
    try {
      return importedMessage(JSON.parse(new TextDecoder().decode(line)));
    } catch (cause) {
      const problem = v.isValiError(cause)
        ? `${v.getDotPath(cause.issues[0]) ?? "it"} is invalid`
        : (cause as Error).message;
      throw new Error(`message ${index + 1} can't be imported, so nothing was sent: ${problem}.`, { cause });
    }
  });
}

function importedMessage(json: unknown): Imported {
  const { body: text, bodyBase64 = "", isCompressed, tags, keys, properties = {}, failures } = v.parse(
    LINE,
    json,
  );
  if (failures !== undefined) {
    throw new Error("it says that the export is incomplete; delete it to send the rest");
  }
  if (isCompressed) throw new Error("its body could not be decompressed");
  const body = text === undefined ? Buffer.from(bodyBase64, "base64") : Buffer.from(text);
  if (body.length === 0) throw new Error('it has no "body" or "bodyBase64"');
  const own = Object.entries(properties).filter(([name]) => !OF_THE_SOURCE.includes(name));
  return { body, tags: tags ?? undefined, keys: keys ?? undefined, properties: sendableProperties(own) };
}
