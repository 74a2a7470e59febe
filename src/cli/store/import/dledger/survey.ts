// SPDX-License-Identifier: Apache-2.0
/** Compares the members of a DLedger group, and reads the whole log of the most complete one. Writes nothing. */
import type { Buffer } from "node:buffer";
import { parseProperties, Property } from "../../../../protocol/message/properties.ts";
import type { RecordFrame } from "../../../../protocol/message/record.ts";
import { isSystemTopic } from "../../../../protocol/topic_name.ts";
import { furtherQueues, isLightQueue } from "../../../../store/dispatch/light_queues.ts";
import { isInQueues, propertyTextOf, topicOf } from "../../../../store/dispatch/record_targets.ts";
import { openView } from "../../../../store/inspect/batch_queue_view.ts";
import type { StoreReader } from "../../../../store/inspect/reader.ts";
import type { QueueToBuild } from "../../../../store/inspect/rebuild.ts";
import { isDirectoryName } from "../../../../store/queues/queue_files.ts";
import { EntryFile, type EntryHeader } from "./entries.ts";
import type { DledgerMember, MemberTables } from "./member.ts";
import { type EntryRun, type Pause, scanEntries, scanOrdinary } from "./scan.ts";

const MAX_DISORDER_MS = 1000;

export interface SurveyContext {
  readonly reader: StoreReader;
  /** Throws to cancel. */
  onProgress(what: string, doneBytes: number, totalBytes: number): Promise<void>;
}

export interface Survey {
  readonly ends: ReadonlyMap<DledgerMember, EntryHeader | undefined>;
  /** The member whose log is imported. */
  readonly member: DledgerMember;
  readonly tablesFrom: MemberTables;
  readonly runs: readonly EntryRun[];
  readonly queues: readonly QueueToBuild[];
  /** By the start of each file: the `orderedTimeMs` of its last record. */
  readonly lastTimesMs: ReadonlyMap<number, number>;
  readonly messageCount: number;
  readonly byteCount: number;
}

/** @param tablesFrom by default the member that was leader last, as far as its tables show */
export async function surveyMembers(
  context: SurveyContext,
  members: readonly DledgerMember[],
  tablesFrom: MemberTables = members.toSorted(byNewerTables)[0],
): Promise<Survey> {
  const { reader } = context;
  const ends = new Map<DledgerMember, EntryHeader | undefined>();
  for (const one of members) {
    ends.set(one, await lastEntryOf(reader, one, pauseOf(context, "comparing", one)));
  }
  // DLedger elects by the same rule.
  const [member] = members.toSorted((a, b) =>
    (ends.get(b)?.term ?? -1) - (ends.get(a)?.term ?? -1) ||
    (ends.get(b)?.index ?? -1) - (ends.get(a)?.index ?? -1) ||
    Number(b.directory === tablesFrom.directory) - Number(a.directory === tablesFrom.directory)
  );
  const queues = new QueueSurvey(reader, member, tablesFrom);
  const pause = pauseOf(context, "reading", member);
  let messageCount = 0;
  let byteCount = 0;
  const lastTimesMs = new Map<number, number>();
  let timeMs = 0;
  const onRecord = (frame: RecordFrame, bytes: Buffer, isCommitted: boolean) => {
    timeMs = orderedTimeMs(frame.storeTimestampMs, timeMs);
    lastTimesMs.set(frame.physicalOffset - frame.physicalOffset % member.fileBytes, timeMs);
    messageCount++;
    byteCount += frame.totalBytes;
    queues.onRecord(frame, bytes, isCommitted);
  };
  for (const file of member.ordinaryFiles) {
    await scanOrdinary(reader, file, (frame, bytes) => onRecord(frame, bytes, true), pause);
  }
  const runs = await scanEntries(
    reader,
    member.entryFiles,
    ({ frame, record, index }) => onRecord(frame, record, index <= member.committedIndex),
    pause,
  );
  return { ends, member, tablesFrom, runs, queues: queues.queues, lastTimesMs, messageCount, byteCount };
}

export function pauseOf({ onProgress }: SurveyContext, what: string, member: DledgerMember): Pause {
  const files = [...member.ordinaryFiles, ...member.entryFiles];
  return (offset) => onProgress(what, offset - files[0].start, files.length * member.fileBytes);
}

/** Reads only the last two files that have entries. */
async function lastEntryOf(reader: StoreReader, { entryFiles }: DledgerMember, pause: Pause) {
  const last = entryFiles.findLastIndex((file) => !new EntryFile(reader, file).isEmptyAt(file.start));
  const runs = await scanEntries(reader, entryFiles.slice(Math.max(0, last - 1)), () => {}, pause);
  return runs.at(-1)?.last;
}

