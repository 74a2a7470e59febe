// SPDX-License-Identifier: Apache-2.0
/** Sends without duplicates: within a topic's `dedup.window`, a repeated send gets the first one's result. */
import type { Timer } from "../../base/loop/clock.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { type Family, gauge } from "../../base/metric_family.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { BrokerContext } from "../context.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { FastScreen, type FastStore } from "./fast_screen.ts";
import { HeldSends } from "./held_sends.ts";
import { RecentMessages } from "./recent_messages.ts";
import { Repeats } from "./repeats.ts";
import type { SavedTableOptions } from "./saved_table.ts";
import { WindowFill } from "./window_fill.ts";
import { windowMsOf, Windows } from "./windows.ts";

/** How often expired entries are dropped, new ones saved, and a member that is a slave reads the new part of its log. */
const ROUND_MS = 500;
/** A round saves the table once the log has grown by more than this. */
const MAX_UNSAVED_BYTES = 1 << 20;

export interface Dedup {
  readonly repeats: Repeats;
  readonly held: HeldSends;
  readonly metrics: readonly Family[];
  /** Whether sends to this topic must go to `held`. */
  mustWait(topic: string): boolean;
  screen(store: FastStore): FastStore;
}

export function openDedup(
  context: BrokerContext,
  parts: { store: MessageStore; topics: Topics; deletedTopics: DeletedTopics },
  recent = new RecentMessages(),
): Dedup {
  const { settings, clock, isSlave } = context;
  const { store } = parts;
  const windows = new Windows(recent, settings().dedupMaxBytes, clock);
  const held = new HeldSends();
  // A classic slave becomes master only by a restart.
  if (!isSlave || settings().controllerMode) {
    keepWindows(context, { store, topics: parts.topics, recent, windows, held });
  }
  return {
    repeats: new Repeats({
      store,
      topics: parts.topics,
      deletedTopics: parts.deletedTopics,
      clock,
      recent,
      windows,
    }),
    held,
    metrics: dedupMetrics(recent),
    mustWait: (topic) => held.isHolding && windows.of(topic) !== undefined,
    screen: (fastStore) =>
      new FastScreen({
        store: fastStore,
        windows,
        isFilling: () => held.isHolding,
        log: store,
      }),
  };
}

/** Keeps `windows` equal to the topics' attributes, and the table filled from the log. */
function keepWindows(
  context: BrokerContext,
  parts: { store: MessageStore; topics: Topics; recent: RecentMessages; windows: Windows; held: HeldSends },
): void {
  const { store, topics, recent, windows, held } = parts;
  const { files, clock, settings, isSlave, onStop } = context;
  const place = { files, directory: ownPath(settings().storeDirectory, OwnFiles.dedup), log: store };
  if (recent.table === undefined) loadTable(context, place, topics, recent);
  const fill = new WindowFill({ store, recent, windows, clock });
  const save = (maxUnsavedBytes: number) => {
    // A master's sends add their own entries.
    const endOffset = isSlave || held.isHolding ? recent.coveredOffset : store.writtenOffset;
    if (endOffset === undefined || windows.isEmpty || (isSlave && fill.isWider)) return;
    const coverage = { seed: recent.seed, endOffset, windows: windows.saved };
    if (!recent.saved.isBehind(coverage, maxUnsavedBytes)) return;
    recent.saved.save(place, recent.table!, coverage, Math.floor(clock.nowMs() / 1000));
  };
  let rounds: Timer | undefined;
  const update = (changed: Iterable<TopicConfig>, endOffset: number) => {
    windows.update(changed, (topic) => topics.has(topic), endOffset);
    if (windows.isEmpty) return;
    rounds ??= clock.every(ROUND_MS, () => {
      windows.dropExpired();
      save(MAX_UNSAVED_BYTES);
      if (isSlave) void fill.catchUp();
    });
  };
  update(topics.table.values(), 0);
  topics.onChange((changed) => update(changed, store.maxPhysicalOffset));
  const filled = fill.catchUp();
  if (filled !== undefined && !isSlave) held.holdUntil(filled);
  onStop(async () => {
    rounds?.cancel();
    held.stop();
    save(0);
    if (!isSlave && !held.isHolding) {
      // A master's sends have added their own entries.
      recent.coveredOffset = store.maxPhysicalOffset;
      recent.windowsMs = windows.coveredLengthsMs;
    }
    await fill.stop();
  });
}

/** Takes the saved table if it has every window, and none of them shorter than it is now. */
function loadTable(
  { clock, settings }: BrokerContext,
  place: SavedTableOptions,
  topics: Topics,
  recent: RecentMessages,
): void {
  const lengthsMs = new Map<string, number>();
  for (const config of topics.table.values()) {
    const lengthMs = windowMsOf(config);
    if (lengthMs !== undefined) lengthsMs.set(config.topicName, lengthMs);
  }
  if (lengthsMs.size === 0) return;
  recent.table = recent.newTable(settings().dedupMaxBytes);
  const coverage = recent.saved.load(place, recent.table, Math.floor(clock.nowMs() / 1000), ({ windows }) => {
    const savedMs = new Map(windows.map(([topic, lengthMs]) => [topic, lengthMs]));
    return [...lengthsMs].every(([topic, lengthMs]) => lengthMs <= (savedMs.get(topic) ?? 0));
  });
  if (coverage === undefined) return;
  recent.seed = coverage.seed;
  recent.coveredOffset = coverage.endOffset;
  recent.windowsMs = lengthsMs;
  recent.sinceOffsets = new Map(coverage.windows.map(([topic, , sinceOffset]) => [topic, sinceOffset]));
}

function dedupMetrics(recent: RecentMessages): Family[] {
  const counter = (...given: Parameters<typeof gauge>): Family => ({ ...gauge(...given), type: "counter" });
  return [
    counter(
      "rmq_dedup_repeats_total",
      "Repeated messages that were not stored again",
      () => recent.repeatCount,
    ),
    counter(
      "rmq_dedup_evicted_total",
      "Messages forgotten before the end of their dedup.window, because dedupMaxMemory was used up",
      () => recent.table?.evictedCount ?? 0,
    ),
    gauge(
      "rmq_dedup_memory_used_ratio",
      "Share of dedupMaxMemory that holds recent messages",
      () => recent.table === undefined ? 0 : recent.table.count / recent.table.capacity,
    ),
  ].map((family) => ({ ...family, hasFractions: family.type === "gauge" }));
}
