// SPDX-License-Identifier: Apache-2.0
import { plainBodyOf } from "../protocol/plain_body.ts";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { CorruptRecordError, mapRecords, requireRecord } from "../protocol/message/records.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { SysFlag } from "../protocol/message/sys_flag.ts";
import { ResponseError } from "../protocol/response_error.ts";

export interface ReceivedMessage {
  topic: string;
  queueId: number;
  queueOffset: number;
  physicalOffset: number;
  /** The unique key. */
  messageId: string;
  tags: string | undefined;
  properties: ReadonlyMap<string, string>;
  /** Compressed where `sysFlag` says so: as administrators are shown it, or where `bodyProblem` says why. */
  body: Uint8Array;
  /** Why a consumer is handed a body as it is stored. */
  bodyProblem?: string;
  /** Bits of `SysFlag`. */
  sysFlag: number;
  bornTimestampMs: number;
  bornHost: MessageHost;
  storeTimestampMs: number;
  storeHost: MessageHost;
  reconsumeTimes: number;
}

/** Where a message comes from or is stored; `ip` has 4 or 16 bytes. */
export interface MessageHost {
  readonly ip: Uint8Array;
  readonly port: number;
}

/** The messages of a pull's, view's or query's answer. @throws ResponseError when the body can't be read */
export function messagesOf(body: Uint8Array): ReceivedMessage[] {
  try {
    return mapRecords([body], messageAt);
  } catch (error) {
    if (!(error instanceof CorruptRecordError)) throw error;
    throw new ResponseError(
      ResponseCode.SYSTEM_ERROR,
      `a message in the response can't be read: ${error.defect}`,
    );
  }
}

function messageAt(bytes: Uint8Array, at: number): ReceivedMessage {
  const record = requireRecord(bytes, at);
  const properties = parseProperties(record.properties);
  return {
    topic: record.topic,
    queueId: record.queueId,
    queueOffset: record.queueOffset,
    physicalOffset: record.physicalOffset,
    messageId: properties.get(Property.UNIQ_KEY) ?? "",
    tags: properties.get(Property.TAGS),
    properties,
    body: record.body,
    sysFlag: record.sysFlag,
    bornTimestampMs: record.bornTimestampMs,
    bornHost: record.bornHost,
    storeTimestampMs: record.storeTimestampMs,
    storeHost: record.storeHost,
    reconsumeTimes: record.reconsumeTimes,
  };
}

/** A message as its consumer is handed it: what its sender has compressed is unpacked. */
export function withPlainBody(message: ReceivedMessage): ReceivedMessage {
  if ((message.sysFlag & SysFlag.COMPRESSED) === 0) return message;
  const { body, problem } = plainBodyOf(message);
  if (body === undefined) return { ...message, bodyProblem: problem };
  return { ...message, body, sysFlag: message.sysFlag & ~SysFlag.COMPRESSED };
}
