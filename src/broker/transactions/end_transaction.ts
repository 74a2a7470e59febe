// SPDX-License-Identifier: Apache-2.0
/**
 * END_TRANSACTION (37): a producer commits or rolls back, on its own or after a transaction check; clients send
 * it one-way. RESUME_CHECK_HALF_MESSAGE (323): an operator restarts the checks of an abandoned transaction.
 * [RMQ EndTransactionProcessor, AdminBrokerProcessor.resumeCheckHalfMessage]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import {
  type EndTransactionRequest,
  endTransactionRequest,
  endTransactionResponse,
  resumeCheckRequest,
} from "../../protocol/headers/transaction.ts";
import { isIdOf, parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import { decodeRecord, type MessageRecord } from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { type Handler, LATER, type Request } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageDraft } from "../../store/types.ts";
import { type Call, encodeSuccess, type Operation, RequestCall } from "../call.ts";
import type { Outcome } from "../durability/durability.ts";
import { asResponseError, mapStoreErrors, sendAnswer } from "../durability/put_outcome.ts";
import type { AbandonedTransactions } from "./abandoned.ts";
import {
  GIVEN_UP_TOPIC,
  type Half,
  HALF_QUEUE_ID,
  HALF_TOPIC,
  halfOf,
  toCommitted,
  toRenewed,
} from "./half.ts";
import { isTooLate } from "./judge.ts";

const logger = getLogger(["rmq", "broker"]);

export interface EndTransactionOptions {
  store: Pick<MessageStore, "append" | "readMessage" | "readWrittenRecord">;
  /** False if a record at an offset that a client has named may be an imitation inside a body. */
  isGenuine?: ((record: MessageRecord) => boolean) | undefined;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
  transactions: {
    end(
      halfOffset: number,
      final: MessageDraft | undefined,
      onEnd: (outcome: Outcome, counts: boolean) => void,
    ): void;
  };
  abandoned: AbandonedTransactions;
  metrics: {
    onBegun(topic: string): void;
    onEnded(topic: string, decision: "COMMIT" | "ROLLBACK", bornTimestampMs: number): void;
  };
  /** Prepares a committed message for the store; its delay, if any, starts now. @throws ResponseError */
  asStored: (draft: MessageDraft) => MessageDraft;
  clock: Clock;
  settings: () => Pick<BrokerSettings, "transactionTimeoutMs">;
}

/** How safely a decision is stored. Absent if it was undecided or forwarded. */
export type EndResult = Exclude<Outcome, Error> | void;

export function endTransactionHandlers(
  operation: Operation<EndTransactionRequest, EndResult>,
  operatorHandlers: readonly [number, Handler][],
): [number, Handler][] {
  return [
    [RequestCode.END_TRANSACTION, (request) => {
      const end = endTransactionRequest.decode(request.fields);
      if (!isDecided(end)) {
        logger.debug("{peer} left the transaction {msgId} undecided: {remark}", {
          peer: formatAddress(request.connection.remote),
          msgId: end.msgId,
          remark: request.command.remark,
        });
      }
      operation(end, new RequestCall(request, encodeEnd));
      return LATER;
    }],
    ...operatorHandlers,
  ];
}

function encodeEnd(outcome: EndResult): Response {
  if (!outcome || outcome === "STORED") return encodeSuccess();
  return { code: ResponseCode.SUCCESS, fields: endTransactionResponse.encode({ outcome }) };
}

function isDecided({ commitOrRollback }: EndTransactionRequest): boolean {
  return commitOrRollback === SysFlag.TRANSACTION_COMMIT || commitOrRollback === SysFlag.TRANSACTION_ROLLBACK;
}

export function endTransaction(
  options: EndTransactionOptions,
  end: EndTransactionRequest,
  call: Call<EndResult>,
): void {
  if (!isDecided(end)) return call.answer();
  const isCommit = end.commitOrRollback === SysFlag.TRANSACTION_COMMIT;
  const half = requireHalf(options, end);
  mapStoreErrors(() => {
    const final = isCommit ? options.asStored(toCommitted(half)) : undefined;
    options.transactions.end(end.tranStateTableOffset, final, (outcome, counts) => {
      const decision = isCommit ? "COMMIT" : "ROLLBACK";
      if (counts) {
        options.metrics.onEnded(half.realTopic, decision, half.record.bornTimestampMs);
        options.abandoned.noteEnded(half);
      }
      // The remoting response reports "stored, but not flushed in time" as success. [RMQ sendFinalMessage]
      if (outcome instanceof Error) call.fail(asResponseError(outcome));
      else call.answer(outcome);
    });
  });
}

/** @throws ResponseError if the request does not match the half message, or comes too late */
function requireHalf(options: EndTransactionOptions, end: EndTransactionRequest): Half {
  // With WAIT=false the decision may arrive before the half message is flushed.
  const bytes = options.store.readWrittenRecord(end.commitLogOffset);
  const record = bytes && decodeRecord(bytes);
  const isThere = typeof record === "object" && record.topic === HALF_TOPIC &&
    record.queueId === HALF_QUEUE_ID && options.isGenuine?.(record) !== false;
  const half = isThere ? halfOf(record) : undefined;
  if (half === undefined || isOther(half, end)) throw refused("Find prepared transaction message failed");
  if (
    !end.fromTransactionCheck &&
    isTooLate(half, options.clock.nowMs(), options.settings().transactionTimeoutMs)
  ) {
    throw new ResponseError(
      ResponseCode.ILLEGAL_OPERATION,
      "the transaction timed out; its producer will be checked",
    );
  }
  if (half.producerGroup !== end.producerGroup) throw refused("The producer group wrong");
  if (half.record.queueOffset !== end.tranStateTableOffset) {
    throw refused("The transaction state table offset wrong");
  }
  if (options.abandoned.isOverruled(half)) {
    throw new ResponseError(
      ResponseCode.ILLEGAL_OPERATION,
      "the transaction was abandoned, and an operator has decided or reopened it",
    );
  }
  return half;
}

/**
 * Whether the offset holds a different half message than the producer's: a power cut or a failover may have
 * lost the end of the log.
 */
function isOther({ properties }: Half, end: EndTransactionRequest): boolean {
  const uniqueKey = properties.get(Property.UNIQ_KEY);
  if (!end.transactionId || uniqueKey === undefined) return false;
  return ![end.transactionId, end.msgId].some((id) => isIdOf(id, uniqueKey, end.commitLogOffset));
}

export function resumeCheck(options: EndTransactionOptions, request: Request): typeof LATER {
  const { msgId } = resumeCheckRequest.decode(request.fields);
  const place = parseOffsetMessageId(msgId);
  const record = place && options.store.readMessage(place.physicalOffset);
  const isGivenUp = record !== undefined && (record.topic === GIVEN_UP_TOPIC || record.topic === HALF_TOPIC);
  const half = isGivenUp ? halfOf(record) : undefined;
  if (half === undefined) throw refused(`${msgId.slice(0, 64)} is not the id of a half message`);
  const appended = mapStoreErrors(() => options.store.append(toRenewed(half, 0)));
  options.durability.when(appended.endOffset, true, (outcome) => {
    if (!(outcome instanceof Error)) {
      options.metrics.onBegun(half.realTopic);
      options.abandoned.noteEnded(half);
    }
    const answer = sendAnswer(outcome, encodeSuccess());
    request.respond(outcome === "STORED" ? answer : { ...answer, code: ResponseCode.SYSTEM_ERROR });
  });
  return LATER;
}