/**
 * Raft replicates only the log. Followers copy the leader's tables now and then, so theirs lag. They also keep
 * the offsets that the leader has deleted, so only those that both members have are compared.
 */
function byNewerTables(a: MemberTables, b: MemberTables): number {
  const [ofA, ofB] = [a, b].map(({ tables }) =>
    new Map([
      ...tables.consumerOffsets.map(({ group, topic, queueId, offset }) =>
        [`${group} ${topic} ${queueId}`, offset] as const
      ),
      ...Array.from(tables.delayOffsets, ([level, offset]) => [String(level), offset] as const),
    ])
  );
  const lead = [...ofB].reduce((sum, [key, offset]) => sum + offset - (ofA.get(key) ?? offset), 0);
  return lead || b.timersDoneMs - a.timersDoneMs || ofB.size - ofA.size ||
    (b.tables.topics?.size ?? 0) - (a.tables.topics?.size ?? 0);
}

/**
 * DLedger stamps a record before it takes the log's lock, so neighbours can be out of order, which searches by
 * time do not expect. A larger step back is a change of the clock, and stays.
 */
export function orderedTimeMs(storeTimestampMs: number, previousMs: number): number {
  return previousMs - storeTimestampMs > MAX_DISORDER_MS
    ? storeTimestampMs
    : Math.max(storeTimestampMs, previousMs);
}

/**
 * The old queues say which ones exist, and where those end whose messages have all expired. The log adds the
 * queues of messages that were not dispatched yet, but not those of deleted topics.
 */
class QueueSurvey {
  readonly #queues = new Map<string, QueueToBuild>();
  readonly #tablesFrom: MemberTables;
  readonly #hasCrashed: boolean;
  #lastDispatchedOffset = -1;

  constructor(reader: StoreReader, { layout, hasCrashed }: DledgerMember, tablesFrom: MemberTables) {
    this.#tablesFrom = tablesFrom;
    this.#hasCrashed = hasCrashed;
    for (const place of layout.queues) {
      const { topic, queueId, isBatched } = place;
      const view = openView(reader, place, 1);
      const queueOffset = view.end() - 1;
      const hasEntry = view.seek(queueOffset) && !view.isFiller;
      const { physicalOffset, size, tagsCode, batch } = view;
      const lastExpired = hasEntry ? { queueOffset, physicalOffset, size, tagsCode, batch } : undefined;
      if (hasEntry) this.#lastDispatchedOffset = Math.max(this.#lastDispatchedOffset, physicalOffset);
      this.#queues.set(`${queueId} ${topic}`, { topic, queueId, isBatched, lastExpired });
    }
  }

  get queues(): QueueToBuild[] {
    return [...this.#queues.values()];
  }

  onRecord(frame: RecordFrame, bytes: Buffer, isCommitted: boolean): void {
    const isLate = frame.physicalOffset > this.#lastDispatchedOffset;
    if (!isInQueues(frame) || !(isLate || this.#hasCrashed)) return;
    const topic = topicOf(frame, bytes);
    const isKnown = isSystemTopic(topic) || this.#tablesFrom.tables.topics?.has(topic) !== false;
    // The tables may lack a topic that a send has just created.
    const mayBeNew = isLate && (this.#hasCrashed || !isCommitted);
    if (!isKnown && !mayBeNew) return;
    this.#add(topic, frame.queueId);
    const text = propertyTextOf(frame, bytes);
    if (!text.includes(Property.INNER_MULTI_DISPATCH)) return;
    for (const further of furtherQueues(topic, parseProperties(text), frame.queueId)) {
      this.#add(further.topic, further.queueId);
    }
  }

  #add(topic: string, queueId: number): void {
    const key = `${queueId} ${topic}`;
    if (this.#queues.has(key) || !isDirectoryName(topic) || queueId < 0) return;
    this.#queues.set(key, {
      topic,
      queueId,
      isBatched: this.#tablesFrom.tables.batchTopics?.has(topic) ?? false,
    });
  }
}

/** Topics that have queues, but that the tables lack. */
export function unlistedTopics({ queues, tablesFrom: { tables } }: Survey): string[] {
  return [...new Set(queues.map(({ topic }) => topic))]
    .filter((topic) => !tables.topics?.has(topic) && !isSystemTopic(topic) && !isLightQueue(topic));
}
