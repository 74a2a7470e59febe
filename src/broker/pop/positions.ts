// SPDX-License-Identifier: Apache-2.0
/**
 * Tracks pop offsets that are ahead of the committed consumer offsets. A pop is committed only once its
 * checkpoint is flushed or no longer needed; otherwise a crash could lose the only record of messages that
 * need redelivery. After a crash, uncommitted messages are popped again.
 */
import { NO_OFFSET } from "../offsets/offset_table.ts";
import { queueKey } from "./queue_key.ts";

export interface PositionsOptions {
  store: {
    readonly flushedOffset: number;
    onWatermark(listener: () => void): void;
    onLoss(listener: (fromOffset?: number) => void): void;
  };
  offsets: {
    query(group: string, topic: string, queueId: number): number;
    commit(group: string, topic: string, queueId: number, offset: number): void;
    pendingReset(group: string, topic: string, queueId: number): number | undefined;
  };
}

interface Position {
  readonly topic: string;
  readonly group: string;
  readonly queueId: number;
  nextOffset: number;
  /** One step per pop, in queue order. Steps before `head` are committed. */
  readonly steps: Step[];
  head: number;
  isDropped: boolean;
}

interface Step {
  readonly position: Position;
  readonly nextOffset: number;
  /** End of the checkpoint in the log; undefined while it is buffered. */
  endOffset: number | undefined;
  /** Can be committed once all earlier steps are. */
  isReady: boolean;
}

export class PopPositions {
  #options: PositionsOptions;
  #positions = new Map<string, Position>();
  /** Sorted by `endOffset`. */
  #steps: Step[] = [];
  #head = 0;
  #lastEndOffset = 0;

  constructor(options: PositionsOptions) {
    this.#options = options;
    options.store.onWatermark(() => this.#commitFlushed());
    options.store.onLoss((fromOffset) => this.#onLoss(fromOffset));
  }

  /** The offset of the group's next message, or `NO_OFFSET`. */
  next(topic: string, group: string, queueId: number): number {
    const committed = this.#options.offsets.query(group, topic, queueId);
    const ahead = this.#positions.get(queueKey(topic, group, queueId))?.nextOffset ?? NO_OFFSET;
    return Math.max(committed, ahead);
  }

  /**
   * Advances to `nextOffset`. Commits once the log is flushed to `endOffset`, the end of the checkpoint, or
   * without a checkpoint once the earlier steps are committed.
   */
  advance(topic: string, group: string, queueId: number, nextOffset: number, endOffset?: number): void {
    this.#awaitFlush(this.#step(topic, group, queueId, nextOffset), endOffset ?? 0);
    if (endOffset === undefined) this.#commitFlushed();
  }

  /**
   * Advances past a buffered checkpoint. This and later steps of the queue stay uncommitted until the
   * returned function is called with the log offset that must be flushed first (0 for none).
   */
  advanceHeld(
    topic: string,
    group: string,
    queueId: number,
    nextOffset: number,
  ): (endOffset: number) => void {
    const step = this.#step(topic, group, queueId, nextOffset);
    return (endOffset) => {
      if (step.position.isDropped || step.endOffset !== undefined) return;
      this.#awaitFlush(step, endOffset);
      this.#commitFlushed();
    };
  }

  /** Steps of a queue that are not committed yet. */
  stepCountOf(topic: string, group: string, queueId: number): number {
    const position = this.#positions.get(queueKey(topic, group, queueId));
    return position === undefined ? 0 : position.steps.length - position.head;
  }

  #step(topic: string, group: string, queueId: number, nextOffset: number): Step {
    const key = queueKey(topic, group, queueId);
    let position = this.#positions.get(key);
    if (position === undefined) {
      position = { topic, group, queueId, nextOffset, steps: [], head: 0, isDropped: false };
      this.#positions.set(key, position);
    }
    position.nextOffset = nextOffset;
    const step: Step = { position, nextOffset, endOffset: undefined, isReady: false };
    position.steps.push(step);
    return step;
  }

  #awaitFlush(step: Step, endOffset: number): void {
    this.#lastEndOffset = Math.max(this.#lastEndOffset, endOffset);
    step.endOffset = this.#lastEndOffset;
    this.#steps.push(step);
  }

  /** Drops a queue's uncommitted progress, as after an offset reset. */
  drop(topic: string, group: string, queueId: number): void {
    const key = queueKey(topic, group, queueId);
    const position = this.#positions.get(key);
    if (position === undefined) return;
    position.isDropped = true;
    this.#positions.delete(key);
  }

  forgetTopic(topic: string): void {
    this.#forget((position) => position.topic === topic);
  }

  forgetGroup(group: string): void {
    this.#forget((position) => position.group === group);
  }

  /** Steps of all queues that are not committed yet. */
  get stepCount(): number {
    let count = 0;
    for (const { steps, head } of this.#positions.values()) count += steps.length - head;
    return count;
  }

  /** The number of queues with uncommitted progress. */
  get count(): number {
    return this.#positions.size;
  }

  /** Queues that lost a checkpoint fall back to their committed offset. */
  #onLoss(fromOffset = 0): void {
    const steps = this.#steps.slice(this.#head);
    this.#steps = steps.filter(({ endOffset }) => endOffset! <= fromOffset);
    this.#head = 0;
    this.#lastEndOffset = Math.min(this.#lastEndOffset, fromOffset);
    for (const { position, endOffset } of steps) {
      if (endOffset! <= fromOffset || position.isDropped) continue;
      this.drop(position.topic, position.group, position.queueId);
    }
  }

  /** Drops all uncommitted progress, for when another broker takes over. */
  dropUncommitted(): void {
    this.#forget(() => true);
    this.#steps = [];
    this.#head = 0;
    this.#lastEndOffset = 0;
  }

  #forget(matches: (position: Position) => boolean): void {
    for (const position of this.#positions.values()) {
      if (matches(position)) this.drop(position.topic, position.group, position.queueId);
    }
  }

  #commitFlushed(): void {
    const steps = this.#steps;
    if (steps.length === 0) return;
    const { flushedOffset } = this.#options.store;
    while (this.#head < steps.length && steps[this.#head].endOffset! <= flushedOffset) {
      const step = steps[this.#head++];
      step.isReady = true;
      if (step.position.steps[step.position.head] === step) this.#commit(step.position);
    }
    if (this.#head === steps.length) {
      steps.length = 0;
      this.#head = 0;
    } else if (this.#head > 1024 && this.#head * 2 > steps.length) {
      steps.splice(0, this.#head);
      this.#head = 0;
    }
  }

  /** Commits the leading steps that are ready. */
  #commit(position: Position): void {
    if (position.isDropped) return;
    const { topic, group, queueId, steps } = position;
    let nextOffset = NO_OFFSET;
    while (steps[position.head]?.isReady) nextOffset = steps[position.head++].nextOffset;
    if (position.head === steps.length) this.#positions.delete(queueKey(topic, group, queueId));
    else if (position.head > 1024 && position.head * 2 > steps.length) {
      steps.splice(0, position.head);
      position.head = 0;
    }
    const { offsets } = this.#options;
    const isReset = offsets.pendingReset(group, topic, queueId) !== undefined;
    if (!isReset && nextOffset > offsets.query(group, topic, queueId)) {
      offsets.commit(group, topic, queueId, nextOffset);
    }
  }
}
