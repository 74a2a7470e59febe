// SPDX-License-Identifier: Apache-2.0
/** The groups that read a kept topic on other sets. This member's copy of the catalog tells, also while those are down. */
import type { Row } from "../../catalog/rows.ts";
import type { OtherReaders } from "../retention/keep.ts";
import { type GroupSince, parseRow, topicKey, type TopicRow } from "./definitions.ts";
import type { SetTables } from "./set_tables.ts";

/** A group that returns to a topic is listed with a new time, which no earlier release covers. */
const releaseKeyOf = ([group, sinceMs]: GroupSince) => `${group}@${sinceMs}`;

export class ListedReaders implements OtherReaders {
  /** Undefined without a catalog. */
  readonly #tables: SetTables | undefined;
  readonly #parsed = new WeakMap<Row, TopicRow>();

  constructor(tables: SetTables | undefined) {
    this.#tables = tables;
  }

  of(topic: string): ReadonlyMap<string, number> {
    const released = this.#tables?.topics.table.get(topic)?.releasedReaders;
    const readers = new Map<string, number>();
    for (const listed of this.#listedIn(topic)) {
      if (released?.includes(releaseKeyOf(listed))) continue;
      const [group, sinceMs] = listed;
      readers.set(group, Math.min(sinceMs, readers.get(group) ?? Infinity));
    }
    return readers;
  }

  release(topic: string, group: string): boolean {
    if (!this.of(topic).has(group)) return false;
    const { topics } = this.#tables!;
    const config = topics.table.get(topic)!;
    const releasedReaders = this.#listedIn(topic)
      .filter((listed) => listed[0] === group || config.releasedReaders?.includes(releaseKeyOf(listed)))
      .map(releaseKeyOf);
    topics.define([{ ...config, releasedReaders }]);
    return true;
  }

  #listedIn(topic: string): GroupSince[] {
    if (this.#tables === undefined) return [];
    const { set: ownSet, topics, tree } = this.#tables;
    const catalogId = topics.table.get(topic)?.catalogId;
    const row = catalogId === undefined ? undefined : tree.get(topicKey(topic));
    if (row === undefined) return [];
    if (!this.#parsed.has(row)) this.#parsed.set(row, parseRow<TopicRow>(row.text)!);
    const { id, sets } = this.#parsed.get(row)!;
    return id === catalogId ? sets.flatMap(({ set, readers = [] }) => set === ownSet ? [] : readers) : [];
  }
}
