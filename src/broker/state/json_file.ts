// SPDX-License-Identifier: Apache-2.0
/**
 * A broker table in Apache's format: `config/<name>.json`, with the previous content in `.bak`. An unreadable
 * table is an error, never an empty table: a broker that lost its consumer offsets would skip or redeliver
 * every message.
 */
import { getLogger } from "@logtape/logtape";
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { JsonObject } from "../../protocol/bodies/json_fields.ts";
import { MalformedError } from "../../protocol/header.ts";
import { jsonPieces, parseJsonObject } from "../../protocol/java_json.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Files } from "../../store/files/files.ts";
import { textParts } from "./text_parts.ts";

const logger = getLogger(["rmq", "broker"]);

const RETRY_MS = 5000;
/** A deferred write waits this many times the last write's duration, because large tables are costly. */
const PAUSE_FACTOR = 10;
/** These errors say nothing about the content, which may be valid and newer than the backup. */
const ACCESS_ERRORS = new Set(["EACCES", "EPERM", "EMFILE", "ENFILE"]);

/** Neither the file nor its backup can be read. Nothing was changed. */
export class ConfigFileError extends Error {
  override name = "ConfigFileError";

  constructor(readonly path: string, message: string, options?: { cause?: unknown }) {
    super(`${path}: ${message}`, options);
  }
}

/** Identifies the content of a file. */
export interface Digest {
  readonly bytes: number;
  readonly checksum: number;
}

export function digestOf(content: Uint8Array): Digest {
  return { bytes: content.length, checksum: crc32(content) };
}

export class JsonFile {
  readonly #files: Files;
  readonly #clock: Clock;
  readonly #path: string;
  readonly #backup: string;
  /** Off while the backup holds the only readable content. */
  #replacesBackup = true;
  /** How long the last write took. */
  #tookMs = 0;
  /** The deferred write, until it is durable. `isOutdated`: the content changed after the write began. */
  #pending: { content: () => unknown; timer: Timer; isOutdated: boolean } | undefined;
  /** Resolves when no `writeInPieces` is running. */
  #writing: Promise<void> = Promise.resolve();
  /** Counts successful `write` calls; each supersedes a running `writeInPieces`. */
  #writeCount = 0;
  #digest: Digest | undefined;

  constructor(files: Files, clock: Clock, path: string) {
    this.#files = files;
    this.#clock = clock;
    this.#path = path;
    this.#backup = `${path}.bak`;
  }

  /** The digest of the content that was last loaded or written, if any. */
  get digest(): Digest | undefined {
    return this.#digest;
  }

