// SPDX-License-Identifier: Apache-2.0
/** Follows a message through one group: its own queue, the retries, the dead letters and their resent copies. */
import type { DeliveryState } from "../../protocol/bodies/whereabouts.ts";
import { broadcasts, groupOfName } from "../../protocol/broadcast.ts";
import { boundTopicOf, litePlaceOf, liteQueueOf } from "../../protocol/lite.ts";
import { retentionEndOf, retryTopicsOf } from "../../protocol/message/copies.ts";
import { Property } from "../../protocol/message/properties.ts";
import { DEAD_LETTER_CAUSE, dlqTopicOf, isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { isWaitingTopic } from "../../protocol/topic_rules.ts";
import { NO_KEY } from "../pop/cursors/lease.ts";
import { OF_LETTERS } from "./dead_letters.ts";
import { type Delivery, deliveryAt, isFilteredOut } from "./deliveries.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { memberPositions, type Position, positionOf } from "./positions.ts";
import { type CopySearch, placeOf, TIME_MARGIN_MS, type Trace, tracesById } from "./records.ts";
import { dueMsOf } from "./waiting.ts";

type Outcome = Omit<DeliveryState, "group">;

/** The groups that consume a stored message's topic, or have done so. Sorted by name. */
export function groupsOf({ offsets, clients, groups }: Diagnostics, message: Trace): string[] {
  const { topic } = message;
  const lite = litePlaceOf(message, message.propertyMap);
  const names = new Set([
    ...offsets.groupsOf(topic).map(groupOfName),
    ...clients.groupsSubscribedTo(topic).filter((group) => boundTopicOf(groups.get(group)) === undefined),
    ...lite === undefined ? [] : offsets.groupsOf(liteQueueOf(topic, lite.liteTopic)),
  ]);
  return [...names].filter((group) => !isSystemGroup(group)).sort();
}

/**
 * @param subject the original, or a copy if the broker has no original
 * @param others the records with its id in the topics where messages wait
 */
export async function outcomeOf(
  diagnostics: Diagnostics,
  subject: Trace,
  group: string,
  others: readonly Trace[],
  search: CopySearch,
): Promise<DeliveryState> {
  if (diagnostics.clients.consumerGroup(group)?.isBroadcast) return { group, state: "unknown" };
  const copies = await copiesOf(diagnostics, subject, group, others, search);
  const last = copies.at(-1);
  if (last === undefined) return { group, ...outcomeInTopic(diagnostics, subject, group, false)! };
  // After a reset, the group gets the original again.
  const again = subject.group === undefined ? outcomeInTopic(diagnostics, subject, group, true) : undefined;
  if (again !== undefined) return { group, ...again };
  const resentMs = copies.slice(0, -1).map((copy) =>
    isDlqTopic(copy.topic) ? decisionOn(diagnostics, copy) : undefined
  )
    .findLast((decision) => decision?.action === "resent")?.timeMs;
  const endMs = retentionEndOf(last.topic, last.propertyMap, diagnostics.store.retention.rules);
  const outcome = outcomeOfCopy(diagnostics, { ...last, expiresMs: Math.min(last.expiresMs, endMs) }, group);
  const isJustResent = resentMs !== undefined && outcome.state === "retrying" && outcome.attempts === 0;
  return {
    group,
    ...isJustResent ? { state: "resent", timeMs: resentMs } : { ...outcome, resentMs },
    place: placeOf(last),
  };
}

/** In the order of the log, up to the next original with that id. */
async function copiesOf(
  diagnostics: Diagnostics,
  subject: Trace,
  group: string,
  others: readonly Trace[],
  search: CopySearch,
) {
  const { origin, messageId, physicalOffset } = subject;
  const liteTopic = subject.propertyMap.get(Property.LITE_TOPIC);
  const topics = [
    ...retryTopicsOf(origin, group),
    dlqTopicOf(group),
    ...liteTopic === undefined ? [] : [liteQueueOf(origin, liteTopic)],
  ];
  const isOriginal = subject.group === undefined;
  const from = isOriginal ? physicalOffset : 0;
  const copies = [...await search.find(topics, messageId, from), ...others, ...isOriginal ? [] : [subject]]
    .filter((one) => one.group === group && one.physicalOffset >= from)
    .sort((a, b) => a.physicalOffset - b.physicalOffset);
  if (!isOriginal || copies.length === 0) return copies;
  const range = { fromMs: subject.storedMs - TIME_MARGIN_MS, toMs: copies.at(-1)!.storedMs + TIME_MARGIN_MS };
  const next = (await tracesById(diagnostics, [origin], messageId, range)).find((one) =>
    one.physicalOffset > from
  );
  return copies.filter((one) => one.physicalOffset < (next?.physicalOffset ?? Infinity));
}

/** @returns undefined if the group has copies, and is done with the original */
function outcomeInTopic(
  diagnostics: Diagnostics,
  message: Trace,
  group: string,
  hasCopies: boolean,
): Outcome | undefined {
  const { clients, groups, pop, decisions, settings } = diagnostics;
  const lite = boundTopicOf(groups.get(group)) === message.topic
    ? litePlaceOf(message, message.propertyMap)
    : undefined;
  const { topic, queueId, queueOffset } = lite === undefined
    ? message
    : { topic: liteQueueOf(message.topic, lite.liteTopic), queueId: 0, queueOffset: lite.offset };
  const position = memberPositions(diagnostics, { topic, group, queueId })
    .find((one) => deliveryAt(diagnostics, one, queueOffset) !== undefined) ??
    positionOf(diagnostics, { topic, group, queueId });
  const delivery = deliveryAt(diagnostics, position, queueOffset);
  const isLeased = position.cursor?.pending.has(queueOffset) ?? false;
  // A consumer that pulls commits its offset some seconds after it has sent a message back.
  if (hasCopies && !isLeased && (delivery?.state !== "ready" || clients.consumerGroup(group) === undefined)) {
    return undefined;
  }
  // The members of a broadcasting group may filter differently.
  const subscription = broadcasts(groups.get(group)) ? undefined : clients.subscription(group, message.topic);
  const wanted = clients.wanted.get(group);
  const isUnwanted = isFilteredOut(diagnostics, { group, topic: message.topic }, message.propertyMap);
  // After a change of filters, the broker can't tell which one a finished message has met.
  const wasDisputed = delivery === undefined &&
    wanted?.wasDisputed(message.topic, message.propertyMap, message.storedMs);
  if (!isLeased && !hasCopies && subscription !== undefined && isUnwanted && !wasDisputed) {
    return { state: "filtered", filter: subscription.subString };
  }
  if (delivery !== undefined) {
    return unlessExpired(diagnostics, message, unfinished(delivery, position, queueOffset, 0));
  }
  const skip = decisions.of({ topic, group, queueId }).get(queueOffset);
  if (skip !== undefined) return { state: "skipped", timeMs: skip.timeMs };
  if (hasExpired(diagnostics, message)) return { state: "passed", timeMs: message.expiresMs };
  const mayPrecedeGroup = message.storedMs < (pop.cursors.startMsOf(topic, group) ?? 0);
  const hasFoundCopies = message.messageId !== undefined && settings().messageIndex;
  const isSure = (subscription !== undefined || lite !== undefined) && !mayPrecedeGroup && hasFoundCopies &&
    !wasDisputed;
  return { state: isSure ? "acknowledged" : "passed" };
}

function outcomeOfCopy(diagnostics: Diagnostics, copy: Trace, group: string): Outcome {
  const { topic, queueId, queueOffset, reconsumeTimes: attempts, storedMs, propertyMap } = copy;
  if (isWaitingTopic(topic)) {
    return unlessExpired(diagnostics, copy, {
      state: "retrying",
      attempts,
      untilMs: dueMsOf(diagnostics, copy),
    });
  }
  if (isDlqTopic(topic)) {
    const decision = decisionOn(diagnostics, copy);
    if (decision !== undefined) return { state: decision.action, timeMs: decision.timeMs };
    return { state: "dead", timeMs: storedMs, cause: propertyMap.get(DEAD_LETTER_CAUSE) };
  }
  const position = positionOf(diagnostics, { topic, group, queueId });
  const delivery = deliveryAt(diagnostics, position, queueOffset);
  if (delivery !== undefined) {
    return unlessExpired(diagnostics, copy, unfinished(delivery, position, queueOffset, attempts));
  }
  const skip = diagnostics.decisions.of(position).get(queueOffset);
  if (skip !== undefined) return { state: "skipped", timeMs: skip.timeMs };
  return hasExpired(diagnostics, copy)
    ? { state: "passed", timeMs: copy.expiresMs }
    : { state: "acknowledged" };
}

function hasExpired({ clock }: Diagnostics, { expiresMs }: Trace): boolean {
  return expiresMs <= clock.nowMs();
}

/** A consumer that has the message may still finish it. */
function unlessExpired(diagnostics: Diagnostics, trace: Trace, outcome: Outcome): Outcome {
  return outcome.state !== "held" && hasExpired(diagnostics, trace)
    ? { state: "expired", timeMs: trace.expiresMs }
    : outcome;
}

function unfinished(
  delivery: Delivery,
  position: Position,
  offset: number,
  earlierAttempts: number,
): Outcome {
  const { state, client, untilMs, attempts } = delivery;
  if (state === "ready") return { state: "waiting", aheadCount: aheadCountOf(position, offset) };
  if (state === "retrying") return { state, untilMs, attempts: earlierAttempts + (attempts ?? 0) };
  const total = attempts === undefined ? earlierAttempts && earlierAttempts + 1 : earlierAttempts + attempts;
  return { state: "held", client, untilMs, attempts: total || undefined };
}

/** A message that a FIFO group has set aside waits for the earlier ones of its message group. */
function aheadCountOf({ next, cursor }: Position, offset: number): number {
  const key = cursor?.pending.get(offset)?.key ?? NO_KEY;
  if (key === NO_KEY) return Math.max(0, offset - next);
  let count = 0;
  for (const [other, lease] of cursor!.pending) if (other < offset && lease.key === key) count++;
  return count;
}

function decisionOn({ decisions }: Diagnostics, { topic, queueId, queueOffset }: Trace) {
  return decisions.of({ topic, group: OF_LETTERS, queueId }).get(queueOffset);
}
