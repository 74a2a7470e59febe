// SPDX-License-Identifier: Apache-2.0
/** Which records of TRANS_CHECK_MAX_TIME_TOPIC wait for a decision. Offsets are those of its one queue. */
import { createHash } from "node:crypto";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { FinishedHalves } from "./finished_halves.ts";

/** Equal for all records of one transaction. The id alone is not enough, because a producer may use it again. */
export function transactionKeyOf(topic: string, record: MessageRecord): string {
  const id = parseProperties(record.properties).get(Property.UNIQ_KEY);
  const parts = [topic, id, record.bornTimestampMs, record.bodyCrc];
  return createHash("sha256").update(JSON.stringify(parts)).digest().toString("latin1", 0, 12);
}

export interface AbandonedEntry {
  readonly topic: string;
  readonly key: string;
  readonly offset: number;
}

export class AbandonedTable {
  /** Also has offsets from `readOffset` on, whose records therefore need not be read. */
  readonly closed: FinishedHalves;
  /** Each earlier record is closed or has an entry. */
  readOffset: number;
  /** Offsets by topic and key, in ascending order. */
  readonly #topics = new Map<string, Map<string, number>>();
  #size = 0;

  constructor(firstOffset: number) {
    this.closed = new FinishedHalves(firstOffset);
    this.readOffset = firstOffset;
  }

  get size(): number {
    return this.#size;
  }

  counts(): [topic: string, count: number][] {
    return Array.from(this.#topics, ([topic, { size }]) => [topic, size]);
  }

  has(topic: string): boolean {
    return this.#topics.has(topic);
  }

  get(topic: string, key: string): AbandonedEntry | undefined {
    const offset = this.#topics.get(topic)?.get(key);
    return offset === undefined ? undefined : { topic, key, offset };
  }

  *entriesOf(topic: string, fromOffset = 0, endOffset = Infinity): Generator<AbandonedEntry> {
    for (const [key, offset] of this.#topics.get(topic) ?? []) {
      if (offset >= endOffset) return;
      if (offset >= fromOffset) yield { topic, key, offset };
    }
  }

  /** The table must not have an entry with the same key. */
  add({ topic, key, offset }: AbandonedEntry): void {
    this.#topics.set(topic, (this.#topics.get(topic) ?? new Map<string, number>()).set(key, offset));
    this.#size++;
  }

  close({ topic, key, offset }: AbandonedEntry): void {
    this.closed.add(offset);
    const offsets = this.#topics.get(topic);
    if (offsets?.get(key) !== offset) return;
    offsets.delete(key);
    this.#size--;
    if (offsets.size === 0) this.#topics.delete(topic);
  }
}
