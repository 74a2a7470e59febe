// SPDX-License-Identifier: Apache-2.0
/**
 * Changes that are not yet in a table's file: `rmq/<name>.<number>.journal`. An append costs one small sync,
 * whatever the table's size. A rewrite of the table starts the next journal file, and the earlier files are
 * removed once the table is durable.
 *
 * Each line holds a CRC-32 as 8 hex digits, a space, and JSON. Reading stops at the first invalid line, which
 * is a write torn by a crash or a change that failed.
 */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import type { Files, StoreFile } from "../../store/files/files.ts";
import { makeDurableDirectory } from "../../store/files/make_directory.ts";

const LINE_END = 0x0a;
const CHECKSUM_CHARACTERS = 8;

export class TableJournal {
  readonly #files: Files;
  readonly #directory: string;
  readonly #name: string;
  /** The number of the file to append to. Earlier files exist from `#first` on. */
  #number: number;
  #first: number;
  #file: StoreFile | undefined;
  #length = 0;
  #isUnsynced = false;

  constructor(files: Files, directory: string, name: string) {
    this.#files = files;
    this.#directory = directory;
    this.#name = name;
    const numbers = numbersOf(files, directory, name);
    this.#first = numbers[0] ?? 0;
    this.#number = numbers.length === 0 ? 0 : numbers.at(-1)! + 1;
  }

  get isEmpty(): boolean {
    return this.#first === this.#number && this.#file === undefined;
  }

  /** The length of the file that is being appended to. */
  get bytes(): number {
    return this.#file === undefined ? 0 : this.#length;
  }

  /** All valid entries, oldest first. @throws on an I/O error */
  read(): string[] {
    return readJournal(this.#files, this.#directory, this.#name);
  }

  /**
   * Appends one line of JSON.
   * @param isDurable sync now, rather than with the next durable entry
   * @throws on an I/O error. The entry may or may not exist; rewrite the table and call `forget` before
   * appending again.
   */
  append(entry: string, isDurable: boolean): void {
    const line = Buffer.from(`${"0".repeat(CHECKSUM_CHARACTERS)} ${entry}\n`);
    const checksum = crc32(line.subarray(CHECKSUM_CHARACTERS + 1, -1)).toString(16);
    line.write(checksum, CHECKSUM_CHARACTERS - checksum.length);
    const file = this.#file ?? this.#create();
    file.writeAt(line, this.#length);
    this.#isUnsynced = true;
    this.#length += line.length;
    if (isDurable) this.sync();
  }

  /** Makes all entries durable. @throws on an I/O error */
  sync(): void {
    if (!this.#isUnsynced) return;
    this.#file!.syncNow();
    this.#isUnsynced = false;
  }

  /** Like `sync`, without blocking. Call no other method until it has settled. */
  async syncInBackground(): Promise<void> {
    if (!this.#isUnsynced) return;
    await this.#file!.sync();
    this.#isUnsynced = false;
  }

  /** Starts a new file. @returns the previous file's number, for `forget` */
  startNext(): number {
    if (this.#file !== undefined) {
      this.#file.close();
      this.#file = undefined;
      this.#isUnsynced = false;
      this.#number++;
    }
    return this.#number - 1;
  }

  /** Durably removes the files up to `number`, once the table has their entries. @throws on an I/O error */
  forget(number: number): void {
    if (number < this.#first) return;
    for (let gone = this.#first; gone <= number; gone++) this.#files.remove(this.#path(gone));
    // A file that reappeared after a power failure would look like changes missing from the newer table.
    this.#files.syncDirectory(this.#directory);
    this.#first = number + 1;
  }

  close(): void {
    this.startNext();
  }

  #create(): StoreFile {
    makeDurableDirectory(this.#files, this.#directory);
    const path = this.#path(this.#number);
    this.#files.remove(path);
    const file = this.#files.create(path, 0);
    try {
      this.#files.syncDirectory(this.#directory);
    } catch (error) {
      file.close();
      throw error;
    }
    this.#length = 0;
    this.#file = file;
    return file;
  }

  #path(number: number): string {
    return pathOf(this.#directory, this.#name, number);
  }
}

/**
 * All valid entries of a journal, oldest first. If the broker is running, read the journal before the table,
 * so that the table covers any file removed in between.
 * @throws on an I/O error
 */
export function readJournal(files: Pick<Files, "list" | "read">, directory: string, name: string): string[] {
  return numbersOf(files, directory, name).flatMap((number) => {
    try {
      return entriesOf(files.read(pathOf(directory, name, number)));
    } catch (error) {
      if ((error as { code?: unknown }).code === "ENOENT") return [];
      throw error;
    }
  });
}

function pathOf(directory: string, name: string, number: number): string {
  return join(directory, `${name}.${number}.journal`);
}

function numbersOf(files: Pick<Files, "list">, directory: string, name: string): number[] {
  const prefix = `${name}.`;
  return files.list(directory)
    .filter((file) => file.startsWith(prefix) && /^[0-9]{1,15}\.journal$/.test(file.slice(prefix.length)))
    .map((file) => parseInt(file.slice(prefix.length)))
    .sort((a, b) => a - b);
}

function entriesOf(bytes: Uint8Array): string[] {
  const entries: string[] = [];
  for (let at = 0;;) {
    const end = bytes.indexOf(LINE_END, at);
    if (end < 0) return entries;
    const checksum = new TextDecoder().decode(bytes.subarray(at, at + CHECKSUM_CHARACTERS));
    const entry = bytes.subarray(at + CHECKSUM_CHARACTERS + 1, end);
    if (end - at <= CHECKSUM_CHARACTERS || parseInt(checksum, 16) !== crc32(entry)) return entries;
    entries.push(new TextDecoder().decode(entry));
    at = end + 1;
  }
}
