// SPDX-License-Identifier: Apache-2.0
/** The requests, only in rmq, that the AMQP worker of any broker sends to a master. */
import { Buffer } from "node:buffer";
import type { Steps } from "../../base/loop/steps.ts";
import {
  decodeInSteps,
  decodeJmsCommit,
  encodeIndexes,
  type JmsSend,
  sendRequestOf,
} from "../../protocol/bodies/jms_commit.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { measureRecord } from "../../protocol/message/record.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { type Handler, LATER, type Request } from "../../remoting/request.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Outcome } from "../durability/durability.ts";
import { asResponseError, sendAnswer } from "../durability/put_outcome.ts";
import type { Timers } from "../schedule/timers.ts";
import { illegal } from "../send/draft_rules.ts";
import { type CheckedSend, SendCheck, type SendSettings } from "../send/send_check.ts";
import type { SendOptions } from "../send/send_message.ts";
import { type JmsCommits, MESSAGES_PER_STEP } from "./commits.ts";
import { ConsumedMessages } from "./consumed.ts";
import { spanOf } from "./receipts.ts";

export interface JmsParts extends
  Pick<
    SendOptions,
    "durability" | "topics" | "groups" | "statistics" | "clock" | "storeHost"
  > {
  store: MessageStore;
  timers: Pick<Timers, "draftFor">;
  jmsCommits: JmsCommits;
  requireMembers: (() => void) | undefined;
  isActing: () => boolean;
  settings: () => SendSettings & {
    readonly clusterName: string;
    readonly brokerRole: string;
    readonly delayLevelsMs: readonly number[];
  };
}

const MAX_TOPIC_BYTES = 127;

export function jmsHandlers(parts: JmsParts): [number, Handler][] {
  // The worker answers "not supported" with plain acknowledgements, which an acting master forwards.
  const onSlave = (): Response => ({
    code: parts.isActing() ? ResponseCode.REQUEST_CODE_NOT_SUPPORTED : ResponseCode.SERVICE_NOT_AVAILABLE,
    remark: "this broker is a slave: only its master commits JMS transactions",
  });
  const { brokerRole, clusterName, delayLevelsMs } = parts.settings();
  const isSlave = brokerRole === "SLAVE";
  const check = new SendCheck({
    store: parts.store,
    topics: parts.topics,
    groups: parts.groups,
    statistics: parts.statistics,
    clock: parts.clock,
    storeHost: parts.storeHost,
    settings: parts.settings,
    clusterName,
    delayLevelCount: delayLevelsMs.length,
    timed: (draft) => parts.timers.draftFor(draft),
    // Locks matter only for retry topics, which JMS clients can't send to.
    hasLocks: () => false,
  });
  return [
    [RequestCode.COMMIT_JMS_TRANSACTION, isSlave ? onSlave : (request) => commit(parts, check, request)],
    [RequestCode.FIND_JMS_CONSUMED, isSlave ? onSlave : (request) => findConsumed(parts, request)],
  ];
}

/**
 * FLUSH_DISK_TIMEOUT means that the outcome is unknown, and every other error that nothing has happened. The
 * body of an error lists the receipts that are the cause.
 */
function commit(parts: JmsParts, check: SendCheck, request: Request): Promise<Response> {
  return new Promise((resolve, reject) => {
    parts.jmsCommits.inOrder((function* () {
      try {
        yield* commitSteps(parts, check, request, resolve);
      } catch (error) {
        reject(asResponseError(error));
      }
    })());
  });
}

function* commitSteps(
  { jmsCommits, store, statistics, requireMembers }: JmsParts,
  check: SendCheck,
  request: Request,
  respond: (response: Response) => void,
): Steps {
  const { sends, receipts } = yield* decodeInSteps(request.body);
  const [earlier, own] = [jmsCommits.consumed(), new ConsumedMessages()];
  const stale: number[] = [];
  for (const [index, receipt] of receipts.entries()) {
    if (endsStep(index)) yield* jmsCommits.pause(earlier);
    const span = spanOf(store, receipt);
    if (span === undefined || earlier.has(span) || own.has(span)) stale.push(index);
    else own.add(span);
  }
  if (stale.length > 0) {
    const remark =
      "a received message was delivered twice and is already consumed, or was lost in a failover";
    return respond({ code: ResponseCode.MESSAGE_ILLEGAL, remark, body: encodeIndexes(stale) });
  }
  const checked: CheckedSend[] = [];
  for (const [index, send] of sends.entries()) {
    if (endsStep(index)) yield* jmsCommits.pause(earlier);
    checked.push(checkedSend(check, send, request));
  }
  requireMembers?.();
  yield* jmsCommits.commit(
    checked.map(({ draft }) => draft),
    own.toRows(),
    (outcome) => respond(answerOf(outcome)),
  );
  for (const [index, { countedTopic, draft, kind }] of checked.entries()) {
    if (endsStep(index)) yield;
    statistics.onStored(countedTopic, 1, measureRecord(draft).totalBytes, kind);
  }
}

function endsStep(index: number): boolean {
  return index > 0 && index % MESSAGES_PER_STEP === 0;
}

/** Responds once the commits that have consumed the messages are durable, since the worker then drops them. */
function findConsumed(
  { jmsCommits, store, durability }: JmsParts,
  request: Request,
): Response | typeof LATER {
  const consumed = jmsCommits.consumed();
  const found = decodeJmsCommit(request.body).receipts.flatMap((receipt, index) => {
    const span = consumed.hasGroup(receipt.group) ? spanOf(store, receipt) : undefined;
    return span !== undefined && consumed.has(span) ? [index] : [];
  });
  if (found.length === 0) return { code: ResponseCode.SUCCESS };
  durability.when(store.maxPhysicalOffset, true, (outcome) => {
    request.respond({ ...answerOf(outcome), ...outcome === "STORED" && { body: encodeIndexes(found) } });
  });
  return LATER;
}

function answerOf(outcome: Outcome): Response {
  const answer = sendAnswer(outcome, { code: ResponseCode.SUCCESS });
  return outcome === "STORED" ? answer : { ...answer, code: ResponseCode.FLUSH_DISK_TIMEOUT };
}

/** Applies all rules of a send, and those of a commit. @throws ResponseError */
function checkedSend(check: SendCheck, send: JmsSend, { connection, command }: Request): CheckedSend {
  const checked = check.one(sendRequestOf(send), send.body, connection.remote, command.version);
  const { draft, kind } = checked;
  if (kind === "transaction" || draft.propertyMap.has(Property.INNER_MULTI_DISPATCH)) {
    throw illegal("a JMS transaction can't send half messages, or to light queues");
  }
  if (Buffer.byteLength(draft.topic) > MAX_TOPIC_BYTES) throw illegal("its topic's name is too long");
  // A large commit would otherwise keep a map, and a string for each property, for every message.
  draft.propertyMap = new PropertyText(draft.properties);
  return checked;
}
