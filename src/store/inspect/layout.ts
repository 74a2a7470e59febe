// SPDX-License-Identifier: Apache-2.0
/**
 * Lists and validates a store's files. Sizes are inferred, since all files of one kind have the same size.
 */
import { join } from "node:path";
import { SEGMENT_NAME } from "../files/segment_files.ts";
import { INDEX_NAME } from "../index/index_format.ts";
import { ENTRY_BYTES } from "../queues/consume_queue.ts";
import type { Findings, Kind } from "./findings.ts";
import type { StoreReader } from "./reader.ts";

/** One file of a sequence; its name is the offset of its first byte. */
export interface Segment {
  readonly path: string;
  readonly start: number;
  readonly sizeBytes: number;
}

export interface SegmentSequence {
  readonly directory: string;
  /** Size of each file; 0 without files. */
  readonly fileBytes: number;
  /** Sorted by start; may have gaps. */
  readonly files: readonly Segment[];
}

export interface QueuePlace {
  readonly topic: string;
  readonly queueId: number;
  readonly segments: SegmentSequence;
  readonly isBatched: boolean;
  /** Whether its file names and sizes are valid. */
  readonly isSound: boolean;
}

export interface IndexPlace {
  readonly path: string;
  readonly sizeBytes: number;
}

export interface StoreLayout {
  readonly directory: string;
  /** The log's `directory` is the first of `logDirectories`. */
  readonly log: SegmentSequence;
  readonly logDirectories: readonly string[];
  /** Batch queues come last. */
  readonly queues: readonly QueuePlace[];
  /** 0 without queue files. */
  readonly queueFileBytes: number;
  /** 0 without batch queue files. */
  readonly batchFileBytes: number;
  readonly index: readonly IndexPlace[];
  /** Content of the `abort` file; undefined if it is missing. */
  readonly abort: string | undefined;
  /** Names in the store directory that are not inspected. */
  readonly unknownParts: readonly string[];
}

const QUEUE_NAME = /^[0-9]{1,9}$/;

const UNKNOWN_PARTS = [
  "consumequeue_ext",
  "consumequeue_r",
  "compaction",
  "timerlog",
  "timerwheel",
  "kvStore",
];

/** @param findings collects invalid names and sizes */
export function readLayout(
  reader: StoreReader,
  directory: string,
  commitLog: string | readonly string[],
  findings?: Findings,
): StoreLayout {
  const logDirectories = [commitLog].flat();
  const log = readLog(reader, logDirectories, findings);
  checkLogFiles(log, findings);
  const simple = readQueues(reader, directory, false, findings);
  const batched = readQueues(reader, directory, true, findings);
  return {
    directory,
    log,
    logDirectories,
    queues: [...simple.queues, ...batched.queues],
    queueFileBytes: simple.fileBytes,
    batchFileBytes: batched.fileBytes,
    index: listIndex(reader, join(directory, "index"), findings),
    abort: readAbort(reader, directory),
    unknownParts: UNKNOWN_PARTS.filter((name) => isInUse(reader, join(directory, name))),
  };
}

/** The files of a log that is spread over `directories`. */
export function readLog(
  reader: StoreReader,
  directories: readonly string[],
  findings?: Findings,
): SegmentSequence {
  const files = directories.flatMap((one) => listSegments(reader, one, findings)).sort((a, b) =>
    a.start - b.start
  );
  return { directory: directories[0], fileBytes: logFileBytes(files), files };
}

export function queueRoot(isBatched: boolean): string {
  return isBatched ? "batchconsumequeue" : "consumequeue";
}

function readQueues(
  reader: StoreReader,
  directory: string,
  isBatched: boolean,
  findings?: Findings,
): { queues: QueuePlace[]; fileBytes: number } {
  const found = listQueues(reader, join(directory, queueRoot(isBatched)), findings);
  const fileBytes = mostCommon(found.flatMap(({ files }) => files.map(({ sizeBytes }) => sizeBytes)));
  const queues = found.map(({ topic, queueId, path, files }) => {
    const segments = { directory: path, fileBytes, files };
    return { topic, queueId, segments, isBatched, isSound: checkQueueFiles(segments, findings) };
  });
  return { queues, fileBytes };
}

/** The file that holds an offset; undefined if there is none. */
export function segmentAt({ files, fileBytes }: SegmentSequence, offset: number): Segment | undefined {
  return files.find(({ start }) => offset >= start && offset < start + fileBytes);
}

function listSegments(reader: StoreReader, directory: string, findings?: Findings): Segment[] {
  const files: Segment[] = [];
  for (const name of reader.list(directory)) {
    const path = join(directory, name);
    const stat = reader.stat(path);
    if (stat?.kind !== "file") continue;
    const start = Number(name);
    if (SEGMENT_NAME.test(name) && Number.isSafeInteger(start)) {
      files.push({ path, start, sizeBytes: stat.sizeBytes });
    } else {
      findings?.add(
        "FOREIGN_FILE",
        { file: path },
        `unexpected file of ${stat.sizeBytes} bytes`,
      );
    }
  }
  return files.sort((a, b) => a.start - b.start);
}

