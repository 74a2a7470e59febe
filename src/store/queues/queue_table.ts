// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { type KnownTopic, MessageIllegalError, StoreCorruptError } from "../types.ts";
import type { AnyQueue } from "./any_queue.ts";
import { ConsumeQueue } from "./consume_queue.ts";
import { isStorableName, MAX_QUEUE_ID, QueueFiles, type QueueFilesOptions } from "./queue_files.ts";
import { type QueueState, QueueStates, type QueueTotals, totalsOf } from "./queue_states.ts";
import type { NotedQueue } from "./rebuild_note.ts";

const logger = getLogger(["rmq", "store"]);

interface FoundQueues {
  /** As long as this is what the queues' table has, none of them was taken away. */
  readonly era: object;
  /** By their ids. */
  readonly queues: AnyQueue[];
}

export interface QueueTableOptions extends QueueFilesOptions {
  /** Whether a topic keeps inner batches; undefined of a topic that nobody has made. */
  isBatched: (topic: string) => boolean | undefined;
}

/** What the files of queues have to be like that nobody has looked at since a clean stop. */
export interface QueuesAsLeft {
  /** By topic; each array is kept. */
  readonly states: Map<string, QueueStates>;
  /** Where the log began then. */
  readonly minPhysicalOffset: number;
  /** Called with each queue that was opened. */
  readonly onOpened: (queue: ConsumeQueue) => void;
  /** Called with queues whose files are different from what was left, before any of these is changed. */
  readonly onDifferent: (queues: readonly NotedQueue[]) => void;
  /** Makes such queues agree with the log. */
  readonly repair: (queues: readonly { queue: ConsumeQueue; left: QueueState }[]) => void;
}

/**
 * All queues. Files of a queue appear with its first entry. Which kind a topic's queues are is decided when the first
 * of them is opened: by its configuration, or else by what is there.
 *
 * After a clean stop queues are opened when they are first asked for (`takeAsLeft`): looking at the files of
 * 80,000 takes seconds. If one is not as it was left, all others are looked at, too. Queues of inner batches are
 * few, and always opened at once.
 */
export class QueueTable {
  readonly fileBytes: number;
  readonly #files: QueueFiles;
  readonly #isBatched: QueueTableOptions["isBatched"];
  #isLoaded = false;
  #topics = new Map<string, Map<number, AnyQueue>>();
  /** Another one whenever queues are taken away: who remembers some has to ask again. */
  #era = {};
  /** Topics that have files of the other kind than their queues are. */
  #misplaced = new Set<string>();
  /** Topics that could not be deleted: something of them is on the disk, and comes back at the next start. */
  #undeleted = new Set<string>();
  /** Queues that are on the disk and not opened yet; they are not in `#topics`. */
  #left: QueuesAsLeft | undefined;
  #leftTotals: QueueTotals = { queueCount: 0, queueEnds: 0 };

  constructor(options: QueueTableOptions) {
    this.#isBatched = options.isBatched;
    this.#files = new QueueFiles(options);
    this.fileBytes = options.fileBytes;
  }

  /** Reads which queues the disk has. They still have to be recovered. */
  load(): void {
    const simple = this.#files.list(false);
    const batched = this.#files.list(true);
    for (const [topic, queueIds] of [...simple, ...batched]) {
      const isBatched = this.#isBatched(topic) ?? batched.has(topic);
      if ((isBatched ? simple : batched).has(topic)) this.#misplaced.add(topic);
      for (const queueId of queueIds) this.getOrCreate(topic, queueId, isBatched);
    }
    this.#isLoaded = true;
  }

