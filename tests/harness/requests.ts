// SPDX-License-Identifier: Apache-2.0
/** Builds the send and pull requests of a client, and reads the messages in responses. */
import { encodeProperties, parseProperties } from "../../src/protocol/message/properties.ts";
import type { MessageRecord } from "../../src/protocol/message/record.ts";
import { decodeRecords } from "../../src/protocol/message/records.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import type { Response } from "../../src/remoting/command.ts";
import { bodyBytes } from "./memory_connection.ts";

/** The parameters of a send; the defaults are those of a current Java client. */
export interface Sending {
  topic: string;
  body?: string | Uint8Array | null;
  properties?: Record<string, string>;
  /** Header fields by their long names; `undefined` leaves one out. */
  header?: Record<string, string | undefined>;
  code?: number;
  oneway?: boolean;
  version?: number;
}

/** The parameters of a pull. */
export interface Pulling {
  group: string;
  topic: string;
  header?: Record<string, string | undefined>;
  code?: number;
}

/** Letters of SEND_MESSAGE_V2. */
const V2: Record<string, string> = {
  producerGroup: "a",
  topic: "b",
  defaultTopic: "c",
  defaultTopicQueueNums: "d",
  queueId: "e",
  sysFlag: "f",
  bornTimestamp: "g",
  flag: "h",
  properties: "i",
  reconsumeTimes: "j",
  unitMode: "k",
  maxReconsumeTimes: "l",
  batch: "m",
};

/** A request as `MemoryConnection.ask` takes it. */
export function sendRequest(sending: Sending) {
  const { topic, body = "hello", properties = {}, header = {}, version } = sending;
  const code = sending.code ?? RequestCode.SEND_MESSAGE_V2;
  const isV1 = code === RequestCode.SEND_MESSAGE || code === RequestCode.SEND_REPLY_MESSAGE;
  const fields: Record<string, string> = {};
  const long: Record<string, string | undefined> = {
    producerGroup: "pg",
    topic,
    defaultTopic: "TBW102",
    defaultTopicQueueNums: "4",
    queueId: "0",
    sysFlag: "0",
    bornTimestamp: "1600000000000",
    flag: "0",
    properties: encodeProperties(Object.entries(properties)),
    reconsumeTimes: "0",
    unitMode: "false",
    batch: "false",
    ...header,
  };
  for (const [name, value] of Object.entries(long)) {
    if (value !== undefined) fields[isV1 ? name : V2[name] ?? name] = value;
  }
  return { code, version, fields, body: typeof body === "string" ? new TextEncoder().encode(body) : body };
}

export function pullCommand({ group, topic, header, code }: Pulling) {
  const fields: Record<string, string> = {};
  const given: Record<string, string | undefined> = {
    consumerGroup: group,
    topic,
    queueId: "0",
    queueOffset: "0",
    maxMsgNums: "32",
    sysFlag: "4",
    commitOffset: "0",
    suspendTimeoutMillis: "15000",
    subVersion: "0",
    ...header,
  };
  for (const [name, value] of Object.entries(given)) if (value !== undefined) fields[name] = value;
  return { code: code ?? RequestCode.PULL_MESSAGE, fields };
}

/** The messages in the body of a response. */
export function recordsIn(response: Response): MessageRecord[] {
  return decodeRecords([bodyBytes(response)]);
}

export function bodyOf(record: MessageRecord): string {
  return new TextDecoder().decode(record.body);
}

export function propertiesOf(record: MessageRecord): Record<string, string> {
  return Object.fromEntries(parseProperties(record.properties));
}
