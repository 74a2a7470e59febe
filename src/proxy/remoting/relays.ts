// SPDX-License-Identifier: Apache-2.0
/**
 * The requests that the port serves, and how each finds its broker. Routes give every broker the proxy's address,
 * so a request must name its broker, or be one that any broker can answer. [RMQ RemotingProtocolServer]
 */
import { Buffer } from "node:buffer";
import { decodeBatchAckRequest } from "../../protocol/bodies/batch_ack.ts";
import { decodeCheckClientRequest } from "../../protocol/bodies/heartbeat.ts";
import { decodeLockBatch } from "../../protocol/bodies/lock_batch.ts";
import { decodeAssignmentRequest } from "../../protocol/bodies/query_assignment.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import type { Request } from "../../remoting/request.ts";
import { noBroker, type RelayedRequest } from "./link.ts";
import type { Session, SessionOptions } from "./session.ts";
import { unchanged } from "./unchanged.ts";

/** Clients ask for 15 to 30 s. */
const MAX_HOLD_MS = 3_600_000;

/** Serves one request code. Rejects with a ResponseError. @param onHeld see `RelayedRequest` */
export type Relay = (session: Session, request: Request, onHeld: () => void) => Promise<Response>;

/** What a request says about its broker, and how that treats it. */
interface Addressing extends Pick<RelayedRequest, "isSend" | "isLock" | "holdMs"> {
  readonly brokerName: string | undefined;
  readonly topic?: string | undefined;
}

type Addressed = (request: Request) => Addressing;

const byName: Addressed = ({ fields }) => ({ brokerName: fields?.bname, topic: fields?.topic });
const send: Addressed = (request) => ({ ...byName(request), isSend: true });
const sendV2: Addressed = ({ fields }) => ({
  brokerName: fields?.n ?? fields?.bname,
  topic: fields?.b,
  isSend: true,
});
const poll = (field: string): Addressed => (request) => {
  // It would wait in the buffers that the sends of all clients need.
  if (request.body !== null) {
    throw new ResponseError(ResponseCode.INVALID_PARAMETER, "a poll can't have a body");
  }
  return {
    ...byName(request),
    holdMs: Math.min(Math.max(0, Number(request.fields?.[field]) || 0), MAX_HOLD_MS),
  };
};
const pull = poll("suspendTimeoutMillis");
const batchAck: Addressed = ({ body }) => {
  const { brokerName, acks } = decodeBatchAckRequest(body ?? Buffer.alloc(0));
  return { brokerName, topic: acks[0]?.topic };
};
const lock: Addressed = ({ body }) => {
  const names = new Set(decodeLockBatch(body).queues.map(({ brokerName }) => brokerName));
  if (names.size > 1) {
    throw new ResponseError(
      ResponseCode.INVALID_PARAMETER,
      "the queues of one request must be on one broker",
    );
  }
  return { brokerName: [...names][0], isLock: true };
};

const ADDRESSED = new Map<number, Addressed>([
  [RequestCode.SEND_MESSAGE, send],
  [RequestCode.SEND_MESSAGE_V2, sendV2],
  [RequestCode.SEND_BATCH_MESSAGE, sendV2],
  [RequestCode.SEND_REPLY_MESSAGE, send],
  [RequestCode.SEND_REPLY_MESSAGE_V2, sendV2],
  [RequestCode.END_TRANSACTION, send],
  [RequestCode.RECALL_MESSAGE, send],
  [
    RequestCode.CONSUMER_SEND_MSG_BACK,
    ({ fields }) => ({ brokerName: fields?.bname, topic: fields?.originTopic }),
  ],
  [RequestCode.PULL_MESSAGE, pull],
  [RequestCode.LITE_PULL_MESSAGE, pull],
  [RequestCode.POP_MESSAGE, poll("pollTime")],
  [RequestCode.NOTIFICATION, poll("pollTime")],
  [RequestCode.PEEK_MESSAGE, byName],
  [RequestCode.ACK_MESSAGE, byName],
  [RequestCode.BATCH_ACK_MESSAGE, batchAck],
  [RequestCode.CHANGE_MESSAGE_INVISIBLETIME, byName],
  [RequestCode.QUERY_CONSUMER_OFFSET, byName],
  [RequestCode.UPDATE_CONSUMER_OFFSET, byName],
  [RequestCode.GET_MIN_OFFSET, byName],
  [RequestCode.GET_MAX_OFFSET, byName],
  [RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, byName],
  [RequestCode.GET_EARLIEST_MSG_STORETIME, byName],
  [RequestCode.LOCK_BATCH_MQ, lock],
  [RequestCode.UNLOCK_BATCH_MQ, lock],
  [RequestCode.VIEW_MESSAGE_BY_ID, byName],
]);

export function relays({ directory, rights }: SessionOptions): Map<number, Relay> {
  const toOne = (addressed: Addressed): Relay => async (session, request, onHeld) => {
    const { brokerName: given, topic, ...treatment } = addressed(request);
    const brokerName = given || await session.unnamedBrokers.of(topic);
    const checking = rights?.checkMessage(request, brokerName);
    if (checking !== undefined) await checking;
    const { isOneway } = request;
    return await session.ask(brokerName, { ...treatment, request: unchanged(request), isOneway, onHeld });
  };
  const ofGroup = (field: string): Relay => async (session, request) =>
    await askAny(session, request, await session.membership.homesOf(request.fields?.[field] ?? ""));
  const ofTopic = (topicOf: (request: Request) => string | undefined): Relay => async (session, request) =>
    await askAny(session, request, await directory.candidatesFor(topicOf(request)));
  const query: Relay = async (session, request) => {
    const fields = request.fields ?? {};
    const names = fields.bname ? [fields.bname] : await directory.candidatesFor(fields.topic);
    if (names.length === 0) throw noBroker();
    return await session.ask(names[session.queryTurns.next(fields, names.length)], {
      request: unchanged(request),
    });
  };
  return new Map<number, Relay>([
    ...[...ADDRESSED].map(([code, addressed]) => [code, toOne(addressed)] as const),
    [RequestCode.HEART_BEAT, (session, request) => session.membership.heartbeat(request)],
    [RequestCode.UNREGISTER_CLIENT, (session, request) => session.membership.unregister(request)],
    [RequestCode.GET_CONSUMER_LIST_BY_GROUP, ofGroup("consumerGroup")],
    [RequestCode.GET_CONSUMER_CONNECTION_LIST, ofGroup("consumerGroup")],
    [RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, ofGroup("group")],
    [RequestCode.QUERY_ASSIGNMENT, ofTopic(({ body }) => decodeAssignmentRequest(body).topic)],
    [
      RequestCode.CHECK_CLIENT_CONFIG,
      ofTopic(({ body }) => decodeCheckClientRequest(body, 0).subscription?.topic),
    ],
    [RequestCode.QUERY_MESSAGE, query],
  ]);
}

/**
 * The first success, or else the first refusal. The longest connected broker comes first: one that has just started
 * may not know every member of a group yet.
 */
async function askAny(session: Session, request: Request, names: readonly string[]): Promise<Response> {
  const linked = session.linkedNames.filter((name) => names.includes(name));
  let refusal: Response | undefined;
  let failure: unknown;
  for (const name of new Set([...linked, ...names])) {
    try {
      const response = await session.ask(name, { request: unchanged(request) });
      if (response.code === ResponseCode.SUCCESS || response.code === ResponseCode.NO_PERMISSION) {
        return response;
      }
      refusal ??= response;
    } catch (error) {
      failure ??= error;
    }
  }
  if (refusal === undefined) throw failure ?? noBroker();
  return refusal;
}
