// SPDX-License-Identifier: Apache-2.0
/**
 * Streams matching messages in log order: through the queues if a topic is given, else by scanning the log.
 */
import type { Buffer } from "node:buffer";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import {
  decodeRecord,
  frameRecord,
  type MessageRecord,
  type RecordFrame,
} from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import { isLightQueue } from "../dispatch/light_queues.ts";
import { propertyTextOf, topicOf } from "../dispatch/record_targets.ts";
import { innerMessageCount } from "../queues/batch_unit.ts";
import { bisect } from "../../base/collections/bisect.ts";
import { openView } from "./batch_queue_view.ts";
import type { StoreLayout } from "./layout.ts";
import { fileBefore, recordAt } from "./log_facts.ts";
import { type Damage, walkLog } from "./log_walk.ts";
import type { EntryView } from "./queue_view.ts";
import type { StoreReader } from "./reader.ts";

export type Bound = { readonly physicalOffset: number } | { readonly queueOffset: number } | {
  readonly timeMs: number;
};

export interface Selection {
  readonly topic?: string | undefined;
  readonly queueId?: number | undefined;
  /** The first message wanted. */
  readonly from?: Bound | undefined;
  /** The last message wanted, inclusive. */
  readonly to?: Bound | undefined;
  /** Unique key, or one of the keys. */
  readonly key?: string | undefined;
  /** Consumer offsets by topic and queue; earlier messages are skipped. */
  readonly backlog?: ReadonlyMap<string, ReadonlyMap<number, number>> | undefined;
  /** Forces a log scan, which finds messages missing from queues. */
  readonly throughLog?: boolean;
}

export interface Found {
  readonly record: MessageRecord;
  readonly properties: ReadonlyMap<string, string>;
  /** The body is not what was stored, or the end never reached the disk. */
  readonly defect: "BODY_CRC" | "TORN" | undefined;
}

export interface SelectionListener {
  /** A message; its body is valid during the call only. @returns false when no more is wanted */
  found(found: Found): boolean;
  /** Reports unreadable data. */
  unreadable(what: string): void;
  /** Called periodically. @returns false to stop */
  pause(): Promise<boolean>;
}

/** Messages read between two pauses. */
const PAUSE_MESSAGES = 256;
const BLOCK_ENTRIES = 512;

/** @throws I/O errors */
export async function select(
  reader: StoreReader,
  layout: StoreLayout,
  selection: Selection,
  listener: SelectionListener,
): Promise<void> {
  const topics = selection.topic === undefined ? selection.backlog?.keys() : [selection.topic];
  const wanted = topics && new Set(topics);
  const places = layout.queues.filter(({ topic, queueId }) => {
    return wanted?.has(topic) && (selection.queueId === undefined || queueId === selection.queueId);
  });
  const views = places.map((place) => openView(reader, place, BLOCK_ENTRIES));
  if (views.length > 0 && !selection.throughLog) {
    await throughQueues(reader, layout, views, selection, listener);
  } else await throughLog(reader, layout, views, selection, listener);
}

async function throughLog(
  reader: StoreReader,
  layout: StoreLayout,
  views: readonly EntryView[],
  selection: Selection,
  listener: SelectionListener,
): Promise<void> {
  const startOffset = startInLog(reader, layout, views, selection);
  if (startOffset === undefined) return;
  await walkLog({ reader, log: layout.log, startOffset, checkBodyCrc: true }, {
    record(frame, bytes, at, defect) {
      if (isPast(frame, selection)) return false;
      if (!isWantedFrame(frame, bytes, selection)) return true;
      const record = decodeRecord(bytes, at, false) as MessageRecord;
      const properties = parseProperties(record.properties);
      return !isWantedKey(properties, selection) || listener.found({ record, properties, defect });
    },
    damage: (damage) => listener.unreadable(describeDamage(damage)),
    pause: () => listener.pause(),
  });
}

