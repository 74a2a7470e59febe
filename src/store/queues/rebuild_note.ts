// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/rebuilding.json` lists the queues being rebuilt, from before their first change until they are
 * durable. A half-built queue merely looks shorter, so the next start rebuilds every queue listed here.
 *
 * ```
 * [{"topic":"TOPIC","queueId":0,"isBatched":false}, …]
 * ```
 */
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import type { Files } from "../files/files.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";

const logger = getLogger(["rmq", "store"]);

export interface NotedQueue {
  readonly topic: string;
  readonly queueId: number;
  readonly isBatched: boolean;
}

export class RebuildNote {
  /** Whether the file is unreadable, so that any queue may be half built. */
  readonly isDamaged: boolean;
  readonly #files: Files;
  readonly #path: string;
  readonly #queues = new Map<string, NotedQueue>();

  constructor(files: Files, storeDirectory: string) {
    this.#files = files;
    this.#path = join(storeDirectory, "rmq", "rebuilding.json");
    const queues = this.#read();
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
    makeDurableDirectory(this.#files, dirname(this.#path));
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
    if (this.#queues.size > 0) {
      return this.#files.replace(this.#path, new TextEncoder().encode(JSON.stringify(this.queues)));
    }
    this.#files.remove(this.#path);
    this.#files.syncDirectory(dirname(this.#path));
  }

  #read(): NotedQueue[] | undefined {
    if (this.#files.stat(this.#path) === undefined) return [];
    try {
      const queues = JSON.parse(new TextDecoder().decode(this.#files.read(this.#path)));
      if (Array.isArray(queues) && queues.every(isNotedQueue)) return queues;
      logger.error("{path} is corrupt", { path: this.#path });
    } catch (error) {
      logger.error("{path} can't be read: {error}", { path: this.#path, error });
    }
    return undefined;
  }
}

function isNotedQueue(queue: Partial<NotedQueue> | null): boolean {
  return typeof queue?.topic === "string" && Number.isSafeInteger(queue.queueId) &&
    typeof queue.isBatched === "boolean";
}

function keyOf({ topic, queueId }: NotedQueue): string {
  return `${queueId} ${topic}`;
}
