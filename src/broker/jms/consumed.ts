// SPDX-License-Identifier: Apache-2.0
/**
 * The messages that commits have consumed. POP delivers at least once: after a crash it repeats messages that
 * were acknowledged, and may revive one twice. This table tells such a repeat from a message that is still due.
 */
import { bisect } from "../../base/collections/bisect.ts";

/** A group has consumed the messages of a queue whose log offsets are above `after`, up to `last`. */
export type Span = readonly [group: string, queue: string, after: number, last: number];

/** The stored form of a queue's spans: each bound as its distance from the one before. */
export type Row = readonly [group: string, queue: string, distances: readonly number[]];

/** Neighbours in a queue merge, so only gaps take memory. Beyond this, the oldest of long lists are dropped. */
const MAX_SPANS = 100_000;

export class ConsumedMessages {
  /** By group and queue: `after` and `last` of each span, ascending. */
  readonly #groups = new Map<string, Map<string, number[]>>();
  #count = 0;

  hasGroup(group: string): boolean {
    return this.#groups.has(group);
  }

  /** Whether the span's last message is consumed. */
  has([group, queue, , last]: Span): boolean {
    const bounds = this.#groups.get(group)?.get(queue) ?? [];
    return countBelow(bounds, last) % 2 === 1;
  }

  add([group, queue, after, last]: Span): void {
    let queues = this.#groups.get(group);
    if (queues === undefined) {
      queues = new Map();
      this.#groups.set(group, queues);
    }
    let bounds = queues.get(queue);
    if (bounds === undefined) {
      bounds = [];
      queues.set(queue, bounds);
    }
    // An odd index lies within a span, whose bound on that side stays.
    const [from, end] = [countBelow(bounds, after), countBelow(bounds, last + 1)];
    const added = [...from % 2 === 0 ? [after] : [], ...end % 2 === 0 ? [last] : []];
    bounds.splice(from, end - from, ...added);
    this.#count += (added.length - (end - from)) / 2;
  }

  forget(group: string): void {
    for (const { length } of this.#groups.get(group)?.values() ?? []) this.#count -= length / 2;
    this.#groups.delete(group);
  }

  /** Keeps the table within `maxSpans`, at the cost of the queues with the most gaps. */
  trim(maxSpans = MAX_SPANS): void {
    if (this.#count <= maxSpans) return;
    for (let kept = maxSpans >> 1; this.#count > maxSpans / 2; kept >>= 1) {
      for (const [group, queues] of this.#groups) {
        for (const [queue, bounds] of queues) {
          this.#count -= bounds.splice(0, bounds.length - 2 * kept).length / 2;
          if (bounds.length === 0) queues.delete(queue);
        }
        if (queues.size === 0) this.#groups.delete(group);
      }
    }
  }

  toRows(): Row[] {
    return [...this.#groups].flatMap(([group, queues]) =>
      [...queues].map((
        [queue, bounds],
      ): Row => [group, queue, bounds.map((one, at) => one - (bounds[at - 1] ?? 0))])
    );
  }

  addRow([group, queue, distances]: Row): void {
    for (let at = 0, last = 0; at < distances.length; at += 2) {
      const after = last + distances[at];
      last = after + distances[at + 1];
      this.add([group, queue, after, last]);
    }
  }
}

function countBelow(sorted: readonly number[], value: number): number {
  return bisect(0, sorted.length, (index) => sorted[index] < value);
}
