// SPDX-License-Identifier: Apache-2.0
/** How long a segment keeps each topic, and so which topics it takes. */
import type { Clock } from "../../base/loop/clock.ts";
import { DECISIONS_TOPIC } from "../../protocol/message/private_topics.ts";
import { isTiered, type SegmentName } from "./format.ts";
import type { RetentionNote } from "./retention_note.ts";

export interface LifetimesOptions {
  readonly clock: Clock;
  /** For topics without their own. Infinity keeps them forever. */
  readonly retentionMs: number;
  /** Only for the *local tier*, which takes just the topics whose retention is longer than the log's. */
  readonly logRetentionMs?: (() => number) | undefined;
}

/** Whether a topic's messages are in the parts that topics share, or in parts of its own. */
export type Placement = "SHARED" | "SEPARATE" | undefined;

type Closed = Pick<SegmentName, "closedMs">;
type OwnRetentions = Pick<RetentionNote, "msOf" | "longestMs">;

export class Lifetimes {
  readonly #options: LifetimesOptions;
  readonly #own: OwnRetentions;

  constructor(options: LifetimesOptions, own: OwnRetentions) {
    this.#own = own;
    this.#options = options;
  }

  get isLocal(): boolean {
    return this.#options.logRetentionMs !== undefined;
  }

  /** Whether topics can expire before their segments do. */
  get mayDiffer(): boolean {
    return this.#own.longestMs > 0;
  }

  /** Whether no topic needs the segment. */
  hasExpired(segment: Closed, graceMs = 0): boolean {
    return this.#isOlder(segment, this.#longestMs + graceMs);
  }

  /** Whether the segment may be gone, whatever the topics' retentions were. */
  mayHaveExpired(segment: Closed): boolean {
    return this.#isOlder(segment, this.#options.retentionMs);
  }

  hasTopicExpired(segment: Closed, topic: string): boolean {
    return this.#isOlder(segment, this.#ownMsOf(topic) ?? this.#options.retentionMs);
  }

  /** False if `placementOf` is undefined for every topic. */
  isWanted(segment: Closed): boolean {
    return !this.hasExpired(segment) && this.#longestMs > (this.#options.logRetentionMs?.() ?? -1);
  }

  /** Undefined for a topic that a new segment leaves out. */
  placementOf(segment: Closed, topic: string): Placement {
    if (!isTiered(topic) || this.hasTopicExpired(segment, topic)) return undefined;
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
