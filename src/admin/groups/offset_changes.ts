// SPDX-License-Identifier: Apache-2.0
/** Resets and copies consumer offsets. A preview changes nothing. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { UsageError } from "../../base/usage_error.ts";
import { clientSettings } from "../../requests/brokers.ts";
import {
  type Answers,
  type Broker,
  type BrokerChoice,
  brokersOf,
  Cluster,
  repeatOnlyThere,
  requireMasters,
} from "../cluster.ts";
import { membershipOf, oneGroup } from "./group_facts.ts";
import { onlineGroup } from "../../requests/groups.ts";
import { byName } from "../names.ts";
import {
  cloneOffsets,
  consumeStats,
  maxOffset,
  minOffset,
  offsetByTime,
  resetEffect,
  resetOffset,
  writeOffset,
} from "../../requests/offsets.ts";
import type { ResetEffect } from "../../protocol/bodies/reset_effect.ts";
import { physicalQueuesOf } from "../topics/static_topics.ts";
import { oneTopic } from "../topics/topic_facts.ts";

export type Target = { readonly timeMs: number } | { readonly offset: number } | "earliest" | "latest";

export interface Move {
  readonly broker: Broker;
  readonly queueId: number;
  readonly from: number;
  readonly to: number;
}

export interface ResetRequest {
  readonly group: string;
  readonly topic: string;
  readonly target: Target;
  /** Default: all queues. */
  readonly queueId?: number | undefined;
  /** `queueId` and an offset are those of a static topic's logical queue. The moves are always physical. */
  readonly isLogical?: boolean;
  /** Leave a queue alone if the target is ahead of its offset, so that no message is skipped. */
  readonly isRewindOnly?: boolean;
}

export interface OffsetReset extends ResetRequest, ResetEffect {
  /** Lacks the queues whose broker could not resolve the target; `Cluster.failures` has the reasons. */
  readonly moves: readonly Move[];
}

export async function previewOffsetReset(
  cluster: Cluster,
  request: ResetRequest,
  choice: BrokerChoice,
): Promise<OffsetReset> {
  await oneGroup(cluster, request.group, choice);
  const queues = request.isLogical
    ? await logicalTargets(cluster, request)
    : await physicalTargets(cluster, request, choice);
  await cluster.willChange(choice, repeatOnlyThere);
  const moves = await movesOf(cluster, request, queues);
  const effects = await cluster.each(
    [...new Set(moves.map(({ broker }) => broker))],
    (broker) => effectOn(broker, request, movesOn(broker, request, moves)),
  );
  const total = (key: keyof ResetEffect) => effects.reduce((sum, [, effect]) => sum + effect[key], 0);
  return {
    ...request,
    moves: moves.filter(({ broker }) => brokersOf(effects).includes(broker)),
    replayed: total("replayed"),
    skipped: total("skipped"),
    skippedRetries: total("skippedRetries"),
  };
}

interface QueueTarget {
  readonly broker: Broker;
  readonly queueId: number;
  readonly target: Target;
}

async function physicalTargets(
  cluster: Cluster,
  { topic, queueId: wanted, target }: ResetRequest,
  choice: BrokerChoice,
): Promise<QueueTarget[]> {
  const { configs } = await oneTopic(cluster, topic, choice);
  const queues = configs.flatMap(([broker, { readQueueNums }]) => {
    const ids = Array.from({ length: readQueueNums }, (_, queueId) => queueId);
    return ids.filter((id) => wanted === undefined || id === wanted).map((queueId) => ({
      broker,
      queueId,
      target,
    }));
  });
  if (queues.length > 0) return queues;
  throw new UsageError(`${topic} has no readable queue${wanted === undefined ? "" : ` ${wanted}`}.`);
}

/** A logical offset lies in one physical queue. The group has finished the earlier ones, and begun no later one. */
async function logicalTargets(
  cluster: Cluster,
  { topic, queueId, target }: ResetRequest,
): Promise<QueueTarget[]> {
  const queues = await physicalQueuesOf(cluster, topic, queueId!);
  if (typeof target !== "object" || !("offset" in target)) {
    return queues.map(({ broker, item }) => ({ broker, queueId: item.queueId, target }));
  }
  const holding = queues.findLastIndex(({ item }) => item.logicOffset <= target.offset);
  const targets = queues.map(({ broker, item }, index): QueueTarget => {
    const inside = { offset: item.startOffset + target.offset - item.logicOffset };
    const outside = index < holding ? "latest" : "earliest";
    return { broker, queueId: item.queueId, target: index === holding ? inside : outside };
  });
  if (holding < 0) throw new Error(`the offset ${target.offset} of queue ${queueId} has expired`);
  // An offset outside its physical queue must move none of the others.
  const { broker, queueId: physicalId, target: inside } = targets[holding];
  await offsetAt(broker, topic, physicalId, inside);
  return targets;
}

/** The moves that are sent to a broker. */
function movesOn(broker: Broker, { isRewindOnly }: ResetRequest, moves: readonly Move[]): Move[] {
  return moves.filter((move) => move.broker === broker && (!isRewindOnly || move.to < move.from));
}

/** Only a reset of all queues to their end skips retries, and one to a time keeps all that wait for one. */
function extrasOf({ target, queueId, isRewindOnly }: ResetRequest) {
  return {
    keepsPending: typeof target === "object" && "timeMs" in target,
    passesRetries: target === "latest" && queueId === undefined && !isRewindOnly,
  };
}

