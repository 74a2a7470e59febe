// SPDX-License-Identifier: Apache-2.0
/**
 * The fast path for protocols other than remoting: a plain message is stored without parsing its properties into
 * a map. All other sends and every rejection go to the ordinary operation.
 */
import { Buffer } from "node:buffer";
import type { SendRequest } from "../../../protocol/headers/send.ts";
import type { KnownName } from "../../../protocol/known_names.ts";
import { offsetMessageId } from "../../../protocol/message/message_id.ts";
import { Property, PropertyText } from "../../../protocol/message/properties.ts";
import { PropertyScan, SPECIAL_PROPERTIES } from "../../../protocol/message/property_scan.ts";
import { MAX_PROPERTIES_BYTES } from "../../../protocol/message/record.ts";
import { SysFlag } from "../../../protocol/message/sys_flag.ts";
import { isUserTopic } from "../../../protocol/topic_rules.ts";
import type { Appended } from "../../../store/types.ts";
import type { Outcome, Waiter } from "../../durability/durability.ts";
import { failedSendError } from "../../durability/put_outcome.ts";
import type { SendCall, SendOperation, SendResult } from "../send_message.ts";
import { isWritableExpiry, replaceTtl } from "./fast_expiry.ts";
import { type FastPuts, STAMP_BYTES } from "./fast_put.ts";

const ITEM_END = 2;
/** The cache of topic names is cleared at this size. */
const MAX_TOPICS = 20_000;
/** The MQTT topic matters only for the sender's rights, which the caller has checked. */
const SPECIAL = SPECIAL_PROPERTIES.filter((name) => name !== Property.INNER_MQTT_TOPIC);

/** A plain message whose properties are already in their stored form. */
export interface EncodedSend {
  readonly topic: string;
  /** Negative for any queue. */
  readonly queueId: number;
  readonly bornTimestampMs: number;
  readonly body: Uint8Array;
  readonly bodyStart: number;
  readonly bodyEnd: number;
  readonly properties: { readonly bytes: Buffer; readonly length: number };
}

export interface FastSendOperations {
  /** Like `send`, but cheaper for plain messages. Read the fields of its result; don't copy it by spreading. */
  readonly fastSend: SendOperation;
  /**
   * Cheaper still; its result has no `transactionId`.
   * @returns false, without side effects, if the message must go to `send`
   */
  encodedSend(send: EncodedSend, call: SendCall): boolean;
}

/** `fast_operation_test.ts` compares them with `ordinary`. */
export function fastSendOperations(puts: FastPuts, ordinary: SendOperation): FastSendOperations {
  let sender: FastSender | undefined;
  return {
    fastSend(send, body, clientVersion, call) {
      sender ??= new FastSender(puts);
      if (!sender.send(send, body, call)) {
        ordinary(send, body, clientVersion, call);
      }
    },
    encodedSend: (send, call) => {
      sender ??= new FastSender(puts);
      return sender.sendEncoded(send, call);
    },
  };
}

class FastSender {
  readonly #puts: FastPuts;
  readonly #scan = new PropertyScan(0, SPECIAL, { readsTtl: true });
  readonly #text = Buffer.allocUnsafeSlow(MAX_PROPERTIES_BYTES + STAMP_BYTES);
  readonly #topics = new Map<string, KnownName>();

  constructor(puts: FastPuts) {
    this.#puts = puts;
  }

