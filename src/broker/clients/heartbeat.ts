// SPDX-License-Identifier: Apache-2.0
/** HEART_BEAT, UNREGISTER_CLIENT, CHECK_CLIENT_CONFIG: client registration. [RMQ ClientManageProcessor] */
import type { Clock } from "../../base/loop/clock.ts";
import { allSteps, type Steps } from "../../base/loop/steps.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import {
  type ConsumerData,
  decodeCheckClientRequest,
  decodeHeartbeat,
  type Heartbeat,
} from "../../protocol/bodies/heartbeat.ts";
import { Perm, TopicSysFlag } from "../../protocol/bodies/topic_config.ts";
import { MAY_RECONNECT_FIELD } from "../../protocol/deploy_guard.ts";
import { heartbeatResponse, unregisterClientRequest } from "../../protocol/headers/client.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { NAMESPACE_FIELD, namespaceRefusal } from "../../protocol/namespace.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { errorResponse } from "../../remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../../remoting/request.ts";
import type { ConsumerFilters } from "../filter/consumer_filters.ts";
import { requireServedExpression, Subscription } from "../filter/subscription.ts";
import type { Groups } from "../groups/groups.ts";
import type { Topics } from "../topics/topics.ts";
import type { ClientIdentity, Clients } from "./clients.ts";

export interface HeartbeatOptions {
  readonly clock: Clock;
  readonly clients: Clients;
  readonly groups: Pick<Groups, "find" | "get">;
  readonly topics: Pick<Topics, "get" | "createForSendBack" | "isOrderTopic">;
  readonly filters: Pick<ConsumerFilters, "register">;
  readonly settings: () => HeartbeatSettings;
}

export type HeartbeatSettings =
  & Pick<BrokerSettings, "rejectPullConsumers" | "propertyFilter">
  & Partial<Pick<BrokerSettings, "registersProducers" | "rejectTransactions">>;

/** Bounds on the memory that one heartbeat can claim, far above what any client sends. */
const MAX_GROUPS = 4096;
export const MAX_SUBSCRIPTIONS_PER_GROUP = 4096;
const MAX_TAGS = 4096;
const MAX_NAME_LENGTH = 255;
const MAX_CLIENT_ID_LENGTH = 1024;
const MAX_EXPRESSION_LENGTH = 64 * 1024;

/** Up to this size, a heartbeat is served at once. */
const SMALL_HEARTBEAT_BYTES = 64 * 1024;
/** Groups and subscriptions. */
const ENTRIES_PER_STEP = 256;

const OK: Response = { code: ResponseCode.SUCCESS };

export function heartbeatHandlers(
  options: HeartbeatOptions,
  register = (client: ClientIdentity, heartbeat: Heartbeat) => registerClient(options, client, heartbeat),
): [number, Handler][] {
  return [
    [RequestCode.HEART_BEAT, (request) => {
      const steps = serveHeartbeat(options.clock, request, register);
      if ((request.body?.length ?? 0) <= SMALL_HEARTBEAT_BYTES) return allSteps(steps);
      options.clients.largeHeartbeats.add(answerInSteps(request, steps));
      return LATER;
    }],
    [RequestCode.UNREGISTER_CLIENT, (request) => handleUnregister(options, request)],
    [RequestCode.CHECK_CLIENT_CONFIG, (request) => handleCheckClient(options, request)],
  ];
}

