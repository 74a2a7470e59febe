// SPDX-License-Identifier: Apache-2.0
/** The retained messages that a session was sent with QoS 2 while it is owed more. A restart sends only the others. */
import { Buffer } from "node:buffer";
import type { Message } from "../messages/message.ts";
import type { SentRetainedRow } from "./changes.ts";

/** The topics must fit the session's row. A restart repeats the messages beyond this. */
const MAX_BYTES = 256 << 10;

export class SentRetained {
  /** The topics, by filter. */
  readonly #topics = new Map<string, Set<string>>();
  #byteCount = 0;

  constructor(rows: readonly SentRetainedRow[] = []) {
    for (const [filter, topics] of rows) for (const topic of topics) this.add(filter, topic);
  }

  has(filter: string): boolean {
    return this.#topics.has(filter);
  }

  add(filter: string, topic: string): void {
    const topics = this.#topics.get(filter) ?? new Set();
    if (topics.has(topic) || this.#byteCount >= MAX_BYTES) return;
    this.#byteCount += bytesOf(topic) + (topics.size === 0 ? bytesOf(filter) : 0);
    this.#topics.set(filter, topics.add(topic));
  }

  delete(filter: string): void {
    for (const topic of this.#topics.get(filter) ?? []) this.#byteCount -= bytesOf(topic);
    if (this.#topics.delete(filter)) this.#byteCount -= bytesOf(filter);
  }

  toRows(): SentRetainedRow[] | undefined {
    return this.#topics.size > 0
      ? Array.from(this.#topics, ([filter, topics]) => [filter, [...topics]])
      : undefined;
  }
}

export function* withoutTopics(
  messages: Iterable<Message | undefined>,
  topics: ReadonlySet<string>,
): Generator<Message | undefined> {
  for (const message of messages) yield message && topics.has(message.topic) ? undefined : message;
}

function bytesOf(text: string): number {
  return Buffer.byteLength(JSON.stringify(text));
}
