// SPDX-License-Identifier: Apache-2.0
/** Forwards the requests of consumers to one master of a topic. */
import type { DelegatingClient } from "../access/lending.ts";
import { messageOf } from "../base/message_of.ts";
import type { Call, Operation } from "../broker/call.ts";
import type { PopResult } from "../broker/operations.ts";
import { refusal, successful } from "../requests/answer.ts";
import type { Queues } from "../grpc/backend.ts";
import { onBehalfOf } from "../protocol/bodies/quotas.ts";
import type { Fields } from "../protocol/header.ts";
import { popLiteRequest } from "../protocol/headers/lite.ts";
import {
  ackRequest,
  changeInvisibleTimeRequest,
  changeInvisibleTimeResponse,
  popRequest,
  popResponse,
  withExtras,
  withPopExtras,
} from "../protocol/headers/pop.ts";
import { viewForClient } from "../protocol/headers/query.ts";
import { sendBackRequest } from "../protocol/headers/send.ts";
import { requireRecord } from "../protocol/message/records.ts";
import { decodePoppedQueues, encodeReceipt } from "../protocol/pop_receipt.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";
import type { Command } from "../remoting/command.ts";
import type { ClusterMetadata } from "./cluster_metadata.ts";

const TIMEOUT_MS = 5000;
/** Apache 5 answers an empty pop without a long poll with PULL_NOT_FOUND. */
const EMPTY_CODES: readonly number[] = [
  ResponseCode.POLLING_TIMEOUT,
  ResponseCode.POLLING_FULL,
  ResponseCode.PULL_NOT_FOUND,
];

export interface Upstream {
  readonly client: DelegatingClient;
  readonly metadata: Pick<ClusterMetadata, "load" | "topics">;
  /** Pops that brokers still hold. */
  readonly polls: Set<Call<PopResult>>;
}

function emptyPop(code: number = ResponseCode.POLLING_TIMEOUT): PopResult {
  return {
    code,
    records: [],
    popTime: 0,
    invisibleTime: 0,
    reviveQid: 0,
    restNum: 0,
    orderCountInfo: undefined,
  };
}

/** Answers the pops that brokers still hold as empty. */
export function endPolls(polls: Upstream["polls"]): void {
  for (const call of polls) call.answer(emptyPop());
  polls.clear();
}

/** Settles a call with the outcome of `serve`. */
function forwarded<I, R>(serve: (input: I) => Promise<R>): Operation<I, R> {
  return (input, call) =>
    void serve(input).then((result) => call.answer(result), (error) => call.fail(error));
}

export function remoteQueues(
  { client, metadata, polls }: Upstream,
  topic: string,
  brokerName: string,
): Queues {
  async function request(code: number, fields: Fields, timeoutMs = TIMEOUT_MS): Promise<Command> {
    await metadata.load(topic);
    const master = metadata.topics.get(topic)?.masters.find((one) => one.brokerName === brokerName);
    if (master === undefined) throw refused(`the topic ${topic} has no master on that broker`);
    return await client.request(master.address, { code, fields }, timeoutMs).catch((error) => {
      metadata.topics.markStale(topic);
      throw refused(`${brokerName}: ${messageOf(error)}`);
    });
  }

  async function poll(requestCode: number, fields: Fields, waitMs: number): Promise<PopResult> {
    const times = { pollTime: String(Math.floor(waitMs)), bornTime: String(Date.now()) };
    const response = await request(requestCode, { ...fields, ...times }, waitMs + TIMEOUT_MS);
    const { code, body } = response;
    if (EMPTY_CODES.includes(code)) return emptyPop(code);
    if (code !== ResponseCode.SUCCESS) throw refusal(response);
    if (body === null) return emptyPop();
    // The response to a lite pop has no `restNum`.
    const header = popResponse.decode({ restNum: "0", ...response.fields });
    const queues = requestCode === RequestCode.POP_MESSAGE ? decodePoppedQueues(header) : undefined;
    return { ...header, code, records: [body], queues };
  }

  function held<Q extends { pollTime: number }>(
    code: number,
    header: { encode(query: Q): Fields },
  ): Operation<Q, PopResult> {
    return (query, call) => {
      polls.add(call);
      call.release();
      // A call that has left the set was answered when the proxy stopped.
      poll(code, onBehalfOf(call.connection.user, header.encode(query)), query.pollTime).then(
        (result) => polls.delete(call) && call.answer(result),
        (error) => polls.delete(call) && call.fail(error),
      );
    };
  }

  const ack: Queues["ack"] = forwarded(async (message) => {
    const { extraInfo: receipt } = message;
    const extraInfo = typeof receipt === "string" ? receipt : encodeReceipt(receipt);
    successful(
      await request(RequestCode.ACK_MESSAGE, withExtras(ackRequest).encode({ ...message, extraInfo })),
    );
  });
  return {
    brokerName,
    pop: held(RequestCode.POP_MESSAGE, withPopExtras(popRequest)),
    popLite: held(RequestCode.POP_LITE_MESSAGE, withPopExtras(popLiteRequest)),
    ack,
    changeInvisibleTime: forwarded(async (change) => {
      const fields = withExtras(changeInvisibleTimeRequest).encode(change);
      const response = await request(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, fields);
      return changeInvisibleTimeResponse.decode(successful(response).fields);
    }),
    sendBack: forwarded(async (message) => {
      successful(await request(RequestCode.CONSUMER_SEND_MSG_BACK, sendBackRequest.encode(message)));
    }),
    async messageAt(offset) {
      const response = await request(RequestCode.VIEW_MESSAGE_BY_ID, viewForClient(offset));
      if (response.code === ResponseCode.SYSTEM_ERROR) return undefined;
      return requireRecord(successful(response).body!, 0, false);
    },
  };
}