/** The distance between two files, if one has that size; else the size that most of them have. */
function logFileBytes(files: readonly Segment[]): number {
  const sizes = files.map(({ sizeBytes }) => sizeBytes).filter((size) => size > 0);
  const gaps = files.slice(1).map(({ start }, index) => start - files[index].start);
  const gap = Math.min(...gaps);
  return sizes.includes(gap) ? gap : mostCommon(sizes);
}

/** Ties go to the largest size; 0 if there are none. */
function mostCommon(sizes: readonly number[]): number {
  const counts = new Map<number, number>();
  for (const size of sizes) if (size > 0) counts.set(size, (counts.get(size) ?? 0) + 1);
  let best = 0;
  for (const [size, count] of counts) {
    const bestCount = counts.get(best) ?? 0;
    if (count > bestCount || (count === bestCount && size > best)) best = size;
  }
  return best;
}

function checkLogFiles({ files, fileBytes }: SegmentSequence, findings?: Findings): void {
  const kinds = { size: "LOG_FILE_SIZE", name: "LOG_FILE_NAME", hole: "LOG_FILE_MISSING" } as const;
  checkSegments(files, fileBytes, kinds, (kind, file, what) => findings?.add(kind, { file }, what));
}

function checkQueueFiles({ directory, files, fileBytes }: SegmentSequence, findings?: Findings): boolean {
  const kinds = { size: "QUEUE_FILES", name: "QUEUE_FILES", hole: "QUEUE_FILES" } as const;
  let isSound = true;
  checkSegments(files, fileBytes, kinds, (kind, file, what) => {
    if (kind === "QUEUE_FILES") isSound = false;
    findings?.add(kind, { file, within: directory }, what);
  });
  return isSound;
}

function checkSegments(
  files: readonly Segment[],
  fileBytes: number,
  kinds: { size: Kind; name: Kind; hole: Kind },
  add: (kind: Kind, file: string, what: string) => void,
): void {
  let end: number | undefined;
  for (const [index, { path, start, sizeBytes }] of files.entries()) {
    if (sizeBytes === 0 && index === files.length - 1) {
      add("EMPTY_FILE", path, "the file is empty");
      continue;
    }
    if (start % fileBytes !== 0) {
      add(kinds.name, path, `its name is not a multiple of the size of the files, ${fileBytes}`);
    } else if (start === files[index - 1]?.start) {
      add(kinds.name, path, `${files[index - 1].path} has the same name`);
    } else if (end !== undefined && start > end) {
      const missing = Math.round((start - end) / fileBytes);
      const which = missing === 1 ? "a file is missing" : `${missing} files are missing`;
      add(kinds.hole, path, `before it ${which}: the one before ends at ${end}`);
    }
    if (sizeBytes !== fileBytes) {
      add(kinds.size, path, `it has ${sizeBytes} bytes, the others have ${fileBytes}`);
    }
    end = start + fileBytes;
  }
}

interface FoundQueue {
  topic: string;
  queueId: number;
  path: string;
  files: Segment[];
}

function listQueues(reader: StoreReader, directory: string, findings?: Findings): FoundQueue[] {
  const queues: FoundQueue[] = [];
  for (const topic of reader.list(directory).sort()) {
    const topicPath = join(directory, topic);
    if (reader.stat(topicPath)?.kind !== "directory") {
      findings?.add("STRAY_FILE", { file: topicPath }, "a file among the directories of topics");
      continue;
    }
    for (const name of reader.list(topicPath)) {
      const path = join(topicPath, name);
      if (!QUEUE_NAME.test(name) || reader.stat(path)?.kind !== "directory") continue;
      queues.push({ topic, queueId: Number(name), path, files: listSegments(reader, path, findings) });
    }
  }
  return queues.sort((a, b) => a.topic === b.topic ? a.queueId - b.queueId : a.topic < b.topic ? -1 : 1);
}

function listIndex(reader: StoreReader, directory: string, findings?: Findings): IndexPlace[] {
  const places: IndexPlace[] = [];
  for (const name of reader.list(directory).sort()) {
    const path = join(directory, name);
    const stat = reader.stat(path);
    if (stat === undefined) continue;
    if (INDEX_NAME.test(name) && stat.kind === "file") places.push({ path, sizeBytes: stat.sizeBytes });
    else findings?.add("STRAY_FILE", { file: path }, "the name is not a timestamp");
  }
  return places;
}

function readAbort(reader: StoreReader, directory: string): string | undefined {
  const path = join(directory, "abort");
  if (reader.stat(path) === undefined) return undefined;
  try {
    return new TextDecoder().decode(reader.read(path)).trim();
  } catch {
    return "";
  }
}

function isInUse(reader: StoreReader, path: string): boolean {
  const stat = reader.stat(path);
  return stat?.kind === "file" ? stat.sizeBytes > 0 : reader.list(path).length > 0;
}

/** The range of queue offsets that the files can hold. */
export function queueRange({ files, fileBytes }: SegmentSequence): { first: number; end: number } {
  if (files.length === 0) return { first: 0, end: 0 };
  return {
    first: Math.floor(files[0].start / ENTRY_BYTES),
    end: Math.floor((files[files.length - 1].start + fileBytes) / ENTRY_BYTES),
  };
}
