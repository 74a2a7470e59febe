// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { wasDeleted } from "../../protocol/message/copies.ts";
import type { WaitingTest } from "../../protocol/message/handed_over.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { RETRY_PREFIX } from "../../protocol/message/retry_topic.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageDraft } from "../../store/types.ts";
import type { AppendTarget } from "../durability/open.ts";
import { JsonFile } from "../state/json_file.ts";
import type { UnreadablePlaces } from "../state/unreadable_places.ts";
import type { BrokerContext } from "../context.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { CarryMark } from "./carry_mark.ts";
import { DelayDelivery } from "./delay_delivery.ts";
import { withDelay } from "./delay_levels.ts";
import { DueMessages, toReadQueue, unlessMoved } from "./due_messages.ts";
import { hasLaterRoll } from "./rolled_copies.ts";
import { carriedDelay } from "./timer_copy.ts";
import { slotTimeOf, TIMER_TOPIC } from "./timer_request.ts";
import { Timers } from "./timers.ts";

export interface Schedule {
  readonly delay: DelayDelivery;
  readonly timers: Timers;
  /** Redirects a delayed or timed message to the topic in which it waits. */
  readonly asStored: (draft: MessageDraft) => MessageDraft;
}

export function openSchedule(
  context: BrokerContext,
  { store, topics, deletedTopics, unreadable, isHandedOver }: {
    store: MessageStore;
    topics: Topics;
    deletedTopics: Pick<DeletedTopics, "ends">;
    unreadable: UnreadablePlaces;
    isHandedOver: WaitingTest;
  },
  targets: Record<"delay" | "timers", AppendTarget>,
): Schedule {
  const { files, clock, settings, storeHost, onStop } = context;
  const { storeDirectory, delayLevelsMs } = settings();
  const due = new DueMessages({ topics, clock, settings, isSlave: context.isSlave });
  const markOf = (level: number) => new CarryMark({ store, clock, storeHost }, level);
  // Only a retry ends with a deletion, and the search for its prefix saves parsing the others.
  const isDropped = (message: MessageRecord) =>
    (message.properties.includes(RETRY_PREFIX) && wasDeleted(message, deletedTopics.ends)) ||
    isHandedOver(message);
  const delay = new DelayDelivery({
    delayLevelsMs,
    delayOffsetFlushIntervalMs: settings().delayOffsetFlushIntervalMs,
    ...targets.delay,
    clock,
    unreadable,
    append: (draft, kind) => due.append(targets.delay.store, draft, kind),
    asTimed(draft, dueMs) {
      const { timersEnabled, timerPrecisionMs } = settings();
      if (!timersEnabled) throw new Error("timerWheelEnable is false");
      return carriedDelay(draft, slotTimeOf(dueMs, timerPrecisionMs), clock.nowMs());
    },
    markOf,
    isDropped,
    file: new JsonFile(files, clock, join(context.directory, "delayOffset.json")),
  });
  onStop(() => delay.stop());
  const timers = new Timers({
    files,
    clock,
    isSlave: context.isSlave,
    settings,
    ...targets.timers,
    storeDirectory,
    unreadable,
    isDropped,
    carrying: { mark: markOf(0), hasLaterRoll: (message) => hasLaterRoll(store, message) },
    hasTopic: (topic) => topics.has(topic),
    append: (draft, kind) => due.append(targets.timers.store, draft, kind),
  });
  onStop(() => timers.close());
  onStop(() => timers.stop());
  store.holders.add({
    name: "delayed messages",
    firstNeededOffset: () => delay.firstLogOffset(),
    carryForward: (endOffset) => delay.carryForward(endOffset),
  });
  store.holders.add({
    name: "timed messages",
    firstNeededOffset: () => store.logOffsetFrom(TIMER_TOPIC, 0, timers.firstPendingOffset()),
    carryForward: (endOffset) => timers.carryForward(endOffset),
  });
  const asStored = (draft: MessageDraft) =>
    unlessMoved(topics, timers.draftFor(withDelay(toReadQueue(topics, draft), delayLevelsMs.length)));
  return { delay, timers, asStored };
}
