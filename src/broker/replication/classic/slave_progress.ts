// SPDX-License-Identifier: Apache-2.0
/**
 * A returning master adopts the progress made on a slave: delivered messages and committed consumer offsets.
 * Progress counts only if both logs hold the same messages, and the slave had every message that was pending
 * on the master.
 */
import { setImmediate } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import type { LogExtent, MasterApi } from "../../../requests/master_api.ts";
import { DataVersion } from "../../../protocol/bodies/data_version.ts";
import { parseProperties, Property } from "../../../protocol/message/properties.ts";
import { asBuffer, decodeRecord, type MessageRecord } from "../../../protocol/message/record.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { CommittedOffset } from "../../offsets/offset_table.ts";
import { SCHEDULE_TOPIC } from "../../../store/dispatch/queue_tags.ts";
import { decodeTimerCheckpoint } from "../../../store/timer/timer_checkpoint.ts";
import { levelOffsets } from "../../schedule/delay_delivery.ts";
import type { JsonFile } from "../../state/json_file.ts";
import type { OffsetResets } from "../../offsets/offset_resets.ts";
import { REVIVE_GROUP } from "../../pop/apache/revive_log.ts";
import { OffsetReader } from "../tables/offset_reader.ts";
import { missingQueueStarts } from "../tables/queue_numbers.ts";
import type { CopiedTimers } from "../../schedule/copied_timers.ts";
import { TIMER_TOPIC } from "../../schedule/timer_request.ts";
import { isBrokerGroup } from "../../../protocol/topic_name.ts";
import type { Topics } from "../../topics/topics.ts";
import { HALF_QUEUE_ID, HALF_TOPIC, TRANSACTION_GROUP } from "../../transactions/half.ts";
import { type ComparedStore, isSameAt } from "./log_comparison.ts";
import type { CompactingStore } from "../tables/compacted_copy.ts";

const logger = getLogger(["rmq", "broker"]);

export interface TakeOverOptions {
  store: ComparedStore & CompactingStore & {
    startQueueAt(topic: string, queueId: number, queueOffset: number): void;
    maxOffset(topic: string, queueId: number): number;
    queueEntry(topic: string, queueId: number, queueOffset: number): { physicalOffset: number } | undefined;
  };
  topics: Topics;
  offsets: ConsumerOffsets;
  resets: Pick<OffsetResets, "isUnknownTo" | "has">;
  /** Progress of the delay and timer services, which are opened later. */
  delayFile: Pick<JsonFile, "load" | "write">;
  timers: Pick<CopiedTimers, "adoptCheckpoint" | "adoptMetrics" | "checkpoint">;
  /** A timed message is appended again after waiting this long. */
  timerRollWindowMs: number;
  clock: Clock;
}

/** A slave that has responded. */
export interface AskedSlave {
  readonly address: string;
  readonly api: MasterApi;
  readonly log: LogExtent;
}

/** A shorter response holds no checkpoint. */
const MIN_CHECKPOINT_BYTES = 32;

/** Ignores a table that the slave lacks: 4.9 has no timers or request modes, and 5.x may disable timers. */
export async function takeIfKnown(take: () => Promise<void>): Promise<void> {
  try {
    await take();
  } catch (error) {
    if (!(error instanceof ResponseError)) throw error;
    logger.info("the slave does not have all tables: {reason}", { reason: error.message });
  }
}

/** Adopts the slave's delivery progress for delayed and timed messages. */
export async function takeProgress(
  options: TakeOverOptions,
  { address, api, log }: AskedSlave,
): Promise<void> {
  const { delayFile, timers, store, clock } = options;
  const progress = await api.delayOffsets();
  const own = delayFile.load(levelOffsets) ?? new Map<number, number>();
  const further: [level: number, offset: number][] = [];
  for (const [level, offset] of levelOffsets(progress)) {
    const ownOffset = own.get(level) ?? 0;
    if (offset <= ownOffset || !hasAllFrom(store, log, SCHEDULE_TOPIC, level - 1, ownOffset)) continue;
    if (await isSameBefore(store, api, SCHEDULE_TOPIC, level - 1, offset)) further.push([level, offset]);
  }
  if (further.length > 0) {
    const dataVersion = DataVersion.fromJson(progress.dataVersion).next(clock.nowMs());
    delayFile.write({ dataVersion: dataVersion.toJson(), offsetTable: new Map([...own, ...further]) });
  }
  let hasTimers = false;
  await takeIfKnown(async () => {
    const checkpoint = await api.timerCheckpoint();
    const theirs = timesOf(checkpoint);
    const ownTimeMs = timesOf(timers.checkpoint()).readTimeMs;
    hasTimers = theirs.readTimeMs > ownTimeMs &&
      await isSameBefore(store, api, TIMER_TOPIC, 0, theirs.masterQueueOffset) &&
      !await lacksTimed(options, log, ownTimeMs, theirs);
    if (hasTimers) timers.adoptCheckpoint(checkpoint);
  });
  if (further.length > 0 || hasTimers) {
    logger.info("delayed and timed messages resume from the progress of slave {address}", { address });
  }
}

