// SPDX-License-Identifier: Apache-2.0
/** Finds messages without knowing their topic, also those that still wait, and tells what has become of them. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import {
  type DeliveryState,
  type LocateRequest,
  locateRequest,
  waitingRequest,
  type WaitingState,
  type Whereabouts,
  type WhereaboutsList,
} from "../../protocol/bodies/whereabouts.ts";
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { isInternalTopic } from "../../protocol/topic_rules.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { isWanted } from "../../requests/subscription.ts";
import { tryJson } from "../../requests/ask.ts";
import type { Broker, BrokerChoice, Cluster } from "../cluster.ts";
import {
  brokersWith,
  type Found,
  MAX_FOUND,
  messageByOffsetId,
  type SearchLimits,
} from "./message_search.ts";
import { jmsHolders } from "../groups/jms_holders.ts";
import { onlineGroup } from "../../requests/groups.ts";
import { ALL_TIME, findMessages, viewMessage } from "../../requests/messages.ts";
import { byName } from "../names.ts";
import { consumeStats } from "../../requests/offsets.ts";
import { groupsOfTopic, topicConfigs } from "../../requests/topics.ts";

/** After its start, a broker reads all waiting messages once. That may take it several requests. */
const MAX_SEARCHES = 3;

export interface Located {
  readonly broker: string;
  /** The record that `whereabouts.named` or else `whereabouts.place` points to. */
  readonly message: ReceivedMessage;
  readonly whereabouts: Whereabouts;
}

export interface LocatedList {
  readonly messages: readonly Located[];
  /** There may be more. */
  readonly isCut: boolean;
}

export interface LocateQuery extends SearchLimits {
  /** A key, a message id or an offset message id. */
  readonly key: string;
  readonly topic?: string | undefined;
}

/** Oldest first. Apache brokers find only what is in a topic, and tell only which groups are past it. */
export async function locateMessages(
  cluster: Cluster,
  query: LocateQuery,
  choice: BrokerChoice,
): Promise<LocatedList> {
  const { key, topic, maxCount = MAX_FOUND, fromMs = ALL_TIME.fromMs, toMs = ALL_TIME.toMs } = query;
  const direct = await messageByOffsetId(cluster, key, topic, choice);
  if (direct !== undefined) return { messages: [await locatedOf(cluster, direct, choice)], isCut: false };
  const brokers = topic === undefined
    ? await cluster.readers(choice)
    : await brokersWith(cluster, topic, choice);
  const request = { key, topic, maxCount, fromMs, toMs, physicalOffset: undefined };
  const answers = await cluster.each(brokers, async (broker) => {
    const list = await askWhereabouts(broker, request);
    return list === undefined ? await searchTopics(broker, request) : await withMessages(broker, list);
  });
  const responsive = answers.map(([broker]) => broker);
  const messages = await inParallel(
    merged(answers.flatMap(([, { messages }]) => messages)),
    (located) => withJmsHolders(responsive, located),
  );
  return {
    messages: messages.sort((a, b) => a.message.storeTimestampMs - b.message.storeTimestampMs),
    isCut: answers.some(([, { isCut }]) => isCut),
  };
}

/** The messages with this id, if there are any. Others may have it as their key, as traces and replies do. */
export function preferringId(messages: readonly Located[], id: string): readonly Located[] {
  const own = messages.filter(({ message }) => message.messageId === id);
  return own.length > 0 ? own : messages;
}

/** Whether all selected brokers can search their topics themselves. */
export async function canLocate(cluster: Cluster, choice: BrokerChoice = {}): Promise<boolean> {
  const request = { key: undefined, topic: undefined, physicalOffset: -1, maxCount: 1, ...ALL_TIME };
  const answers = await cluster.each(
    await cluster.readers(choice),
    (broker) => askWhereabouts(broker, request),
  );
  return answers.every(([, list]) => list !== undefined);
}

/** What has become of the message that a record belongs to, as far as its own broker knows. */
export async function locatedOf(
  cluster: Cluster,
  [name, message]: Found,
  choice: BrokerChoice = {},
): Promise<Located> {
  const broker = (await cluster.readers(choice)).find((one) => one.name === name) ??
    (await cluster.brokers(choice)).find((one) => one.name === name)!;
  const { physicalOffset } = message;
  const request = { key: undefined, topic: undefined, physicalOffset, maxCount: 1, ...ALL_TIME };
  const whereabouts = (await askWhereabouts(broker, request))?.messages[0] ??
    await byOffsets(broker, message);
  return await withJmsHolders(await cluster.readers(choice), { broker: name, message, whereabouts });
}

async function withJmsHolders(brokers: readonly Broker[], located: Located): Promise<Located> {
  const { whereabouts } = located;
  const groups = await inParallel(whereabouts.groups, async (outcome) => {
    if (outcome.state !== "held") return outcome;
    const { topic, queueId, queueOffset: offset } = outcome.place ?? whereabouts.place;
    const place = { broker: outcome.broker ?? located.broker, topic, queueId, offset };
    const [client] = await jmsHolders(brokers, outcome.group, [place]);
    return client === undefined ? outcome : { ...outcome, client };
  });
  return { ...located, whereabouts: { ...whereabouts, groups } };
}

