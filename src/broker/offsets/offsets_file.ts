// SPDX-License-Identifier: Apache-2.0
/**
 * Persists consumer offsets in `config/consumerOffset.json`, plus a journal if the table is large.
 *
 * A flush of a large table appends only the changed rows to the journal. The table is rewritten when the
 * journal outgrows it or gets old, after a crash and at a clean stop. Apache reads only the table.
 *
 * Calls of `flush` and `close` must not overlap.
 */
import { getLogger } from "@logtape/logtape";
import { dirname, join } from "node:path";
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import type { TablePlace } from "../state/journaled_file.ts";
import { type Digest, JsonFile } from "../state/json_file.ts";
import { TableJournal } from "../state/table_journal.ts";
import { ChangedRows, type RowKey } from "./changed_rows.ts";
import { OffsetTable } from "./offset_table.ts";
import { offsetEntries, replayOffsets, type StoredOffsets, storedOffsets } from "./offsets_journal.ts";

const logger = getLogger(["rmq", "broker"]);

/** Up to this size, rewriting the table takes no longer than the sync. */
const MAX_PLAIN_BYTES = 64 << 10;
/** The table is rewritten this long after its journal began, or after `COMPACT_PAUSE` times its duration. */
const COMPACT_MS = 60_000;
const COMPACT_PAUSE = 100;

/** The table in memory. */
export interface OffsetsContent {
  /** Tests lower this limit. */
  readonly maxPlainBytes?: number | undefined;
  current(): StoredOffsets;
  toJson(): Record<string, unknown>;
}

export class OffsetsFile {
  readonly #files: TablePlace["files"];
  readonly #clock: Clock;
  readonly #path: string;
  readonly #file: JsonFile;
  readonly #journal: TableJournal;
  readonly #content: OffsetsContent;
  /** The rows that have changed since the last flush began. */
  readonly #changed = new ChangedRows();
  #isVersionChanged = false;
  /** The journal may be incomplete, or `#changed` is. */
  #mustWriteAll = false;
  /** When the journal's first entry was written. */
  #journalSinceMs: number | undefined;
  #compactTookMs = 0;
  /** Set aside once this table is written, so that no later start has to choose between the two. */
  #superseded: OffsetsFile | undefined;

  constructor({ files, clock, directory }: TablePlace, name: string, content: OffsetsContent) {
    this.#files = files;
    this.#clock = clock;
    this.#path = join(directory, `${name}.json`);
    this.#file = new JsonFile(files, clock, this.#path);
    this.#journal = new TableJournal(files, join(dirname(directory), "rmq"), name);
    this.#content = content;
  }