/**
 * Whether a slave's log holds a queue's messages from `queueOffset` on. A log that starts later
 * (`syncFromLastFile`) has skipped messages, and adopting its progress would skip them here too.
 */
function hasAllFrom(
  store: TakeOverOptions["store"],
  { minOffset }: LogExtent,
  topic: string,
  queueId: number,
  queueOffset: number,
): boolean {
  const entry = store.queueEntry(topic, queueId, Math.max(0, queueOffset));
  return entry === undefined || entry.physicalOffset >= minOffset;
}

/** Whether a timed message from before the start of the slave's log fell due while the master was offline. */
async function lacksTimed(
  { store, timerRollWindowMs }: TakeOverOptions,
  { minOffset }: LogExtent,
  fromMs: number,
  { readTimeMs: toMs, masterQueueOffset }: { readTimeMs: number; masterQueueOffset: number },
): Promise<boolean> {
  if (minOffset <= store.minPhysicalOffset) return false;
  const entryAt = (queueOffset: number) => store.queueEntry(TIMER_TOPIC, 0, queueOffset);
  let first = 0;
  for (let end = masterQueueOffset; first < end;) {
    const middle = Math.floor((first + end) / 2);
    if ((entryAt(middle)?.physicalOffset ?? -1) < minOffset) first = middle + 1;
    else end = middle;
  }
  // Scan backwards: messages older than the roll window were appended again or delivered.
  for (let queueOffset = first - 1; queueOffset >= 0; queueOffset--) {
    const entry = entryAt(queueOffset);
    if (entry === undefined) return false;
    const record = recordAt(store, entry.physicalOffset);
    if (record === undefined) continue;
    if (record.storeTimestampMs < fromMs - timerRollWindowMs) return false;
    const dueMs = Number(parseProperties(record.properties).get(Property.TIMER_OUT_MS));
    if (dueMs >= fromMs && dueMs < toMs) return true;
    if (queueOffset % 256 === 0) await setImmediate();
  }
  return false;
}

/** Undefined for an unreadable record too, since it can't be delivered either. */
function recordAt(store: TakeOverOptions["store"], physicalOffset: number): MessageRecord | undefined {
  try {
    const bytes = store.readRecord(physicalOffset);
    const record = bytes && decodeRecord(bytes, 0, false);
    return typeof record === "string" ? undefined : record;
  } catch (error) {
    logger.warn("the message at {physicalOffset} can't be read: {error}", { physicalOffset, error });
    return undefined;
  }
}

function timesOf(checkpoint: Uint8Array | undefined): { readTimeMs: number; masterQueueOffset: number } {
  if (checkpoint === undefined || checkpoint.length < MIN_CHECKPOINT_BYTES) {
    return { readTimeMs: 0, masterQueueOffset: 0 };
  }
  return decodeTimerCheckpoint(asBuffer(checkpoint));
}

/**
 * Whether both logs hold the same message just before `queueOffset`, and therefore the same earlier ones.
 * Progress from a diverged log would skip local messages.
 */
async function isSameBefore(
  store: TakeOverOptions["store"],
  api: MasterApi,
  topic: string,
  queueId: number,
  queueOffset: number,
): Promise<boolean> {
  if (queueOffset > store.maxOffset(topic, queueId)) return false;
  const entry = queueOffset === 0 ? undefined : store.queueEntry(topic, queueId, queueOffset - 1);
  return entry !== undefined && await isSameAt(store, api, entry.physicalOffset);
}

