// SPDX-License-Identifier: Apache-2.0
/**
 * Backs up a store by reading its files, whether or not a broker runs.
 *
 * Progress is read before the log's end is found, so it is never ahead of the saved log. The result is a
 * state that a crash could have left: messages may be delivered again, but none is skipped.
 */
import { Buffer } from "node:buffer";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import { RETAINED_DIRECTORY } from "../checkpoint/store_contents.ts";
import { openView } from "../inspect/batch_queue_view.ts";
import { readLayout, type Segment, type StoreLayout } from "../inspect/layout.ts";
import { firstTimestampOf } from "../inspect/log_facts.ts";
import { type Overview, readOverview } from "../inspect/overview.ts";
import { isGone, type StoreReader } from "../inspect/reader.ts";
import { LINK_BYTES, linkOf } from "../log/log_link.ts";
import { parseSegmentName } from "../tiers/format.ts";
import {
  type BrokerState,
  brokerStateOf,
  confirmedStanding,
  deadBrokerError,
  isRestoredSince,
  whyBehind,
} from "./history.ts";
import { backupId, type Content, type Manifest, type SavedFile, type SavedLogFile } from "./manifest.ts";
import type { Repository } from "./repository.ts";
import { type MemberPosition, readStanding } from "./standing.ts";
import { filesBelow, hasDeletedSince, readDefinitions, readDeletions, readProgress } from "./state_files.ts";

const TRIES = 20;
/** A file that was unchanged for this long gets a new time with its next change, even if it is memory-mapped. */
const SETTLED_MS = 60_000;

export interface BackupOptions {
  readonly reader: StoreReader;
  readonly directory: string;
  readonly logDirectories: readonly string[];
  readonly repository: Repository;
  /** Continue even if the latest backup is of another log, or is ahead of this store. */
  readonly isForced: boolean;
  /** Take the store as it is, whatever became of its broker. */
  readonly isOffline: boolean;
  /** May throw to cancel the backup. */
  readonly onProgress: (doneBytes: number, totalBytes: number) => void;
}

export interface BackupResult {
  readonly manifest: Manifest;
  readonly broker: BrokerState;
}

/** The broker changed files under the backup, which starts over. */
class Changed extends Error {}

/** Stores everything but the manifest, which the caller commits. Needs the repository's lock. */
export async function saveStore(options: BackupOptions): Promise<BackupResult> {
  const { repository, reader } = options;
  const latest = (await repository.ids()).at(-1);
  const previous = latest === undefined ? undefined : await repository.manifest(latest);
  await repository.listChunks();
  const backup = new Backup(options, previous);
  for (let tries = 1;; tries++) {
    try {
      return await backup.take();
    } catch (error) {
      if (!(error instanceof Changed || isGone(error)) || tries === TRIES) throw error;
    } finally {
      reader.close();
    }
  }
}

class Backup {
  readonly #options: BackupOptions;
  readonly #previous: Manifest | undefined;
  /** What is known to be stored, by a key that changes with the content. */
  readonly #known = new Map<string, Content>();

  constructor(options: BackupOptions, previous: Manifest | undefined) {
    this.#options = options;
    this.#previous = previous;
    for (const file of previous?.log ?? []) {
      if (file.nextLink) this.#known.set(file.link + file.nextLink, file);
    }
    for (const file of previous?.files ?? []) {
      if (file.modifiedMs < previous!.timeMs - SETTLED_MS) this.#known.set(keyOf(file), file);
    }
  }

