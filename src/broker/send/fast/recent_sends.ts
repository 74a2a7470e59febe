// SPDX-License-Identifier: Apache-2.0
/**
 * A cache of send headers. A producer's consecutive headers differ only in queue, time, keys, tags, message
 * group, opaque and signature, so a comparison with the previous header replaces parsing.
 * `fast_send_test.ts` and `tests/simulation/fuzz/sends_test.ts` check that both give the same result.
 */
import { Buffer } from "node:buffer";
import { naturalIn } from "../../../base/text/ascii.ts";
import { isWorthATry } from "../../../base/loop/backoff.ts";
import type { PropertyScan } from "../../../protocol/message/property_scan.ts";
import type { FastRequest } from "../../../remoting/fast_path.ts";
import { HeaderPattern, type ValueRange } from "../../../remoting/header_pattern.ts";
import { type JsonHeaderScan, LongField } from "../../../remoting/json_header_scan.ts";
import { slotOf, SLOTS } from "../../../remoting/send_slot.ts";
import type { EncodedMessage } from "../../../store/types.ts";
import type { MessageKind } from "../../stats/statistics.ts";
import { SendField } from "./fast_header.ts";

const MAX_HEADER_BYTES = 2048;
const INT_MAX = 0x7fffffff;

/** The values of a send that are not part of the stored message. */
export interface SendDetails {
  opaque: number;
  /** Where the unique key begins in the request's bytes; none of it is escaped. */
  keyStart: number;
  mayWait: boolean;
  kind: MessageKind;
  /** 0 without a time to live. */
  ttlMs: number;
}

export class RecentSends {
  readonly #sends: (RecentSend | undefined)[] = new Array(SLOTS).fill(undefined);
  /** Misses since the last hit, per slot. */
  readonly #unknown = new Uint32Array(SLOTS);

  /** Needed when the properties that the broker adds to messages change. */
  clear(): void {
    this.#sends.fill(undefined);
    this.#unknown.fill(0);
  }

  /** Fills in `message` and `details` from the cache. False on a miss. */
  read(request: FastRequest, message: EncodedMessage, details: SendDetails): boolean {
    const slot = slotOf(request);
    const send = this.#sends[slot];
    if (send === undefined || !send.read(request, message, details)) return false;
    this.#unknown[slot] = 0;
    return true;
  }