  /** @returns false, without side effects, to leave the send to the ordinary operation */
  send(send: SendRequest, body: Uint8Array, call: SendCall): boolean {
    const { properties } = send;
    const isPlain = !send.batch && send.sysFlag === 0 && send.reconsumeTimes === 0;
    if (!isPlain || !this.#readTarget(send.topic, send.queueId)) return false;
    // The scan rejects every byte of a character beyond ASCII, and a text that was cut has another length.
    const length = this.#text.write(properties, 0, MAX_PROPERTIES_BYTES);
    if (length !== properties.length || !this.#readProperties(length)) return false;
    const { message } = this.#puts;
    message.flag = send.flag;
    message.bornTimestampMs = send.bornTimestamp;
    return this.#append(body, 0, body.length, properties, call);
  }

  sendEncoded(send: EncodedSend, call: SendCall): boolean {
    const { bytes, length } = send.properties;
    if (length > MAX_PROPERTIES_BYTES || !this.#readTarget(send.topic, send.queueId)) return false;
    if (!this.#readProperties(bytes.copy(this.#text, 0, 0, length))) return false;
    const { message } = this.#puts;
    message.flag = 0;
    message.bornTimestampMs = send.bornTimestampMs;
    return this.#append(send.body, send.bodyStart, send.bodyEnd, "", call);
  }

  #append(body: Uint8Array, start: number, end: number, properties: string, call: SendCall): boolean {
    const puts = this.#puts;
    const { message } = puts;
    if (end === start) return false;
    message.sysFlag = this.#scan.ttlMs > 0 ? SysFlag.EXPIRES : 0;
    message.bornHost = call.connection.remote;
    message.body = body;
    message.bodyStart = start;
    message.bodyEnd = end;
    const appended = puts.append(this.#scan.hasShardingKey ? "fifo" : "normal");
    if (appended === undefined) return false;
    const put = new PendingCall(puts, call, properties, message.queueId, appended);
    puts.options.durability.add(put, this.#scan.mayWait);
    return true;
  }

  #readTarget(topic: string, queueId: number): boolean {
    if (this.#puts.answer() === undefined) return false;
    const { message, options, target } = this.#puts;
    if (queueId < 0) queueId = Math.floor(Math.random() * (options.topics.get(topic)?.writeQueueNums || NaN));
    if (!target.isOpen(topic, queueId)) return false;
    let name = this.#topics.get(topic);
    if (name === undefined) {
      if (!isUserTopic(topic)) return false;
      if (this.#topics.size >= MAX_TOPICS) this.#topics.clear();
      name = { text: topic, bytes: Buffer.from(topic) };
      this.#topics.set(topic, name);
    }
    message.knownTopic = name;
    message.topic = name.bytes;
    message.queueId = queueId;
    return true;
  }

  /** @param length of the properties in `#text` */
  #readProperties(length: number): boolean {
    const text = this.#text;
    const { message, stamp } = this.#puts;
    if (text[length - 1] !== ITEM_END) return false;
    // The ordinary operation generates a missing unique key.
    if (!this.#scan.readPlain(text, 0, length) || this.#scan.uniqueKeyEnd === 0) return false;
    text.set(stamp, length);
    this.#scan.describe(message, 0, length + stamp.length);
    const { ttlMs, ttlStart, ttlEnd } = this.#scan;
    if (ttlMs === 0) return true;
    const expiresMs = this.#puts.options.clock.nowMs() + ttlMs;
    if (!isWritableExpiry(expiresMs)) return false;
    replaceTtl(message, ttlStart, ttlEnd, expiresMs);
    return true;
  }
}

/** Waits for the watermark and is then the result. Few callers need its ids, so they are computed on demand. */
class PendingCall implements Waiter<Outcome>, SendResult {
  dueMs = 0;
  outcome: SendResult["outcome"] = "STORED";
  readonly endOffset: number;
  readonly queueOffset: number;
  readonly #puts: FastPuts;
  readonly #call: SendCall;
  readonly #properties: string;
  readonly #physicalOffset: number;
  readonly #startMs: number;

  constructor(
    puts: FastPuts,
    call: SendCall,
    properties: string,
    readonly queueId: number,
    appended: Appended,
  ) {
    this.endOffset = appended.endOffset;
    this.queueOffset = appended.queueOffset;
    this.#puts = puts;
    this.#call = call;
    this.#properties = properties;
    this.#physicalOffset = appended.physicalOffset;
    this.#startMs = puts.nowMs;
  }

  get msgId(): string {
    return offsetMessageId(this.#puts.options.storeHost, this.#physicalOffset);
  }

  get transactionId(): string | undefined {
    return new PropertyText(this.#properties).get(Property.UNIQ_KEY);
  }

  settle(outcome: Outcome): void {
    this.#puts.onSettled(this.#startMs);
    if (outcome instanceof Error) {
      this.#puts.options.statistics.onRefused();
      return this.#call.fail(failedSendError(outcome));
    }
    this.outcome = outcome;
    this.#call.answer(this);
  }
}