/** Adopts the consumer offsets committed on the slave while the master was offline. */
export async function takeOffsets(options: TakeOverOptions, slave: AskedSlave): Promise<void> {
  const { offsets, resets, store, topics } = options;
  const { api, address, log } = slave;
  const { table: positions, version } = await OffsetReader.readOnce(options.clock, api);
  offsets.advanceVersionPast(version);
  const isGone = ({ group, topic, queueId }: CommittedOffset) =>
    resets.has(group, topic, queueId) && offsets.query(group, topic, queueId) < 0;
  const isWanted = (position: CommittedOffset) => {
    const { group, topic, queueId, offset } = position;
    return topics.has(topic) && offset <= store.maxOffset(topic, queueId) &&
      !resets.isUnknownTo(version, group, topic, queueId) && !(keepsGone && isGone(position));
  };
  // An Apache slave adopts the version that includes a deletion, but keeps the deleted offsets.
  const keepsGone = positions.some(isGone) && (await api.topics()).deleted === undefined;
  for (const { topic, queueId, nextOffset } of await missingQueueStarts(api, positions, store, topics)) {
    store.startQueueAt(topic, queueId, nextOffset);
  }
  for (const { group, topic, queueId, offset } of positions) {
    if (isBrokerGroup(group) || !topics.has(topic)) continue;
    if (offset <= 0 || store.maxOffset(topic, queueId) > 0) continue;
    // The queue's next offset is unknown, but the group must not look new and start at the end.
    if (offsets.query(group, topic, queueId) < 0) offsets.commit(group, topic, queueId, 0);
  }
  const table: CommittedOffset[] = [];
  const ofConsumers: CommittedOffset[] = [];
  for (const position of positions) {
    const { group, topic, queueId, offset } = position;
    if (offset <= offsets.query(group, topic, queueId) || !isWanted(position)) continue;
    if (!isBrokerGroup(group)) {
      ofConsumers.push(position);
      continue;
    }
    // Offsets of the broker's internal groups mark finished work.
    const nextOffset = group === REVIVE_GROUP ? offset + 1 : offset;
    if (!hasAllFrom(store, log, ...firstPending(offsets, position))) continue;
    if (await isSameBefore(store, api, topic, queueId, nextOffset)) table.push(position);
  }
  for (const position of await inSameLog(store, slave, ofConsumers)) table.push(position);
  const count = offsets.adoptHigher(table, isWanted);
  await offsets.flush();
  if (count > 0) logger.info("adopted {count} consumer offsets from slave {address}", { count, address });
}

/** The first message that one of the broker's internal groups has not processed. */
function firstPending(
  offsets: ConsumerOffsets,
  { group, topic, queueId }: CommittedOffset,
): [topic: string, queueId: number, queueOffset: number] {
  if (group === TRANSACTION_GROUP) {
    // Operation records matter for as long as their half messages are open.
    return [HALF_TOPIC, HALF_QUEUE_ID, offsets.query(group, HALF_TOPIC, HALF_QUEUE_ID)];
  }
  const offset = offsets.query(group, topic, queueId);
  return [topic, queueId, group === REVIVE_GROUP ? offset + 1 : offset];
}

/**
 * Keeps the offsets that follow a message common to both logs. Past the point of divergence, a group has
 * consumed the slave's messages, not the local ones. Offsets of expired messages are trusted.
 */
async function inSameLog(
  store: TakeOverOptions["store"],
  { api, log, address }: AskedSlave,
  positions: readonly CommittedOffset[],
): Promise<CommittedOffset[]> {
  // A lagging slave may have copied offsets from this master without their messages; skip those.
  const places = positions.map((position) => ({ position, at: lastConsumedAt(store, position) }))
    .filter(({ at }) => at === undefined || at < log.maxOffset);
  const ends = places.map(({ at }) => at).filter((at) => at !== undefined && at >= log.minOffset) as number[];
  ends.sort((a, b) => a - b);
  // If the last record matches, all do. Otherwise a binary search finds the point of divergence.
  let low = 0;
  for (let high = ends.length, middle = high - 1; low < high; middle = (low + high) >> 1) {
    if (await isSameAt(store, api, ends[middle])) low = middle + 1;
    else high = middle;
  }
  if (low === ends.length) return places.map(({ position }) => position);
  const lastSame = low === 0 ? -1 : ends[low - 1];
  const same = places.filter(({ at }) => at === undefined || at <= lastSame);
  logger.error(
    "the log of slave {address} has diverged: ignoring {count} of its consumer offsets",
    { address, count: places.length - same.length },
  );
  return same.map(({ position }) => position);
}

/** The physical offset of the last message that a group consumed; undefined if none or unknown. */
function lastConsumedAt(
  store: TakeOverOptions["store"],
  { topic, queueId, offset }: CommittedOffset,
): number | undefined {
  try {
    return offset === 0 ? undefined : store.queueEntry(topic, queueId, offset - 1)?.physicalOffset;
  } catch (error) {
    logger.warn("{topic}, queue {queueId}: the entry at {offset} can't be read: {error}", {
      topic,
      queueId,
      error,
      offset: offset - 1,
    });
    return undefined;
  }
}
