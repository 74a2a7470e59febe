// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps object storage in step with the log: uploads complete files, learns what other replicas uploaded,
 * and deletes expired segments. Any replica may upload, since all write the same objects.
 *
 * The local tier takes a file only when it is about to be deleted, so that nothing is on the disk twice.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { type ByteRange, MissingObjectError } from "../../base/objects/object_store.ts";
import { serially } from "../../base/loop/serially.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { UnreachableError } from "../../base/unreachable_error.ts";
import { readLong } from "../../protocol/message/record.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import type { BeginDeletion } from "../types.ts";
import { tiersNotePath } from "../checkpoint/store_contents.ts";
import { type Files, isMediumError } from "../files/files.ts";
import { type DamageGuard, RepairPendingError } from "../read/damage_guard.ts";
import { LINK_BYTES, linkOf } from "../log/log_link.ts";
import { type Anchor, chainBefore, loadContents, saveContents, SegmentIndex } from "./segment_index.ts";
import {
  type Contents,
  contentsKey,
  NO_CONTENTS,
  parseSegmentName,
  type SegmentName,
  segmentName,
  segmentOfKey,
} from "./format.ts";
import { Holds, type HoldsOptions } from "./holds.ts";
import { Lifetimes, type LifetimesOptions } from "./lifetimes.ts";
import { findSegments } from "./listing.ts";
import { completeCopy } from "./local_copy.ts";
import { deleteSegment, pruneSegment, removeUnused } from "./pruning.ts";
import { RetentionNote, type RetentionNoteOptions } from "./retention_note.ts";
import { copySegment, hasMore, type ObjectSource, offered, type OfferedSegment } from "./transfer.ts";
import { uploadData } from "./upload.ts";

const logger = getLogger(["rmq", "store"]);

/** A slave leaves a file to its master for this long. */
const SLAVE_PATIENCE_MS = 600_000;
/** During an outage reads fail at once, and the storage is probed at this interval. */
const PROBE_MS = 1000;
/** A consumer waits for a read, and retries by itself. */
const READ_RETRY_MS = 2000;
const RELIST_MS = 600_000;
/** Another replica may still fill a gap, so consumers are moved past it only on a listing this fresh. */
const GAP_RELIST_MS = 5000;
/** Segments are deleted this long after they expire, when no replica reads them any more. */
const DELETE_GRACE_MS = 60_000;
/** Each attempt to upload a file with a bad sector reads it again. */
const BAD_SECTOR_PAUSE_MS = 300_000;
const DELETES_PER_ROUND = 10;
/** Empty segments spare listings a gap. After this many, a gap is cheaper. */
const MAX_EMPTY_RUN = 32;

export interface ArchiveOptions extends LifetimesOptions, RetentionNoteOptions, HoldsOptions {
  readonly retention: RetentionNoteOptions["retention"] & HoldsOptions["retention"];
  readonly files: Files;
  readonly storeDirectory: string;
  readonly cleanIntervalMs: number;
  readonly reader?: { readonly guard?: DamageGuard | undefined };
  readonly isCopy: () => boolean;
  readonly beginDeletion: BeginDeletion;
}

export class Archive {
  readonly lifetimes: Lifetimes;
  readonly holds: Holds;
  segmentIndex = new SegmentIndex();
  /** Log files that end at or before this offset are uploaded, or too old for it, and may be deleted. */
  uploadedOffset = 0;
  /** Why the last round failed. */
  #failure: string | undefined;
  readonly #options: ArchiveOptions;
  readonly #retentions: RetentionNote;
  #listed = new Map<string, SegmentName>();
  #listedMs = -Infinity;
  /** The log offset up to which the segment index has everything that was listed; -1 before the first listing. */
  #catalogEnd = -1;
  /** The newest segment that the segment index leaves out as expired. A longer retention brings it back. */
  #leftOut: SegmentName | undefined;
  /** Segments in which a read missed an object. Another replica may have written their contents again. */
  readonly #suspects = new Set<string>();
  /** Whether a segment in the segment index may have gained topics. */
  #isRewritten = false;
  /** The last segment that was made of the oldest log file, with the retentions and the held topics of that time. */
  #kept: { name: string; retentions: string; held: ReadonlySet<string> } | undefined;
  /** Why the oldest log file could not be kept. */
  #keepFailure: string | undefined;
  /** The latest segment that this store has relied on. */
  #noted: SegmentName | undefined;
  /** Set from a failed read until a listing succeeds. */
  #outage: string | undefined;
  /** Serializes changes to listing and segment index. */
  readonly #serially = serially();
  /** Serializes what deletes objects, or writes a segment again. */
  readonly #rewriting = serially();
  #refreshing: Promise<void> | undefined;
  #round: Promise<void> | undefined;
  readonly #timers: Timer[];
  #isStopped = false;
  #pausedUntilMs = -Infinity;

