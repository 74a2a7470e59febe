// SPDX-License-Identifier: Apache-2.0
/**
 * Delayed and timed messages, and the retries of groups that pull. Until the cutover the source delivers them, and
 * they are copied like any message. Their waiting records are only held here, in a private queue. The cutover
 * *releases* those that have not arrived: it hands them to this broker's timers.
 */
import { Buffer } from "node:buffer";
import { bisect } from "../../base/collections/bisect.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { Link, Released } from "../../protocol/bodies/mirror.ts";
import { isMirrored, mirrorMark, sourceOffsetOf } from "../../protocol/message/mirror_mark.ts";
import { MIRROR_WAITING_TOPIC, RECORD_MARKS } from "../../protocol/message/private_topics.ts";
import { parseProperties, Property, PropertyText } from "../../protocol/message/properties.ts";
import { measureRecord, type MessageRecord, writeRecord } from "../../protocol/message/record.ts";
import { decodeRecords, requireRecord } from "../../protocol/message/records.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { refused } from "../../protocol/response_error.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
import type { AppendKind } from "../../store/types.ts";
import { TIMER_REQUESTS } from "../schedule/delay_levels.ts";
import { slotTimeOf, TIMER_TOPIC, timerDraft } from "../schedule/timer_request.ts";
import { PrivateQueue } from "../state/private_queue.ts";
import { type MirrorParts, recordsOf } from "./parts.ts";
import { type LinkState, streamKey } from "./rows.ts";

/** The property of a held record that says when its message is due. */
const DUE_MS = "DUE_MS";
/** How far the clocks of source and target may differ without a message arriving twice. */
const MAX_SKEW_MS = 60_000;
const MAX_NAMESAKES = 64;
const OF_THE_WAIT = [
  ...TIMER_REQUESTS,
  Property.DELAY,
  Property.TIMER_ENQUEUE_MS,
  Property.TIMER_DEQUEUE_MS,
  Property.TIMER_ROLL_TIMES,
  Property.CRC32,
  Property.INNER_MULTI_DISPATCH,
  Property.INNER_MULTI_QUEUE_OFFSET,
].filter((name) => name !== Property.TIMER_DELIVER_MS);

interface Held {
  /** In the private queue. */
  readonly offset: number;
  /** As the source has stored it. */
  readonly record: MessageRecord;
  readonly properties: Map<string, string>;
  readonly place: { topic: string; queueId: number };
  readonly dueMs: number;
}

/** A record may be held twice. @param delayMs the delay of the records' level, or the length of a timer slot */
export function holdWaiting(
  parts: MirrorParts,
  link: Link,
  records: readonly MessageRecord[],
  delayMs: number,
): void {
  const queue = new PrivateQueue(parts, MIRROR_WAITING_TOPIC, link.number);
  for (const record of records) {
    const slotMs = Number(new PropertyText(record.properties).get(Property.TIMER_OUT_MS)) || 0;
    const dueMs = (record.topic === TIMER_TOPIC ? slotMs : record.storeTimestampMs) + delayMs;
    hold(queue, record, dueMs);
  }
}

function hold(queue: PrivateQueue, record: MessageRecord, dueMs: number, kind?: AppendKind): void {
  const lengths = measureRecord(record);
  const bytes = Buffer.allocUnsafe(lengths.totalBytes);
  writeRecord(bytes, 0, record, lengths, record);
  queue.append(bytes, new Map([[DUE_MS, String(dueMs)]]), kind);
}

/** Holds the pending records before a log offset again, and lets the link begin after them. */
export async function carryHeld(
  parts: MirrorParts,
  state: LinkState,
  endOffset: number,
  isReleasing: () => boolean,
): Promise<void> {
  const { store, rows } = parts;
  const { number, heldOffset, releasedOffset } = state.link;
  const queue = new PrivateQueue(parts, MIRROR_WAITING_TOPIC, number);
  const end = bisect(
    queue.minOffset,
    queue.maxOffset,
    (at) => store.logOffsetFrom(queue.topic, number, at) < endOffset,
  );
  if (end <= heldOffset) return;
  const requireUnchanged = () => {
    rows.requireCurrent(state);
    if (isReleasing() || state.link.releasedOffset !== releasedOffset) {
      throw new Error("a cutover is running");
    }
  };
  const from = await resumeOffset(parts, state.link);
  for await (const { offset, record, properties, dueMs } of pendingOf(parts, state.link, end)) {
    requireUnchanged();
    // A recall may precede the carried copy of its message, which is still to be released.
    const isRecall = properties.has(Property.TIMER_DEL_UNIQKEY) &&
      state.link.releaseTimerOffset !== undefined;
    if (offset >= from || isRecall) hold(queue, record, dueMs, "carry");
  }
  await store.holders.secureCopies();
  requireUnchanged();
  const { link } = state;
  link.heldOffset = end;
  link.releasedOffset = Math.max(releasedOffset, end);
  rows.put(state, { link });
  await rows.stored();
}

