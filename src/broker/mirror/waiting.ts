// SPDX-License-Identifier: Apache-2.0
/**
 * Delayed and timed messages, and the retries of groups that pull. Until the cutover the source delivers them, and
 * they are copied like any message. Their waiting records are only held here, in a private queue. The cutover
 * *releases* those that have not arrived: it hands them to this broker's timers.
 */
import { Buffer } from "node:buffer";
import { Slices } from "../../base/loop/slices.ts";
import type { Link, Released } from "../../protocol/bodies/mirror.ts";
import { isMirrored, mirrorMark, sourceOffsetOf } from "../../protocol/message/mirror_mark.ts";
import { MIRROR_WAITING_TOPIC, RECORD_MARKS } from "../../protocol/message/private_topics.ts";
import { parseProperties, Property, PropertyText } from "../../protocol/message/properties.ts";
import { measureRecord, type MessageRecord, writeRecord } from "../../protocol/message/record.ts";
import { decodeRecords, requireRecord } from "../../protocol/message/records.ts";
import { refused } from "../../protocol/response_error.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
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
    const lengths = measureRecord(record);
    const bytes = Buffer.allocUnsafe(lengths.totalBytes);
    writeRecord(bytes, 0, record, lengths, record);
    queue.append(bytes, new Map([[DUE_MS, String(dueMs)]]));
  }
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
  for await (const { properties, place } of pendingOf(parts, link, end)) {
    const key = properties.get(Property.TIMER_DEL_UNIQKEY);
    if (key !== undefined) recalled.add(key.startsWith(`${place.topic}+`) ? key : `${place.topic}+${key}`);
  }
  // A message that is due far ahead is stored again from time to time.
  const seen = new Set<string>();
  let scheduledCount = 0;
  for await (const held of pendingOf(parts, link, end)) {
    const { record, properties, place, dueMs, offset } = held;
    const id = `${place.topic}+${properties.get(Property.UNIQ_KEY) ?? record.bodyCrc}`;
    if (properties.has(Property.TIMER_DEL_UNIQKEY) || recalled.has(id)) continue;
    const identity = `${id} ${record.bornTimestampMs} ${record.reconsumeTimes} ${dueMs}`;
    if (seen.has(identity)) continue;
    seen.add(identity);
    if (offset < from || await hasArrived(parts, held)) continue;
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
async function hasArrived({ store, clock }: MirrorParts, held: Held): Promise<boolean> {
  const { record, properties, place, dueMs } = held;
  const key = properties.get(Property.UNIQ_KEY);
  const nowMs = clock.nowMs();
  if (key === undefined || dueMs > nowMs + MAX_SKEW_MS) return false;
  const found = await store.queryByKey(
    place.topic,
    key,
    MAX_NAMESAKES,
    dueMs - MAX_SKEW_MS,
    nowMs + MAX_SKEW_MS,
  );
  return decodeRecords(found.records).some((copy) =>
    isMirrored(copy) && copy.topic === place.topic && copy.bornTimestampMs === record.bornTimestampMs &&
    copy.reconsumeTimes === record.reconsumeTimes &&
    new PropertyText(copy.properties).get(Property.UNIQ_KEY) === key
  );
}

/** @returns false if the link does not mirror the message's topic */
function schedule(parts: MirrorParts, { link, streams }: LinkState, held: Held): boolean {
  const { record, properties, place: { topic, queueId }, dueMs, offset } = held;
  const stream = streams.get(streamKey(topic, queueId)) ?? streams.get(streamKey(topic, 0));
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
