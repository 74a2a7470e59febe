// SPDX-License-Identifier: Apache-2.0

/**
 * Allocates a contiguous range of the sorted queues to one member; the first members share the remainder. All
 * members and brokers must compute the same result. [RMQ AllocateMessageQueueAveragely]
 * @returns undefined if `clientId` is not a member
 */
export function allocateEvenly<Q>(
  queues: readonly Q[],
  clientIds: readonly string[],
  clientId: string,
): readonly Q[] | undefined {
  const index = clientIds.indexOf(clientId);
  if (index < 0) return undefined;
  const rest = queues.length % clientIds.length;
  const share = Math.floor(queues.length / clientIds.length);
  const from = index * share + Math.min(index, rest);
  return queues.slice(from, from + share + (index < rest ? 1 : 0));
}
