// SPDX-License-Identifier: Apache-2.0
import type { Change, RangeDeletion } from "./encoding.ts";

/** The keys that exist after all changes, in order. Each source is sorted by key. */
export function* merge(
  sources: readonly Iterator<Change>[],
  deletions: readonly RangeDeletion[],
): Generator<[key: Buffer, value: Buffer]> {
  /** The next change of each source; the lowest key comes last. */
  const heads: { change: Change; source: Iterator<Change> }[] = [];
  const advance = (source: Iterator<Change>) => {
    const { done, value: change } = source.next();
    if (done) return;
    const at = heads.findLastIndex((head) => head.change.key.compare(change.key) >= 0);
    heads.splice(at + 1, 0, { change, source });
  };
  sources.forEach(advance);
  const ahead = deletions.toSorted((a, b) => b.start.compare(a.start));
  let covering: RangeDeletion[] = [];
  while (heads.length > 0) {
    let newest = heads.at(-1)!.change;
    const { key } = newest;
    while (heads.at(-1)?.change.key.equals(key)) {
      const { change, source } = heads.pop()!;
      if (change.sequence > newest.sequence) newest = change;
      advance(source);
    }
    while (ahead.length > 0 && ahead.at(-1)!.start.compare(key) <= 0) covering.push(ahead.pop()!);
    covering = covering.filter(({ end }) => end.compare(key) > 0);
    const { value, sequence } = newest;
    if (value !== undefined && covering.every((range) => range.sequence < sequence)) yield [key, value];
  }
}
