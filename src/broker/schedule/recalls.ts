// SPDX-License-Identifier: Apache-2.0
import { Property } from "../../protocol/message/properties.ts";
import { recordKeyOf, type TimedMessage } from "./timer_copy.ts";

/** Recalls by topic and message key: the right to one topic must not cancel in another. */
export class Recalls {
  #keys = new Map<string, { topic: string; recallCount: number; offsets: Set<number> }>();

  /** @param count 0 for a further copy of a rolled recall, which the intake has not counted */
  add(message: TimedMessage, count: number): void {
    if (message.deletes === undefined || message.realTopic === undefined) return;
    const key = `${message.realTopic} ${message.deletes}`;
    const known = this.#keys.get(key);
    if (known !== undefined) known.recallCount += count;
    else this.#keys.set(key, { topic: message.realTopic, recallCount: count, offsets: new Set() });
  }

  /** A key may or may not include the topic. [RMQ buildDeleteKey, appendTopicForTimerDeleteKey] */
  has({ realTopic, properties, record }: TimedMessage): boolean {
    if (this.#keys.size === 0) return false;
    const key = properties.get(Property.UNIQ_KEY);
    const find = (deletes: string) => this.#keys.get(`${realTopic} ${deletes}`);
    const found = find(recordKeyOf(record)) ??
      (key === undefined ? undefined : find(key) ?? find(`${realTopic}+${key}`));
    found?.offsets.add(record.physicalOffset);
    return found !== undefined;
  }

  /** The number of recalls minus the number of messages they cancelled. Either may be duplicated. */
  *surplus(): Generator<[topic: string, count: number]> {
    for (const { topic, recallCount, offsets } of this.#keys.values()) {
      yield [topic, recallCount - offsets.size];
    }
  }
}
