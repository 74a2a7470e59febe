// SPDX-License-Identifier: Apache-2.0
/** The only exceptions to the model's rules. Each names its messages and the user's decision, ends, and is counted. */
import type { Message } from "./message.ts";

/** What a user has decided, by the name under which a run counts it. A fault of the product has no entry here. */
export const DECISIONS = {
  "time to live": "The producer gave the message a time to live, which has passed.",
  "retention": "The message is older than the retention that the operator set for its topic or its log.",
  "forced deletion": "The operator lets a broker with a full disk delete messages before they expire.",
  "clean session": "An MQTT client asked for a subscription that ends with its connection.",
  "reset": "The operator agreed to the preview of `offset reset`.",
  "skip": "The operator agreed to the question of `group skip`.",
  "purge": "The operator agreed to the question of `topic purge`.",
  "resend": "The operator resent dead letters.",
  "mode switch": "The application changed between popping and pulling, which knows only one offset.",
  "deleted group": "The operator deleted the group with its progress.",
  "deleted topic": "The operator deleted the topic.",
  "changed queues": "The operator changed the writable queues, among which producers spread their keys.",
  "failover timeout": "The producer moves a key to another set if its own is missing from the route.",
  "revocation": "The operator revoked a right, so the broker withholds a delivery that it has begun.",
  "restore": "The operator restored a backup.",
  "cutover": "The operator moved the groups to a mirror's target, which gets only their offsets.",
  "dedup window": "The application repeated a send after the topic's dedup window.",
  "new master": "The producer chose a delay or a transaction, which a new master delivers at least once.",
  "lost response": "The group limits its attempts, and a delivery counts even if it never arrives.",
} as const;

export type Decision = keyof typeof DECISIONS;

/**
 * - `loss`: the reader need not get the message, so later ones may also pass it.
 * - `overtaking`: a later message of its key may come first.
 * - `repeat`: it may come again after a confirmed ack.
 * - `duplicate`: it may be stored twice, so it may also repeat.
 * - `early dead letter`: it may become a dead letter before its consumers have seen all attempts.
 */
export type Lapse = "loss" | "overtaking" | "repeat" | "duplicate" | "early dead letter";

export interface Terms {
  readonly allows: Lapse;
  readonly decision: Decision;
  /** Default: all. */
  readonly readers?: readonly string[];
  /** Selects among the messages that are sent before the excuse ends. @param later the one that overtakes */
  readonly covers: (message: Message, later?: Message) => boolean;
  /** How many of them it covers for each reader, if the user was told only a number. */
  readonly maxCount?: () => number;
  /** It accounts for one repeat of each copy, or for one attempt. */
  readonly isOnce?: boolean;
}

/** The true time. */
export interface Time {
  readonly wallMs: number;
  /** Does not jump when days pass. */
  readonly elapsedMs: number;
}

export class Excuse {
  readonly startMs: number;
  #endElapsedMs = Infinity;
  /** The ids that it has excused, by reader. */
  readonly #excused = new Map<string, Set<number>>();

  constructor(readonly terms: Terms, readonly time: Time) {
    this.startMs = time.wallMs;
  }

  get hasEnded(): boolean {
    return this.#endElapsedMs !== Infinity;
  }

  get usedCount(): number {
    return this.#excused.values().reduce((sum, ids) => sum + ids.size, 0);
  }

  /** It covers no message that is sent more than `graceMs` from now. */
  end(graceMs = 0): void {
    this.#endElapsedMs = this.time.elapsedMs + graceMs;
  }

  covers(reader: string, message: Message, later?: Message): boolean {
    const { readers, covers } = this.terms;
    return message.sentElapsedMs <= this.#endElapsedMs && (readers?.includes(reader) ?? true) &&
      covers(message, later);
  }

  /** How many more messages it can excuse. */
  roomFor(reader: string): number {
    return (this.terms.maxCount?.() ?? Infinity) - (this.#excused.get(reader)?.size ?? 0);
  }

  hasExcused(reader: string, { id }: Message): boolean {
    return this.#excused.get(reader)?.has(id) ?? false;
  }

  use(reader: string, { id }: Message): void {
    this.#excused.set(reader, (this.#excused.get(reader) ?? new Set<number>()).add(id));
  }
}

export class Excuses {
  readonly #all: Excuse[] = [];

  constructor(readonly time: Time) {}

  get open(): Excuse[] {
    return this.#all.filter(({ hasEnded }) => !hasEnded);
  }

  /** The excused deliveries, such as `{ "loss by skip": 1 }`. */
  get counts(): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const { terms, usedCount } of this.#all) {
      const name = `${terms.allows} by ${terms.decision}`;
      if (usedCount > 0) counts[name] = (counts[name] ?? 0) + usedCount;
    }
    return counts;
  }

  begin(terms: Terms): Excuse {
    const excuse = new Excuse(terms, this.time);
    this.#all.push(excuse);
    return excuse;
  }

  covering(lapse: Lapse, reader: string, message: Message, later?: Message): Excuse[] {
    return this.#all.filter((one) => one.terms.allows === lapse && one.covers(reader, message, later));
  }

  /** Finds an excuse for as many of the missing messages as possible, and uses none up. */
  forLosses(reader: string, missing: readonly Message[]): Map<Message, Excuse> {
    const found = new Map<Message, Excuse>();
    const counted = new Map<Message, Excuse>();
    // A message may have to move to its second excuse, to make room for one that has only the first.
    const assign = (message: Message, tried: Set<Excuse>): boolean => {
      for (const excuse of this.covering("loss", reader, message)) {
        if (tried.has(excuse)) continue;
        tried.add(excuse);
        const others = [...counted.keys()].filter((other) => counted.get(other) === excuse);
        if (others.length < excuse.roomFor(reader) || others.some((other) => assign(other, tried))) {
          counted.set(message, excuse);
          return true;
        }
      }
      return false;
    };
    for (const message of missing) {
      const excuses = this.covering("loss", reader, message);
      const certain = excuses.find((one) => one.hasExcused(reader, message)) ??
        excuses.find(({ terms }) => terms.maxCount === undefined);
      if (certain === undefined) assign(message, new Set());
      else found.set(message, certain);
    }
    return new Map([...found, ...counted]);
  }
}
