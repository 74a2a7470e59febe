// SPDX-License-Identifier: Apache-2.0
/** Summarizes a store from file names, sizes and a few reads per queue, without scanning the log. */
import { setImmediate } from "node:timers/promises";
import { topicOf } from "../dispatch/record_targets.ts";
import type { CheckpointValues } from "../files/checkpoint_format.ts";
import type { IndexHeader } from "../index/index_format.ts";
import { openView } from "./batch_queue_view.ts";
import { readCheckpoint } from "./checkpoint_view.ts";
import { IndexView } from "./index_view.ts";
import type { StoreLayout } from "./layout.ts";
import { fileBefore, recordAt } from "./log_facts.ts";
import { walkLog } from "./log_walk.ts";
import type { StoreReader } from "./reader.ts";

export interface MessageMark {
  readonly physicalOffset: number;
  readonly storeTimestampMs: number;
  readonly topic: string;
}

export interface QueueOverview {
  readonly topic: string;
  readonly queueId: number;
  /** First message that the log still has. */
  readonly minOffset: number;
  /** One past the last message. */
  readonly maxOffset: number;
}

export interface IndexOverview extends IndexHeader {
  readonly path: string;
  readonly sizeBytes: number;
}

export interface Overview {
  readonly logStart: number;
  readonly logEnd: number;
  readonly oldest: MessageMark | undefined;
  readonly newest: MessageMark | undefined;
  readonly queues: readonly QueueOverview[];
  readonly index: readonly IndexOverview[];
  readonly checkpoint: CheckpointValues | undefined;
}

const BLOCK_ENTRIES = 1;

/** @param hasCrashed the log then ends where recovery will end it. @throws I/O errors */
export async function readOverview(
  reader: StoreReader,
  layout: StoreLayout,
  hasCrashed = false,
): Promise<Overview> {
  const { log } = layout;
  const logStart = log.files[0]?.start ?? 0;
  const queues: QueueOverview[] = [];
  let newest: { physicalOffset: number; size: number } | undefined;
  for (const place of layout.queues) {
    const view = openView(reader, place, BLOCK_ENTRIES);
    const maxOffset = view.end();
    const { topic, queueId } = place;
    queues.push({ topic, queueId, minOffset: view.firstFrom(logStart, maxOffset), maxOffset });
    const hasLast = maxOffset > view.first && view.seek(maxOffset - 1) && !view.isFiller;
    if (hasLast && view.physicalOffset > (newest?.physicalOffset ?? -1)) {
      newest = { physicalOffset: view.physicalOffset, size: view.size };
    }
    await setImmediate();
  }
  const checkpoint = readCheckpoint(reader, layout.directory).values;
  const end = hasCrashed
    ? await findEndAfterCrash(reader, layout, checkpoint?.physicMsgTimestampMs ?? 0)
    : await findEnd(reader, layout, newest);
  return {
    logStart,
    logEnd: end.offset,
    oldest: markAt(reader, layout, logStart),
    newest: end.lastOffset === undefined ? undefined : markAt(reader, layout, end.lastOffset),
    queues,
    index: readIndex(reader, layout),
    checkpoint,
  };
}

/** Scans from the last queued message, or else from the last file that starts with a valid record. */
async function findEnd(
  reader: StoreReader,
  { log }: StoreLayout,
  known: { physicalOffset: number; size: number } | undefined,
): Promise<{ offset: number; lastOffset: number | undefined }> {
  const starts = log.files.map(({ start }) => start).reverse();
  if (known !== undefined) starts.unshift(known.physicalOffset);
  const startOffset = starts.find((start) => recordAt(reader, log, start) !== undefined);
  if (startOffset === undefined) return { offset: log.files[0]?.start ?? 0, lastOffset: undefined };
  let lastOffset = startOffset;
  const end = await walkLog({ reader, log, startOffset, checkBodyCrc: false }, {
    record({ physicalOffset }) {
      lastOffset = physicalOffset;
      return true;
    },
    async pause() {
      await setImmediate();
      return true;
    },
  });
  return { offset: end.offset, lastOffset };
}

/** A power cut can leave whole records behind a hole. The log ends at the first hole that no flushed record follows. */
async function findEndAfterCrash(
  reader: StoreReader,
  { log }: StoreLayout,
  flushedMs: number,
): Promise<{ offset: number; lastOffset: number | undefined }> {
  const startOffset = fileBefore(reader, log, flushedMs) ?? 0;
  let lastOffset: number | undefined;
  let holeOffset: number | undefined;
  const end = await walkLog({ reader, log, startOffset, checkBodyCrc: true }, {
    damage({ offset }) {
      holeOffset ??= offset;
    },
    record({ physicalOffset, storeTimestampMs }, _bytes, _at, defect) {
      if (defect !== undefined) return true;
      if (holeOffset !== undefined && storeTimestampMs > flushedMs) return false;
      holeOffset = undefined;
      lastOffset = physicalOffset;
      return true;
    },
    async pause() {
      await setImmediate();
      return true;
    },
  });
  return { offset: holeOffset ?? end.offset, lastOffset };
}

function markAt(reader: StoreReader, { log }: StoreLayout, physicalOffset: number): MessageMark | undefined {
  const found = recordAt(reader, log, physicalOffset);
  if (found === undefined) return undefined;
  const { frame, bytes } = found;
  return { physicalOffset, storeTimestampMs: frame.storeTimestampMs, topic: topicOf(frame, bytes) };
}

function readIndex(reader: StoreReader, layout: StoreLayout): IndexOverview[] {
  const files: IndexOverview[] = [];
  for (const place of layout.index) {
    const view = IndexView.open(reader, place);
    if (view !== undefined) files.push({ ...view.header, ...place });
  }
  return files;
}