/** Schedules each held message once, however often it is interrupted and repeated. @throws ResponseError */
export async function release(parts: MirrorParts, state: LinkState): Promise<Released> {
  const { store, rows } = parts;
  const { link } = state;
  const end = store.nextOffset(MIRROR_WAITING_TOPIC, link.number);
  const from = await resumeOffset(parts, link);
  link.releaseTimerOffset ??= store.nextOffset(TIMER_TOPIC, 0);
  rows.put(state, { link });
  await rows.stored();
  const recalled = new Set<string>();
  // A message that is due far ahead is stored again from time to time, and a record may have been held twice.
  const repeated = new Map<string, { isSeen: boolean }>();
  const nextOffsets = new Map<string, number>();
  for await (const held of pendingOf(parts, link, end)) {
    const { record, properties, place } = held;
    const queue = streamKey(record.topic, record.queueId);
    const isAgain = record.queueOffset < (nextOffsets.get(queue) ?? 0);
    if (!isAgain) nextOffsets.set(queue, record.queueOffset + 1);
    if (isAgain || properties.has(Property.TIMER_ROLL_TIMES)) {
      repeated.set(identityOf(held), { isSeen: false });
    }
    const key = properties.get(Property.TIMER_DEL_UNIQKEY);
    if (key !== undefined) recalled.add(key.startsWith(`${place.topic}+`) ? key : `${place.topic}+${key}`);
  }
  let scheduledCount = 0;
  for await (const held of pendingOf(parts, link, end)) {
    if (held.properties.has(Property.TIMER_DEL_UNIQKEY) || recalled.has(idOf(held))) continue;
    const repeat = repeated.get(identityOf(held));
    if (repeat?.isSeen) continue;
    if (repeat !== undefined) repeat.isSeen = true;
    if (held.offset < from || await hasArrived(parts, held)) continue;
    rows.requireCurrent(state);
    if (schedule(parts, state, held)) scheduledCount++;
  }
  const expiredCount = Math.max(0, store.minOffset(MIRROR_WAITING_TOPIC, link.number) - from);
  link.releasedOffset = end;
  link.releaseTimerOffset = undefined;
  rows.put(state, { link });
  await rows.stored();
  return { scheduledCount, expiredCount };
}

/** What a recall names. */
function idOf({ record, properties, place }: Held): string {
  return `${place.topic}+${properties.get(Property.UNIQ_KEY) ?? record.bodyCrc}`;
}

function identityOf(held: Held): string {
  return `${idOf(held)} ${held.record.bornTimestampMs} ${held.record.reconsumeTimes} ${held.dueMs}`;
}

/** The timers of an interrupted release tell how far it has come. */
async function resumeOffset(parts: MirrorParts, link: Link): Promise<number> {
  let from = link.releasedOffset;
  const end = parts.store.nextOffset(TIMER_TOPIC, 0);
  const timers = { topic: TIMER_TOPIC, queueId: 0 };
  for await (const record of recordsOf(parts, timers, link.releaseTimerOffset ?? end, end)) {
    from = Math.max(from, (sourceOffsetOf(record, link.number) ?? -1) + 1);
  }
  return from;
}

/** The held records of this generation that the source had not delivered at the last checkpoint. */
async function* pendingOf(parts: MirrorParts, link: Link, end: number): AsyncGenerator<Held> {
  const slices = new Slices(parts.clock);
  const queue = { topic: MIRROR_WAITING_TOPIC, queueId: link.number };
  for await (const holder of recordsOf(parts, queue, link.heldOffset, end)) {
    if (slices.isOver) await slices.pause();
    if (holder.preparedTransactionOffset !== RECORD_MARKS.get(MIRROR_WAITING_TOPIC)) continue;
    const record = requireRecord(holder.body);
    const properties = parseProperties(record.properties);
    const place = realPlaceOf(properties, record.topic);
    if (place === undefined || isDelivered(link, record, properties)) continue;
    const dueMs = Number(new PropertyText(holder.properties).get(DUE_MS));
    yield { offset: holder.queueOffset, record, properties, place, dueMs };
  }
}

