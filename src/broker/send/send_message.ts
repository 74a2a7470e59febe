// SPDX-License-Identifier: Apache-2.0
/** SEND_MESSAGE (10), SEND_MESSAGE_V2 (310), SEND_BATCH_MESSAGE (320). [RMQ SendMessageProcessor] */
import type { Fields } from "../../protocol/header.ts";
import {
  decodeSendV1,
  decodeSendV2,
  type SendOutcome,
  type SendRequest,
} from "../../protocol/headers/send.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import { type Handler, LATER, type Request } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Appended, MessageDraft } from "../../store/types.ts";
import { type Call, RequestCall, userOf } from "../call.ts";
import type { Dedup } from "../dedup/open.ts";
import { destinationOf } from "../dedup/repeat_rule.ts";
import type { Outcome } from "../durability/durability.ts";
import { asResponseError, failedSendError, sendAnswer } from "../durability/put_outcome.ts";
import { recallHandleOf } from "../schedule/recall_handle.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import type { MessageKind } from "../stats/statistics.ts";
import { type CheckedBatch, type CheckOptions, SendCheck } from "./send_check.ts";
import { stampFields, type StampSettings } from "./send_stamp.ts";

export interface SendOptions extends CheckOptions {
  store: Pick<MessageStore, "append" | "appendBatch" | "appendInnerBatch" | "lightQueueProblem">;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
  /** Resolves once the name servers know the topics, so that a producer finds the route of a topic it created. */
  published: () => Promise<void>;
  statistics: SendStatistics;
  brokerName: string;
  /** Called when a transaction on a message of this topic has begun. */
  onBegun: (topic: string) => void;
  /** Without it, every send is stored. */
  dedup?: Pick<Dedup, "repeats" | "held" | "mustWait">;
  /** Throws while too few replicas are in sync. `store` checks that for the sends that it stores. */
  requireMembers?: (() => void) | undefined;
}

export interface SendStatistics {
  onStored(topic: string, messageCount: number, byteCount: number, kind?: MessageKind): void;
  onRefused(): void;
  onSendRefused(topic: string, user: string | undefined, cause: unknown): void;
  onDeadLetter(topic: string, group: string): void;
}

export interface SendResult {
  outcome: SendOutcome;
  /** The offset message id; one for each record of a batch, separated by commas. */
  msgId: string;
  queueId: number;
  queueOffset: number;
  /** The unique key of a single message; for a repeat, that of its first try. */
  transactionId?: string | undefined;
  recallHandle?: string | undefined;
  /** The unique key of a batch that is stored as one record. */
  batchUniqId?: string;
  /** Set by a proxy: the broker that has stored the message. */
  brokerName?: string;
}

/** A send is answered through its call, and needs only the address of its connection. */
export type SendCall = Call<SendResult, Pick<Connection, "remote" | "user"> & { readonly closed?: boolean }>;

export type SendOperation = (
  message: SendRequest,
  body: Uint8Array,
  clientVersion: number,
  call: SendCall,
) => void;

const NO_BODY = new Uint8Array(0);

export function sendOperation(options: SendOptions): SendOperation {
  const sender = new Sender(options);
  return sender.send.bind(sender);
}

export function sendHandlers(send: SendOperation, settings: () => StampSettings): [number, Handler][] {
  const commonFields = () => stampFields(settings());
  const encode = (result: SendResult) => encodeResult(result, commonFields());
  const handle = (request: Request, message: SendRequest): typeof LATER => {
    const call = new RequestCall(request, encode, commonFields);
    send(message, request.body ?? NO_BODY, request.command.version, call);
    return LATER;
  };
  return [
    [RequestCode.SEND_MESSAGE, (request) => handle(request, decodeSendV1(request.fields))],
    [RequestCode.SEND_MESSAGE_V2, (request) => handle(request, decodeSendV2(request.fields))],
    [RequestCode.SEND_BATCH_MESSAGE, (request) => {
      const message = decodeSendV2(request.fields);
      message.batch = true;
      return handle(request, message);
    }],
  ];
}

function encodeResult(result: SendResult, fields: Fields): Response {
  fields.msgId = result.msgId;
  fields.queueId = String(result.queueId);
  fields.queueOffset = String(result.queueOffset);
  if (result.transactionId !== undefined) fields.transactionId = result.transactionId;
  if (result.recallHandle !== undefined) fields.recallHandle = result.recallHandle;
  if (result.batchUniqId !== undefined) fields.batchUniqId = result.batchUniqId;
  return sendAnswer(result.outcome, { code: ResponseCode.SUCCESS, fields });
}

/** Where a message is stored, by this send or by an earlier try. */
interface Place extends Pick<SendResult, "msgId" | "queueId" | "queueOffset"> {
  readonly message: Pick<MessageDraft, "topic" | "propertyMap">;
  readonly endOffset: number;
}

class Sender {
  #options: SendOptions;
  #check: SendCheck;

  constructor(options: SendOptions) {
    this.#options = options;
    this.#check = new SendCheck(options);
  }

