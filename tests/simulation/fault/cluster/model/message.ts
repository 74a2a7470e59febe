// SPDX-License-Identifier: Apache-2.0
/** What applications know of a message. */

export interface Queue {
  readonly broker: string;
  readonly queueId: number;
}

export interface Place extends Queue {
  readonly offset: number;
}

export interface Sending {
  readonly topic: string;
  /** The messages of a key reach the broker in the order of their ids. */
  readonly key?: string | undefined;
  readonly delayMs?: number | undefined;
  readonly ttlMs?: number | undefined;
  /** It must not be delivered unless it is acknowledged first. */
  readonly isTransactional?: boolean;
  /** Only the topic's dedup window keeps it from being stored twice. */
  readonly isSentRepeatedly?: boolean;
}

export interface Message extends Sending {
  readonly id: number;
  readonly sentMs: number;
  /** The same moment on the clock that never jumps. */
  readonly sentElapsedMs: number;
  readonly history: [reader: string | undefined, line: string][];
  acknowledgedMs?: number;
  /** When a broker first served it to any reader, on the clock that never jumps. */
  firstServedElapsedMs?: number;
  /** Unknown to the producer of a message that waits. */
  place?: Place | undefined;
  /** Its topic was deleted or its set restored, so another message can have its place. */
  isErased?: boolean;
}

/** Whether the broker keeps the message aside, and later stores it again in its topic. */
export function waits({ delayMs, isTransactional = false }: Message): boolean {
  return delayMs !== undefined || isTransactional;
}

/** The earliest time at which the message can enter its topic. */
export function dueMsOf({ sentMs, delayMs = 0 }: Message): number {
  return sentMs + delayMs;
}

export function isIn({ place }: Message, queue: Queue | undefined): boolean {
  return place !== undefined && place.broker === queue?.broker && place.queueId === queue.queueId;
}

export function mayBeOn({ place }: Message, broker: string): boolean {
  return place === undefined || place.broker === broker;
}