function isDelivered({ progress }: Link, record: MessageRecord, properties: Map<string, string>): boolean {
  if (progress === undefined) return false;
  if (record.topic !== TIMER_TOPIC) return record.queueOffset < (progress.delayOffsets[record.queueId] ?? 0);
  return record.queueOffset < progress.timerOffset &&
    Number(properties.get(Property.TIMER_OUT_MS)) < progress.timerReadMs;
}

/** Whether the source has delivered the message since the last checkpoint, and the mirror has copied it. */
async function hasArrived(parts: MirrorParts, { record, place, dueMs }: Held): Promise<boolean> {
  if (dueMs > parts.clock.nowMs() + MAX_SKEW_MS) return false;
  return (await deliveriesOf(parts, record, place.topic, dueMs)).some(isMirrored);
}

/**
 * Between a cutover and the start of the way back, both clusters deliver a waiting message.
 * @returns the records that this broker has delivered too, each with its offset here
 */
export async function ownDeliveriesOf(
  parts: MirrorParts,
  { link, streams }: LinkState,
  { topic, queueId }: { topic: string; queueId: number },
  records: readonly MessageRecord[],
): Promise<Map<MessageRecord, number>> {
  const own = new Map<MessageRecord, number>();
  const stream = streams.get(streamKey(topic, queueId));
  if (stream?.handedOverOffset === undefined) return own;
  for (const record of records) {
    if (record.bornTimestampMs > link.startedMs + MAX_SKEW_MS || !hasWaited(record)) continue;
    const found = (await deliveriesOf(parts, record, topic, record.bornTimestampMs))
      .find((one) => !isMirrored(one) && one.queueId === stream.targetQueueId && hasWaited(one));
    if (found !== undefined) own.set(record, found.queueOffset);
  }
  return own;
}

/** Whether a broker has delivered the record from its delay levels or its timers. */
export function hasWaited({ topic, properties, sysFlag }: MessageRecord): boolean {
  const map = new PropertyText(properties);
  const isCommitted = (sysFlag & TRANSACTION_MASK) === SysFlag.TRANSACTION_COMMIT;
  return !isCommitted && (map.has(Property.TIMER_OUT_MS) || map.get(Property.REAL_TOPIC) === topic);
}

/** The records of the same message that `topic` has got since `sinceMs`. */
async function deliveriesOf(
  { store, clock }: MirrorParts,
  { properties, bornTimestampMs, reconsumeTimes }: MessageRecord,
  topic: string,
  sinceMs: number,
): Promise<MessageRecord[]> {
  const key = new PropertyText(properties).get(Property.UNIQ_KEY);
  if (key === undefined) return [];
  const [fromMs, toMs] = [sinceMs - MAX_SKEW_MS, clock.nowMs() + MAX_SKEW_MS];
  const found = await store.queryByKey(topic, key, MAX_NAMESAKES, fromMs, toMs);
  return decodeRecords(found.records).filter((one) =>
    one.topic === topic && one.bornTimestampMs === bornTimestampMs && one.reconsumeTimes === reconsumeTimes &&
    new PropertyText(one.properties).get(Property.UNIQ_KEY) === key
  );
}

/** @returns false if the link does not mirror the message's topic */
function schedule(parts: MirrorParts, { link, streams }: LinkState, held: Held): boolean {
  const { record, properties, place: { topic, queueId }, dueMs, offset } = held;
  const stream = streams.get(streamKey(topic, queueId)) ??
    streams.values().find((one) => one.topic === topic);
  if (stream === undefined || stream.targetQueueId < 0) return false;
  const { timersEnabled, timerPrecisionMs } = parts.settings();
  if (!timersEnabled) throw refused("delayed messages wait for the cutover; set timerWheelEnable=true");
  for (const name of OF_THE_WAIT) properties.delete(name);
  const draft = draftOfRecord(record, { topic, queueId: stream.targetQueueId }, properties);
  const slotTimeMs = slotTimeOf(Math.max(dueMs, parts.clock.nowMs() + 1), timerPrecisionMs);
  parts.store.append({
    ...timerDraft(draft, slotTimeMs),
    storeHost: parts.storeHost,
    preparedTransactionOffset: mirrorMark(link.number, offset),
  });
  return true;
}