async function effectOn(broker: Broker, request: ResetRequest, moves: readonly Move[]): Promise<ResetEffect> {
  const asked = { consumerGroup: request.group, topic: request.topic, ...extrasOf(request) };
  const targets = new Map(moves.map(({ queueId, to }) => [queueId, to]));
  return await resetEffect(broker, asked, targets) ?? {
    replayed: moves.reduce((sum, { from, to }) => sum + Math.max(0, from - to), 0),
    skipped: moves.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0),
    skippedRetries: 0,
  };
}

async function movesOf(
  cluster: Cluster,
  { group, topic, isRewindOnly }: ResetRequest,
  queues: readonly QueueTarget[],
): Promise<Move[]> {
  const brokers = [...new Set(queues.map(({ broker }) => broker))];
  const offsets = new Map<string, number>();
  const answers = new Map(await cluster.each(brokers, (one) => consumeStats(one, group, topic)));
  for (const [broker, { offsetTable }] of answers) {
    for (const [{ queueId }, { consumerOffset }] of offsetTable) {
      offsets.set(`${broker.name}/${queueId}`, consumerOffset);
    }
  }
  const moves = await inParallel(
    queues.filter(({ broker }) => answers.has(broker)),
    ({ broker, queueId, target }) =>
      cluster.attempt(broker, async () => {
        const to = await offsetAt(broker, topic, queueId, target);
        const from = offsets.get(`${broker.name}/${queueId}`) ?? 0;
        return { broker, queueId, from, to: isRewindOnly ? Math.min(from, to) : to };
      }),
  );
  return moves.filter((move) => move !== undefined)
    .sort((a, b) => byName(a.broker.name, b.broker.name) || a.queueId - b.queueId);
}

async function offsetAt(broker: Broker, topic: string, queueId: number, target: Target): Promise<number> {
  if (target === "earliest") return await minOffset(broker, topic, queueId);
  if (target === "latest") return await maxOffset(broker, topic, queueId);
  if ("timeMs" in target) return await offsetByTime(broker, topic, queueId, target.timeMs);
  const min = await minOffset(broker, topic, queueId);
  const max = await maxOffset(broker, topic, queueId);
  if (target.offset >= min && target.offset <= max) return target.offset;
  throw new Error(`queue ${queueId} of ${topic} has the offsets ${min} to ${max}, not ${target.offset}`);
}

export async function applyOffsetReset(cluster: Cluster, reset: OffsetReset): Promise<Answers<Broker, void>> {
  const brokers = [...new Set(reset.moves.map(({ broker }) => broker))];
  requireMasters(brokers);
  return await cluster.each(brokers, (broker) => resetOn(broker, reset));
}

async function resetOn(broker: Broker, reset: OffsetReset): Promise<void> {
  const { group, topic, isRewindOnly } = reset;
  const moves = movesOn(broker, reset, reset.moves);
  if (moves.length === 0) return;
  if ((await clientSettings(broker)).get("useServerSideResetOffset") === "true") {
    const { keepsPending, passesRetries } = extrasOf(reset);
    for (const [index, { queueId, to }] of moves.entries()) {
      // Only with the first queue: later retries may be those of messages that this reset has delivered again.
      const extras = { keepsPending, passesRetries: passesRetries && index === 0 };
      await resetOffset(
        broker,
        { topic, group, queueId, offset: to, timestamp: -1, isForce: true },
        extras,
      );
    }
    return;
  }
  // These brokers reset whole topics by time, and ignore a queue or offset in the request.
  if (await onlineGroup(broker, group) === undefined) {
    for (const { queueId, to } of moves) {
      await writeOffset(broker, { group, topic, queueId, offset: to }, { isReset: true });
    }
    return;
  }
  const timestamp = reset.queueId === undefined ? timestampOf(reset.target) : undefined;
  if (timestamp === undefined) {
    throw new Error(
      "this broker can reset connected consumers only by time and in all queues; stop them first, or " +
        "use --to with a time",
    );
  }
  await resetOffset(broker, { topic, group, queueId: -1, offset: -1, timestamp, isForce: !isRewindOnly });
}

/** -1 means the end of the queue. */
function timestampOf(target: Target): number | undefined {
  if (target === "earliest") return 0;
  if (target === "latest") return -1;
  return "timeMs" in target ? target.timeMs : undefined;
}

export interface OffsetClone {
  readonly from: string;
  readonly to: string;
  /** Undefined for all topics. */
  readonly topic: string | undefined;
  readonly brokers: readonly Broker[];
}

/** @throws Error if the group `to` has consumers */
export async function previewOffsetClone(
  cluster: Cluster,
  { from, to, topic }: Omit<OffsetClone, "brokers">,
  choice: BrokerChoice,
): Promise<OffsetClone> {
  const { configs } = await oneGroup(cluster, from, choice);
  const masters = brokersOf(configs);
  requireMasters(masters);
  await cluster.willChange(choice, repeatOnlyThere);
  const { members } = await membershipOf(cluster, masters, to);
  if (members.length > 0) {
    const clients = members.map(({ clientId }) => clientId).join(",");
    throw new Error(`${to} has consumers (${clients}) that would overwrite the offsets; stop them first.`);
  }
  return { from, to, topic, brokers: masters };
}

export function applyOffsetClone(cluster: Cluster, clone: OffsetClone): Promise<Answers<Broker, void>> {
  return cluster.each(clone.brokers, (broker) => cloneOffsets(broker, clone));
}
