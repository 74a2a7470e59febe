// SPDX-License-Identifier: Apache-2.0
/**
 * The file of users: a table in JSON, followed by the changes since it was written.
 *
 * ```
 * table · (0x1e · CRC-32 as 8 hex digits · change in JSON · 0x0a)*
 * ```
 *
 * Both are in one file, so that nothing reads the table without its changes, which could restore a right. An older
 * version refuses a file with changes.
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { nextTurn } from "../../base/loop/slices.ts";
import { asObject } from "../../protocol/bodies/json_fields.ts";
import { MalformedError } from "../../protocol/header.ts";
import {
  changeFromJson,
  encodeChange,
  encodeTable,
  tableFromJson,
  type UserChange,
  type UserTable,
} from "./formats.ts";
import type { PasswordCipher } from "./password_cipher.ts";
import { bytesOf, parseSecretJson, type User } from "./user.ts";

const RECORD_START = 0x1e;
const RECORD_END = 0x0a;
const CHECKSUM_DIGITS = 8;
/** The size of the users in one record of a rewrite, which takes a turn of the event loop. */
const BATCH_BYTES = 256 << 10;
const REMOVAL_BYTES = 128;

export interface UsersFile {
  readonly path: string;
  /** Undefined if the file does not exist. */
  read(): Uint8Array | undefined;
  /** Atomic, and durable on return. */
  write(content: Uint8Array): void;
  /** Cuts the file at `position`, and adds `content` there. Durable on return. */
  append(content: Uint8Array, position: number): void;
}

export class UserLog {
  /** By `bytesOf`: all users in the file, including those that a later change has replaced. */
  weightBytes = 0;
  /** Whether changes follow the table. */
  hasChanges = false;
  /** Whether any password in the file is not encrypted. */
  hasPlainPasswords = false;
  readonly #file: UsersFile;
  readonly #cipher: PasswordCipher | undefined;
  /** The end of the last valid record; 0 if there is no file, or if its content is in doubt. */
  #length = 0;
  /** While a rewrite runs in the background: the records that were appended since it began. */
  #meanwhile: { records: Buffer[]; weightBytes: number } | undefined;

  constructor(file: UsersFile, cipher: PasswordCipher | undefined) {
    this.#file = file;
    this.#cipher = cipher;
  }

  get canAppend(): boolean {
    return this.#length > 0;
  }

  get isRewriting(): boolean {
    return this.#meanwhile !== undefined;
  }

  /** The table and then its changes; nothing if there is no file. @throws Error if the file is unreadable */
  *read(): Generator<UserTable | UserChange> {
    const content = this.#file.read();
    if (content === undefined) return;
    const bytes = Buffer.from(content.buffer, content.byteOffset, content.length);
    let at = bytes.indexOf(RECORD_START);
    // A power cut may leave zeros in place of the start of a record.
    const zeroAt = bytes.subarray(0, at < 0 ? undefined : at).indexOf(0);
    this.#length = zeroAt >= 0 ? zeroAt : at >= 0 ? at : bytes.length;
    const json = parseSecretJson(bytes.subarray(0, this.#length));
    this.hasPlainPasswords = typeof asObject(json).passwords !== "string";
    this.hasChanges = this.#length < bytes.length;
    yield this.#weighed(tableFromJson(json, this.#cipher));
    for (; at >= 0; at = bytes.indexOf(RECORD_START, at + 1)) {
      const record = recordAt(bytes, at);
      if (record === undefined) continue;
      // Only the last write can be torn.
      if (at !== this.#length) throw new MalformedError(`it is damaged at byte ${this.#length}`);
      this.#length = at + record.length + CHECKSUM_DIGITS + 2;
      const change = parseSecretJson(record);
      this.hasPlainPasswords ||= typeof change !== "string";
      yield this.#weighed(changeFromJson(change, this.#cipher));
    }
  }

  /** @throws I/O errors */
  append(change: UserChange): void {
    const record = this.#recordOf(change);
    this.hasChanges = true;
    this.#file.append(record, this.#length);
    this.#length += record.length;
    this.#weighed(change);
    if (this.#meanwhile === undefined) return;
    this.#meanwhile.records.push(record);
    this.#meanwhile.weightBytes += weightOf(change);
  }

  /** Replaces the file with one that every version reads. @throws I/O errors */
  writeTable(table: UserTable): void {
    this.#replace([encodeTable(table, this.#cipher)], weightOf(table));
  }

  /** Like `writeTable`, for any number of users. @param rest the table without its users */
  writeBatches(rest: UserTable, users: Iterable<User>, weightBytes: number): void {
    this.#replace([...this.#pieces(rest, users)], weightBytes);
  }

  /** Like `writeBatches`, but changes go on until the last step. @param users a live view */
  async writeInBackground(rest: UserTable, users: Iterable<User>, weightBytes: number): Promise<void> {
    const meanwhile = { records: [], weightBytes };
    this.#meanwhile = meanwhile;
    const pieces: Buffer[] = [];
    for (const piece of this.#pieces(rest, users)) {
      pieces.push(piece);
      await nextTurn();
      if (this.#meanwhile !== meanwhile) return;
    }
    this.#replace([...pieces, ...meanwhile.records], meanwhile.weightBytes);
  }

  cancelRewrite(): void {
    this.#meanwhile = undefined;
  }

  *#pieces(rest: UserTable, users: Iterable<User>): Generator<Buffer> {
    yield encodeTable(rest, this.#cipher);
    const change = { users: [] as User[], removed: [], deleted: [], isEdited: rest.isEdited };
    let byteCount = 0;
    for (const user of users) {
      change.users.push(user);
      byteCount += bytesOf(user);
      if (byteCount < BATCH_BYTES) continue;
      yield this.#recordOf(change);
      change.users = [];
      byteCount = 0;
    }
    yield this.#recordOf(change);
  }

  #replace(pieces: readonly Buffer[], weightBytes: number): void {
    const content = Buffer.concat(pieces);
    this.#meanwhile = undefined;
    // After a failure the file may be the old one or the new one.
    this.#length = 0;
    this.#file.write(content);
    this.#length = content.length;
    this.weightBytes = weightBytes;
    this.hasChanges = pieces.length > 1;
    this.hasPlainPasswords = this.#cipher === undefined;
  }

  #recordOf(change: UserChange): Buffer {
    const text = encodeChange(change, this.#cipher);
    return Buffer.from(`\x1e${crc32(text).toString(16).padStart(CHECKSUM_DIGITS, "0")}${text}\n`);
  }

  #weighed<T extends UserTable>(table: T): T {
    this.weightBytes += weightOf(table);
    return table;
  }
}

function weightOf(
  { users, removed = [], deleted = [] }: UserTable & Partial<Pick<UserChange, "removed">>,
): number {
  return users.reduce((sum, user) => sum + bytesOf(user), (removed.length + deleted.length) * REMOVAL_BYTES);
}

/** The JSON of the record that starts at `at`; undefined if it is incomplete or damaged. */
function recordAt(bytes: Buffer, at: number): Buffer | undefined {
  const start = at + 1 + CHECKSUM_DIGITS;
  const end = bytes.indexOf(RECORD_END, at);
  if (end <= start) return undefined;
  const record = bytes.subarray(start, end);
  return parseInt(bytes.toString("latin1", at + 1, start), 16) === crc32(record) ? record : undefined;
}
