// SPDX-License-Identifier: Apache-2.0
/** Shared by the fast paths of single messages and of batches. */
import { Buffer } from "node:buffer";
import { MAX_SEND_DELAY_MS, type Meter, REJECTION_DELAY_MS } from "../../../access/quotas/meter.ts";
import type { Quotas } from "../../../access/quotas/quotas.ts";
import { TurnValue } from "../../../base/loop/turn_value.ts";
import type { Fields } from "../../../protocol/header.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import type { ByteWriter } from "../../../remoting/byte_writer.ts";
import type { Response } from "../../../remoting/command.ts";
import {
  commandOf,
  type FastPeer,
  type FastRequest,
  fieldsAt,
  type ReadBytes,
} from "../../../remoting/fast_path.ts";
import type { JsonHeaderScan } from "../../../remoting/json_header_scan.ts";
import type { RequestObserver } from "../../../remoting/request.ts";
import type { SlowRequests } from "../../../remoting/slow_requests.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { type Appended, blankMessage, type EncodedMessage } from "../../../store/types.ts";
import type { Outcome, Waiter } from "../../durability/durability.ts";
import { sendAnswer } from "../../durability/put_outcome.ts";
import type { MessageKind, Statistics } from "../../stats/statistics.ts";
import type { CheckOptions, SendSettings } from "../send_check.ts";
import { SendStamp } from "../send_stamp.ts";
import { SendTarget } from "../send_target.ts";
import { AnswerTemplate } from "./answer_template.ts";
import { FastHeader } from "./fast_header.ts";
import { LateAnswer } from "./late_answer.ts";

export interface PlainPutOptions
  extends Pick<CheckOptions, "topics" | "clock" | "storeHost" | "clusterName" | "settings"> {
  statistics: Pick<Statistics, "onStoredIn" | "onRefused" | "onSendRefused">;
  store: Pick<MessageStore, "appendEncoded" | "appendEncodedBatch" | "appendInnerBatch">;
  durability: { add(waiter: Waiter<Outcome>, mayWait: boolean): void };
  putTimes: { record(ms: number): void };
  slow?: SlowRequests;
  quotas?: Pick<Quotas, "isActive" | "meter" | "delay">;
}

/** Space reserved for the properties that the broker adds to every message. */
export const STAMP_BYTES = 1024;

export class FastPuts {
  readonly options: PlainPutOptions;
  readonly target: SendTarget;
  readonly header: FastHeader;
  /** Reused for every send. */
  readonly message: EncodedMessage;
  readonly #nowMs: TurnValue<number>;
  #settings: SendSettings | undefined;
  #stamp: Uint8Array = Buffer.alloc(0);
  #answer: AnswerTemplate | undefined;

  constructor(options: PlainPutOptions) {
    this.options = options;
    this.target = new SendTarget(options);
    this.header = new FastHeader(this.target);
    this.message = blankMessage(options.storeHost);
    this.#nowMs = new TurnValue(() => options.clock.monotonicMs());
  }

