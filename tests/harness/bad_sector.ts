// SPDX-License-Identifier: Apache-2.0
/** Makes sectors of a store unreadable, or changes their content. */
import assert from "node:assert/strict";
import { closeSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { MessageStore } from "../../src/store/message_store.ts";
import { PAGE_BYTES } from "./memory_disk.ts";
import type { Fault, MemoryFiles } from "./memory_files.ts";

interface Reader {
  files: MemoryFiles;
  store: MessageStore;
}

const ENTRY_BYTES = 20;

/** Affects the middle of a message. Reopen the store first: cached bytes stay readable. */
export function badRecord(
  { files, store }: Reader,
  topic: string,
  queueId: number,
  queueOffset: number,
): Fault {
  const { physicalOffset, size } = store.queueEntry(topic, queueId, queueOffset)!;
  const position = physicalOffset % store.logFileBytes;
  const name = String(physicalOffset - position).padStart(20, "0");
  const from = position + (size >> 1);
  return files.fail({
    operation: "read",
    code: "EIO",
    times: Infinity,
    range: { from, end: from + 1 },
    path: new RegExp(`/commitlog/${name}$`),
  });
}

/** The entry of a message in the first file of its queue. */
export function badEntry({ files }: Reader, topic: string, queueId: number, queueOffset: number): Fault {
  const from = queueOffset * ENTRY_BYTES;
  return files.fail({
    operation: "read",
    code: "EIO",
    times: Infinity,
    range: { from, end: from + ENTRY_BYTES },
    path: new RegExp(`/consumequeue/${topic}/${queueId}/0{20}$`),
  });
}

/** The page at `position` can't be read until all of it is written again. Its content is gone. */
export function badPage(files: MemoryFiles, path: string, position: number): Fault {
  const from = position - position % PAGE_BYTES;
  const end = Math.min(from + PAGE_BYTES, files.stat(path)!.sizeBytes);
  files.damage(path, from, new Uint8Array(end - from));
  return files.fail({
    operation: "read",
    code: "EIO",
    times: Infinity,
    range: { from, end },
    isReplaceable: true,
    path: new RegExp(`^${path}$`),
  });
}

export function firstLogFile(store: string): string {
  return join(store, "commitlog", "0".repeat(20));
}

/** Changes a byte of `text` in the first log file of a store on the real disk. */
export function rotText(store: string, text: string): void {
  const position = readFileSync(firstLogFile(store)).indexOf(text);
  assert.ok(position >= 0, `the log lacks ${text}`);
  const fd = openSync(firstLogFile(store), "r+");
  writeSync(fd, new TextEncoder().encode("?"), 0, 1, position);
  closeSync(fd);
}
