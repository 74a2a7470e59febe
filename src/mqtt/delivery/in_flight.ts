// SPDX-License-Identifier: Apache-2.0
/** The messages that a session has been sent and has not acknowledged, and the stored form of those with QoS 2. */
import type { Message } from "../messages/message.ts";
import type { SendingRow } from "../sessions/changes.ts";
import type { Subscription } from "./subscription.ts";

export interface Delivery {
  /** The subscriptions that it serves: one shared, or any number of others. A restart drops those that have ended. */
  readonly subscriptions: readonly Subscription[];
  readonly topic: string;
  /** -1 for a retained message. */
  readonly offset: number;
  readonly bytes: number;
  /** When it was first sent, by the monotonic clock. */
  readonly sentMs: number;
  /** A retained message is not read from the log. */
  readonly retained: Message | undefined;
  awaits: "PUBACK" | "PUBREC" | "PUBCOMP";
}

export function sendingRow(packetId: number, delivery: Delivery): SendingRow {
  const { awaits, offset, bytes, topic, subscriptions } = delivery;
  if (awaits === "PUBCOMP") return [packetId];
  return [packetId, offset, bytes, topic, subscriptions.map(({ text }) => text)];
}

export function sendingRows(inFlight: ReadonlyMap<number, Delivery>): SendingRow[] | undefined {
  const rows = [...inFlight].filter(([, { awaits }]) => awaits !== "PUBACK").map((entry) =>
    sendingRow(...entry)
  );
  return rows.length > 0 ? rows : undefined;
}

export function restoredDelivery(
  row: SendingRow,
  subscriptions: { get(text: string): Subscription | undefined },
  sentMs: number,
): Delivery {
  const [, offset = -1, bytes = 0, topic = "", filters = []] = row;
  return {
    subscriptions: filters.flatMap((text) => subscriptions.get(text) ?? []),
    topic,
    offset,
    bytes,
    sentMs,
    retained: undefined,
    awaits: row.length === 1 ? "PUBCOMP" : "PUBREC",
  };
}