  /** The response template for the current settings; undefined if they rule out the fast path. */
  answer(): AnswerTemplate | undefined {
    const settings = this.options.settings();
    if (this.#settings === settings) return this.#answer;
    this.#settings = settings;
    const stamp = new SendStamp(settings, this.options.clusterName);
    this.#stamp = Buffer.from(stamp.text);
    const isPlain = this.#stamp.length <= STAMP_BYTES && AnswerTemplate.canHave(stamp.answerFields);
    this.#answer = isPlain ? new AnswerTemplate(this.options.storeHost, stamp.answerFields) : undefined;
    return this.#answer;
  }

  /** The properties that the broker adds to messages, as of the last call of `answer`. */
  get stamp(): Uint8Array {
    return this.#stamp;
  }

  /** The monotonic time of this turn. */
  get nowMs(): number {
    return this.#nowMs.value;
  }

  /** Whether a header may name the user of its quotas, which only the ordinary path reads. */
  mayNameUser(header: JsonHeaderScan): boolean {
    return header.hasOtherFields && this.hasQuotas;
  }

  get hasQuotas(): boolean {
    return this.options.quotas?.isActive === true;
  }

  /** The rates that apply to `message`. */
  meterOf({ user }: FastRequest): Meter | undefined {
    return this.options.quotas?.meter("send", user, this.message.knownTopic.text);
  }

  /** Rejects a send that is far above a rate, as `meteredSend` does. A flood must cost less than storing it. */
  rejects(request: FastRequest, opaque: number, meter: Meter | undefined, waitMs: number): boolean {
    if (meter === undefined || waitMs <= MAX_SEND_DELAY_MS) return false;
    const refusal = meter.reject(ResponseCode.SYSTEM_BUSY);
    this.options.statistics.onSendRefused(this.message.knownTopic.text, request.user, refusal);
    const { code, remark, fields } = refusal;
    new LateAnswer(this.options.quotas!, meter, REJECTION_DELAY_MS, request, opaque)
      .respond({ code, remark, fields });
    request.peer.restSoon?.();
    return true;
  }

  /** Appends and counts `message`. Undefined if the store rejects it: the ordinary path reports the error. */
  append(kind: MessageKind): Appended | undefined {
    const { message, options } = this;
    let appended: Appended;
    try {
      appended = options.store.appendEncoded(message);
    } catch {
      return undefined;
    }
    options.statistics.onStoredIn(message.knownTopic, 1, appended.endOffset - appended.physicalOffset, kind);
    return appended;
  }

  /** Holds a put until its messages may be acknowledged. */
  wait(put: PendingPut, mayWait: boolean): void {
    put.startMs = this.#nowMs.value;
    put.received = put.peer.beginFast(put.bodyBytes);
    this.options.durability.add(put, mayWait);
  }

  /** @returns how long the put took */
  onSettled(startMs: number): number {
    const ms = this.#nowMs.value - startMs;
    this.options.putTimes.record(ms);
    return ms;
  }
}

/** An appended send that awaits its response. */
export abstract class PendingPut implements Waiter<Outcome> {
  dueMs = 0;
  startMs = 0;
  received: ReadBytes | undefined;
  #late: LateAnswer | undefined;
  readonly endOffset: number;
  readonly peer: FastPeer;
  readonly bodyBytes: number;
  protected readonly puts: FastPuts;
  protected readonly answer: AnswerTemplate;
  protected readonly opaque: number;
  protected readonly queueId: number;
  /** The buffer that holds the request; valid until `received` is released. */
  protected readonly source: Buffer;
  readonly #headerStart: number;
  readonly #requestCode: number;
  readonly #observer: RequestObserver | undefined;

  constructor(
    puts: FastPuts,
    answer: AnswerTemplate,
    { code, bytes, headerStart, headerEnd, bodyEnd, peer, observer }: FastRequest,
    opaque: number,
    endOffset: number,
  ) {
    this.puts = puts;
    this.answer = answer;
    this.#requestCode = code;
    this.source = bytes;
    this.#headerStart = headerStart;
    this.opaque = opaque;
    this.queueId = puts.message.queueId;
    this.bodyBytes = bodyEnd - headerEnd;
    this.peer = peer;
    this.#observer = observer;
    this.endOffset = endOffset;
  }

  /** Answers no sooner than after `waitMs`. Call it before `FastPuts.wait`. */
  delay(request: FastRequest, meter: Meter, waitMs: number): void {
    this.#late = new LateAnswer(this.puts.options.quotas!, meter, waitMs, request, this.opaque);
  }

  settle(outcome: Outcome): void {
    this.#settle(outcome);
    this.received!.release();
  }

  #settle(outcome: Outcome): void {
    const ms = this.puts.onSettled(this.startMs);
    const writer = this.peer.endFast(this.bodyBytes);
    if (this.#late !== undefined) return this.#late.respond(this.#responseTo(outcome));
    let responseCode: number = ResponseCode.SUCCESS;
    if (outcome !== "STORED") responseCode = this.#tell(outcome);
    else if (writer !== undefined) this.write(writer);
    const { slow } = this.puts.options;
    if (slow !== undefined && ms >= slow.slowMs) this.#tellSlow(slow, responseCode, ms);
    if (this.#observer === undefined) return;
    this.#observer({ requestCode: this.#requestCode, responseCode, isOneway: false, wasHeld: false, ms });
  }

  #tellSlow(slow: SlowRequests, responseCode: number, ms: number): void {
    const fields = fieldsAt(this.source, this.#headerStart);
    slow.tell({ requestCode: this.#requestCode, fields, peer: this.peer.remote, responseCode, ms });
  }

  /** Writes the success response. */
  protected abstract write(writer: ByteWriter): void;

  /** The fields of the success response. */
  protected abstract fields(): Fields;

  /** Responds to any outcome but success. @returns the response code */
  #tell(outcome: Outcome): number {
    const response = this.#responseTo(outcome);
    this.peer.respond(commandOf(this.#requestCode, this.opaque), response);
    return response.code;
  }

  #responseTo(outcome: Outcome): Response {
    const response = sendAnswer(outcome, { code: ResponseCode.SUCCESS, fields: this.fields() });
    if (!(outcome instanceof Error)) return response;
    this.puts.options.statistics.onRefused();
    return { code: response.code, remark: response.remark, fields: this.answer.commonFields };
  }
}