  /** Loads this table or `other`, whichever a broker has used last. @throws ConfigFileError */
  loadNewer(other: OffsetsFile): StoredOffsets | undefined {
    const [own, others] = [this.#load(), other.#load()];
    if (others === undefined) return own;
    this.#superseded = other;
    this.#mustWriteAll = true;
    // Copying a store changes the times of its files, so they decide only between equal versions.
    const leadMs = own &&
      (own.dataVersion.timestampMs - others.dataVersion.timestampMs ||
        this.#modifiedMs() - other.#modifiedMs());
    if (leadMs !== undefined && leadMs >= 0) return own;
    logger.info("enableLmq has changed: moving the offsets of {from} to {to}", {
      from: other.#path,
      to: this.#path,
    });
    return others;
  }

  #modifiedMs(): number {
    return this.#files.stat(this.#path)?.modifiedMs ?? 0;
  }

  #setAside(): void {
    this.#files.remove(`${this.#path}.bak`);
    if (this.#files.stat(this.#path) !== undefined) this.#files.rename(this.#path, `${this.#path}.old`);
    this.#files.syncDirectory(dirname(this.#path));
    this.#forgetJournal();
  }

  /** The stored table with its journal replayed, if any. @throws ConfigFileError */
  #load(): StoredOffsets | undefined {
    const stored = this.#file.load((object) => storedOffsets(object, OffsetTable.indexed()));
    if (this.#journal.isEmpty) return stored;
    this.#mustWriteAll = true;
    const entries = this.#journal.read();
    const count = stored === undefined ? 0 : replayOffsets(stored, this.#file.digest!, entries);
    if (count > 0) logger.info("replayed {count} journal entries for {path}", { count, path: this.#path });
    else if (entries.length > 0) logger.info("{path} is newer than its journal", { path: this.#path });
    return stored;
  }

  /**
   * Call after `loadNewer`, before serving. A killed broker's last entries may not be durable; if a power cut
   * took them later, a rewind that consumers have already followed would be undone.
   */
  compactAfterCrash(): void {
    try {
      if (this.#mustWriteAll) this.#writeAllNow();
    } catch (error) {
      logger.error("consumer offsets can't be written: {error}; retrying at the next interval", { error });
    }
  }

  /** Records that a row was changed or deleted. */
  noteRow(group: string, topic: string): void {
    if (!this.#mustWriteAll) this.#changed.add(group, topic);
  }

  noteVersion(): void {
    this.#isVersionChanged = true;
  }

  /** Whether `flush` has anything to make durable. */
  get isChanged(): boolean {
    return this.#mustWriteAll || this.#isVersionChanged || this.#changed.size > 0;
  }

  /** Whether the journal is large or old enough for the table to be rewritten. */
  get isCompactionDue(): boolean {
    if (this.#journalSinceMs === undefined) return false;
    const ageMs = this.#clock.monotonicMs() - this.#journalSinceMs;
    return this.#journal.bytes > this.#file.digest!.bytes ||
      ageMs >= Math.max(COMPACT_MS, this.#compactTookMs * COMPACT_PAUSE);
  }

  /**
   * Makes all earlier changes durable, without blocking the event loop.
   * @param compacts rewrite the table even if the journal would do
   * @throws on an I/O error
   */
  async flush(compacts: boolean): Promise<void> {
    if (!compacts && !this.isChanged) return;
    const { maxPlainBytes = MAX_PLAIN_BYTES } = this.#content;
    const base = this.#file.digest;
    const appends = !compacts && !this.#mustWriteAll && base !== undefined && base.bytes > maxPlainBytes &&
      this.#changed.size * 2 <= this.#content.current().table.rowCount;
    try {
      if (!appends || !await this.#append(base)) await this.#writeAll();
    } catch (error) {
      this.#takeChanged();
      this.#mustWriteAll = true;
      throw error;
    }
  }

  /** Brings the table up to date and removes the journal. @throws if the write fails */
  close(): void {
    try {
      if (this.isChanged || !this.#journal.isEmpty) this.#writeAllNow();
    } finally {
      this.#journal.close();
    }
  }

  /** @returns false on an I/O error */
  async #append(base: Digest): Promise<boolean> {
    const entries = offsetEntries(base, this.#content.current(), this.#takeChanged());
    try {
      await eachSliced(this.#clock, entries, (entry) => this.#journal.append(entry, false));
      await this.#journal.syncInBackground();
    } catch (error) {
      logger.error("can't write the journal of {path}, writing the whole table instead: {error}", {
        path: this.#path,
        error,
      });
      return false;
    }
    this.#journalSinceMs ??= this.#clock.monotonicMs();
    return true;
  }

  async #writeAll(): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    this.#takeChanged();
    await this.#file.writeInPieces(jsonPieces(this.#content.toJson()));
    this.#compactTookMs = this.#clock.monotonicMs() - startMs;
    this.#forgetJournal();
  }

  #writeAllNow(): void {
    this.#file.write(this.#content.toJson());
    this.#forgetJournal();
    this.#takeChanged();
  }

  /** A failure counts as a failed write: if the new table equals the old one, the old entries still apply. */
  #forgetJournal(): void {
    this.#journalSinceMs = undefined;
    this.#journal.forget(this.#journal.startNext());
    if (this.#superseded !== undefined) this.#superseded.#setAside();
    this.#superseded = undefined;
  }

  #takeChanged(): Iterable<RowKey> {
    this.#isVersionChanged = false;
    this.#mustWriteAll = false;
    return this.#changed.take();
  }
}
