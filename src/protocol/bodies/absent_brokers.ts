// SPDX-License-Identifier: Apache-2.0
/** Only in rmq: brokers that a name server has known and now lacks. */
import { header, text } from "../header.ts";
import { parseJsonObject } from "../java_json.ts";
import { asArray, asInteger, asObject, asText } from "./json_fields.ts";

export interface KnownBroker {
  readonly cluster: string;
  readonly name: string;
  /** 0 is the master. */
  readonly id: number;
  readonly address: string;
  /** When it left; undefined while it is registered. */
  readonly leftMs?: number | undefined;
}

export interface AbsentBroker extends KnownBroker {
  readonly leftMs: number;
}

/**
 * With this field, GET_BROKER_CLUSTER_INFO lists the absent brokers instead, and the response's fields name the
 * server's build. Other name servers ignore it, whereas they might deny a new request code or leave it unanswered.
 */
export const ABSENT_FIELD = "absentBrokers";

export const forgetBrokerRequest = header({
  brokerName: text,
  brokerAddr: text,
});

/** Undefined if it has no such list. @throws MalformedError if it is not a JSON object */
export function decodeKnownBrokers(body: Uint8Array | null): KnownBroker[] | undefined {
  const { brokers } = parseJsonObject(body);
  if (brokers === undefined) return undefined;
  return asArray(brokers).map((item) => {
    const { cluster, name, id, address, leftMs } = asObject(item);
    return {
      cluster: asText(cluster, ""),
      name: asText(name, ""),
      id: asInteger(id, 0),
      address: asText(address, ""),
      leftMs: asInteger(leftMs, 0) || undefined,
    };
  });
}