  async take(): Promise<BackupResult> {
    const { reader, directory, logDirectories, repository } = this.#options;
    const broker = await brokerStateOf(reader, directory);
    const deletions = readDeletions(reader, directory);
    const progress = await readProgress(reader, directory);
    // Later than any earlier backup, even if the clock was set back.
    const timeMs = Math.max(Date.now(), (this.#previous?.timeMs ?? 0) + 1);
    const layout = readLayout(reader, directory, logDirectories);
    const overview = await readOverview(reader, layout, broker === "dead");
    const { logEnd, newest } = overview;
    const segments = layout.log.files.filter(({ start }) => start < logEnd);
    const lastLink = () => newest && this.#linkAt(segments, newest.physicalOffset);
    const linkBefore = lastLink();
    const idleQueues = idleQueuesOf(reader, layout, overview, this.#previous?.logEnd);
    const definitions = await readDefinitions(reader, directory);
    // Offsets of a deleted topic would make consumers skip messages of its successor.
    if (hasDeletedSince(reader, directory, deletions)) throw new Changed("topics keep being deleted");
    this.#requireSequence(layout, segments);
    if (!this.#options.isForced) this.#requireSameLog(segments, logEnd);
    const standing = await this.#standingAt(logEnd, broker);
    const source = `${hostname()}:${directory}`;
    const order = this.#placeInHistory(segments, { source, logEnd, timeMs, standing });

    const files = [...await this.#saveCompacted(), ...await this.#saveRetained(segments[0]?.start ?? 0)];
    const log = await this.#saveLog(layout, segments, logEnd);
    reader.close();
    if (lastLink() !== linkBefore) throw new Changed("the end of the log keeps being replaced");
    for (const { content, ...file } of [...progress, ...definitions]) {
      const saved = await repository.save(content.length, (at, bytes) => content.subarray(at, at + bytes));
      files.push({ ...file, ...saved });
    }
    const manifest: Manifest = {
      format: 1,
      id: backupId(timeMs),
      previous: this.#previous?.id,
      timeMs,
      source,
      ...order,
      logFileBytes: layout.log.fileBytes,
      logEnd,
      lastMs: newest?.storeTimestampMs ?? 0,
      log,
      files,
      lastRecord: newest && { offset: newest.physicalOffset, link: linkBefore! },
      idleQueues,
    };
    return { manifest, broker };
  }

  /** @throws if a failover may remove the end of the log, or if backups of a dead broker would only repeat */
  async #standingAt(logEnd: number, broker: BrokerState): Promise<MemberPosition | undefined> {
    const { reader, directory, isOffline, onProgress } = this.#options;
    const standing = readStanding(reader, directory);
    if (isOffline || broker === "stopped") return standing;
    if (broker === "running") {
      return standing && await confirmedStanding(reader, directory, logEnd, () => onProgress(0, 0));
    }
    if (standing !== undefined || logEnd === this.#previous?.logEnd) throw deadBrokerError(directory);
    return undefined;
  }

  /** @throws if the store is behind the latest backup */
  #placeInHistory(
    segments: readonly Segment[],
    { source, logEnd, timeMs, standing }: Pick<Manifest, "source" | "logEnd" | "timeMs"> & {
      standing: MemberPosition | undefined;
    },
  ): Pick<Manifest, "epoch" | "historyMs"> {
    const { reader, directory, isForced } = this.#options;
    const latest = this.#previous;
    if (latest === undefined || isForced || isRestoredSince(reader, directory, latest)) {
      return { epoch: standing?.epoch, historyMs: timeMs };
    }
    const { lastRecord } = latest;
    const continues = lastRecord === undefined || (logEnd > lastRecord.offset &&
      (lastRecord.offset < (segments[0]?.start ?? Infinity) ||
        this.#linkAt(segments, lastRecord.offset) === lastRecord.link));
    const reason = whyBehind({ source, logEnd, standing, continues }, latest);
    if (reason === undefined) return { epoch: standing?.epoch ?? latest.epoch, historyMs: latest.historyMs };
    throw new Error(
      `${directory} is behind the latest backup, ${latest.id} of ${latest.source}: ${reason}. ` +
        "Back up the master, or pass --force to make this store the latest backup",
    );
  }

  #read(path: string, position: number, bytes: number): Buffer {
    const target = Buffer.allocUnsafe(bytes);
    const got = this.#options.reader.readAt(path, target, position);
    if (got < bytes) throw new Changed(`${path} can't be read beyond byte ${position + got}`);
    return target;
  }

  #linkAt(segments: readonly Segment[], offset: number): string {
    const { path, start } = segments.findLast(({ start }) => start <= offset)!;
    return linkOf(this.#read(path, offset - start, LINK_BYTES));
  }

  #requireSequence({ log }: StoreLayout, segments: readonly Segment[]): void {
    const stray = segments.find(({ start }, index) => start !== segments[0].start + index * log.fileBytes);
    if (stray === undefined) return;
    throw new Changed(
      `the log file before ${stray.path} is missing; pass all log directories with --commitlog`,
    );
  }

  /** A scheduled backup of a wiped store, or of another broker, must not become the latest one. */
  #requireSameLog(segments: readonly Segment[], logEnd: number): void {
    const previous = this.#previous;
    if (previous === undefined || previous.log.length === 0) return;
    const starts = new Set(segments.map(({ start }) => start));
    const common = previous.log.find(({ start }) => starts.has(start));
    if (common ? common.link === this.#linkAt(segments, common.start) : logEnd > previous.logEnd) return;
    throw new Error(
      `the backups in ${this.#options.repository.objects.name} are of another log (${previous.source}). ` +
        "Give each broker a location of its own, or pass --force to continue there",
    );
  }

  /** Oldest first, to stay ahead of expiry. A complete file that is already stored is not read. */
  async #saveLog(
    { log }: StoreLayout,
    segments: readonly Segment[],
    logEnd: number,
  ): Promise<SavedLogFile[]> {
    const { reader, onProgress } = this.#options;
    const links = segments.map((segment) => this.#linkAt([segment], segment.start));
    const saved: SavedLogFile[] = [];
    for (const [index, segment] of segments.entries()) {
      const { start, path } = segment;
      const [link, nextLink] = [links[index], links.at(index + 1)];
      const firstMs = firstTimestampOf(reader, log, segment) ?? 0;
      const content = await this.#saveOnce(
        nextLink && link + nextLink,
        Math.min(log.fileBytes, logEnd - start),
        (at, bytes) => {
          onProgress(start + at - segments[0].start, logEnd - segments[0].start);
          return this.#read(path, at, bytes);
        },
      );
      saved.push({ ...content, start, link, nextLink, firstMs });
    }
    return saved;
  }

  async #saveOnce(key: string | undefined, size: number, read: (at: number, bytes: number) => Buffer) {
    const { repository } = this.#options;
    const known = key === undefined ? undefined : this.#known.get(key);
    const { blob, isList, bytes } = known && await repository.isWhole(known)
      ? known
      : await repository.save(size, read);
    if (key !== undefined) this.#known.set(key, { blob, isList, bytes });
    return { blob, isList, bytes };
  }

  /**
   * Compaction topics keep messages that have left the log. The last pair of files of a queue grows, so its
   * entries are saved before its records. Earlier pairs are replaced as a whole.
   */
  async #saveCompacted(): Promise<SavedFile[]> {
    const { reader, directory, onProgress } = this.#options;
    const look = () => {
      const paths = filesBelow(reader, directory, "compaction", ["compaction/staging", "compaction/deleted"]);
      const files = paths.flatMap((path) => {
        const stat = reader.stat(join(directory, path));
        return stat === undefined ? [] : [{ path, bytes: stat.sizeBytes, modifiedMs: stat.modifiedMs }];
      });
      const isSwapping = reader.stat(join(directory, "compaction", "staging", "swap.json")) !== undefined;
      const closed = files.filter(({ path }, index) =>
        dirname(files[index + 1]?.path ?? "") === dirname(path)
      );
      return { files, isSwapping, closed: new Set(closed.map(keyOf)) };
    };
    const before = look();
    const saved: SavedFile[] = [];
    for (const file of before.files) {
      const key = file.modifiedMs < Date.now() - SETTLED_MS ? keyOf(file) : undefined;
      const content = await this.#saveOnce(key, file.bytes, (at, bytes) => {
        onProgress(0, 0);
        return this.#read(join(directory, file.path), at, bytes);
      });
      saved.push({ ...file, ...content, mode: 0o644 });
    }
    const after = look();
    if (before.isSwapping || after.isSwapping || [...before.closed].join() !== [...after.closed].join()) {
      throw new Changed(
        "topics keep being compacted; if no broker runs, start it once to finish a compaction",
      );
    }
    return saved;
  }

  /** The local tier, up to the saved log. These segments were complete before their log files were deleted. */
  async #saveRetained(logStart: number): Promise<SavedFile[]> {
    const { reader, directory, onProgress } = this.#options;
    const look = () =>
      filesBelow(reader, directory, RETAINED_DIRECTORY).flatMap((path) => {
        const start = parseSegmentName(path.split("/")[3] ?? "")?.start ?? Infinity;
        const stat = start < logStart ? reader.stat(join(directory, path)) : undefined;
        return stat === undefined ? [] : [{ path, bytes: stat.sizeBytes, modifiedMs: stat.modifiedMs }];
      });
    const before = look();
    const saved: SavedFile[] = [];
    for (const file of before) {
      const content = await this.#saveOnce(keyOf(file), file.bytes, (at, bytes) => {
        onProgress(0, 0);
        return this.#read(join(directory, file.path), at, bytes);
      });
      saved.push({ ...file, ...content, mode: 0o600 });
    }
    if (before.map(keyOf).join() !== look().map(keyOf).join()) {
      throw new Changed("retained messages keep expiring");
    }
    return saved;
  }
}

function keyOf({ path, bytes, modifiedMs }: Pick<SavedFile, "path" | "bytes" | "modifiedMs">): string {
  return `${path} ${bytes} ${modifiedMs}`;
}

/** A restore to a moment cuts the log after `previousEnd`, so a queue that begins there may end up idle too. */
function idleQueuesOf(
  reader: StoreReader,
  layout: StoreLayout,
  { queues, logStart }: Overview,
  previousEnd = Infinity,
): Manifest["idleQueues"] {
  return queues.flatMap(({ topic, queueId, minOffset, maxOffset }, index) => {
    if (logStart === 0 || minOffset === 0) return [];
    const { isBatched, segments: { fileBytes } } = layout.queues[index];
    const queue = { topic, queueId, nextOffset: minOffset, isBatched, fileBytes };
    if (minOffset === maxOffset) return [queue];
    const view = openView(reader, layout.queues[index], 1);
    return view.seek(minOffset) && view.physicalOffset >= previousEnd
      ? [{ ...queue, resumesAt: view.physicalOffset }]
      : [];
  });
}
