// SPDX-License-Identifier: Apache-2.0
/**
 * Lite pull consumers read no retry topic: all that such a group has is its offsets. So it gets the POP retries that
 * it has left by a rewind to their originals, which also repeats the messages behind these.
 *
 * A reset does not survive a restart. The copies therefore stay until the group has followed it and passed them.
 */
import { getLogger } from "@logtape/logtape";
import type { PullRequest } from "../../protocol/headers/pull.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { originOf } from "../pop/origin.ts";
import type { CopyParts } from "./parts.ts";
import { resetQueue } from "./reset.ts";
import { copiesIn, type Copy, type Unfinished } from "./unfinished.ts";

const logger = getLogger(["rmq", "broker"]);

/** The originals in one queue. */
interface Span {
  firstOffset: number;
  lastOffset: number;
  /** The group has pulled from `firstOffset` or before it. */
  isFollowed: boolean;
}

interface Replay {
  readonly retries: readonly Unfinished[];
  /** By queue id. */
  readonly spans: ReadonlyMap<number, Span>;
}

export class Replays {
  readonly #parts: CopyParts;
  /** By `keyOf`. */
  readonly #running = new Map<string, Replay>();

  constructor(parts: CopyParts) {
    this.#parts = parts;
  }

  notePull({ consumerGroup, topic, queueId, queueOffset }: PullRequest): void {
    if (this.#running.size === 0) return;
    const span = this.#running.get(keyOf(consumerGroup, topic))?.spans.get(queueId);
    if (span !== undefined && queueOffset <= span.firstOffset) span.isFollowed = true;
  }

  /**
   * Begins or continues the replay of a group's retries. Rejects with read errors.
   * @returns the retries whose originals the group has consumed again, as far as they exist
   */
  async advance(
    group: string,
    topic: string,
    retries: readonly Unfinished[],
  ): Promise<readonly Unfinished[]> {
    const key = keyOf(group, topic);
    if (retries.length === 0) this.#running.delete(key);
    // A lease that ends makes another copy, which would take another replay.
    if (retries.length === 0 || retries.some(({ pending }) => pending.length > 0)) return [];
    const replay = this.#running.get(key) ?? await this.#begin(group, topic, retries);
    const isDone = [...replay.spans].every(([queueId, { isFollowed, lastOffset }]) =>
      isFollowed && this.#parts.offsets.query(group, topic, queueId) > lastOffset
    );
    if (isDone) this.#running.delete(key);
    else this.#running.set(key, replay);
    return isDone ? replay.retries : [];
  }

  /** The message that a copy was made from, if a pull can still read it. @throws read errors */
  originalOf({ record, properties, origin }: Copy): MessageRecord | undefined {
    const { store, topics } = this.#parts;
    const original = store.readMessage(originOf(record));
    if (original === undefined || original.topic !== origin) return undefined;
    const { topic, queueId, queueOffset } = original;
    const isSame = parseProperties(original.properties).get(Property.UNIQ_KEY) ===
      properties.get(Property.UNIQ_KEY);
    const isRead = queueId < (topics.get(topic)?.readQueueNums ?? 0);
    return isSame && isRead && queueOffset >= store.minOffset(topic, queueId) ? original : undefined;
  }

  async #begin(group: string, topic: string, retries: readonly Unfinished[]): Promise<Replay> {
    const parts = this.#parts;
    const spans = new Map<number, Span>();
    for (const queue of retries) {
      for await (const copy of copiesIn(parts, queue)) {
        const original = this.originalOf(copy);
        if (original === undefined) continue;
        const { queueId, queueOffset } = original;
        const span = spans.get(queueId) ??
          { firstOffset: queueOffset, lastOffset: queueOffset, isFollowed: false };
        span.firstOffset = Math.min(span.firstOffset, queueOffset);
        span.lastOffset = Math.max(span.lastOffset, queueOffset);
        spans.set(queueId, span);
      }
    }
    for (const [queueId, span] of spans) {
      // An offset that is low already proves nothing: the client may have missed a reset before a restart.
      const committed = parts.offsets.query(group, topic, queueId);
      const offset = committed === NO_OFFSET ? span.firstOffset : Math.min(committed, span.firstOffset);
      resetQueue(parts, { topic, group, queueId }, offset, false);
      logger.warn(
        "{group} reads no retry topic, so it repeats {topic}, queue {queueId}, from its oldest retry at {offset}",
        { group, topic, queueId, offset },
      );
    }
    return { retries, spans };
  }
}

/** Topic names can't contain `@`. */
function keyOf(group: string, topic: string): string {
  return `${topic}@${group}`;
}
