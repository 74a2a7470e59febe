// SPDX-License-Identifier: Apache-2.0
/**
 * Queue allocation strategies. Each share is computed from the same sorted lists, so all parties that see the
 * same members agree. [RMQ AllocateMessageQueueAveragely, AllocateMessageQueueAveragelyByCircle]
 */
import { allocateEvenly } from "../../requests/allocate_queues.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";

/** Returns a client's queues; undefined if it is not a member. */
export type Strategy = <Q>(queues: readonly Q[], clientIds: readonly string[], clientId: string) =>
  | readonly Q[]
  | undefined;

/** Keyed by the names that clients send. */
export const STRATEGIES: ReadonlyMap<string, Strategy> = new Map<string, Strategy>([
  ["AVG", allocateEvenly],
  ["AVG_BY_CIRCLE", allocateRoundRobin],
]);

/** Deals out queues round-robin. */
function allocateRoundRobin<Q>(
  queues: readonly Q[],
  clientIds: readonly string[],
  clientId: string,
): readonly Q[] | undefined {
  const index = clientIds.indexOf(clientId);
  return index < 0 ? undefined : queues.filter((_, at) => at % clientIds.length === index);
}

/**
 * The queues that a client pops: its own and those of the next `shareCount` members. If `shareCount` is not
 * positive or covers all members, it pops queue -1 (all queues) of every broker.
 * [RMQ QueryAssignmentProcessor.allocate4Pop]
 */
export function popShare<Q extends { readonly brokerName: string; readonly queueId: number }>(
  strategy: Strategy,
  queues: readonly Q[],
  clientIds: readonly string[],
  clientId: string,
  shareCount: number,
): readonly Q[] | undefined {
  if (shareCount <= 0 || shareCount >= clientIds.length - 1) {
    const brokers = new Map(queues.map((queue) => [queue.brokerName, { ...queue, queueId: ALL_QUEUES }]));
    return [...brokers.values()];
  }
  const index = clientIds.indexOf(clientId);
  if (index < 0 || queues.length === 0) return undefined;
  if (clientIds.length > queues.length) return [queues[index % queues.length]];
  return Array.from({ length: shareCount + 1 }, (_, next) => clientIds[(index + next) % clientIds.length])
    .flatMap((member) => strategy(queues, clientIds, member) ?? []);
}