  constructor(options: ArchiveOptions) {
    this.#options = options;
    this.#retentions = new RetentionNote(options);
    this.holds = new Holds(options, () => this.segmentIndex);
    this.lifetimes = new Lifetimes(options, this.#retentions, this.holds);
    const { files, clock, storeDirectory, cleanIntervalMs } = options;
    const note = tiersNotePath(storeDirectory);
    if (files.stat(note)) this.#noted = parseSegmentName(Buffer.from(files.read(note)).toString().trim());
    this.#timers = [
      clock.every(cleanIntervalMs, () => this.#startRound()),
      clock.every(PROBE_MS, () => void (this.#outage && this.#refresh().catch(() => {}))),
      clock.after(0, () => this.#startRound()),
    ];
  }

  /** Why reads or uploads do not work. */
  get problem(): string | undefined {
    return this.#outage ?? this.#keepFailure ?? this.#failure ??
      (this.#catalogEnd < 0 ? "starting" : undefined);
  }

  /** See `RetentionNote`. */
  get lostRetentions(): ReadonlyMap<string, number> {
    return this.#retentions.lost;
  }

  /** Whether the segment index covers everything before the local log. */
  get isCurrent(): boolean {
    return this.#catalogEnd >= this.#options.log.minOffset &&
      (this.#leftOut === undefined || this.lifetimes.hasExpired(this.#leftOut));
  }

  /** For the local tier: takes what must outlast the oldest log file. @throws if that file must not be deleted */
  async keepOldestFile(): Promise<void> {
    const { log, objects } = this.#options;
    try {
      const name = await this.#nameAt(log.minOffset);
      if (name === undefined) throw new Error("the first message of the next log file can't be read");
      if (!this.isCurrent) await this.#refresh();
      // Retentions may change during the copy, and groups may be reset.
      for (;;) {
        const held = await this.holds.topicsUpTo(name);
        const retentions = this.#retentions.text;
        const kept = this.#kept;
        if (kept?.name === name.name && kept.retentions === retentions && held.isSubsetOf(kept.held)) break;
        const isWritten = await this.#rewriting(() => this.#copyLogFile(name, held));
        for (const topic of held) this.holds.noteHeld(topic, name.start + log.fileBytes);
        if (held.size > 0) await this.#rewriting(() => this.holds.save());
        await this.#serially(() => {
          this.#isRewritten ||= this.segmentIndex.segments.at(-1)?.name === name.name;
          return this.#advance(name.start + log.fileBytes, isWritten ? name : undefined);
        });
        this.#kept = { name: name.name, retentions, held };
      }
      this.#keepFailure = undefined;
    } catch (cause) {
      this.#keepFailure =
        `log files stay until the messages that must outlast them are in ${objects.name}: ` +
        messageOf(cause);
      throw new Error(this.#keepFailure, { cause });
    }
  }

  /** @returns whether a segment was written */
  async #copyLogFile(name: SegmentName, held: ReadonlySet<string>): Promise<boolean> {
    const { objects } = this.#options;
    if (held.size > 0 || this.lifetimes.isWanted(name)) {
      return completeCopy(objects, name, await this.#upload(name, held));
    }
    const followsMessages = this.segmentIndex.segments.slice(-MAX_EMPTY_RUN)
      .some(({ parts }) => parts.some(({ bytes }) => bytes > 0));
    if (followsMessages) return completeCopy(objects, name, NO_CONTENTS);
    // An attempt that failed may have left objects.
    if (!this.#listed.has(name.name)) await removeUnused(objects, name.name, NO_CONTENTS);
    return false;
  }

  #upload(name: SegmentName, held: ReadonlySet<string>): Promise<Contents> {
    const { log, objects, clock, retention } = this.#options;
    return uploadData({
      guard: this.#options.reader?.guard,
      log,
      objects,
      clock,
      placementOf: (topic) => this.lifetimes.placementOf(name, topic, held.has(topic)),
      deletedBefore: (topic) => retention.keep.deletedBefore(topic),
    }, name);
  }

  /** Resolves when a message that the segment index lacks is known not to be there. @throws UnreachableError */
  async confirm(): Promise<void> {
    const { log, clock } = this.#options;
    const isGapless =
      (this.segmentIndex.segments.at(-1)?.start ?? -Infinity) + log.fileBytes >= log.minOffset;
    if (this.isCurrent && (isGapless || clock.monotonicMs() - this.#listedMs < GAP_RELIST_MS)) return;
    if (this.#outage !== undefined) throw new UnreachableError(this.#outage);
    await this.#refresh();
    if (!this.isCurrent) throw new UnreachableError("its list of files is being loaded");
  }

  /** @throws UnreachableError */
  async get(key: string, range?: ByteRange): Promise<Buffer> {
    if (this.#outage !== undefined) throw new UnreachableError(this.#outage);
    try {
      return await this.#options.objects.get(key, range, READ_RETRY_MS);
    } catch (error) {
      // Another replica may have deleted the segment; the next round finds out.
      if (error instanceof MissingObjectError) {
        this.#listedMs = -Infinity;
        this.#suspects.add(segmentOfKey(key));
      } else this.#beginOutage(error);
      throw new UnreachableError(messageOf(error));
    }
  }

  /** @throws UnreachableError */
  async offer(): Promise<OfferedSegment[]> {
    if (!this.isCurrent) await this.confirm();
    return this.segmentIndex.segments.map(offered);
  }

  /** The segments of another replica that precede the log, and are not here or lack topics; newest first. */
  async lacking(offer: readonly OfferedSegment[]): Promise<SegmentName[]> {
    const here = new Map((await this.offer()).map((own) => [own.name, own]));
    const { minOffset } = this.#options.log;
    const { lifetimes } = this;
    let followsWanted = false;
    return offer.flatMap((other) => {
      const segment = parseSegmentName(other.name);
      if (segment === undefined || segment.start >= minOffset || lifetimes.hasExpired(segment)) return [];
      const own = here.get(other.name);
      const isWanted = (topic: string) =>
        !lifetimes.hasTopicExpired(segment, topic) || this.holds.mayHold(segment, topic);
      followsWanted ||= !lifetimes.isOld(segment) || other.topics.some(isWanted);
      if (!followsWanted) return [];
      return (own ? hasMore(other, own, isWanted) : !this.#listed.has(other.name)) ? [segment] : [];
    }).sort((a, b) => b.start - a.start);
  }

  /** Fetches what is `lacking`. @returns false if the time ran out */
  async adopt(
    offer: readonly OfferedSegment[],
    source: ObjectSource,
    hasTime: () => boolean,
  ): Promise<boolean> {
    const { objects } = this.#options;
    const lacking = await this.lacking(offer);
    try {
      for (const { name } of lacking) {
        const isCopied = hasTime() && await this.#rewriting(async () => {
          const isComplete = await copySegment(source, objects, name, hasTime);
          await this.#serially(async () => {
            this.#isRewritten ||= this.#listed.has(name);
            this.lifetimes.emptied.delete(name);
          });
          return isComplete;
        });
        if (!isCopied) return false;
      }
      return true;
    } finally {
      // A listing that is under way may have missed them.
      await this.#refreshing?.catch(() => {});
      if (lacking.length > 0) await this.#refresh();
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) timer.cancel();
    if (this.lifetimes.isLocal) {
      // The next start would take a retention that was just shortened for a lost one.
      this.#retentions.review();
      await this.#retentions.save().catch(() => {});
    }
    this.#options.objects.close();
    await this.#round;
    await this.#serially(async () => {});
  }

  #beginOutage(error: unknown): void {
    if (this.#outage === undefined && !this.#isStopped) {
      logger.error("consumers of messages in tiered storage must wait: {error}", { error: messageOf(error) });
    }
    this.#outage = messageOf(error);
  }

  #startRound(): void {
    const { clock } = this.#options;
    if (clock.monotonicMs() < this.#pausedUntilMs) return;
    this.#round ??= this.#runRound().then(() => {
      if (this.#failure !== undefined) logger.info("uploads to tiered storage work again");
      this.#failure = undefined;
    }, (error) => {
      if (this.#failure === undefined && !this.#isStopped) {
        logger.error("log files stay on the disk until they can be uploaded: {error}", {
          error: messageOf(error),
        });
      }
      this.#failure = messageOf(error);
      if (isMediumError(error) && !(error instanceof RepairPendingError)) {
        this.#pausedUntilMs = clock.monotonicMs() + BAD_SECTOR_PAUSE_MS;
      }
    }).finally(() => {
      this.#round = undefined;
    });
  }

  async #runRound(): Promise<void> {
    const { clock, log, objects, isCopy, retentionMs } = this.#options;
    const { lifetimes } = this;
    this.#retentions.review();
    let next = lifetimes.isLocal
      ? undefined
      : await this.#nameAt(Math.max(this.uploadedOffset, log.minOffset));
    const isDue = next !== undefined || !this.isCurrent || clock.monotonicMs() - this.#listedMs >= RELIST_MS;
    if (isDue || this.#failure !== undefined || this.#outage !== undefined) await this.#refresh();
    let newest: SegmentName | undefined;
    const advance = (end: number) => this.#serially(() => this.#advance(end, newest));
    let end = Math.max(this.uploadedOffset, log.minOffset);
    for (; next !== undefined && !this.#isStopped; next = await this.#nameAt(Math.max(end, log.minOffset))) {
      const isMissing = !this.#listed.has(next.name) && !this.lifetimes.hasExpired(next);
      if (isMissing && isCopy() && clock.nowMs() - next.closedMs < SLAVE_PATIENCE_MS) break;
      if (isMissing) {
        const held = retentionMs === Infinity ? new Set<string>() : await this.holds.topicsUpTo(next);
        await saveContents(objects, next.name, await this.#upload(next, held));
      }
      if (!this.lifetimes.hasExpired(next)) newest = next;
      end = next.start + log.fileBytes;
      if (isMissing) await advance(end);
    }
    if (end > this.uploadedOffset || this.#hasExpiredSegments) await advance(end);
    try {
      if (this.#isOwner) await this.#retentions.save();
      if (this.#isOwner) await this.#rewriting(() => this.holds.save());
    } finally {
      // Also on a disk that is too full for the notes.
      if (this.#isOwner) await this.#rewriting(() => this.#deleteExpired());
      await this.#prune();
      await this.#serially(async () => this.#noteEmptied());
    }
  }

  /** Files may be deleted only once the segment index has them, and the note demands tiered storage. */
  async #advance(end: number, newest: SegmentName | undefined): Promise<void> {
    const { files, storeDirectory } = this.#options;
    if (newest !== undefined) this.#listed.set(newest.name, newest);
    await this.#follow(end);
    if (newest !== undefined && newest.name !== this.#noted?.name && !this.lifetimes.isLocal) {
      files.replace(tiersNotePath(storeDirectory), Buffer.from(`${newest.name}\n`));
      this.#noted = newest;
    }
    if (this.#catalogEnd >= end) this.uploadedOffset = Math.max(this.uploadedOffset, end);
  }

  /** @throws UnreachableError */
  #refresh(): Promise<void> {
    this.#refreshing ??= this.#serially(async () => {
      const { objects, clock, log, storeDirectory } = this.#options;
      const startMs = clock.monotonicMs();
      await this.#retentions.load();
      await this.holds.load();
      const noted = this.#noted;
      const known = [...this.segmentIndex.segments, ...noted ? [noted] : []].filter((one) =>
        !this.lifetimes.hasExpired(one)
      );
      const anchor = await this.#anchorAt(Math.max(this.uploadedOffset, log.minOffset));
      const listed = await findSegments(objects, { anchor, fileBytes: log.fileBytes, known });
      if (noted !== undefined && !this.lifetimes.mayHaveExpired(noted) && !listed.has(noted.name)) {
        throw new Error(
          `${objects.name} lacks ${
            contentsKey(noted.name)
          }, which was there before. Check tieredStoreUrl and the ` +
            `names of cluster and broker. If the objects are lost, remove ${
              tiersNotePath(storeDirectory)
            } and restart`,
        );
      }
      this.#listed = listed;
      const { emptied } = this.lifetimes;
      for (const name of emptied) if (!listed.has(name)) this.#forget(name);
      await this.#follow(this.uploadedOffset);
      this.#listedMs = startMs;
      if (this.#outage !== undefined) logger.info("tiered storage can be read again");
      this.#outage = undefined;
    }).catch((error) => {
      this.#beginOutage(error);
      throw new UnreachableError(messageOf(error));
    }).finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  /** Makes the segment index the history before the log file at `start`, or before the oldest one. */
  async #follow(start: number): Promise<void> {
    const { log, objects } = this.#options;
    start = Math.max(start, log.minOffset, this.uploadedOffset);
    const anchor = await this.#anchorAt(start);
    if (anchor === undefined && start > 0) return;
    const chain = anchor === undefined ? [] : chainBefore(anchor, [...this.#listed.values()]);
    const expiredCount = chain.findIndex((one) => !this.lifetimes.hasExpired(one));
    if (this.#hasExpiredSegments) {
      const keptAt = this.segmentIndex.segments.findIndex((one) => !this.lifetimes.hasExpired(one));
      await this.#asDeletion(() => this.segmentIndex.dropOldest(keptAt < 0 ? Infinity : keptAt));
    }
    const known = this.#isRewritten ? new SegmentIndex() : this.segmentIndex;
    this.segmentIndex = await known.following(expiredCount < 0 ? [] : chain.slice(expiredCount), objects);
    this.#isRewritten = false;
    this.#catalogEnd = start;
    this.#leftOut = expiredCount < 0 ? chain.at(-1) : chain[expiredCount - 1];
  }

  /** Makes a change to the segment index that takes messages from consumers. */
  async #asDeletion(change: () => void): Promise<void> {
    const end = await this.#options.beginDeletion();
    try {
      change();
    } finally {
      await end(false);
    }
  }

  async #deleteExpired(): Promise<void> {
    const { objects } = this.#options;
    // A retention was just shortened. Readers leave its segments in the next round.
    if (this.#hasExpiredSegments) return;
    const expired = [...this.#listed.values()].filter((one) =>
      this.lifetimes.hasExpired(one, DELETE_GRACE_MS)
    );
    for (const { name } of expired.slice(0, DELETES_PER_ROUND)) {
      await deleteSegment(objects, name);
      this.#forget(name);
      logger.info("deleted the expired segment {name} from tiered storage", { name });
    }
  }

  /** Call for a segment that is deleted. */
  #forget(name: string): void {
    this.#listed.delete(name);
    if (this.lifetimes.emptied.delete(name) && this.#leftOut?.name === name) this.#leftOut = undefined;
  }

  /** Takes topics out of the segments that they don't need. A slave follows what its master has taken out. */
  async #prune(): Promise<void> {
    const done = new Set<string>();
    const suspects = this.segmentIndex.segments.filter(({ name }) => this.#suspects.delete(name));
    for (const segment of suspects) await this.#rewriting(() => this.#revise(segment, false));
    let segments: SegmentName[] = [];
    while (done.size < DELETES_PER_ROUND && !this.#isStopped) {
      if (segments.length === 0) segments = (await this.#prunable()).filter(({ name }) => !done.has(name));
      const segment = segments.shift();
      if (segment === undefined) return;
      done.add(segment.name);
      await this.#rewriting(() => this.#revise(segment, this.#isOwner));
    }
  }

  /** The segments that begin a topic which does not need them, oldest first. */
  async #prunable(): Promise<SegmentName[]> {
    const { clock, log } = this.#options;
    const found = new Set<SegmentName>();
    await eachSliced(clock, this.segmentIndex.topics(), (topic) => {
      const segment = this.segmentIndex.firstSegmentOf(topic);
      if (segment === undefined) return;
      if (this.#isNeedless(segment, topic)) found.add(segment);
      else if (this.lifetimes.hasTopicExpired(segment, topic)) this.holds.noteHeld(topic, log.minOffset);
    });
    return [...found].sort((a, b) => a.start - b.start);
  }

  #isNeedless(segment: SegmentName, topic: string): boolean {
    const { lifetimes, holds, segmentIndex } = this;
    if (lifetimes.isPurged(topic, () => segmentIndex.lastMsUpTo(segment, topic))) return true;
    return lifetimes.mayDiffer && lifetimes.hasTopicExpired(segment, topic) && !holds.holds(segment, topic);
  }

  /** Follows the stored contents of a segment. */
  async #revise(segment: SegmentName, prunes: boolean): Promise<void> {
    const { objects } = this.#options;
    const { name } = segment;
    let contents = await loadContents(objects, name).catch((error) => {
      if (this.#isOwner || !(error instanceof MissingObjectError)) throw error;
    });
    // The master has deleted the segment.
    if (contents === undefined) return await this.#refresh();
    // The segment index tells what a segment's topics need only while it has that segment as it is stored.
    const mayJudge = prunes && !this.#isRewritten &&
      this.segmentIndex.segments.some((one) => one.name === name);
    const topics = new Set(mayJudge ? contents.queues.map(([topic]) => topic) : []);
    const needless = new Set(topics.values().filter((topic) => this.#isNeedless(segment, topic)));
    if (mayJudge) contents = await pruneSegment(objects, name, contents, (topic) => needless.has(topic));
    const revised = contents;
    await this.#serially(() => this.#asDeletion(() => this.segmentIndex.revise(name, revised)));
    for (const topic of needless) this.holds.notePruned(topic);
  }

  /** Lets the segments before the first message expire. */
  #noteEmptied(): void {
    const { segmentIndex, lifetimes } = this;
    if (!this.holds.isActive || this.#isRewritten) return;
    const firstStart = segmentIndex.topics()
      .reduce(
        (first, topic) => Math.min(first, segmentIndex.firstStartOf(topic)),
        this.#options.log.minOffset,
      );
    for (const segment of segmentIndex.segments) {
      if (segment.start >= firstStart || !lifetimes.isOld(segment)) return;
      lifetimes.emptied.add(segment.name);
    }
  }

  get #hasExpiredSegments(): boolean {
    const [oldest] = this.segmentIndex.segments;
    return oldest !== undefined && this.lifetimes.hasExpired(oldest);
  }

  /** Each replica has a local tier of its own. */
  get #isOwner(): boolean {
    return this.lifetimes.isLocal || !this.#options.isCopy();
  }

  /** Undefined until the file at `start` is complete. */
  async #nameAt(start: number): Promise<SegmentName | undefined> {
    const { log } = this.#options;
    if (start + log.fileBytes + LINK_BYTES > log.flushedOffset) return undefined;
    const [own, next] = [await this.#anchorAt(start), await this.#anchorAt(start + log.fileBytes)];
    return own && next && segmentName(start, next.timeMs, own.link, next.link);
  }

  async #anchorAt(start: number): Promise<Anchor | undefined> {
    const head = Buffer.alloc(LINK_BYTES);
    if (!await this.#options.log.copyAsync(head, 0, start, head.length)) return undefined;
    const timeMs = readLong(head, (head.readInt32BE(36) & SysFlag.BORN_HOST_V6) === 0 ? 56 : 68);
    const isSound = readLong(head, 28) === start && Number.isSafeInteger(timeMs) && timeMs > 0;
    return { start, link: linkOf(head), timeMs: isSound ? timeMs : 0 };
  }
}