  /**
   * Decodes the file, or its backup if the file is missing, empty or corrupt; undefined if neither exists. A
   * `MalformedError` from `decode` counts as corruption.
   * @throws ConfigFileError if neither is readable, or if this process can't open one
   */
  load<T>(decode: (object: JsonObject) => T): T | undefined {
    const main = this.#read(this.#path, decode);
    if (main.kind === "value") return main.value;
    const backup = this.#read(this.#backup, decode);
    if (backup.kind === "value") {
      this.#replacesBackup = false;
      const reason = main.kind === "broken" ? main.error.message : `it is ${main.kind}`;
      logger.warn(
        "{path} can't be read ({reason}): its backup is used, so the last change may be missing. " +
          "Check your topics and groups",
        { path: this.#path, reason },
      );
      return backup.value;
    }
    const broken = main.kind === "broken" ? main : backup.kind === "broken" ? backup : undefined;
    if (broken !== undefined) {
      const message =
        `it can't be read, and neither can its .bak (${broken.error.message}); restore one of the two, ` +
        "or remove both to start with an empty table";
      throw new ConfigFileError(this.#path, message, { cause: broken.error });
    }
    if (main.kind === "empty" || backup.kind === "empty") {
      logger.warn("{path} is empty: starting with an empty table", { path: this.#path });
    }
    return undefined;
  }

  /** Serializes like `stringifyJson`; durable on return. @throws ResponseError if the write fails */
  write(value: unknown): void {
    const startMs = this.#clock.monotonicMs();
    const content = Buffer.from([...jsonPieces(value)].join(""));
    try {
      this.#files.replace(this.#path, content, this.#replacesBackup ? this.#backup : undefined);
    } catch (error) {
      const remark = `${this.#path} can't be written: ${messageOf(error)}`;
      throw new ResponseError(ResponseCode.SYSTEM_ERROR, remark, { cause: error });
    }
    this.#tookMs = this.#clock.monotonicMs() - startMs;
    this.#replacesBackup = true;
    this.#digest = digestOf(content);
    this.#writeCount++;
    this.#pending?.timer.cancel();
    this.#pending = undefined;
  }

  /**
   * Schedules a background write of `content()`, coalescing repeated calls. A failure is logged and retried.
   * Use it for changes that would be redone automatically if lost.
   */
  writeSoon(content: () => unknown): void {
    if (this.#pending === undefined) return this.#schedule(content, this.#tookMs * PAUSE_FACTOR);
    this.#pending.content = content;
    this.#pending.isOutdated = true;
  }

  /** Whether a deferred write is outstanding. */
  get isPending(): boolean {
    return this.#pending !== undefined;
  }

  /**
   * Performs the deferred write now; durable on return. The promise resolves when background writes have
   * ended.
   * @throws ResponseError if the write fails
   */
  flush(): Promise<void> {
    if (this.#pending !== undefined) this.write(this.#pending.content());
    return this.#writing;
  }

  /**
   * Writes text in pieces, yielding between them and during the data sync; only the rename blocks. Durable
   * when the promise resolves.
   * @returns false if a `write` call superseded this content
   */
  writeInPieces(pieces: Iterable<string>): Promise<boolean> {
    const count = this.#writeCount;
    const writing = this.#writing.then(() => this.#writePieces(pieces, () => this.#writeCount === count));
    this.#writing = writing.then(() => {}, () => {});
    return writing;
  }

  async #writePieces(pieces: Iterable<string>, isWanted: () => boolean): Promise<boolean> {
    // Differs from the temporary name of `write`, which may run in between.
    const temporary = `${this.#path}.pieces.tmp`;
    this.#files.remove(temporary);
    const file = this.#files.create(temporary, 0);
    let position = 0;
    let checksum = 0;
    try {
      const slices = new Slices(this.#clock);
      for (const part of textParts(pieces)) {
        if (part !== undefined) {
          file.writeAt(part, position);
          position += part.length;
          // zlib restarts the checksum when it is given no buffer, which an empty one may become.
          if (part.length > 0) checksum = crc32(part, checksum);
        }
        if (!slices.isOver) continue;
        await slices.pause();
        if (!isWanted()) break;
      }
      if (isWanted()) await file.sync();
    } finally {
      file.close();
    }
    if (!isWanted()) {
      this.#files.remove(temporary);
      return false;
    }
    this.#files.replaceBy(this.#path, temporary, this.#replacesBackup ? this.#backup : undefined);
    this.#replacesBackup = true;
    this.#digest = { bytes: position, checksum };
    return true;
  }

  #schedule(content: () => unknown, delayMs: number): void {
    const timer = this.#clock.after(delayMs, () => void this.#writePending());
    this.#pending = { content, timer, isOutdated: false };
  }

  async #writePending(): Promise<void> {
    const pending = this.#pending!;
    const startMs = this.#clock.monotonicMs();
    pending.isOutdated = false;
    try {
      const isWritten = await this.writeInPieces(jsonPieces(pending.content()));
      if (!isWritten || this.#pending !== pending) return;
      this.#tookMs = this.#clock.monotonicMs() - startMs;
      this.#pending = undefined;
      if (pending.isOutdated) this.writeSoon(pending.content);
    } catch (error) {
      if (this.#pending !== pending) return;
      logger.error("{path} can't be written, will retry: {error}", { path: this.#path, error });
      this.#schedule(pending.content, RETRY_MS);
    }
  }

  #read<T>(path: string, decode: (object: JsonObject) => T): ReadOutcome<T> {
    let bytes: Uint8Array;
    try {
      bytes = this.#files.read(path);
    } catch (error) {
      const { code = "" } = error as { code?: string };
      if (code === "ENOENT") return { kind: "missing" };
      if (ACCESS_ERRORS.has(code)) {
        const message = `this process can't open it (${messageOf(error)}); nothing was changed`;
        throw new ConfigFileError(path, message, { cause: error });
      }
      return { kind: "broken", error: error instanceof Error ? error : new Error(String(error)) };
    }
    if (bytes.length === 0) return { kind: "empty" };
    try {
      const value = decode(parseJsonObject(bytes));
      this.#digest = digestOf(bytes);
      return { kind: "value", value };
    } catch (error) {
      if (error instanceof MalformedError) return { kind: "broken", error };
      throw error;
    }
  }
}

type ReadOutcome<T> =
  | { kind: "value"; value: T }
  | { kind: "missing" }
  | { kind: "empty" }
  | { kind: "broken"; error: Error };