function* serveHeartbeat(
  clock: Clock,
  { body, fields: given, connection, command: { language, version } }: Request,
  register: (client: ClientIdentity, heartbeat: Heartbeat) => boolean,
): Steps<Response> {
  const heartbeat = decodeHeartbeat(body, clock.nowMs());
  checkHeartbeatSize(heartbeat);
  const { clientId } = heartbeat;
  const client = {
    connection,
    clientId,
    language: LANGUAGES[language] ?? "OTHER",
    version,
    namespace: given?.[NAMESPACE_FIELD],
  };
  let wantsSubscriptions = false;
  for (const part of partsOf(heartbeat)) {
    yield;
    // Access control closes a connection whose rights have gone meanwhile.
    if (connection.closed) break;
    if (register(client, part)) wantsSubscriptions = true;
  }
  const fields = heartbeatResponse.encode({
    IS_SUPPORT_HEART_BEAT_V2: "true",
    IS_SUB_CHANGE: String(wantsSubscriptions),
  });
  return { code: ResponseCode.SUCCESS, fields };
}

/** Splits a heartbeat into one or more parts. */
function* partsOf(heartbeat: Heartbeat): Generator<Heartbeat> {
  let consumers: ConsumerData[] = [];
  let entryCount = 0;
  for (const data of heartbeat.consumers) {
    consumers.push(data);
    entryCount += 1 + data.subscriptionDataSet.length;
    if (entryCount < ENTRIES_PER_STEP) continue;
    yield { ...heartbeat, consumers, producerGroups: [] };
    [consumers, entryCount] = [[], 0];
  }
  let at = 0;
  do {
    yield {
      ...heartbeat,
      consumers,
      producerGroups: heartbeat.producerGroups.slice(at, at + ENTRIES_PER_STEP),
    };
    consumers = [];
    at += ENTRIES_PER_STEP;
  } while (at < heartbeat.producerGroups.length);
}

/** The connection's later requests wait, because they may rely on the heartbeat or undo it. */
function answerInSteps(request: Request, steps: Steps<Response>): Steps {
  const resume = request.connection.pause?.();
  return (function* () {
    try {
      // Access control has just parsed the body too.
      yield;
      request.respond(yield* steps);
    } catch (error) {
      request.respond(errorResponse(error, request));
    }
    resume?.();
  })();
}

/**
 * Registers the client in its groups.
 * @returns whether its next heartbeat must include the subscriptions
 * @throws ResponseError if one is of another namespace; the client is registered in the rest
 */
export function registerClient(
  options: HeartbeatOptions,
  client: ClientIdentity,
  heartbeat: Heartbeat,
): boolean {
  checkHeartbeatSize(heartbeat);
  const isVersion2 = heartbeat.fingerprint !== 0;
  let wantsSubscriptions = !isVersion2;
  let refusal: ResponseError | undefined;
  for (const data of heartbeat.consumers) {
    const refused = refusalOf(options, client, data);
    refusal ??= refused;
    // As a member, it would hold queues that it can't read.
    if (refused !== undefined) options.clients.unregisterConsumer(data.groupName, client.connection, true);
    else if (registerConsumer(options, client, data, heartbeat)) wantsSubscriptions = true;
  }
  const { clients } = options;
  const { registersProducers = true, rejectTransactions } = options.settings();
  // Transactions are checked with registered producers. One that is registered already must not expire.
  const isWanted = (group: string) =>
    registersProducers || !rejectTransactions ||
    clients.producers(group)?.some(({ connection }) => connection.id === client.connection.id);
  for (const group of heartbeat.producerGroups) if (isWanted(group)) clients.registerProducer(group, client);
  if (refusal !== undefined) throw refusal;
  return wantsSubscriptions;
}

function refusalOf({ groups, topics }: HeartbeatOptions, { namespace }: ClientIdentity, data: ConsumerData) {
  if (!namespace) return undefined;
  const subscribed = data.subscriptionDataSet.map(({ topic }) => topics.get(topic));
  return namespaceRefusal(namespace, groups.get(data.groupName), ...subscribed);
}

