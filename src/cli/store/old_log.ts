// SPDX-License-Identifier: Apache-2.0
/** Reads the records of a store, of a folder in its `aside`, or of a file in its `rmq/cut`. */
import type { MessageRecord } from "../../protocol/message/record.ts";
import { sharedOffsetOf } from "../../store/checkpoint/set_aside.ts";
import { diskFiles } from "../../store/files/disk_files.ts";
import { selectFromCut } from "../../store/inspect/cut_file.ts";
import { diskReader } from "../../store/inspect/reader.ts";
import { select, type SelectionListener } from "../../store/inspect/select.ts";
import { openStore } from "./open.ts";

/** @throws if there is no such log, or a broker uses it */
export async function openOldLog(path: string, commitlog: string | undefined) {
  const store = diskFiles.stat(path)?.kind === "file" ? undefined : await openStore(path, commitlog);
  store?.reader.close();
  if (store?.holder !== undefined) {
    throw new Error(`${path} is in use by ${store.holder.description}; stop it first.`);
  }
  if (store?.layout.log.files.length === 0) {
    throw new Error(`${path} has no log files. If they are in another directory, pass it with --commitlog.`);
  }
  const unreadable = new Set<string>();

  async function read(fromOffset: number, visit: (record: MessageRecord) => unknown): Promise<void> {
    const records: MessageRecord[] = [];
    const listener: SelectionListener = {
      found({ record, defect }) {
        if (defect === undefined) records.push({ ...record, body: new Uint8Array(record.body) });
        else unreadable.add(`the message at offset ${record.physicalOffset} is damaged (${defect})`);
        return true;
      },
      unreadable: (what) => void unreadable.add(what),
      async pause() {
        for (const record of records.splice(0)) await visit(record);
        return true;
      },
    };
    const selection = { from: { physicalOffset: fromOffset } };
    const reader = diskReader();
    try {
      if (store === undefined) await selectFromCut(reader, path, selection, listener);
      else await select(reader, store.layout, selection, listener);
      await listener.pause();
    } finally {
      reader.close();
    }
  }

  return { read, unreadable, sharedOffset: sharedOffsetOf(diskFiles, path) };
}
