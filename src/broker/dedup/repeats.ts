// SPDX-License-Identifier: Apache-2.0
/** Finds the stored message that a send repeats, and remembers the sends that are stored. */
import type { Clock } from "../../base/loop/clock.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Appended, MessageDraft } from "../../store/types.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { recallHashOf } from "./message_hash.ts";
import type { RecentMessages } from "./recent_messages.ts";
import { destinationOf, isRepeat, recalledKeyOf } from "./repeat_rule.ts";
import { draftHashOf, type Window, type Windows } from "./windows.ts";

export interface RepeatOptions {
  store: Pick<MessageStore, "readAppendedMessage" | "isQueued" | "refusal">;
  topics: Pick<Topics, "mappings">;
  deletedTopics: Pick<DeletedTopics, "ends">;
  clock: Clock;
  recent: RecentMessages;
  windows: Windows;
}

/** The first try of a message. It may not be written, flushed or replicated yet. */
export interface FirstTry extends MessageRecord {
  readonly propertyMap: ReadonlyMap<string, string>;
}

export class Repeats {
  readonly #options: RepeatOptions;

  constructor(options: RepeatOptions) {
    this.#options = options;
  }

  /** Undefined if the draft must be stored. @throws I/O errors */
  firstTryOf(draft: MessageDraft): FirstTry | undefined {
    const { store, windows, recent } = this.#options;
    const window = this.#windowOf(draft);
    // A store that refuses appends may have been replaced, or have lost what it wrote. It rejects the draft too.
    const hash = window && store.refusal === undefined ? draftHashOf(window, draft) : undefined;
    if (window === undefined || hash === undefined) return undefined;
    for (const offset of windows.offsetsOf(hash)) {
      const stored = this.#read(window, offset);
      if (stored === undefined || !isRepeat(draft, stored) || !this.#stillCounts(window, draft, stored)) {
        continue;
      }
      recent.repeatCount++;
      return stored;
    }
    return undefined;
  }

  /** Call for each stored send and each recall, in log order. */
  remember(draft: MessageDraft, { physicalOffset, storeTimestampMs }: Appended): void {
    const window = this.#windowOf(draft);
    const hash = window && draftHashOf(window, draft);
    if (hash !== undefined) this.#options.windows.add(window!, hash, physicalOffset, storeTimestampMs);
  }

  #windowOf(draft: MessageDraft): Window | undefined {
    const { windows } = this.#options;
    const topic = windows.isEmpty ? undefined : destinationOf(draft)?.topic;
    return topic === undefined ? undefined : windows.of(topic);
  }

  /** Undefined unless a record for the window's topic is there. After a failed write, another may have its place. */
  #read({ topic }: Window, offset: number): FirstTry | undefined {
    const record = this.#options.store.readAppendedMessage(offset);
    const stored = record && { ...record, propertyMap: parseProperties(record.properties) };
    return stored && destinationOf(stored)?.topic === topic ? stored : undefined;
  }

  #stillCounts(window: Window, draft: MessageDraft, stored: FirstTry): boolean {
    const { store, topics, deletedTopics, clock } = this.#options;
    if (clock.nowMs() - stored.storeTimestampMs > window.lengthMs) return false;
    if (stored.physicalOffset < (deletedTopics.ends.get(window.topic) ?? 0)) return false;
    // The response for a static topic is translated for the logical queue of the request.
    if (topics.mappings.get(window.topic) !== undefined && stored.queueId !== draft.queueId) return false;
    return store.isQueued(stored) && !this.#mayBeRecalled(window, stored);
  }

  #mayBeRecalled(window: Window, stored: FirstTry): boolean {
    const uniqueKey = stored.propertyMap.get(Property.UNIQ_KEY);
    if (stored.topic !== TIMER_TOPIC || uniqueKey === undefined) return false;
    if (stored.physicalOffset < window.sinceOffset) return true;
    return [uniqueKey, `${window.topic}+${uniqueKey}`].some((key) =>
      this.#options.windows.offsetsOf(recallHashOf(window.topicHash, key)).some((offset) => {
        const tombstone = offset > stored.physicalOffset ? this.#read(window, offset) : undefined;
        return tombstone !== undefined && recalledKeyOf(tombstone) === key;
      })
    );
  }
}
