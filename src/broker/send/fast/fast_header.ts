// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { type KnownName, KnownNames } from "../../../protocol/known_names.ts";
import { isUserTopic } from "../../../protocol/topic_rules.ts";
import { type JsonHeaderScan, LongField } from "../../../remoting/json_header_scan.ts";
import type { EncodedMessage } from "../../../store/types.ts";
import type { SendTarget } from "../send_target.ts";

/** The header's one-letter fields, by alphabet index. [RMQ SendMessageRequestHeaderV2] */
export const SendField = {
  GROUP: 0,
  TOPIC: 1,
  TEMPLATE: 2,
  TEMPLATE_QUEUES: 3,
  QUEUE_ID: 4,
  SYS_FLAG: 5,
  BORN: 6,
  FLAG: 7,
  PROPERTIES: 8,
  RECONSUME_TIMES: 9,
  UNIT_MODE: 10,
  MAX_RECONSUME_TIMES: 11,
  BATCH: 12,
} as const;

const FALSE = Buffer.from("false");
const INT_MAX = 0x7fffffff;
/** The compression flag and the compression type. */
const PLAIN_SYS_FLAGS = 0x1 | 0x700;
const MAX_NAMES = 20_000;

/** Reads the header of a send to an explicit queue of an existing topic. */
export class FastHeader {
  readonly #target: SendTarget;
  readonly #names = new KnownNames(MAX_NAMES);

  constructor(target: SendTarget) {
    this.#target = target;
  }

  /** Fills in `message`. False if a field differs from what stock clients write for a plain message. */
  read(header: JsonHeaderScan, message: EncodedMessage): boolean {
    if (header.has(LongField.NAMESPACE)) return false;
    const queueId = header.natural(SendField.QUEUE_ID);
    const sysFlag = header.natural(SendField.SYS_FLAG);
    const born = header.natural(SendField.BORN);
    const flag = header.natural(SendField.FLAG);
    if (!isInt(queueId) || !isInt(flag) || !isInt(sysFlag) || born < 0) return false;
    if ((sysFlag & ~PLAIN_SYS_FLAGS) !== 0 || !isInt(header.natural(SendField.TEMPLATE_QUEUES))) return false;
    if (
      !header.has(SendField.GROUP) || !header.has(SendField.TEMPLATE) || !header.has(SendField.PROPERTIES)
    ) {
      return false;
    }
    if (header.has(SendField.RECONSUME_TIMES) && header.natural(SendField.RECONSUME_TIMES) !== 0) {
      return false;
    }
    const { MAX_RECONSUME_TIMES, UNIT_MODE } = SendField;
    if (header.has(MAX_RECONSUME_TIMES) && !isInt(header.natural(MAX_RECONSUME_TIMES))) return false;
    if (header.has(UNIT_MODE) && !header.is(UNIT_MODE, FALSE)) return false;
    const name = this.#topic(header);
    if (name === undefined || !this.#target.isOpen(name.text, queueId)) return false;
    message.knownTopic = name;
    message.topic = name.bytes;
    message.queueId = queueId;
    message.sysFlag = sysFlag;
    message.flag = flag;
    message.bornTimestampMs = born;
    return true;
  }

  /** Whether the queue of a cached header still accepts messages. */
  isOpen({ knownTopic, queueId }: EncodedMessage): boolean {
    return this.#target.isOpen(knownTopic.text, queueId);
  }

  /** Whether the body is one message. */
  isSingle(header: JsonHeaderScan): boolean {
    return !header.has(SendField.BATCH) || header.is(SendField.BATCH, FALSE);
  }

  #topic(header: JsonHeaderScan): KnownName | undefined {
    if (!header.has(SendField.TOPIC)) return undefined;
    const name = this.#names.of(header.bytes, header.start(SendField.TOPIC), header.end(SendField.TOPIC));
    return isUserTopic(name.text) ? name : undefined;
  }
}

function isInt(value: number): boolean {
  return value >= 0 && value <= INT_MAX;
}
