// SPDX-License-Identifier: Apache-2.0
/**
 * Counts, per group and queue, the messages popped since startup and neither acknowledged nor revived. The
 * limit keeps a group from popping more than it processes. [RMQ PopInflightMessageCounter]
 */
import type { Clock } from "../../base/clock.ts";
import { queueKey } from "./queue_key.ts";

export interface InFlightOptions {
  clock: Clock;
  settings: () => InFlightSettings;
  /** Called when a group that had reached the limit may pop from the queue again. */
  onFree: (topic: string, group: string, queueId: number) => void;
}

export interface InFlightSettings {
  /** Per group and queue; Infinity for no limit. */
  readonly maxPopsInFlight: number;
}

interface Count {
  readonly topic: string;
  readonly group: string;
  readonly queueId: number;
  messages: number;
}

export class PopInFlight {
  #options: InFlightOptions;
  #counts = new Map<string, Count>();
  #startMs: number;

  constructor(options: InFlightOptions) {
    this.#options = options;
    this.#startMs = options.clock.nowMs();
  }

  countOf(topic: string, group: string, queueId: number): number {
    return this.#counts.get(queueKey(topic, group, queueId))?.messages ?? 0;
  }

  isFull(topic: string, group: string, queueId: number): boolean {
    const { maxPopsInFlight } = this.#options.settings();
    return maxPopsInFlight !== Infinity && this.countOf(topic, group, queueId) > maxPopsInFlight;
  }

  add(topic: string, group: string, queueId: number, messageCount: number): void {
    // After the clock is set back, pop times no longer identify pops from before startup.
    if (this.#options.clock.nowMs() < this.#startMs) this.#startMs = 0;
    const key = queueKey(topic, group, queueId);
    const count = this.#counts.get(key);
    if (count === undefined) this.#counts.set(key, { topic, group, queueId, messages: messageCount });
    else count.messages += messageCount;
  }

  /** Ignores messages popped before startup, which were never counted. */
  subtract(topic: string, group: string, queueId: number, popTimeMs: number, messageCount: number): void {
    const key = queueKey(topic, group, queueId);
    const count = this.#counts.get(key);
    if (count === undefined || popTimeMs < this.#startMs) return;
    const wasFull = this.isFull(topic, group, queueId);
    count.messages -= messageCount;
    // A message acknowledged after its revival is subtracted twice.
    if (count.messages <= 0) this.#counts.delete(key);
    if (wasFull && !this.isFull(topic, group, queueId)) this.#options.onFree(topic, group, queueId);
  }

  /** Resets the count: an ordered pop delivers the unacknowledged messages again. */
  clear(topic: string, group: string, queueId: number): void {
    this.#counts.delete(queueKey(topic, group, queueId));
  }

  forgetTopic(topic: string): void {
    this.#forget((count) => count.topic === topic);
  }

  forgetGroup(group: string): void {
    this.#forget((count) => count.group === group);
  }

  #forget(matches: (count: Count) => boolean): void {
    for (const [key, count] of this.#counts) if (matches(count)) this.#counts.delete(key);
  }
}
