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
  /** Still compressed if `sysFlag` says so: in admin queries, or when `bodyProblem` is set. */
  body: Uint8Array;
  /** Why the body could not be decompressed. */
  bodyProblem?: string;
  /** Bits of `SysFlag`. */
  sysFlag: number;
  bornTimestampMs: number;
  bornHost: MessageHost;
  storeTimestampMs: number;
  storeHost: MessageHost;
  reconsumeTimes: number;
}

/** The address of a producer or broker; `ip` has 4 or 16 bytes. */
export interface MessageHost {
  readonly ip: Uint8Array;
  readonly port: number;
}

/** Decodes the body of a pull, view or query response. @throws ResponseError if it is corrupt */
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

/** Decompresses the body for a consumer. */
export function withPlainBody(message: ReceivedMessage): ReceivedMessage {
  if ((message.sysFlag & SysFlag.COMPRESSED) === 0) return message;
  const { body, problem } = plainBodyOf(message);
  if (body === undefined) return { ...message, bodyProblem: problem };
  return { ...message, body, sysFlag: message.sysFlag & ~SysFlag.COMPRESSED };
}
