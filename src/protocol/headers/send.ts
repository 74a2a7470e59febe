// SPDX-License-Identifier: Apache-2.0
/**
 * SEND_MESSAGE (10) with named fields; SEND_MESSAGE_V2 (310) and SEND_BATCH_MESSAGE (320) with the same
 * fields under one letter each. [RMQ SendMessageRequestHeader, SendMessageRequestHeaderV2]
 */
import { DEFAULT_TOPIC } from "../bodies/topic_config.ts";
import {
  bool,
  type Fields,
  header,
  type HeaderOf,
  int,
  long,
  optional,
  text,
  withDefault,
} from "../header.ts";
import { ResponseCode } from "../response_code.ts";

export interface SendRequest {
  producerGroup: string;
  topic: string;
  /** Template for a topic that does not exist yet, and how many queues the client wants. */
  defaultTopic: string;
  defaultTopicQueueNums: number;
  /** Below 0: any writable queue. */
  queueId: number;
  sysFlag: number;
  bornTimestamp: number;
  flag: number;
  properties: string;
  reconsumeTimes: number;
  unitMode: boolean;
  maxReconsumeTimes: number | undefined;
  /** The body is several messages (also with code 310). */
  batch: boolean;
}

/** What differs between the sends of new, single messages. */
export interface PlainSend
  extends Pick<SendRequest, "producerGroup" | "topic" | "queueId" | "bornTimestamp" | "properties"> {
  /** The queues of the topic if the send creates it. With 0 it creates none. */
  readonly newTopicQueueCount: number;
}

export function plainSendRequest(send: PlainSend): SendRequest {
  return {
    producerGroup: send.producerGroup,
    topic: send.topic,
    // Given a template, Apache would create a topic without queues.
    defaultTopic: send.newTopicQueueCount > 0 ? DEFAULT_TOPIC : "",
    defaultTopicQueueNums: send.newTopicQueueCount,
    queueId: send.queueId,
    sysFlag: 0,
    bornTimestamp: send.bornTimestamp,
    flag: 0,
    properties: send.properties,
    reconsumeTimes: 0,
    unitMode: false,
    maxReconsumeTimes: undefined,
    batch: false,
  };
}

const optionalText = withDefault(text, "");
const zero = withDefault(int, 0);

const sendV1 = header({
  producerGroup: text,
  topic: text,
  defaultTopic: text,
  defaultTopicQueueNums: int,
  queueId: int,
  sysFlag: int,
  bornTimestamp: long,
  flag: int,
  properties: optionalText,
  reconsumeTimes: zero,
  unitMode: bool,
  maxReconsumeTimes: optional(int),
  batch: bool,
});

export function decodeSendV1(fields: Fields | null): SendRequest {
  return sendV1.decode(fields);
}

/** Unrolled for speed: all modern clients send V2. */
export function decodeSendV2(fields: Fields | null): SendRequest {
  const f = fields ?? NO_FIELDS;
  return {
    producerGroup: text.read(f.a, "a"),
    topic: text.read(f.b, "b"),
    defaultTopic: text.read(f.c, "c"),
    defaultTopicQueueNums: int.read(f.d, "d"),
    queueId: int.read(f.e, "e"),
    sysFlag: int.read(f.f, "f"),
    bornTimestamp: long.read(f.g, "g"),
    flag: int.read(f.h, "h"),
    properties: f.i ?? "",
    reconsumeTimes: f.j === undefined ? 0 : int.read(f.j, "j"),
    unitMode: f.k !== undefined && bool.read(f.k, "k"),
    maxReconsumeTimes: f.l === undefined ? undefined : int.read(f.l, "l"),
    batch: f.m !== undefined && bool.read(f.m, "m"),
  };
}

export function encodeSendV2(request: SendRequest): Fields {
  const fields: Fields = {
    a: request.producerGroup,
    b: request.topic,
    c: request.defaultTopic,
    d: String(request.defaultTopicQueueNums),
    e: String(request.queueId),
    f: String(request.sysFlag),
    g: String(request.bornTimestamp),
    h: String(request.flag),
    i: request.properties,
    j: String(request.reconsumeTimes),
    k: String(request.unitMode),
    m: String(request.batch),
  };
  if (request.maxReconsumeTimes !== undefined) fields.l = String(request.maxReconsumeTimes);
  return fields;
}

const NO_FIELDS: Fields = {};

/** The message is stored; with anything but "STORED", less safely than configured. */
export type SendOutcome = "STORED" | "FLUSH_TIMEOUT" | "SLAVE_TIMEOUT" | "SLAVE_NOT_AVAILABLE";

const OUTCOMES: ReadonlyMap<number, SendOutcome> = new Map([
  [ResponseCode.SUCCESS, "STORED"],
  [ResponseCode.FLUSH_DISK_TIMEOUT, "FLUSH_TIMEOUT"],
  [ResponseCode.FLUSH_SLAVE_TIMEOUT, "SLAVE_TIMEOUT"],
  [ResponseCode.SLAVE_NOT_AVAILABLE, "SLAVE_NOT_AVAILABLE"],
]);

/** Undefined if the response code is an error. */
export function sendOutcomeOf(code: number): SendOutcome | undefined {
  return OUTCOMES.get(code);
}

/** Response to a stored message. */
export const sendResponse = header({
  msgId: text,
  queueId: int,
  queueOffset: long,
  transactionId: optional(text),
  /** Set for a timed message, to recall it. */
  recallHandle: optional(text),
});

/** CONSUMER_SEND_MSG_BACK (36). [RMQ ConsumerSendMsgBackRequestHeader] */
export const sendBackRequest = header({
  offset: long,
  group: text,
  delayLevel: int,
  originMsgId: optional(text),
  originTopic: optional(text),
  unitMode: bool,
  maxReconsumeTimes: optional(int),
  /** Only in rmq: why the message becomes a dead letter. */
  cause: optional(text),
  /** Only in rmq: the place in `originTopic` of a compacted message that has left the log. */
  queueId: optional(int),
  queueOffset: optional(long),
});

/** Begins the remark if the broker does not have the message. Apache has no response code for that. */
export const NO_SENT_BACK_MESSAGE = "look message by offset failed";

export type SendBackRequest = HeaderOf<typeof sendBackRequest>;
