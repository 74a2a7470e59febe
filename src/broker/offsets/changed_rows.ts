// SPDX-License-Identifier: Apache-2.0

export type RowKey = readonly [group: string, topic: string];

/** A set of `topic@group` rows that were changed or deleted. */
export class ChangedRows {
  #topicsByGroup = new Map<string, Set<string>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(group: string, topic: string): void {
    let topics = this.#topicsByGroup.get(group);
    if (topics === undefined) {
      topics = new Set();
      this.#topicsByGroup.set(group, topics);
    }
    const { size } = topics;
    this.#size += topics.add(topic).size - size;
  }

  /** Empties the set. @returns its rows, which later additions don't affect */
  take(): Iterable<RowKey> {
    const rows = rowsOf(this.#topicsByGroup);
    this.#topicsByGroup = new Map();
    this.#size = 0;
    return rows;
  }
}

function* rowsOf(topicsByGroup: ReadonlyMap<string, ReadonlySet<string>>): Iterable<RowKey> {
  for (const [group, topics] of topicsByGroup) for (const topic of topics) yield [group, topic];
}

/** A watcher may hold this many rows more than the table, which happens if rows come and go. */
const MAX_SURPLUS_ROWS = 10_000;

/** Collects a table's changes for each of its watchers. */
export class RowWatchers {
  /** Rises with each change, also while there is no watcher. */
  changeCount = 0;
  readonly #watchers = new Set<ChangedRows>();

  watch(): ChangedRows {
    const changed = new ChangedRows();
    this.#watchers.add(changed);
    return changed;
  }

  /** False after `unwatch`, or if the watcher was dropped because it collected too many rows. */
  isWatching(changed: ChangedRows): boolean {
    return this.#watchers.has(changed);
  }

  unwatch(changed: ChangedRows): void {
    this.#watchers.delete(changed);
  }

  /** @param rowCount the size of the table */
  note(group: string, topic: string, rowCount: number): void {
    this.changeCount++;
    if (this.#watchers.size === 0) return;
    for (const changed of this.#watchers) {
      changed.add(group, topic);
      if (changed.size <= rowCount + MAX_SURPLUS_ROWS) continue;
      this.unwatch(changed);
      changed.take();
    }
  }
}