  /** Caches a send; `message` and `details` are the result of parsing `header` and `properties`. */
  remember(
    request: FastRequest,
    header: JsonHeaderScan,
    properties: PropertyScan,
    message: EncodedMessage,
    details: SendDetails,
  ): void {
    if (request.headerEnd - request.headerStart > MAX_HEADER_BYTES) return;
    const slot = slotOf(request);
    if (!isWorthATry(this.#unknown[slot]++)) return;
    this.#sends[slot] = new RecentSend(request, header, properties, message, details);
  }
}

interface CopiedValue extends ValueRange {
  /** The value's offset in the properties. */
  readonly to: number;
}

class RecentSend {
  readonly #pattern: HeaderPattern;
  readonly #queueId: ValueRange;
  readonly #born: ValueRange;
  readonly #opaque: ValueRange;
  readonly #key: ValueRange;
  readonly #signature: ValueRange;
  /** The keys, the tags and the message group. */
  readonly #others: CopiedValue[] = [];
  readonly #knownTopic: EncodedMessage["knownTopic"];
  readonly #topic: Uint8Array;
  readonly #sysFlag: number;
  readonly #flag: number;
  /** The last message's properties. The values that differ are overwritten in place. */
  readonly #properties: Buffer;
  readonly #keyStart: number;
  readonly #tagsStart: number;
  readonly #tagsEnd: number;
  readonly #keysStart: number;
  readonly #keysEnd: number;
  readonly #mayWait: boolean;
  readonly #kind: MessageKind;
  readonly #ttlMs: number;

  constructor(
    { bytes, headerStart, headerEnd }: FastRequest,
    header: JsonHeaderScan,
    properties: PropertyScan,
    message: EncodedMessage,
    details: SendDetails,
  ) {
    const place = (start: number, end: number) => ({ start: start - headerStart, end: end - headerStart });
    const field = (letter: number) => place(header.start(letter), header.end(letter));
    this.#queueId = field(SendField.QUEUE_ID);
    this.#born = field(SendField.BORN);
    this.#opaque = place(header.opaqueEnd - String(details.opaque).length, header.opaqueEnd);
    const keyBytes = properties.uniqueKeyEnd - properties.uniqueKeyStart;
    this.#key = place(details.keyStart, details.keyStart + keyBytes);
    const copy = (source: number, start: number, end: number) => {
      if (source >= 0) this.#others.push({ ...place(source, source + end - start), to: start });
    };
    const { keysStart, keysEnd, tagsStart, tagsEnd } = properties;
    copy(properties.keysSource, keysStart, keysEnd);
    copy(properties.tagsSource, tagsStart, tagsEnd);
    copy(properties.shardingKeySource, properties.shardingKeyStart, properties.shardingKeyEnd);
    this.#signature = header.has(LongField.SIGNATURE) ? field(LongField.SIGNATURE) : { start: 0, end: 0 };
    const values = [this.#signature, this.#queueId, this.#born, this.#opaque, this.#key, ...this.#others];
    this.#pattern = new HeaderPattern(bytes.subarray(headerStart, headerEnd), values);
    this.#knownTopic = message.knownTopic;
    this.#topic = message.topic;
    this.#sysFlag = message.sysFlag;
    this.#flag = message.flag;
    this.#properties = Buffer.from(properties.bytes.subarray(0, properties.length));
    this.#keyStart = properties.uniqueKeyStart;
    this.#tagsStart = tagsStart;
    this.#tagsEnd = tagsEnd;
    this.#keysStart = keysStart;
    this.#keysEnd = keysEnd;
    this.#mayWait = details.mayWait;
    this.#kind = details.kind;
    this.#ttlMs = details.ttlMs;
  }

  read(request: FastRequest, message: EncodedMessage, details: SendDetails): boolean {
    const { bytes, view, headerStart, headerEnd } = request;
    if (!this.#pattern.fits(view, headerStart, headerEnd)) return false;
    const queueId = valueAt(bytes, headerStart, this.#queueId);
    const born = valueAt(bytes, headerStart, this.#born);
    const opaque = valueAt(bytes, headerStart, this.#opaque);
    if (queueId < 0 || queueId > INT_MAX || born < 0 || opaque < 0 || opaque > INT_MAX) return false;
    // JSON forbids leading zeros.
    const { start, end } = this.#opaque;
    if (end - start > 1 && bytes[headerStart + start] === 0x30) return false;
    for (let at = this.#signature.start; at < this.#signature.end; at++) {
      if (!isPlain(bytes[headerStart + at])) return false;
    }
    const keyStart = headerStart + this.#key.start;
    if (!copyPlain(bytes, keyStart, headerStart + this.#key.end, this.#properties, this.#keyStart)) {
      return false;
    }
    for (const { start, end, to } of this.#others) {
      if (!copyPlain(bytes, headerStart + start, headerStart + end, this.#properties, to)) return false;
    }
    message.knownTopic = this.#knownTopic;
    message.topic = this.#topic;
    message.queueId = queueId;
    message.sysFlag = this.#sysFlag;
    message.flag = this.#flag;
    message.bornTimestampMs = born;
    message.properties = this.#properties;
    message.propertiesStart = 0;
    message.propertiesEnd = this.#properties.length;
    message.uniqueKeyStart = this.#keyStart;
    message.uniqueKeyEnd = this.#keyStart + this.#key.end - this.#key.start;
    message.tagsStart = this.#tagsStart;
    message.tagsEnd = this.#tagsEnd;
    message.keysStart = this.#keysStart;
    message.keysEnd = this.#keysEnd;
    details.opaque = opaque;
    details.keyStart = keyStart;
    details.mayWait = this.#mayWait;
    details.kind = this.#kind;
    details.ttlMs = this.#ttlMs;
    return true;
  }
}

function valueAt(bytes: Buffer, headerStart: number, { start, end }: ValueRange): number {
  return naturalIn(bytes, headerStart + start, headerStart + end);
}

/** Whether a byte is ASCII and needs no escape in JSON. */
function isPlain(byte: number): boolean {
  return byte >= 0x20 && byte < 0x80 && byte !== 0x22 && byte !== 0x5c;
}

/** Copies plain characters; false at any other. */
function copyPlain(source: Buffer, start: number, end: number, target: Buffer, at: number): boolean {
  for (let from = start; from < end; from++) {
    const byte = source[from];
    if (!isPlain(byte)) return false;
    target[at++] = byte;
  }
  return true;
}
