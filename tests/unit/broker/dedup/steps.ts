// SPDX-License-Identifier: Apache-2.0
/** Steps shared by the tests of sends without duplicates. */
import type { AdminPeer } from "../../../../src/requests/ask.ts";
import { putTopic } from "../../../../src/requests/topics.ts";
import { encodeBatch } from "../../../../src/protocol/batch_body.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import type { ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { bodyOf, pullCommand, recordsIn, type Sending } from "../../../harness/requests.ts";

export const WINDOW = { "+dedup.window": "2m" };

export function createTopic(admin: AdminPeer, name = "T", attributes: Record<string, string> = WINDOW) {
  const config = topicConfig(name, { readQueueNums: 2, writeQueueNums: 2 });
  return putTopic(admin, config, new Map(Object.entries(attributes)));
}

/** A message as a stock client sends it. */
export function keyed(key: string, body: string, more: Partial<Sending> = {}): Sending {
  return { topic: "T", body, ...more, properties: { UNIQ_KEY: key, WAIT: "true", ...more.properties } };
}

/** @param parts each message's unique key, or none, and its body */
export function batch(...parts: [key: string | undefined, body: string][]): Sending {
  const body = encodeBatch(parts.map(([key, body]) => ({
    flag: 0,
    body: new TextEncoder().encode(body),
    properties: encodeProperties(key === undefined ? [] : [["UNIQ_KEY", key]]),
  })));
  return { topic: "T", code: RequestCode.SEND_BATCH_MESSAGE, body, header: { batch: "true" } };
}

/** The bodies in the first queue of a topic, followed by those in its second. */
export async function bodiesIn(broker: ConfiguredBroker, topic = "T"): Promise<string[]> {
  const bodies: string[] = [];
  for (const queueId of ["0", "1"]) {
    for (let offset = "0";;) {
      const pull = pullCommand({
        group: "reader",
        topic,
        header: { queueId, queueOffset: offset, subscription: "*" },
      });
      const response = await broker.ask(pull);
      if (response.code !== 0) break;
      bodies.push(...recordsIn(response).map(bodyOf));
      offset = response.fields!.nextBeginOffset;
    }
  }
  return bodies;
}
