// SPDX-License-Identifier: Apache-2.0
/** The lite topics that have a queue in this store, by parent. They are known by the names of their queues. */
import { parseLiteQueue } from "../../protocol/lite.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { bisect } from "../../base/collections/bisect.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";

export interface ChildrenOptions {
  store: Pick<MessageStore, "topics" | "minOffset" | "maxOffset" | "storeTimestampOf" | "queueEntry">;
  deletedTopics: Pick<DeletedTopics, "ends">;
}

const NONE: ReadonlyMap<string, number> = new Map();
const UNKNOWN = -1;

export class LiteTopicIndex {
  readonly #options: ChildrenOptions;
  /** Parent to queue to the store time of its last message, which is read on first use. */
  readonly #byParent = new Map<string, Map<string, number>>();
  /** Queues that are about to be deleted. Nothing is delivered from them. */
  readonly frozen = new Set<string>();

  constructor(options: ChildrenOptions) {
    this.#options = options;
    for (const queue of options.store.topics()) {
      const parent = parseLiteQueue(queue)?.parent;
      if (parent !== undefined) this.note(parent, queue, UNKNOWN);
    }
  }

  parents(): Iterable<string> {
    return this.#byParent.keys();
  }

  /** A live view. */
  queuesOf(parent: string): Iterable<string> {
    return (this.#byParent.get(parent) ?? NONE).keys();
  }

  countOf(parent: string): number {
    return (this.#byParent.get(parent) ?? NONE).size;
  }

  note(parent: string, queue: string, storedMs: number): void {
    const queues = this.#byParent.get(parent);
    if (queues === undefined) this.#byParent.set(parent, new Map([[queue, storedMs]]));
    else queues.set(queue, storedMs);
  }

  forget(parent: string, queue: string): void {
    const queues = this.#byParent.get(parent);
    if (queues?.delete(queue) && queues.size === 0) this.#byParent.delete(parent);
  }

  /** The store time of the last message; negative if it is not in the log or can't be read. */
  lastStoredMs(parent: string, queue: string): number {
    const { store } = this.#options;
    const known = this.#byParent.get(parent)?.get(queue);
    if (known !== UNKNOWN) return known ?? UNKNOWN;
    const storedMs = store.storeTimestampOf(queue, 0, store.maxOffset(queue, 0) - 1);
    this.note(parent, queue, storedMs);
    return storedMs;
  }

  /**
   * The first offset that may be delivered. The children of a deleted parent are removed in the background, so
   * their messages may still be there when the parent is created again.
   */
  firstOffset(parent: string, queue: string): number {
    const { store, deletedTopics } = this.#options;
    const [min, deletedAt] = [store.minOffset(queue, 0), deletedTopics.ends.get(parent)];
    if (deletedAt === undefined) return min;
    const isDeleted = (offset: number) =>
      (store.queueEntry(queue, 0, offset)?.physicalOffset ?? Infinity) < deletedAt;
    return isDeleted(min) ? bisect(min, store.maxOffset(queue, 0), isDeleted) : min;
  }
}
