// SPDX-License-Identifier: Apache-2.0

/** Map key for the state of one consumer group in one queue. */
export function queueKey(topic: string, group: string, queueId: number): string {
  return `${queueId}@${topic}@${group}`;
}
