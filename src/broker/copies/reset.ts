// SPDX-License-Identifier: Apache-2.0
/**
 * What a reset does with the messages that wait for a retry: it drops them only if it is asked to skip them.
 *
 * A rewind keeps a retry even if it delivers the original again. That message then comes twice, like every other
 * that is replayed, whereas an original can expire, or fail a new filter, before the group gets to it.
 */
import {
  decodeResetTargets,
  type ResetEffect,
  resetEffectRequest,
} from "../../protocol/bodies/reset_effect.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { isResentLetter, popRetryTopicsOf } from "../../protocol/message/copies.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { dlqTopicOf } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Request, ReturningHandler } from "../../remoting/request.ts";
import { asResponseError } from "../durability/put_outcome.ts";
import type { GroupQueue } from "../pop/cursors/cursor.ts";
import type { Leased } from "../pop/cursors/lease.ts";
import type { CopyParts } from "./parts.ts";
import { storeForPops } from "./store_copy.ts";
import { copiesIn, countOf, pass, type Unfinished, unfinishedIn, unfinishedRetries } from "./unfinished.ts";

/** @param keepsPending see `resetExtras` */
export function resetQueue(parts: CopyParts, queue: GroupQueue, offset: number, keepsPending: boolean): void {
  const { offsets, clients, pop: { cursors } } = parts;
  const { topic, group, queueId } = queue;
  const kept = keepsPending ? leasesBefore(parts, queue, offset) : [];
  // The saved offset must not pass a pending message. Without a journal, the group replays from there.
  offsets.reset(group, topic, queueId, kept[0]?.[0] ?? offset);
  clients.move(group, topic, queueId, offset);
  const cursor = cursors.find(topic, group, queueId);
  if (kept.length === 0 || cursor === undefined || !cursors.isWritable) return;
  offsets.takeReset(group, topic, queueId);
  cursors.lease(cursor, offset, kept);
}

/** A reset beyond what was popped is meant to skip. So is one past a message that holds up an ordered group. */
function leasesBefore({ pop }: CopyParts, { topic, group, queueId }: GroupQueue, offset: number): Leased[] {
  const cursor = pop.cursors.find(topic, group, queueId);
  if (cursor === undefined || cursor.isOrdered || offset > cursor.next) return [];
  return [...cursor.pending].filter(([pending]) => pending < offset);
}

/**
 * Skips the POP retries that a group has of a topic. Resent dead letters stay, because they count as done.
 * @throws ResponseError, and read errors
 */
export async function passRetries(parts: CopyParts, group: string, topic: string): Promise<void> {
  const { cursors } = parts.pop;
  const queues = unfinishedRetries(parts, group, popRetryTopicsOf(topic, group));
  let keptCount = 0;
  try {
    for await (const letter of resentLetters(parts, queues)) {
      storeForPops(parts, group, topic, letter);
      keptCount++;
    }
    if (keptCount > 0) await cursors.flush();
  } catch (error) {
    throw asResponseError(error);
  }
  for (const queue of queues) pass(parts, queue, queue.end);
}

async function* resentLetters(
  parts: CopyParts,
  queues: readonly Unfinished[],
): AsyncGenerator<MessageRecord> {
  for (const queue of queues) {
    // A letter is resent by the broker that has it.
    if (parts.store.maxOffset(dlqTopicOf(queue.group), 0) === 0) return;
    for await (const { record, properties } of copiesIn(parts, queue)) {
      if (isResentLetter(record.reconsumeTimes, properties)) yield record;
    }
  }
}

export function resetEffectHandlers(parts: CopyParts): [number, ReturningHandler][] {
  return [[
    RequestCode.GET_RESET_EFFECT,
    async (request) => ({ code: ResponseCode.SUCCESS, body: encodeJson(await resetEffect(parts, request)) }),
  ]];
}

/** Counts what `resetQueue` and `passRetries` would do. Rejects with read errors. */
async function resetEffect(parts: CopyParts, { fields, body }: Request): Promise<ResetEffect> {
  const { consumerGroup: group, topic, ...asked } = resetEffectRequest.decode(fields);
  // Otherwise a reset arrives as commits, which know neither flag.
  const { serverSideResetOffset } = parts.settings();
  const keepsPending = asked.keepsPending && serverSideResetOffset;
  const passesRetries = asked.passesRetries && serverSideResetOffset;
  let [replayed, skipped] = [0, 0];
  for (const [queueId, offset] of decodeResetTargets(body)) {
    const { pending, next } = unfinishedIn(parts, { topic, group, queueId });
    const passedCount = pending.filter((one) => one < offset).length;
    const slowest = { topic, group: parts.pop.members.slowestIn(topic, group, queueId), queueId };
    const isKept = keepsPending && leasesBefore(parts, slowest, offset).length > 0;
    replayed += Math.max(0, next - offset) - (pending.length - passedCount);
    skipped += Math.max(0, offset - next) + (isKept ? 0 : passedCount);
  }
  const retries = passesRetries ? unfinishedRetries(parts, group, popRetryTopicsOf(topic, group)) : [];
  let skippedRetries = retries.reduce((sum, queue) => sum + countOf(queue), 0);
  for await (const _ of resentLetters(parts, retries)) skippedRetries--;
  return { replayed, skipped: skipped + skippedRetries, skippedRetries };
}
