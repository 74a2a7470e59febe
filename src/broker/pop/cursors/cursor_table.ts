// SPDX-License-Identifier: Apache-2.0
/** All that the journal keeps: the cursors, and the time at which each group started in a topic. */
import { Cursor, type GroupQueue, Tally } from "./cursor.ts";

/** One group in one topic. */
export interface Row {
  readonly topic: string;
  readonly group: string;
  readonly cursors: Map<number, Cursor>;
  readonly tally: Tally;
  startMs: number | undefined;
}

export class CursorTable {
  /** By topic and group. Nested, because building a key for each ack would cost more. */
  readonly #topics = new Map<string, Map<string, Row>>();
  readonly #byId = new Map<number, Cursor>();
  readonly total = new Tally();
  #nextId = 0;
  /** The acks of one response mostly arrive together. */
  #lastFound: Cursor | undefined;

  row(topic: string, group: string): Row | undefined {
    return this.#topics.get(topic)?.get(group);
  }

  find(topic: string, group: string, queueId: number): Cursor | undefined {
    const last = this.#lastFound;
    if (last?.queueId === queueId && last.group === group && last.topic === topic && !last.isDropped) {
      return last;
    }
    this.#lastFound = this.row(topic, group)?.cursors.get(queueId);
    return this.#lastFound;
  }

  byId(id: number): Cursor | undefined {
    return this.#byId.get(id);
  }

  cursors(): Iterable<Cursor> {
    return this.#byId.values();
  }

  /** The rows of one topic, or of all. */
  *rows(topic?: string): Iterable<Row> {
    if (topic !== undefined) yield* this.#topics.get(topic)?.values() ?? [];
    else for (const groups of this.#topics.values()) yield* groups.values();
  }

  /** Replaces the queue's cursor, if it has one. */
  add(queue: GroupQueue, next: number, id = this.#nextId): Cursor {
    const before = this.find(queue.topic, queue.group, queue.queueId);
    if (before !== undefined) this.drop(before);
    const row = this.#rowFor(queue.topic, queue.group);
    const cursor = new Cursor(id, queue, next, row.tally, this.total);
    row.cursors.set(queue.queueId, cursor);
    this.#byId.set(id, cursor);
    this.#nextId = Math.max(this.#nextId, id + 1);
    return cursor;
  }

  drop(cursor: Cursor): void {
    const row = this.row(cursor.topic, cursor.group)!;
    cursor.drop();
    this.#byId.delete(cursor.id);
    row.cursors.delete(cursor.queueId);
    this.#removeIfEmpty(row);
  }

  setStart(topic: string, group: string, startMs: number | undefined): void {
    const row = this.#rowFor(topic, group);
    row.startMs = startMs;
    this.#removeIfEmpty(row);
  }

  clear(): void {
    for (const cursor of this.#byId.values()) this.drop(cursor);
    this.#topics.clear();
  }

  #rowFor(topic: string, group: string): Row {
    const groups = this.#topics.get(topic) ?? new Map<string, Row>();
    const row = groups.get(group) ??
      { topic, group, cursors: new Map(), tally: new Tally(), startMs: undefined };
    this.#topics.set(topic, groups.set(group, row));
    return row;
  }

  #removeIfEmpty({ topic, group, cursors, startMs }: Row): void {
    if (cursors.size > 0 || startMs !== undefined) return;
    const groups = this.#topics.get(topic)!;
    groups.delete(group);
    if (groups.size === 0) this.#topics.delete(topic);
  }
}