/** Silently skips a group that may not be created, so that the client's other groups still register. */
function registerConsumer(
  options: HeartbeatOptions,
  client: ClientIdentity,
  data: ConsumerData,
  heartbeat: Heartbeat,
): boolean {
  const { clients, groups, topics } = options;
  if (options.settings().rejectPullConsumers && data.consumeType === "CONSUME_ACTIVELY") return false;
  const config = groups.find(data.groupName);
  if (config === undefined) return false;
  const isVersion2 = heartbeat.fingerprint !== 0;
  const keepsSubscriptions = isVersion2 && heartbeat.withoutSubscriptions;
  topics.createForSendBack(retryTopicOf(data.groupName), {
    queueCount: config.retryQueueNums,
    perm: Perm.READ | Perm.WRITE,
    order: keepsSubscriptions
      ? undefined
      : data.subscriptionDataSet.some(({ topic }) => topics.isOrderTopic(topic)),
    topicSysFlag: data.unitMode ? TopicSysFlag.UNIT_SUB : 0,
    soon: true,
  });
  if (!keepsSubscriptions && options.settings().propertyFilter) {
    options.filters.register(data.groupName, data.subscriptionDataSet);
  }
  return clients.registerConsumer(client, {
    data,
    fingerprint: isVersion2 ? heartbeat.fingerprint : undefined,
    keepsSubscriptions,
    notifies: config.notifyConsumerIdsChangedEnable,
  });
}

function handleUnregister({ clients, groups }: HeartbeatOptions, request: Request): Response {
  const { producerGroup, consumerGroup } = unregisterClientRequest.decode(request.fields);
  if (producerGroup) clients.unregisterProducer(producerGroup, request.connection);
  if (consumerGroup) {
    const notifies = groups.get(consumerGroup)?.notifyConsumerIdsChangedEnable ?? true;
    clients.unregisterConsumer(
      consumerGroup,
      request.connection,
      notifies,
      request.fields?.[MAY_RECONNECT_FIELD] !== undefined,
    );
  }
  return OK;
}

/** A consumer with a non-tag expression sends this first, and starts only if it succeeds. */
function handleCheckClient({ clock, settings }: HeartbeatOptions, request: Request): Response {
  const { subscription } = decodeCheckClientRequest(request.body, clock.nowMs());
  if (subscription === undefined) return OK;
  requireServedExpression(subscription.expressionType, settings().propertyFilter);
  limit(subscription.subString.length, MAX_EXPRESSION_LENGTH, "characters in an expression");
  // Throws if the expression does not parse: the only time that the application sees the error.
  void new Subscription(subscription).filter;
  return OK;
}

/** @throws ResponseError INVALID_PARAMETER if the heartbeat exceeds a limit */
export function checkHeartbeatSize(heartbeat: Heartbeat): void {
  const { clientId, producerGroups, consumers } = heartbeat;
  limit(clientId.length, MAX_CLIENT_ID_LENGTH, "characters in the client's id");
  limit(producerGroups.length + consumers.length, MAX_GROUPS, "groups");
  for (const group of producerGroups) {
    limit(group.length, MAX_NAME_LENGTH, "characters in the name of a group");
  }
  for (const { groupName, subscriptionDataSet } of consumers) {
    limit(groupName.length, MAX_NAME_LENGTH, "characters in the name of a group");
    limit(subscriptionDataSet.length, MAX_SUBSCRIPTIONS_PER_GROUP, "subscriptions in a group");
    for (const { topic, subString, tagsSet, codeSet, expressionType } of subscriptionDataSet) {
      limit(topic.length, MAX_NAME_LENGTH, "characters in the name of a topic");
      limit(subString.length, MAX_EXPRESSION_LENGTH, "characters in an expression");
      limit(expressionType.length, MAX_NAME_LENGTH, "characters in the type of an expression");
      limit(Math.max(tagsSet.length, codeSet.length), MAX_TAGS, "tags in a subscription");
    }
  }
}

function limit(count: number, max: number, what: string): void {
  if (count <= max) return;
  throw new ResponseError(
    ResponseCode.INVALID_PARAMETER,
    `the heartbeat has ${count} ${what}; ${max} are allowed`,
  );
}
