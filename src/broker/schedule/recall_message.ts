// SPDX-License-Identifier: Apache-2.0
/**
 * RECALL_MESSAGE (370): a producer cancels a timed message. The broker stores a tombstone for the same delivery
 * time; success only means that the tombstone is stored. [RMQ RecallMessageProcessor]
 */
import type { Clock } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { recallMessageRequest, recallMessageResponse } from "../../protocol/headers/recall.ts";
import { Property } from "../../protocol/message/properties.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { ownDraft } from "../../store/record_draft.ts";
import type { Appended, MessageDraft, StoredHost } from "../../store/types.ts";
import { type Call, handlerOf, type Operation, operationOf } from "../call.ts";
import type { Outcome } from "../durability/durability.ts";
import type { Topics } from "../topics/topics.ts";
import { decodeRecallHandle, type RecallHandle } from "./recall_handle.ts";
import { timerDraft } from "./timer_request.ts";

export interface RecallOptions {
  store: Pick<MessageStore, "append">;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
  topics: Pick<Topics, "get">;
  clock: Clock;
  storeHost: StoredHost;
  brokerName: string;
  /** @throws ResponseError if the draft's delivery time is not allowed */
  timed: (draft: MessageDraft) => void;
  onRecalled?: (tombstone: MessageDraft, appended: Appended) => void;
  settings: () =>
    & Pick<
      BrokerSettings,
      | "recallEnabled"
      | "recallWhenNotWritable"
      | "recallKeyNamesTopic"
      | "acceptSendsFromMs"
      | "brokerPermission"
      | "timerMaxDelayMs"
    >
    & Partial<Pick<BrokerSettings, "controllerMode">>;
}

const TAG = "_RECALL_TAG_";
const BODY = new TextEncoder().encode("0");

export type RecallRequest = HeaderOf<typeof recallMessageRequest>;
export type RecallResult = HeaderOf<typeof recallMessageResponse>;

export function recallOperation(options: RecallOptions): Operation<RecallRequest, RecallResult> {
  return operationOf(options, recall);
}

export function recallHandlers(
  operation: Operation<RecallRequest, RecallResult>,
  settings: () => Pick<BrokerSettings, "regionId">,
): [number, Handler][] {
  const encode = (result: RecallResult) => ({
    code: ResponseCode.SUCCESS,
    fields: { ...recallMessageResponse.encode(result), MSG_REGION: settings().regionId },
  });
  return [[RequestCode.RECALL_MESSAGE, handlerOf(recallMessageRequest, operation, encode)]];
}

function recall(options: RecallOptions, message: RecallRequest, call: Call<RecallResult>): void {
  const handle = checkedHandle(options, message.topic, message.recallHandle);
  let appended: Appended;
  try {
    const draft = recallDraft(options, call.connection.remote, handle, message.producerGroup ?? "");
    options.timed(draft);
    // Use the message's exact delivery time, so that both share a slot even if timerPrecisionMs changes.
    const tombstone = timerDraft(draft, handle.timeMs - 1);
    appended = options.store.append(tombstone);
    options.onRecalled?.(tombstone, appended);
  } catch (error) {
    throw failed(error);
  }
  options.durability.when(appended.endOffset, true, (outcome) => {
    if (outcome instanceof Error) call.fail(failed(outcome));
    else if (outcome === "SLAVE_TIMEOUT" && options.settings().controllerMode) {
      // A failover may remove the tombstone, and the message would be delivered after all.
      call.fail(
        new ResponseError(ResponseCode.FLUSH_SLAVE_TIMEOUT, "recall failed, no slave confirmed it in time"),
      );
    } else call.answer({ msgId: handle.uniqueKey });
  });
}

/** @throws ResponseError with Apache's remarks */
function checkedHandle(options: RecallOptions, topic: string, text: string): RecallHandle {
  const { clock, settings, topics, brokerName } = options;
  const { recallEnabled, acceptSendsFromMs, brokerPermission, recallWhenNotWritable, timerMaxDelayMs } =
    settings();
  if (!recallEnabled) refuse(ResponseCode.NO_PERMISSION, "operation is forbidden");
  const isServing = clock.nowMs() >= acceptSendsFromMs &&
    (isWritable(brokerPermission) || recallWhenNotWritable);
  if (!isServing) refuse(ResponseCode.SERVICE_NOT_AVAILABLE, "broker service not available");
  if (topics.get(topic) === undefined) refuse(ResponseCode.TOPIC_NOT_EXIST, `the topic[${topic}] not exist`);
  const handle = decodeRecallHandle(text);
  if (handle === undefined) {
    throw new ResponseError(ResponseCode.ILLEGAL_OPERATION, "recall handle is invalid");
  }
  if (handle.topic !== topic) refuse(ResponseCode.ILLEGAL_OPERATION, "topic not match");
  if (handle.brokerName !== brokerName) {
    refuse(ResponseCode.ILLEGAL_OPERATION, "broker service not available");
  }
  const leftMs = handle.timeMs - clock.nowMs();
  if (!(leftMs > 0 && leftMs < timerMaxDelayMs)) refuse(ResponseCode.ILLEGAL_OPERATION, "timestamp invalid");
  return handle;
}

function recallDraft(
  { clock, storeHost, settings }: RecallOptions,
  bornHost: StoredHost,
  { topic, timeMs, uniqueKey }: RecallHandle,
  producerGroup: string,
): MessageDraft {
  const nowMs = clock.nowMs();
  const propertyMap = new Map([
    [Property.TAGS, TAG],
    [Property.TIMER_DEL_UNIQKEY, settings().recallKeyNamesTopic ? `${topic}+${uniqueKey}` : uniqueKey],
    [Property.UNIQ_KEY, uniqueKey],
    [Property.TIMER_DELIVER_MS, String(timeMs)],
    [Property.BORN_TIMESTAMP, String(nowMs)],
    [Property.PRODUCER_GROUP, producerGroup],
  ]);
  return {
    ...ownDraft({ topic, queueId: 0, body: BODY, propertyMap }, storeHost, nowMs),
    bornHost,
  };
}

function refuse(code: ResponseCode, why: string): never {
  throw new ResponseError(code, `recall failed, ${why}`);
}

/** Apache reports every failure to store the tombstone with this remark. */
function failed(cause: unknown): ResponseError {
  return new ResponseError(ResponseCode.SYSTEM_ERROR, "recall failed, execute error", { cause });
}