  send(send: SendRequest, body: Uint8Array, clientVersion: number, call: SendCall): void {
    try {
      if (this.#options.dedup?.mustWait(send.topic)) this.#hold(call, send, body, clientVersion);
      else if (send.batch) this.#sendBatch(call, send, body);
      else this.#sendOne(call, send, body, clientVersion);
    } catch (error) {
      this.#options.statistics.onSendRefused(send.topic, userOf(call), error);
      this.#fail(call, error);
    }
  }

  #hold(call: SendCall, send: SendRequest, body: Uint8Array, clientVersion: number): void {
    // The caller may reuse its buffer.
    const copy = new Uint8Array(body);
    this.#options.dedup!.held.add(copy.length + send.properties.length, {
      resume: () => this.send(send, copy, clientVersion, call),
      fail: (error) => this.#fail(call, error),
    });
  }

  #sendOne(call: SendCall, send: SendRequest, body: Uint8Array, clientVersion: number): void {
    const checked = this.#check.one(send, body, call.connection.remote, clientVersion);
    const { draft, queueId, isNewTopic } = checked;
    let place = this.#placeOfFirstTry(draft, mayWait(draft.propertyMap));
    if (place === undefined) {
      const appended = this.#options.store.append(draft);
      place = this.#onAppended(draft, queueId, appended);
      if (checked.kind === "transaction") this.#options.onBegun(send.topic);
      const byteCount = appended.endOffset - appended.physicalOffset;
      this.#options.statistics.onStored(checked.countedTopic, 1, byteCount, checked.kind);
    }
    const { topic, propertyMap } = place.message;
    this.#acknowledge(call, place.endOffset, mayWait(draft.propertyMap), isNewTopic, {
      outcome: "STORED",
      msgId: place.msgId,
      queueId: place.queueId,
      queueOffset: place.queueOffset,
      transactionId: propertyMap.get(Property.UNIQ_KEY),
      recallHandle: topic === TIMER_TOPIC ? recallHandleOf(propertyMap, this.#options.brokerName) : undefined,
    });
  }

  /** Each message is compared with those of earlier requests only. The new ones are stored, all or none. */
  #sendBatch(call: SendCall, send: SendRequest, body: Uint8Array): void {
    const batch = this.#check.batch(send, body, call.connection.remote);
    const { oneRecord, outer, isNewTopic } = batch;
    const drafts = oneRecord ? [oneRecord] : batch.drafts;
    const firstTries = drafts.map((draft) => this.#placeOfFirstTry(draft, mayWait(outer)));
    const stored = this.#appendBatch(send.topic, batch, drafts.filter((_, index) => !firstTries[index]));
    let storedCount = 0;
    const places = firstTries.map((place) => place ?? stored[storedCount++]);
    const [{ queueId, queueOffset, message }] = places;
    const msgId = places.map((place) => place.msgId).join(",");
    const result: SendResult = { outcome: "STORED", msgId, queueId, queueOffset };
    if (oneRecord) result.batchUniqId = message.propertyMap.get(Property.UNIQ_KEY)!;
    const endOffset = places.reduce((end, place) => Math.max(end, place.endOffset), 0);
    this.#acknowledge(call, endOffset, mayWait(outer), isNewTopic, result);
  }

  /** @param drafts those of `batch` that are no repeats, or its one record */
  #appendBatch(topic: string, batch: CheckedBatch, drafts: readonly MessageDraft[]): Place[] {
    if (drafts.length === 0) return [];
    const { store, statistics } = this.#options;
    const messageCount = batch.oneRecord ? batch.drafts.length : drafts.length;
    const appended = batch.oneRecord
      ? [store.appendInnerBatch(batch.oneRecord, messageCount)]
      : store.appendBatch(drafts);
    statistics.onStored(
      topic,
      messageCount,
      appended[appended.length - 1].endOffset - appended[0].physicalOffset,
    );
    return drafts.map((draft, index) => this.#onAppended(draft, batch.queueId, appended[index]));
  }

  #onAppended(message: MessageDraft, queueId: number, appended: Appended): Place {
    this.#options.dedup?.repeats.remember(message, appended);
    const { physicalOffset, queueOffset, endOffset } = appended;
    const msgId = offsetMessageId(this.#options.storeHost, physicalOffset);
    return { message, msgId, queueId, queueOffset, endOffset };
  }

  /** Undefined unless the draft is a repeat. Its sender then waits for the first try to be as safe as a send. */
  #placeOfFirstTry(draft: MessageDraft, needsReplicas: boolean): Place | undefined {
    const first = this.#options.dedup?.repeats.firstTryOf(draft);
    if (first === undefined) return undefined;
    if (needsReplicas) this.#options.requireMembers?.();
    return {
      message: first,
      msgId: offsetMessageId(first.storeHost, first.physicalOffset),
      queueId: destinationOf(first)!.queueId,
      queueOffset: first.queueOffset,
      endOffset: first.physicalOffset + first.totalBytes,
    };
  }

  #acknowledge(
    call: SendCall,
    endOffset: number,
    mayWait: boolean,
    isNewTopic: boolean,
    result: SendResult,
  ): void {
    this.#options.durability.when(endOffset, mayWait, (outcome) => {
      if (outcome instanceof Error) {
        this.#options.statistics.onRefused();
        return call.fail(failedSendError(outcome));
      }
      result.outcome = outcome;
      if (!isNewTopic) return call.answer(result);
      const answer = () => call.answer(result);
      void this.#options.published().then(answer, answer);
    });
  }

  #fail(call: SendCall, cause: unknown): void {
    const error = asResponseError(cause);
    // Count only the broker's own failures, not the mistakes of producers.
    if (error instanceof ResponseError && error.code === ResponseCode.SERVICE_NOT_AVAILABLE) {
      this.#options.statistics.onRefused();
    }
    call.fail(error);
  }
}

/** Whether the producer waits for the flush, which is the default. */
export function mayWait(properties: ReadonlyMap<string, string>): boolean {
  const wait = properties.get(Property.WAIT);
  return wait === undefined || wait.toLowerCase() === "true";
}