/** A record boundary at or before the first wanted message; undefined if the log is empty. */
function startInLog(
  reader: StoreReader,
  { log }: StoreLayout,
  views: readonly EntryView[],
  { from }: Selection,
): number | undefined {
  const logStart = log.files[0]?.start;
  if (logStart === undefined || from === undefined) return logStart;
  if ("timeMs" in from) return fileBefore(reader, log, from.timeMs);
  if ("queueOffset" in from) {
    const [view] = views;
    const isKnown = view?.seek(from.queueOffset) && !view.isFiller;
    return isKnown && recordAt(reader, log, view.physicalOffset) ? view.physicalOffset : logStart;
  }
  if (recordAt(reader, log, from.physicalOffset) !== undefined) return from.physicalOffset;
  const file = log.files.findLast(({ start }) => start <= from.physicalOffset);
  return file?.start ?? logStart;
}

interface Cursor {
  readonly view: EntryView;
  queueOffset: number;
  nextOffset: number;
  physicalOffset: number;
  size: number;
}

async function throughQueues(
  reader: StoreReader,
  layout: StoreLayout,
  views: readonly EntryView[],
  selection: Selection,
  listener: SelectionListener,
): Promise<void> {
  const logStart = layout.log.files[0]?.start ?? 0;
  const cursors = views.map((view) => ({
    view,
    queueOffset: 0,
    nextOffset: firstWanted(reader, layout, view, selection),
    physicalOffset: 0,
    size: 0,
  })).filter((cursor) => moveOn(cursor, logStart));
  for (let count = 1; cursors.length > 0; count++) {
    const cursor = cursors.reduce((first, one) => one.physicalOffset < first.physicalOffset ? one : first);
    const outcome = take(reader, layout, cursor, selection, listener);
    if (outcome === "END") return;
    if (outcome === "PAST" || !moveOn(cursor, logStart)) cursors.splice(cursors.indexOf(cursor), 1);
    if (count % PAUSE_MESSAGES === 0 && !await listener.pause()) return;
  }
  await listener.pause();
}

/** Visits the cursor's message. PAST: this queue is finished. END: the listener wants no more. */
function take(
  reader: StoreReader,
  layout: StoreLayout,
  { view, queueOffset, physicalOffset, size }: Cursor,
  selection: Selection,
  listener: SelectionListener,
): "ON" | "PAST" | "END" {
  const found = recordAt(reader, layout.log, physicalOffset);
  const topic = found && topicOf(found.frame, found.bytes);
  const isOurs = found !== undefined && found.frame.totalBytes === size &&
    (topic === view.place.topic || isLightQueue(view.place.topic));
  if (!isOurs) {
    const queue = `${view.place.topic} queue ${view.place.queueId}`;
    listener.unreadable(
      `${queue}: entry ${queueOffset} points to ${physicalOffset}, which does not hold its message`,
    );
    return "ON";
  }
  const { to } = selection;
  const isBeyond = to !== undefined && "queueOffset" in to && queueOffset > to.queueOffset;
  if (isBeyond || isPast(found.frame, selection)) return "PAST";
  if (!isInBounds(found.frame, found.bytes, selection)) return "ON";
  const record = decodeRecord(found.bytes, 0, false) as MessageRecord;
  const properties = parseProperties(record.properties);
  if (!isWantedKey(properties, selection)) return "ON";
  const defect = frameRecord(found.bytes, 0, true) === "BODY_CRC" ? "BODY_CRC" : undefined;
  return listener.found({ record, properties, defect }) ? "ON" : "END";
}

/** Goes to the next entry whose message the log may have. @returns false at the end of the queue */
function moveOn(cursor: Cursor, logStart: number): boolean {
  const { view } = cursor;
  for (;;) {
    cursor.queueOffset = cursor.nextOffset;
    if (!view.seek(cursor.queueOffset) && !view.seek(cursor.queueOffset, true)) {
      const next = view.nextUsed(cursor.queueOffset);
      if (next === undefined) return false;
      cursor.queueOffset = next;
      view.seek(next, true);
    }
    cursor.nextOffset = cursor.queueOffset + view.span;
    if (!view.isFiller && view.physicalOffset >= logStart) break;
  }
  cursor.physicalOffset = view.physicalOffset;
  cursor.size = view.size;
  return true;
}

