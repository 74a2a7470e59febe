// SPDX-License-Identifier: Apache-2.0
/** The topics that have a `dedup.window`, and the entries that their messages get. */
import { Buffer } from "node:buffer";
import { recurringText } from "../../base/text/recurring_text.ts";
import { TurnValue } from "../../base/loop/turn_value.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { DEDUP_WINDOW, dedupWindowMs } from "../../protocol/dedup.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { bodyCrc, bodyCrcAt, type RecordFrame } from "../../protocol/message/record.ts";
import { isDelayTopic, isUserTopic } from "../../protocol/topic_rules.ts";
import type { MessageDraft } from "../../store/types.ts";
import { messageHashOf, recallHashOf, topicHashOf } from "./message_hash.ts";
import type { RecentMessages } from "./recent_messages.ts";
import { recalledKeyOf } from "./repeat_rule.ts";
import type { SavedWindow } from "./saved_table.ts";

export interface Window {
  readonly topic: string;
  readonly topicHash: number;
  readonly lengthMs: number;
  /** The end of the log when the window was set or lengthened. Recalls before it may have no entry. */
  readonly sinceOffset: number;
}

/** Undefined for a topic without a window. */
export function windowMsOf({ topicName, attributes }: TopicConfig): number | undefined {
  return attributes.size === 0 || !isUserTopic(topicName)
    ? undefined
    : dedupWindowMs(attributes.get(DEDUP_WINDOW));
}

export class Windows {
  readonly #byTopic = new Map<string, Window>();
  readonly #recent: RecentMessages;
  readonly #maxBytes: number;
  readonly #nowSeconds: TurnValue<number>;

  constructor(recent: RecentMessages, maxBytes: number, clock: Clock) {
    this.#recent = recent;
    this.#maxBytes = maxBytes;
    this.#nowSeconds = new TurnValue(() => Math.floor(clock.nowMs() / 1000));
  }

  get isEmpty(): boolean {
    return this.#byTopic.size === 0;
  }

  get lengthsMs(): Map<string, number> {
    return new Map([...this.#byTopic].map(([topic, { lengthMs }]) => [topic, lengthMs]));
  }

  get saved(): SavedWindow[] {
    return Array.from(
      this.#byTopic.values(),
      ({ topic, lengthMs, sinceOffset }) => [topic, lengthMs, sinceOffset],
    );
  }

  /** The lengths of the windows whose messages and recalls all have entries. */
  get coveredLengthsMs(): Map<string, number> {
    return new Map([...this.lengthsMs].filter(([topic]) => this.of(topic)!.sinceOffset === 0));
  }

  of(topic: string): Window | undefined {
    return this.#byTopic.size === 0 ? undefined : this.#byTopic.get(topic);
  }

  /**
   * @param exists tells which topics were deleted
   * @param endOffset the end of the log; 0 if the table was loaded, or is going to be filled from the log
   */
  update(changed: Iterable<TopicConfig>, exists: (topic: string) => boolean, endOffset: number): void {
    for (const topic of this.#byTopic.keys()) if (!exists(topic)) this.#byTopic.delete(topic);
    for (const config of changed) {
      const { topicName: topic } = config;
      const lengthMs = windowMsOf(config);
      if (lengthMs === undefined) {
        this.#byTopic.delete(topic);
        continue;
      }
      const before = this.#byTopic.get(topic);
      const sinceOffset = before !== undefined && before.lengthMs >= lengthMs
        ? before.sinceOffset
        : endOffset || (this.#recent.sinceOffsets.get(topic) ?? 0);
      this.#byTopic.set(topic, {
        topic,
        topicHash: topicHashOf(this.#recent.seed, topic),
        lengthMs,
        sinceOffset,
      });
    }
    if (!this.isEmpty) this.#recent.table ??= this.#recent.newTable(this.#maxBytes);
  }

  /** The records that may have this hash, newest first. */
  offsetsOf(hash: number): readonly number[] {
    return this.#recent.table!.offsetsOf(hash, this.#nowSeconds.value);
  }

  add({ lengthMs }: Window, hash: number, physicalOffset: number, storeTimestampMs: number): void {
    const expirySeconds = Math.floor((storeTimestampMs + lengthMs) / 1000);
    const nowSeconds = this.#nowSeconds.value;
    if (expirySeconds >= nowSeconds) this.#recent.table!.add(hash, physicalOffset, expirySeconds, nowSeconds);
  }

  /** Adds a record of the log, if its topic has a window. */
  addRecord(frame: RecordFrame, bytes: Buffer): void {
    const { topicAt, propertiesAt: start, physicalOffset, storeTimestampMs } = frame;
    const end = start + frame.propertiesBytes;
    const topic = recurringText(bytes, "utf8", topicAt, topicAt + frame.topicBytes);
    const propertyMap = isDelayTopic(topic)
      ? new PropertyText(bytes.toString("utf8", start, end))
      : undefined;
    const window = this.of(propertyMap?.get(Property.REAL_TOPIC) ?? topic);
    if (window === undefined) return;
    const recalled = propertyMap && recalledKeyOf({ topic, propertyMap });
    const hash = recalled === undefined
      ? messageHashOf(window.topicHash, bodyCrcAt(bytes, end - frame.totalBytes), bytes, start, end)
      : recallHashOf(window.topicHash, recalled);
    if (hash !== undefined) this.add(window, hash, physicalOffset, storeTimestampMs);
  }

  dropExpired(): void {
    this.#recent.table?.dropExpired(this.#nowSeconds.value);
  }
}

/** The hash that `addRecord` gives the draft's record. */
export function draftHashOf({ topicHash }: Window, draft: MessageDraft): number | undefined {
  const recalled = recalledKeyOf(draft);
  if (recalled !== undefined) return recallHashOf(topicHash, recalled);
  const properties = Buffer.from(draft.properties);
  return messageHashOf(topicHash, bodyCrc(draft.body), properties, 0, properties.length);
}
