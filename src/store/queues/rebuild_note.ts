// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/rebuilding.json` lists the queues being rebuilt, from before their first change until they are
 * durable. A half-built queue merely looks shorter, so the next start rebuilds every queue listed here.
 */
import { dirname } from "node:path";
import type { Files } from "../files/files.ts";
import { type ContentOf, OwnFiles, ownPath, readNote, writeNote } from "../files/own_files.ts";

export type NotedQueue = ContentOf<typeof OwnFiles.rebuilding>[number];

export class RebuildNote {
  /** Whether the file is unreadable, so that any queue may be half built. */
  readonly isDamaged: boolean;
  readonly #files: Files;
  readonly #path: string;
  readonly #queues = new Map<string, NotedQueue>();

  constructor(files: Files, storeDirectory: string) {
    this.#files = files;
    this.#path = ownPath(storeDirectory, OwnFiles.rebuilding);
    const queues = files.stat(this.#path) ? readNote(files, this.#path, OwnFiles.rebuilding) : [];
    this.isDamaged = queues === undefined;
    for (const queue of queues ?? []) this.#queues.set(keyOf(queue), queue);
  }

  get queues(): readonly NotedQueue[] {
    return [...this.#queues.values()];
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0 && !this.isDamaged;
  }

  /** Call before the first change to queues. Durable on return. @throws I/O errors */
  begin(queues: Iterable<NotedQueue>): void {
    for (const { topic, queueId, isBatched } of queues) {
      const queue = { topic, queueId, isBatched };
      this.#queues.set(keyOf(queue), queue);
    }
    this.#write();
  }

  /** Call once the queues are complete and synced. Durable on return. @throws I/O errors */
  end(queues: Iterable<NotedQueue>): void {
    for (const queue of queues) this.#queues.delete(keyOf(queue));
    this.#write();
  }

  /** Calls `end` for the queues of a deleted topic. */
  forgetTopic(topic: string): void {
    const gone = this.queues.filter((queue) => queue.topic === topic);
    if (gone.length > 0) this.end(gone);
  }

  #write(): void {
    if (this.#queues.size > 0) return writeNote(this.#files, this.#path, this.queues);
    this.#files.remove(this.#path);
    this.#files.syncDirectory(dirname(this.#path));
  }
}

function keyOf({ topic, queueId }: NotedQueue): string {
  return `${queueId} ${topic}`;
}
