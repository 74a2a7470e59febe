// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps unconsumed messages in the tier. A topic is *held* from the log file of its first unconsumed message on, in all
 * its queues, so replicas can compare their segments by topic.
 *
 * The object `held` notes how far each topic is held. A broker that has lost the setting goes on holding that much.
 */
import { bisect } from "../../base/collections/bisect.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { ObjectStore } from "../../base/objects/object_store.ts";
import { DECISIONS_TOPIC, MQTT_BACKLOG_TOPIC } from "../../protocol/message/private_topics.ts";
import { isDlqTopic } from "../../protocol/message/retry_topic.ts";
import type { KeepRules } from "../types.ts";
import type { CommitLog } from "../log/commit_log.ts";
import type { QueueTable } from "../queues/queue_table.ts";
import type { MessageLookup } from "../read/message_lookup.ts";
import type { SegmentIndex } from "./segment_index.ts";
import { HELD_KEY, isTiered, type SegmentName } from "./format.ts";
import { NoteObject } from "./note_object.ts";

export interface HoldsOptions {
  readonly clock: Clock;
  readonly objects: ObjectStore;
  readonly log: CommitLog;
  readonly queues: QueueTable;
  readonly lookup: Pick<MessageLookup, "offsetByTime">;
  readonly retention: { readonly keep: KeepRules; oldestMsOf(topic: string): number };
}

export class Holds {
  readonly #options: HoldsOptions;
  readonly #segmentIndex: () => SegmentIndex;
  readonly #note: NoteObject;
  /** By topic: the log offset up to which it has been held beyond its time. */
  #heldEnds = new Map<string, number>();

  constructor(options: HoldsOptions, segmentIndex: () => SegmentIndex) {
    this.#options = options;
    this.#segmentIndex = segmentIndex;
    this.#note = new NoteObject(options.objects, HELD_KEY);
  }

  get isActive(): boolean {
    if (this.#keep.keepsAny() || this.#heldEnds.size > 0) return true;
    return this.#keep.keeps(MQTT_BACKLOG_TOPIC) === true &&
      this.#options.queues.queueIdsOf(MQTT_BACKLOG_TOPIC).length > 0;
  }

  /** Call before anything is taken for expired. @throws errors of the object store */
  async load(): Promise<void> {
    if (!this.#note.isLoaded) this.#heldEnds = new Map(await this.#note.load());
  }

  /** @throws errors of the object store */
  save(): Promise<void> {
    return this.#note.save(this.#heldEnds);
  }

  /** Notes that a topic outlasts its time, with all that has left the log before `endOffset`. */
  noteHeld(topic: string, endOffset: number): void {
    if (this.#keep.keeps(topic) && endOffset > (this.#heldEnds.get(topic) ?? 0)) {
      this.#heldEnds.set(topic, endOffset);
    }
  }

  /** Call when a topic has left a segment. */
  notePruned(topic: string): void {
    const firstStart = this.#segmentIndex().firstStartOf(topic);
    if (firstStart >= (this.#heldEnds.get(topic) ?? 0)) this.#heldEnds.delete(topic);
  }

  /** Whether the topic would be held in the log file at `start` if it had unconsumed messages there. */
  mayHold({ start }: Pick<SegmentName, "start">, topic: string): boolean {
    if (topic === DECISIONS_TOPIC) return this.isActive;
    return this.#keep.keeps(topic) ?? start < (this.#heldEnds.get(topic) ?? 0);
  }

  /** For a segment of the segment index. While the log has its file, a group can still be reset into it. */
  holds(segment: SegmentName, topic: string): boolean {
    if (!this.mayHold(segment, topic)) return false;
    return segment.start >= this.#options.log.minOffset || segment.start >= this.#firstHeldStart(topic);
  }

  /** The held topics that have messages in the log up to the end of a file. @throws I/O errors */
  async topicsUpTo({ start }: SegmentName): Promise<Set<string>> {
    const { clock, log, queues } = this.#options;
    const end = start + log.fileBytes;
    const held = new Set<string>();
    if (!this.isActive) return held;
    const hasAny = (topic: string) => this.#isInLogBefore(end, topic, () => 0);
    await eachSliced(clock, queues.topics(), (topic) => {
      if (!isTiered(topic) || !this.#keep.keeps(topic)) return;
      const isHeld = this.#firstHeldStart(topic) < log.minOffset
        ? hasAny(topic)
        : this.#isInLogBefore(end, topic, (queueId) => this.#firstNeededInLog(topic, queueId));
      if (isHeld) held.add(topic);
    });
    const hasLetters = held.values().some(isDlqTopic) || this.#firstHeldStart(DECISIONS_TOPIC) < end;
    if (hasLetters && hasAny(DECISIONS_TOPIC)) held.add(DECISIONS_TOPIC);
    return held;
  }

  get #keep(): KeepRules {
    return this.#options.retention.keep;
  }

  /** The start of the first segment with an unconsumed message. Decisions last as long as any earlier dead letter. */
  #firstHeldStart(topic: string): number {
    const { log, retention } = this.#options;
    const segmentIndex = this.#segmentIndex();
    if (topic === DECISIONS_TOPIC) {
      return segmentIndex.topics().filter(isDlqTopic)
        .reduce((first, letters) => Math.min(first, segmentIndex.firstStartOf(letters)), Infinity);
    }
    const oldestMs = retention.oldestMsOf(topic);
    const deletedBefore = this.#keep.deletedBefore(topic);
    let firstStart = Infinity;
    for (const queueId of segmentIndex.queueIdsOf(topic)) {
      const spans = segmentIndex.spansOf(topic, queueId);
      const offset = this.#keep.firstUnconsumed(topic, queueId);
      const index = bisect(0, spans.length, (at) => {
        const { end, lastMs, segment } = spans[at];
        return end <= offset || lastMs < oldestMs || segment.start + log.fileBytes <= deletedBefore;
      });
      firstStart = Math.min(firstStart, spans[index]?.segment.start ?? Infinity);
    }
    return firstStart;
  }

  #firstNeededInLog(topic: string, queueId: number): number {
    const { retention, lookup } = this.#options;
    const oldestMs = retention.oldestMsOf(topic);
    const firstShown = oldestMs === -Infinity ? 0 : lookup.offsetByTime(topic, queueId, oldestMs, "LOWER");
    return Math.max(firstShown, this.#keep.firstUnconsumed(topic, queueId));
  }

  /** Whether the log has a message before `end`, from a queue offset on. An entry that is missing counts as one. */
  #isInLogBefore(end: number, topic: string, fromOffsetOf: (queueId: number) => number): boolean {
    const { queues } = this.#options;
    return queues.queueIdsOf(topic).some((queueId) => {
      const fromOffset = fromOffsetOf(queueId);
      const queue = fromOffset < queues.maxOffset(topic, queueId) ? queues.get(topic, queueId) : undefined;
      if (queue === undefined) return false;
      const offset = Math.max(fromOffset, queue.minOffset);
      return offset < queue.maxOffset && (queue.entry(offset)?.physicalOffset ?? 0) < end;
    });
  }
}
