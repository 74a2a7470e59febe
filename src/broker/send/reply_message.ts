// SPDX-License-Identifier: Apache-2.0
/**
 * SEND_REPLY_MESSAGE (324) and SEND_REPLY_MESSAGE_V2 (325): the reply in request-reply messaging. The broker
 * pushes it (326) over the requester's producer connection, and stores it if `storeReplyMessageEnable` is set.
 * The response reports the result of the push. [RMQ ReplyMessageProcessor]
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { pushReplyRequest } from "../../protocol/headers/reply.ts";
import { decodeSendV1, decodeSendV2, type SendRequest } from "../../protocol/headers/send.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { type Connection, formatAddress, type HostAddress } from "../../remoting/connection.ts";
import { errorResponse } from "../../remoting/dispatch.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { MessageIllegalError, StoreRefusedError } from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import type { Statistics } from "../stats/statistics.ts";
import { requireNoInnerBatch } from "./draft_rules.ts";
import { stampFields, type StampSettings } from "./send_stamp.ts";
import { SendTarget, type TargetSettings, type TargetTopics } from "./send_target.ts";

const logger = getLogger(["rmq", "broker"]);

export interface ReplyOptions {
  store: Pick<MessageStore, "append">;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
  topics: TargetTopics;
  statistics: Pick<Statistics, "onStored">;
  /** The connection of a producer, by its client's id. */
  connectionOf: (clientId: string) => Connection | undefined;
  /** Whether access control lets a client store messages in a topic. */
  mayProduce?: (producer: Connection, topic: string) => boolean;
  /** Counts a reply against quotas. @throws to reject it */
  count?: (request: Request, topic: string) => void;
  clock: Clock;
  storeHost: HostAddress;
  settings: () => TargetSettings & StampSettings & { readonly storeReplies: boolean };
}

/** How long the requester may take to acknowledge the reply. [RMQ Broker2Client.callClient] */
const PUSH_TIMEOUT_MS = 10_000;
const NO_BODY = new Uint8Array(0);

export function replyHandlers(options: ReplyOptions): [number, Handler][] {
  const replies = new Replies(options);
  return [
    [RequestCode.SEND_REPLY_MESSAGE, (request) => replies.handle(request, decodeSendV1(request.fields))],
    [RequestCode.SEND_REPLY_MESSAGE_V2, (request) => replies.handle(request, decodeSendV2(request.fields))],
  ];
}

class Replies {
  #options: ReplyOptions;
  #target: SendTarget;

  constructor(options: ReplyOptions) {
    this.#options = options;
    this.#target = new SendTarget(options);
  }

  async handle(request: Request, send: SendRequest): Promise<Response> {
    const { storeReplies } = this.#options.settings();
    const fields = stampFields(this.#options.settings());
    try {
      requireNoInnerBatch(send.sysFlag, parseProperties(send.properties));
      const { queueId } = this.#target.of(send);
      this.#options.count?.(request, send.topic);
      // Push and store concurrently, so that their latencies do not add up.
      const pushed = this.#push(request, send);
      const stores = storeReplies && this.#options.mayProduce?.(request.connection, send.topic) !== false;
      const stored = stores ? this.#store(request, send, queueId) : undefined;
      const [problem, place] = await Promise.all([pushed, stored]);
      if (problem === undefined || place !== undefined) {
        fields.msgId = place?.msgId ?? "0";
        fields.queueId = String(queueId);
        fields.queueOffset = place?.queueOffset ?? "0";
      }
      if (problem === undefined) return { code: ResponseCode.SUCCESS, fields };
      logger.warn("{peer}: {problem}", { peer: formatAddress(request.connection.remote), problem });
      return { code: ResponseCode.SYSTEM_ERROR, remark: problem, fields };
    } catch (error) {
      return { fields, ...errorResponse(error, request) };
    }
  }

  /** Resolves with an error remark, or undefined on success. */
  async #push(request: Request, send: SendRequest): Promise<string | undefined> {
    const properties = parseProperties(send.properties);
    const clientId = properties.get(Property.REPLY_TO_CLIENT);
    if (clientId === undefined) return `reply message properties[${Property.REPLY_TO_CLIENT}] is null`;
    const connection = this.#options.connectionOf(clientId);
    if (connection === undefined) return `push reply message fail, channel of <${clientId}> not found.`;
    const nowMs = this.#options.clock.nowMs();
    properties.set(Property.PUSH_REPLY_TIME, String(nowMs));
    const fields = pushReplyRequest.encode({
      ...send,
      properties: encodeProperties(properties),
      bornHost: formatAddress(request.connection.remote),
      storeHost: formatAddress(this.#options.storeHost),
      storeTimestamp: nowMs,
    });
    const push = { code: RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT, fields, body: request.body ?? NO_BODY };
    try {
      const { code, remark } = await connection.request(push, PUSH_TIMEOUT_MS);
      return code === ResponseCode.SUCCESS ? undefined : `push reply message to ${clientId} fail: ${remark}`;
    } catch (error) {
      return `push reply message to ${clientId} fail: ${(error as Error).message}`;
    }
  }

  /** Resolves with undefined if the store rejects the reply, which does not fail the request. */
  async #store(
    request: Request,
    send: SendRequest,
    queueId: number,
  ): Promise<{ msgId: string; queueOffset: string } | undefined> {
    const { store, storeHost, durability, statistics } = this.#options;
    try {
      const appended = store.append({
        topic: send.topic,
        queueId,
        flag: send.flag,
        sysFlag: send.sysFlag & ~(TRANSACTION_MASK | SysFlag.MULTI_TAGS),
        bornTimestampMs: send.bornTimestamp,
        bornHost: request.connection.remote,
        storeHost,
        reconsumeTimes: send.reconsumeTimes,
        preparedTransactionOffset: 0,
        body: request.body ?? NO_BODY,
        properties: send.properties,
        propertyMap: parseProperties(send.properties),
      });
      const outcome = await new Promise<Outcome>((resolve) =>
        durability.when(appended.endOffset, true, resolve)
      );
      if (outcome instanceof Error) throw outcome;
      statistics.onStored(send.topic, 1, appended.endOffset - appended.physicalOffset);
      return {
        msgId: offsetMessageId(storeHost, appended.physicalOffset),
        queueOffset: String(appended.queueOffset),
      };
    } catch (error) {
      const isRefused = error instanceof StoreRefusedError || error instanceof MessageIllegalError ||
        error instanceof ResponseError;
      if (!isRefused) throw error;
      logger.warn("cannot store a reply message: {error}", { error });
      return undefined;
    }
  }
}
