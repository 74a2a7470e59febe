// SPDX-License-Identifier: Apache-2.0
/**
 * `epochFileCheckpoint`, in Apache's format: the number of entries, their checksum, then a line
 * `epoch-startOffset` for each. [RMQ EpochFileCache, CheckpointFile]
 */
import { Buffer } from "node:buffer";
import { dirname } from "node:path";
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import { type Epoch, type EpochStore, isOrdered } from "../log_shipping/controlled/epochs.ts";
import { MAX_EPOCHS } from "../log_shipping/controlled/wire.ts";
import type { Files } from "../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../store/files/make_directory.ts";
import { ConfigFileError } from "../../state/json_file.ts";

const logger = getLogger(["rmq", "member"]);

interface LogRange {
  readonly minPhysicalOffset: number;
  readonly maxPhysicalOffset: number;
}

export class EpochFile implements EpochStore {
  readonly #files: Files;
  readonly #path: string;
  #entries: readonly Epoch[];

  /** Drops the entries that start beyond the log, which a cut or a power failure leaves. @throws ConfigFileError */
  constructor(files: Files, path: string, log: LogRange) {
    this.#files = files;
    this.#path = path;
    this.#entries = load(files, path);
    this.replace(this.#entries.filter(({ startOffset }) => startOffset <= log.maxPhysicalOffset));
  }

  get entries(): readonly Epoch[] {
    return this.#entries;
  }

  /** -1 if there is none. */
  get lastEpoch(): number {
    return this.#entries.at(-1)?.epoch ?? -1;
  }

  /**
   * Starts a master's epoch at the end of the log. The first epoch also covers what a classic broker wrote.
   * Expired epochs stay while there is room: they tell a member that was long away how much of its log the set had.
   */
  begin(epoch: number, { minPhysicalOffset, maxPhysicalOffset }: LogRange): void {
    const startOffset = this.#entries.length === 0 ? minPhysicalOffset : maxPhysicalOffset;
    const kept = [...this.#entries, { epoch, startOffset }];
    if (kept.length > MAX_EPOCHS && kept[1].startOffset <= minPhysicalOffset) kept.shift();
    if (kept.length > MAX_EPOCHS) {
      // An entry without messages proves least. Without one, the second oldest epoch joins the oldest.
      const empty = kept.findIndex((entry, index) => entry.startOffset === kept[index + 1]?.startOffset);
      kept.splice(empty < 0 ? 1 : empty, 1);
    }
    this.replace(kept);
  }

  replace(entries: readonly Epoch[]): void {
    const lines = linesOf(entries);
    if (lines === linesOf(this.#entries)) return;
    const backup = `${this.#path}.bak`;
    makeDurableDirectory(this.#files, dirname(this.#path));
    // Apache takes an empty list for damage and reads the backup.
    if (entries.length === 0) this.#files.remove(backup);
    const content = Buffer.from(`${entries.length}\n${checksumOf(lines)}\n${lines}`);
    this.#files.replace(this.#path, content, entries.length === 0 ? undefined : backup);
    this.#entries = entries;
  }
}

function linesOf(entries: readonly Epoch[]): string {
  return entries.map(({ epoch, startOffset }) => `${epoch}-${startOffset}\n`).join("");
}

function checksumOf(lines: string): number {
  return crc32(lines) & 0x7fffffff;
}

function load(files: Files, path: string): readonly Epoch[] {
  const present = [path, `${path}.bak`].filter((candidate) => files.stat(candidate) !== undefined);
  for (const candidate of present) {
    const entries = parse(Buffer.from(files.read(candidate)).toString("latin1"));
    if (entries === undefined) continue;
    if (candidate !== path) logger.warn("{path} can't be read; its backup is used", { path });
    return entries;
  }
  if (present.length === 0) return [];
  throw new ConfigFileError(
    path,
    "it is damaged, and so is its .bak. Remove both; the log is then compared with the master's by its messages",
  );
}

function parse(text: string): Epoch[] | undefined {
  const match = /^(\d+)\r?\n(\d+)\r?\n((?:\d+-\d+\r?\n)*)$/.exec(text);
  if (match === null) return undefined;
  const [, count, checksum, lines] = match;
  const entries = Array.from(lines.matchAll(/(\d+)-(\d+)/g), ([, epoch, start]) => ({
    epoch: Number(epoch),
    startOffset: Number(start),
  }));
  const isWhole = entries.length === Number(count) && [0, checksumOf(lines)].includes(Number(checksum));
  return isWhole && isOrdered(entries) ? entries : undefined;
}