/** The first entry of a queue that may be wanted. */
function firstWanted(
  reader: StoreReader,
  layout: StoreLayout,
  view: EntryView,
  { from, backlog }: Selection,
): number {
  const logStart = layout.log.files[0]?.start ?? 0;
  const committed = backlog === undefined
    ? 0
    : backlog.get(view.place.topic)?.get(view.place.queueId) ?? Infinity;
  const first = Math.max(view.first, committed);
  if (from === undefined || !Number.isFinite(first)) return first;
  if ("queueOffset" in from) return Math.max(first, from.queueOffset);
  const isBefore = (queueOffset: number): boolean => {
    if (!view.seek(queueOffset, true) || view.isFiller || view.physicalOffset < logStart) return true;
    if ("physicalOffset" in from) return view.physicalOffset < from.physicalOffset;
    const found = recordAt(reader, layout.log, view.physicalOffset);
    return found === undefined || found.frame.storeTimestampMs < from.timeMs;
  };
  return bisect(first, view.end(), isBefore);
}

export function isWantedFrame(frame: RecordFrame, bytes: Buffer, selection: Selection): boolean {
  const { topic, queueId, backlog } = selection;
  if (!isInBounds(frame, bytes, selection)) return false;
  if (queueId !== undefined && frame.queueId !== queueId) return false;
  if (topic === undefined && backlog === undefined) return true;
  const itsTopic = topicOf(frame, bytes);
  if (topic !== undefined && itsTopic !== topic) return false;
  if (backlog === undefined) return true;
  return lastOffsetOf(frame, bytes) >= (backlog.get(itsTopic)?.get(frame.queueId) ?? Infinity);
}

function isInBounds(frame: RecordFrame, bytes: Buffer, { from, to }: Selection): boolean {
  return (from === undefined || lastValueFor(from, frame, bytes) >= limitOf(from)) &&
    (to === undefined || valueFor(to, frame) <= limitOf(to));
}

/** Whether no later message can match; log offsets and times only grow. */
function isPast(frame: RecordFrame, { to }: Selection): boolean {
  return to !== undefined && !("queueOffset" in to) && valueFor(to, frame) > limitOf(to);
}

function valueFor(bound: Bound, frame: RecordFrame): number {
  if ("timeMs" in bound) return frame.storeTimestampMs;
  return "queueOffset" in bound ? frame.queueOffset : frame.physicalOffset;
}

/** Like `valueFor`, for the last message of a batch record. */
function lastValueFor(bound: Bound, frame: RecordFrame, bytes: Buffer): number {
  return "queueOffset" in bound ? lastOffsetOf(frame, bytes) : valueFor(bound, frame);
}

function lastOffsetOf(frame: RecordFrame, bytes: Buffer): number {
  if ((frame.sysFlag & SysFlag.INNER_BATCH) === 0) return frame.queueOffset;
  return frame.queueOffset + innerMessageCount(parseProperties(propertyTextOf(frame, bytes))) - 1;
}

function limitOf(bound: Bound): number {
  if ("timeMs" in bound) return bound.timeMs;
  return "queueOffset" in bound ? bound.queueOffset : bound.physicalOffset;
}

export function isWantedKey(properties: ReadonlyMap<string, string>, { key }: Selection): boolean {
  if (key === undefined || properties.get(Property.UNIQ_KEY) === key) return true;
  return properties.get(Property.KEYS)?.split(" ").includes(key) ?? false;
}

function describeDamage({ file, offset, endOffset, reason }: Damage): string {
  return reason === "BODY_CRC"
    ? `${file.path}: at log offset ${offset}: the message body does not match its checksum`
    : `${file.path}: at log offset ${offset}: ${endOffset - offset} bytes hold no message (${reason})`;
}
