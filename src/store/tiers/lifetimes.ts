// SPDX-License-Identifier: Apache-2.0
/** How long a segment keeps each topic, and so which topics it takes. */
import type { Clock } from "../../base/loop/clock.ts";
import { DECISIONS_TOPIC } from "../../protocol/message/private_topics.ts";
import type { KeepRules } from "../types.ts";
import { isTiered, type SegmentName } from "./format.ts";
import type { Holds } from "./holds.ts";
import type { RetentionNote } from "./retention_note.ts";

export interface LifetimesOptions {
  readonly clock: Clock;
  /** For topics without their own. Infinity keeps them forever. */
  readonly retentionMs: number;
  readonly retention: { readonly keep: KeepRules };
  /** Only for the *local tier*, which takes just the held topics and those whose retention is longer than the log's. */
  readonly logRetentionMs?: (() => number) | undefined;
}

/** Whether a topic's messages are in the parts that topics share, or in parts of its own. */
export type Placement = "SHARED" | "SEPARATE" | undefined;

type Closed = Pick<SegmentName, "closedMs">;
type OwnRetentions = Pick<RetentionNote, "msOf" | "longestMs">;

export class Lifetimes {
  readonly #options: LifetimesOptions;
  readonly #own: OwnRetentions;
  readonly #holds: Holds;
  /** The names of old segments that all topics have left. While topics are held, only these expire. */
  readonly emptied = new Set<string>();

  constructor(options: LifetimesOptions, own: OwnRetentions, holds: Holds) {
    this.#holds = holds;
    this.#own = own;
    this.#options = options;
  }

  get isLocal(): boolean {
    return this.#options.logRetentionMs !== undefined;
  }

  /** Whether topics can expire before their segments do. */
  get mayDiffer(): boolean {
    return this.#own.longestMs > 0 || this.#holds.isActive;
  }

  /** Whether no topic needs the segment. */
  hasExpired(segment: SegmentName, graceMs = 0): boolean {
    return this.isOld(segment, graceMs) && (!this.#holds.isActive || this.emptied.has(segment.name));
  }

  /** Whether the segment is beyond every retention. */
  isOld(segment: Closed, graceMs = 0): boolean {
    return this.#isOlder(segment, this.#longestMs + graceMs);
  }

  /** Whether the segment may be gone, whatever the topics' retentions were. */
  mayHaveExpired(segment: Closed): boolean {
    return this.#isOlder(segment, this.#options.retentionMs);
  }

  /** Whether the topic's time is over. It may still be held. */
  hasTopicExpired(segment: Closed, topic: string): boolean {
    return this.#isOlder(segment, this.#ownMsOf(topic) ?? this.#options.retentionMs);
  }

  /** Whether an operator has purged the topic's messages up to a store time. */
  isPurged(topic: string, lastMs: () => number): boolean {
    const beforeMs = this.#options.retention.keep.purgedBeforeMs(topic);
    return beforeMs !== undefined && lastMs() < beforeMs;
  }

  /** False if `placementOf` is undefined for every topic that is not held. */
  isWanted(segment: Closed): boolean {
    return !this.isOld(segment) && this.#longestMs > (this.#options.logRetentionMs?.() ?? -1);
  }

  /** Undefined for a topic that a new segment leaves out. */
  placementOf(segment: SegmentName, topic: string, isHeld: boolean): Placement {
    if (!isTiered(topic) || this.isPurged(topic, () => segment.closedMs || Infinity)) return undefined;
    if (isHeld) return "SEPARATE";
    if (this.hasTopicExpired(segment, topic)) {
      // Object storage takes a file only once, and a group may yet be reset into it.
      return !this.isLocal && this.#holds.mayHold(segment, topic) ? "SHARED" : undefined;
    }
    const ownMs = this.#ownMsOf(topic);
    if (ownMs === undefined) return this.isLocal ? undefined : "SHARED";
    return ownMs > (this.#options.logRetentionMs?.() ?? 0) ? "SEPARATE" : undefined;
  }

  get #longestMs(): number {
    return Math.max(this.#options.retentionMs, this.#own.longestMs);
  }

  /** Decisions must last as long as any dead letter that they are about. */
  #ownMsOf(topic: string): number | undefined {
    return topic === DECISIONS_TOPIC ? this.#longestMs : this.#own.msOf(topic);
  }

  #isOlder({ closedMs }: Closed, ms: number): boolean {
    return closedMs > 0 && closedMs + ms <= this.#options.clock.nowMs();
  }
}
