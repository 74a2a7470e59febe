// SPDX-License-Identifier: Apache-2.0
/**
 * Measures the backlogs that are kept until consumed, and predicts when they fill the disk. Disk usage itself predicts
 * nothing: it rises all day, and the log gives way when space is short.
 */
import type { KeptBacklog, KeptMessages } from "../../protocol/bodies/kept_messages.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { MQTT_READER } from "../../protocol/keep.ts";
import { isMqttBacklogTopic } from "../../protocol/message/private_topics.ts";
import type { Files } from "../../store/files/files.ts";
import type { Diagnostics } from "../diagnostics/diagnostics.ts";
import { amountOf, type QueueRange, rangesOf } from "../diagnostics/topic_storage.ts";
import { firstSince } from "../queue_records.ts";
import { defaultRetentionMs } from "../retention/rules.ts";
import { NEAR_EXPIRY } from "./backlogs.ts";

const GROWTH_WINDOW_MS = 3_600_000;
const MAX_SAMPLES = 360;
const MAX_FORECAST_MS = 365 * 86_400_000;
/** Backlogs that take less of a full disk are not its cause. */
const MIN_BLAMED_SHARE = 0.01;

export class KeptWatch {
  latest: KeptMessages = { backlogs: [], fullInMs: undefined };
  readonly #diagnostics: Diagnostics;
  readonly #files: Pick<Files, "space">;
  /** The size of all backlogs, oldest first. */
  readonly #samples: { timeMs: number; bytes: number }[] = [];

  constructor(diagnostics: Diagnostics, files: Pick<Files, "space">) {
    this.#diagnostics = diagnostics;
    this.#files = files;
  }

  /** Renews `latest`, and yields where it may pause. @throws I/O errors */
  *steps(): Generator<void> {
    const { store, keep } = this.#diagnostics;
    const holds = store.tiers?.archive.holds;
    const backlogs: KeptBacklog[] = [];
    let [bytes, logBytes] = [0, 0];
    for (const topic of keep.keepsAny() || holds?.isActive ? store.topics() : []) {
      yield;
      if (!(keep.keeps(topic) ?? holds?.mayHold({ start: 0 }, topic))) continue;
      const all = rangesOf(store, topic);
      const readers = keep.readersOf(topic);
      const unconsumedBy = (names: readonly string[]) =>
        all.map(({ queueId, from, end }) => {
          const first = names.reduce((low, name) => Math.min(low, keep.offsetOf(name, topic, queueId)), end);
          return { queueId, from: Math.max(from, first), end };
        }).filter(({ from, end }) => from < end);
      const total = this.#measure(topic, unconsumedBy(readers));
      if (total.count === 0) continue;
      bytes += total.bytes;
      logBytes += total.logBytes;
      for (const [group, names] of Map.groupBy(readers, groupOfName)) {
        const ranges = unconsumedBy(names);
        if (ranges.length > 0) {
          backlogs.push(this.#backlogOf(topic, isMqttBacklogTopic(topic) ? MQTT_READER : group, ranges));
        }
        yield;
      }
    }
    this.latest = {
      backlogs: backlogs.sort((a, b) => b.bytes - a.bytes),
      fullInMs: this.#fullInMs(bytes, logBytes),
    };
  }

  #backlogOf(topic: string, group: string, ranges: readonly QueueRange[]): KeptBacklog {
    const { store, settings } = this.#diagnostics;
    const { count, bytes, ageMs } = this.#measure(topic, ranges);
    // A topic's own retention ends its backlog, and so does the expiry of an MQTT session.
    const isEndless = store.retention.rules.msOf(topic) === undefined && group !== MQTT_READER;
    const isOverdue = isEndless &&
      ageMs > Math.max(settings().groupStallMs, defaultRetentionMs(settings()) * NEAR_EXPIRY);
    return { topic, group, count, bytes, ageMs, isOverdue };
  }

  /** One stuck queue keeps its topic's later messages in all queues, so these count for the size. */
  #measure(topic: string, unconsumed: readonly QueueRange[]) {
    const { clock, store, settings } = this.#diagnostics;
    const nowMs = clock.nowMs();
    const times = unconsumed.map(({ queueId, from }) => store.storeTimestampOf(topic, queueId, from));
    const oldestMs = times.reduce((oldest, ms) => ms < 0 ? oldest : Math.min(oldest, ms), nowMs);
    const ageMs = nowMs - oldestMs;
    const kept = ageMs < settings().groupStallMs ? unconsumed : rangesOf(store, topic).map((range) => (
      { ...range, from: Math.max(range.from, firstSince(store, topic, range.queueId, oldestMs)) }
    ));
    const count = unconsumed.reduce((sum, { from, end }) => sum + end - from, 0);
    return { ...amountOf(store, topic, kept), count, ageMs };
  }

  /** @param logBytes the part of `bytes` that is in the log */
  #fullInMs(bytes: number, logBytes: number): number | undefined {
    const { store, settings } = this.#diagnostics;
    const { tiers, storeDirectory, diskWarningPercent, cleanForcibly } = settings();
    const bytesPerMs = this.#growth(bytes);
    if (bytes < store.logFileBytes || tiers !== undefined) return undefined;
    const { totalBytes, freeBytes, usableBytes } = this.#files.space(storeDirectory);
    const usedBytes = totalBytes - freeBytes;
    if (store.refusal?.reason === "DISK_FULL") return bytes >= usedBytes * MIN_BLAMED_SHARE ? 0 : undefined;
    const deletableBytes = cleanForcibly
      ? Math.max(0, store.maxPhysicalOffset - store.minPhysicalOffset - logBytes)
      : 0;
    const roomBytes = (usedBytes + usableBytes) * diskWarningPercent / 100 - usedBytes + deletableBytes;
    const ms = Math.ceil(Math.max(1, roomBytes) / bytesPerMs);
    return bytesPerMs > 0 && ms < MAX_FORECAST_MS ? ms : undefined;
  }

  /** Notes the size. @returns bytes per ms; 0 until it was watched for `groupStallTime` */
  #growth(bytes: number): number {
    const { clock, settings } = this.#diagnostics;
    const samples = this.#samples;
    const timeMs = clock.monotonicMs();
    // After a purge, or while groups catch up, earlier growth means nothing.
    if (bytes < (samples[0]?.bytes ?? 0)) samples.length = 0;
    if (timeMs - (samples.at(-1)?.timeMs ?? -Infinity) >= GROWTH_WINDOW_MS / MAX_SAMPLES) {
      samples.push({ timeMs, bytes });
    }
    while (samples.length > 1 && timeMs - samples[1].timeMs >= GROWTH_WINDOW_MS) samples.shift();
    const watchedMs = timeMs - samples[0].timeMs;
    return watchedMs >= Math.min(settings().groupStallMs, GROWTH_WINDOW_MS)
      ? (bytes - samples[0].bytes) / watchedMs
      : 0;
  }
}
