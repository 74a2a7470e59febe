// SPDX-License-Identifier: Apache-2.0
/** Turns the parameters of a page into the queues and messages to read. */
import { Buffer } from "node:buffer";
import type { Cluster } from "../../admin/cluster.ts";
import { plainBody } from "../../admin/messages/message_body.ts";
import { type Source, sourcesOf } from "../../admin/messages/message_reading.ts";
import { type Found, messageAt } from "../../admin/messages/message_search.ts";
import { viewMessage } from "../../requests/messages.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { moment, Refusal, type View, wholeNumber } from "../view.ts";
import { parseCursor, type Selection } from "./scan.ts";

/**
 * Commands accept any address in place of a broker's name. The console must not connect to a host that a link
 * names. @throws Refusal
 */
export function brokerName(text: string | undefined): string | undefined {
  if (!text?.includes(":")) return text || undefined;
  throw new Refusal("Select a broker by name, not by address.", "请按名称而不是地址选择 Broker。");
}

export async function wantedSources(view: View, cluster: Cluster, topic: string): Promise<Source[]> {
  const { query, w } = view;
  const [broker, queue] = query.queue?.split("/") ?? [];
  const lastOffset = wholeNumber(w.offset, query.offset) ?? Infinity;
  const before = parseCursor(query.before);
  const range = {
    topic,
    queueId: wholeNumber(w.queue, queue),
    fromMs: moment(view, query.since),
    toMs: moment(view, query.until),
  };
  const sources = await sourcesOf(cluster, range, { broker: brokerName(broker) });
  return sources.map((source) => ({
    ...source,
    endOffset: Math.min(source.endOffset, lastOffset + 1, before(source) ?? Infinity),
  }));
}

export function selectionOf({ query: { tags = "", text, sql } }: View): Selection {
  // Tags are compared here, because a backward scan needs the times of the other messages too.
  const wanted = tags.split("||").map((tag) => tag.trim()).filter((tag) => tag !== "" && tag !== "*");
  return {
    filter: { sql: sql || undefined },
    matches: (message) =>
      (wanted.length === 0 || wanted.includes(message.tags ?? "")) && (!text || contains(message, text)),
  };
}

function contains(message: ReceivedMessage, text: string): boolean {
  const { buffer, byteOffset, length } = plainBody(message) ?? message.body;
  return Buffer.from(buffer, byteOffset, length).includes(text) ||
    message.properties.entries().some(([name, value]) => `${name}=${value}`.includes(text));
}

/** The message at `/messages/TOPIC/BROKER/QUEUE/OFFSET`, or at `/records/BROKER/POSITION` of the log. */
export async function wantedMessage({ params, w }: View, cluster: Cluster): Promise<Found> {
  if (params.position !== undefined) {
    const [broker] = await cluster.readers({ broker: brokerName(params.broker) });
    const message = await viewMessage(broker, undefined, wholeNumber(w.offset, params.position)!);
    if (message !== undefined) return [broker.name, message];
    throw new Refusal(
      "No message is stored there; it may have expired.",
      "该位置没有消息，可能已过期。",
      404,
    );
  }
  const place = {
    topic: params.topic,
    queueId: wholeNumber(w.queue, params.queue)!,
    offset: wholeNumber(w.offset, params.offset)!,
  };
  return await messageAt(cluster, place, { broker: brokerName(params.broker) });
}