  /**
   * Before `takeAsLeft`: reads which queues of inner batches the disk has. They still have to be recovered.
   * @param simpleTopics those whose queues are left
   * @returns false where files of a topic are of another kind than they should be: then it takes `load`
   */
  loadBatches(simpleTopics: ReadonlyMap<string, unknown>): boolean {
    const batched = this.#files.list(true);
    for (const topic of simpleTopics.keys()) {
      if (this.#isBatched(topic) ?? batched.has(topic)) return false;
    }
    for (const [topic, queueIds] of batched) {
      if (this.#isBatched(topic) === false) return false;
      for (const queueId of queueIds) this.getOrCreate(topic, queueId, true);
    }
    return true;
  }

  /**
   * Topics of which there are files of the other kind than their queues are: they were made before it was known, or
   * another broker did not know it. Their queues have to be built from the log.
   */
  get misplacedTopics(): ReadonlySet<string> {
    return this.#misplaced;
  }

  /** Removes the files of the other kind; those that replace them must be durable. */
  removeMisplaced(): void {
    for (const topic of this.#misplaced) {
      const isBatched = this.openedOf(topic)[0]?.isBatched ?? false;
      logger.warn("{topic} had queues of another kind than its attribute queue.type says; they are gone", {
        topic,
      });
      this.#files.removeAll(!isBatched, topic);
    }
    this.#misplaced.clear();
  }

  /** Whether there is a topic of this name. */
  isOfTopic(topic: string): boolean {
    return this.#isBatched(topic) !== undefined;
  }

  /** In place of `load`: the disk has these queues. They are opened, and found out, when they are asked for. */
  takeAsLeft(left: QueuesAsLeft): void {
    if (this.hasExtensions) throw new Error("queues with extensions are always looked at");
    this.#leftTotals = totalsOf(left.states);
    this.#left = left.states.size === 0 ? undefined : left;
    this.#isLoaded = true;
  }

  /** Whether entries are extended, or may be. */
  get hasExtensions(): boolean {
    return this.#files.hasExtensions;
  }

  /** @throws StoreCorruptError, and what the disk says, for a queue that is opened now */
  get(topic: string, queueId: number): AnyQueue | undefined {
    const queue = this.#topics.get(topic)?.get(queueId);
    return queue !== undefined || this.#left === undefined ? queue : this.#openLeft(topic, queueId);
  }

  /**
   * The first entry whose message is still in the log, which begins at `minPhysicalOffset`; 0 without the queue,
   * which is opened for it only where the log has lost its start since.
   */
  minOffset(topic: string, queueId: number, minPhysicalOffset: number): number {
    const queue = this.#topics.get(topic)?.get(queueId);
    if (queue === undefined && this.areAsOf(minPhysicalOffset)) {
      return this.#left?.states.get(topic)?.get(queueId)?.minOffset ?? 0;
    }
    return (queue ?? this.get(topic, queueId))?.minOffset ?? 0;
  }

  /** One past the last entry; 0 without the queue, which is not opened for it. */
  maxOffset(topic: string, queueId: number): number {
    const queue = this.#topics.get(topic)?.get(queueId);
    return queue?.maxOffset ?? this.#left?.states.get(topic)?.get(queueId)?.maxOffset ?? 0;
  }

  /**
   * @param holdsBatch whether it is for a record that only a queue of inner batches can hold; counts where nothing else
   * tells the kind of a new topic's queues
   * @throws MessageIllegalError for a name that can't be a directory, or an id that is no Java int
   */
  getOrCreate(topic: string, queueId: number, holdsBatch = false): AnyQueue {
    let queue = this.#topics.get(topic)?.get(queueId);
    if (queue === undefined && this.#left !== undefined) queue = this.#openLeft(topic, queueId);
    if (queue === undefined) {
      if (!isStorableName(topic) || !(queueId >= 0 && queueId <= MAX_QUEUE_ID)) {
        throw new MessageIllegalError(
          `the topic ${JSON.stringify(topic)}, queue ${queueId}, can't be stored`,
        );
      }
      queue = this.#add(this.#files.open(this.#kindOf(topic, holdsBatch), topic, queueId, this.#isLoaded));
    }
    return queue;
  }

  /** The same for a topic that may remember the queue. */
  ofKnown(topic: KnownTopic, queueId: number): AnyQueue {
    let found = topic.found as FoundQueues | undefined;
    if (found === undefined || found.era !== this.#era) topic.found = found = { era: this.#era, queues: [] };
    return found.queues[queueId] ??= this.getOrCreate(topic.text, queueId);
  }

  /** Whether the queues of a topic are, or have to be, such that keep inner batches. */
  #kindOf(topic: string, holdsBatch: boolean): boolean {
    if (this.#left?.states.has(topic)) return false;
    for (const queue of this.#topics.get(topic)?.values() ?? []) return queue.isBatched;
    return this.#isBatched(topic) ?? holdsBatch;
  }

  /**
   * Opens the queues of a topic again as the kind that its configuration says, empty, if they are of the other kind.
   * @returns each queue that was, with the one in its place; the caller fills it and has what was removed by
   * `removeMisplaced`, or calls `putBack`
   * @throws what the disk says; nothing is changed then
   */
  reopen(topic: string): { from: AnyQueue; to: AnyQueue }[] {
    const isBatched = this.#isBatched(topic);
    if (isBatched === undefined || this.queueIdsOf(topic).length === 0) return [];
    if (this.#kindOf(topic, isBatched) === isBatched) return [];
    const wrong = this.queueIdsOf(topic).flatMap((queueId) => this.get(topic, queueId) ?? []);
    const reopened = wrong.map((from) => ({
      from,
      to: this.#files.open(isBatched, topic, from.queueId, true),
    }));
    this.#misplaced.add(topic);
    this.#remove(topic);
    for (const { to } of reopened) this.#add(to);
    return reopened;
  }

  /** Takes back a `reopen` whose queues can't be filled: the ones before go on, until the next start. */
  putBack(topic: string, reopened: readonly { from: AnyQueue; to: AnyQueue }[]): void {
    this.#misplaced.delete(topic);
    this.#remove(topic);
    for (const { from } of reopened) this.#add(from);
    for (const { to } of reopened) to.destroy();
  }

  #remove(topic: string): void {
    this.#topics.delete(topic);
    this.#era = {};
  }

  #add<T extends AnyQueue>(queue: T): T {
    let queues = this.#topics.get(queue.topic);
    if (queues === undefined) this.#topics.set(queue.topic, queues = new Map());
    queues.set(queue.queueId, queue);
    return queue;
  }

  /** The queue with the files that were left; undefined where they are others. @throws what the disk says */
  #resumed(topic: string, state: QueueState): ConsumeQueue | undefined {
    try {
      const queue = new ConsumeQueue(topic, state.queueId, this.#files.load(false, topic, state.queueId));
      return queue.resume(state) ? queue : undefined;
    } catch (error) {
      if (error instanceof StoreCorruptError) return undefined;
      throw error;
    }
  }

  /** A queue that was left; undefined where there is none such. @throws what the disk says */
  #openLeft(topic: string, queueId: number): AnyQueue | undefined {
    const states = this.#left?.states.get(topic);
    const state = states?.get(queueId);
    if (state === undefined) return undefined;
    const queue = this.#resumed(topic, state);
    if (queue === undefined) {
      const directory = this.#files.directoryOf(false, topic, queueId);
      this.#lookAtAll(directory);
      const repaired = this.#topics.get(topic)?.get(queueId);
      // Not undefined: it would be begun anew.
      if (repaired === undefined) throw new Error(`${directory} can't be read, and not be made again now`);
      return repaired;
    }
    const { onOpened } = this.#left!;
    this.#take(queue, state);
    onOpened(queue);
    return queue;
  }

  /** From now on the queue is one of those that are open. */
  #take(queue: ConsumeQueue, { queueId, maxOffset }: QueueState): void {
    const { states } = this.#left!;
    const ofTopic = states.get(queue.topic)!;
    ofTopic.delete(queueId);
    if (ofTopic.count === 0) states.delete(queue.topic);
    if (maxOffset > 0) this.#leftTotals.queueCount--;
    this.#leftTotals.queueEnds -= maxOffset;
    if (states.size === 0) this.#left = undefined;
    this.#add(queue);
  }

  /** What one of them is like, all may be: one walk over the log is enough. */
  #lookAtAll(foundIn: string): void {
    logger.error("{foundIn} is not as it was left; now every queue is looked at", { foundIn });
    const { states, onOpened, onDifferent, repair } = this.#left!;
    const found: { topic: string; left: QueueState }[] = [];
    for (const [topic, ofTopic] of [...states]) {
      for (const left of ofTopic.all()) {
        this.#sayWhereFailed(topic, left.queueId, () => {
          const queue = this.#resumed(topic, left);
          if (queue === undefined) {
            found.push({ topic, left });
            return;
          }
          this.#take(queue, left);
          onOpened(queue);
        });
      }
    }
    onDifferent(found.map(({ topic, left }) => ({ topic, queueId: left.queueId, isBatched: false })));
    const different: { queue: ConsumeQueue; left: QueueState }[] = [];
    for (const { topic, left } of found) {
      this.#sayWhereFailed(topic, left.queueId, () => {
        const segments = this.#files.loadAnyway(false, topic, left.queueId);
        different.push({ queue: new ConsumeQueue(topic, left.queueId, segments), left });
      });
    }
    repair(different);
    for (const { queue, left } of different) {
      this.#take(queue, left);
      onOpened(queue);
    }
  }

  /** One queue that the disk does not give must not keep others from being looked at. */
  #sayWhereFailed(topic: string, queueId: number, work: () => void): void {
    try {
      work();
    } catch (error) {
      logger.error("{topic}, queue {queueId}, can't be opened: {error}", { topic, queueId, error });
    }
  }

  /**
   * Looks at the queues that are not opened yet, one at each step, and opens those that are different from
   * what was left.
   */
  *look(): Generator<void> {
    for (const [topic, ofTopic] of this.#left?.states ?? []) {
      for (const state of ofTopic.all()) {
        if (ofTopic.get(state.queueId) === undefined) continue;
        this.#sayWhereFailed(topic, state.queueId, () => {
          const queue = this.#resumed(topic, state);
          queue?.entries.closeFiles();
          if (queue === undefined) this.#lookAtAll(this.#files.directoryOf(false, topic, state.queueId));
        });
        yield;
      }
    }
  }

  /** The queue of a record that is in the log already; undefined, and said, where there can't be one of its name. */
  ofRecord(
    topic: string,
    { queueId, physicalOffset, sysFlag }: { queueId: number; physicalOffset: number; sysFlag: number },
  ): AnyQueue | undefined {
    try {
      return this.getOrCreate(topic, queueId, (sysFlag & SysFlag.INNER_BATCH) !== 0);
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) throw error;
      logger.error("the message at offset {offset} is left out of its queue: {reason}", {
        offset: physicalOffset,
        reason: error.message,
      });
      return undefined;
    }
  }

  *opened(): Generator<AnyQueue> {
    for (const queues of this.#topics.values()) yield* queues.values();
  }

  /** Opens those that are not open yet, but for what the disk does not give. What is added meanwhile may be left out. */
  *all(): Generator<AnyQueue> {
    yield* this.opened();
    for (const [topic, ofTopic] of this.#left?.states ?? []) {
      for (const { queueId } of ofTopic.all()) {
        let queue: AnyQueue | undefined;
        this.#sayWhereFailed(topic, queueId, () => queue = this.get(topic, queueId));
        if (queue !== undefined) yield queue;
      }
    }
  }

  topics(): string[] {
    const left = this.#left?.states.keys() ?? [];
    return [...new Set([...this.#topics.keys(), ...left])];
  }

  /** Of a topic's queues those that are open. */
  openedOf(topic: string): AnyQueue[] {
    return [...this.#topics.get(topic)?.values() ?? []];
  }

  queueIdsOf(topic: string): number[] {
    const left = this.#left?.states.get(topic)?.all() ?? [];
    return [...this.#topics.get(topic)?.keys() ?? [], ...left.map(({ queueId }) => queueId)];
  }

  /** What tells one state of the queues from another. */
  totals(): QueueTotals {
    let { queueCount, queueEnds } = this.#leftTotals;
    for (const queues of this.#topics.values()) {
      for (const { maxOffset } of queues.values()) {
        if (maxOffset === 0) continue;
        queueCount++;
        queueEnds += maxOffset;
      }
    }
    return { queueCount, queueEnds };
  }

  /** Whether `states` are of a log that begins there: queues that are not open are not moved. */
  areAsOf(minPhysicalOffset: number): boolean {
    return this.#left === undefined || this.#left.minPhysicalOffset === minPhysicalOffset;
  }

  /** All queues that may be left as they are, and have files, for the next start; those that are not open are as they were. */
  states(): Map<string, QueueStates> {
    const states = new Map(this.#left?.states);
    for (const [topic, queues] of this.#topics) {
      const flat = [...states.get(topic)?.flat ?? []];
      for (const queue of queues.values()) {
        if (queue.isBatched || !queue.entries.hasFiles) continue;
        flat.push(queue.queueId, queue.minOffset, queue.maxOffset, queue.lastPhysicalEnd);
      }
      if (flat.length > 0) states.set(topic, new QueueStates(flat));
    }
    return states;
  }

  /** Whether the disk has more than the queues that are here, so that nobody knows what the next start finds. */
  get hasLeftovers(): boolean {
    return this.#undeleted.size > 0;
  }

  /** Has queues of a topic forget all that they had, durably; who is about to put something into them may do so. */
  clear(topic: string, queues: readonly AnyQueue[]): void {
    for (const queue of queues) {
      this.#files.takeQueueAway(queue);
      queue.clear();
    }
    this.#files.syncNames(topic);
  }

  /** Removes all queues of a topic from table and disk, durably, and what an earlier try has left. */
  delete(topic: string): void {
    const left = this.#left?.states.get(topic);
    if (left === undefined && !this.#topics.has(topic) && !this.#undeleted.has(topic)) return;
    const loaded = (left?.all() ?? []).map((state) => ({
      state,
      queue: new ConsumeQueue(topic, state.queueId, this.#files.loadAnyway(false, topic, state.queueId)),
    }));
    for (const { queue, state } of loaded) this.#take(queue, state);
    const queues = this.openedOf(topic);
    this.#undeleted.add(topic);
    this.#remove(topic);
    this.#files.takeAway(topic);
    for (const queue of queues) queue.destroy();
    this.#files.removeTopic(topic);
    this.#undeleted.delete(topic);
  }
}