/** Scheduled messages come soonest first. @throws Error on Apache brokers */
export async function waitingMessages(
  cluster: Cluster,
  query: { topic: string; state: WaitingState; maxCount: number },
  choice: BrokerChoice,
): Promise<LocatedList> {
  const answers = await cluster.each(await brokersWith(cluster, query.topic, choice), async (broker) => {
    const fields = waitingRequest.encode(query);
    const search = () => tryJson<WhereaboutsList>(broker, RequestCode.LIST_WAITING_MESSAGES, fields);
    let list = await search().catch((error) => {
      // 0.3.0 knows the request, but not every state.
      if (error instanceof ResponseError && error.message.includes("the state must be")) return undefined;
      throw error;
    });
    for (let count = 1; list?.isUnfinished && count < MAX_SEARCHES; count++) list = await search();
    if (list === undefined) {
      throw new Error(`Apache and older versions of rmq can't list ${query.state} messages`);
    }
    if (list.isUnfinished) {
      const error =
        `its search ran out of time, so earlier ${query.state} messages may be missing; try again`;
      cluster.fail({ peer: broker.name, address: broker.address, error });
    }
    return await withMessages(broker, list);
  });
  const timeOf = ({ whereabouts, message }: Located) => whereabouts.dueMs ?? message.bornTimestampMs;
  const messages = answers.flatMap(([, { messages }]) => messages).sort((a, b) => timeOf(a) - timeOf(b));
  return {
    messages: messages.slice(0, query.maxCount),
    isCut: messages.length > query.maxCount || answers.some(([, { isCut }]) => isCut),
  };
}

function askWhereabouts(broker: Broker, request: LocateRequest): Promise<WhereaboutsList | undefined> {
  return tryJson<WhereaboutsList>(broker, RequestCode.LOCATE_MESSAGES, locateRequest.encode(request));
}

async function withMessages(broker: Broker, { messages, isCut }: WhereaboutsList): Promise<LocatedList> {
  const located = await inParallel(messages, async (whereabouts) => {
    const { topic, physicalOffset } = whereabouts.named ?? whereabouts.place;
    const message = await viewMessage(broker, topic, physicalOffset);
    return message === undefined ? [] : [{ broker: broker.name, message, whereabouts }];
  });
  return { messages: located.flat(), isCut };
}

/** A consumer that pulls may have sent its retry or dead letter to another broker than the original's. */
function merged(all: readonly Located[]): Located[] {
  const isCopyOf = ({ whereabouts: copy }: Located, { whereabouts: original }: Located) =>
    copy.state === "copy" && copy.groups.length > 0 && copy.named === undefined &&
    original.state === "stored" &&
    copy.messageId !== undefined && copy.messageId === original.messageId;
  return all.filter((one) => !all.some((other) => isCopyOf(one, other))).map((one) => {
    const outcomes = new Map(one.whereabouts.groups.map((outcome) => [outcome.group, outcome]));
    for (const { broker, whereabouts } of all.filter((other) => isCopyOf(other, one))) {
      const [outcome] = whereabouts.groups;
      const isLater = outcome.place!.storedMs >= (outcomes.get(outcome.group)?.place?.storedMs ?? 0);
      if (isLater) outcomes.set(outcome.group, { ...outcome, broker });
    }
    return { ...one, whereabouts: { ...one.whereabouts, groups: [...outcomes.values()] } };
  });
}

/** For brokers without LOCATE_MESSAGES: one query for each topic. */
async function searchTopics(broker: Broker, request: LocateRequest): Promise<LocatedList> {
  const { key = "", maxCount, fromMs, toMs } = request;
  const topics = request.topic === undefined
    ? [...(await topicConfigs(broker)).keys()].filter((topic) => !isInternalTopic(topic))
    : [request.topic];
  const search = async (isUniqueKey: boolean) =>
    (await inParallel(
      topics,
      (topic) => findMessages(broker, { topic, key, isUniqueKey, maxCount, fromMs, toMs }),
    )).flat();
  const byKey = await search(false);
  const found = byKey.length > 0 ? byKey : await search(true);
  const newest = found.sort((a, b) => a.storeTimestampMs - b.storeTimestampMs).slice(-maxCount);
  const messages = await inParallel(newest, async (message) => {
    return { broker: broker.name, message, whereabouts: await byOffsets(broker, message) };
  });
  return { messages, isCut: found.length >= maxCount };
}

/** What consumer offsets alone tell. Reading them needs more rights than reading the message, so it may fail. */
async function byOffsets(broker: Broker, message: ReceivedMessage): Promise<Whereabouts> {
  const { topic, queueId, queueOffset, physicalOffset, storeTimestampMs: storedMs, messageId } = message;
  const outcomeOf = async (group: string): Promise<DeliveryState[]> => {
    const { offsetTable } = await consumeStats(broker, group, topic);
    const position = offsetTable.find(([queue]) => queue.topic === topic && queue.queueId === queueId)?.[1];
    if (position === undefined) return [];
    const wanted = (await onlineGroup(broker, group))?.subscriptions.get(topic);
    if (wanted !== undefined && !isWanted(message, wanted)) {
      return [{ group, state: "filtered", filter: wanted.subString }];
    }
    const aheadCount = queueOffset - position.consumerOffset;
    return [aheadCount < 0 ? { group, state: "passed" } : { group, state: "waiting", aheadCount }];
  };
  const names = isCopyTopic(topic) ? [] : await groupsOfTopic(broker, topic).catch(() => []);
  const groups = names.filter((group) => !isSystemGroup(group)).sort(byName);
  return {
    messageId,
    topic,
    state: "stored",
    place: { topic, queueId, queueOffset, physicalOffset, storedMs },
    groups: (await inParallel(groups, (group) => outcomeOf(group).catch(() => []))).flat(),
  };
}
