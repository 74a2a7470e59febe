// SPDX-License-Identifier: Apache-2.0
/** Turns wills into stored rows, and those into messages. */
import { Buffer } from "node:buffer";
import type { Connection } from "../../remoting/connection.ts";
import type { Broker } from "../broker_view.ts";
import type { Counts } from "../counts.ts";
import { asMqttError, type Draft, retainedRowOf, store } from "../messages/publisher.ts";
import type { Retained } from "../messages/retained.ts";
import type { TopicMapping } from "../messages/topics.ts";
import type { MqttError } from "../wire/reasons.ts";
import type { WillRow } from "./changes.ts";
import type { Journal } from "./journal.ts";

export interface WillContext extends Broker {
  readonly mapping: TopicMapping;
  readonly counts: Counts;
  readonly retained: Retained;
  readonly journal: Pick<Journal, "write">;
}

export function willRowOf({ topic, properties, payload, retain }: Draft, delaySeconds = 0): WillRow {
  return { topic, properties, payloadBase64: payload.toString("base64"), retain, delaySeconds };
}

/** @returns false if the store can't take it now */
export function publishWill(context: WillContext, clientId: string, will: WillRow): boolean {
  const { mapping, counts, retained, journal, storeHost, clock } = context;
  const draft = {
    ...will,
    storedTopic: mapping.storedTopicOf(will.topic),
    payload: Buffer.from(will.payloadBase64, "base64"),
  };
  let failure: MqttError | undefined;
  store(context, draft, {
    connection: { remote: storeHost } as Connection,
    answer() {},
    fail: (error) => failure = asMqttError(error),
    release() {},
  });
  if (failure !== undefined) {
    counts.refuse(`the will of ${clientId} is not published`, failure);
    // A broker that is being drained takes messages again later.
    return failure.reason !== "unspecified" && failure.reason !== "not_authorized";
  }
  if (!will.retain) return true;
  const row = retainedRowOf(draft, clock.nowMs());
  const refusal = retained.refusalOf(row);
  if (refusal === undefined) {
    retained.put(row);
    journal.write(["retain", row]);
  } else counts.refuse(`the will of ${clientId} is not retained`, refusal);
  return true;
}
