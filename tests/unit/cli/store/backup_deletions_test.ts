// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { openObjectStore } from "../../../../src/base/objects/open.ts";
import { parseLocation } from "../../../../src/base/objects/object_store.ts";
import { saveStore } from "../../../../src/store/backup/backup.ts";
import { Repository } from "../../../../src/store/backup/repository.ts";
import { diskReader } from "../../../../src/store/inspect/reader.ts";
import { grow, withDirectories } from "./backup_steps.ts";

/** Backs up a store whose broker deletes `topic` again during every try. */
async function backUpWhileDeleting(topic: string, directory: string, backups: string): Promise<void> {
  const disk = diskReader();
  let end = 0;
  const list = (path: string) => {
    end++;
    writeFileSync(join(directory, "rmq", "deleted_topics.json"), JSON.stringify({ ends: { [topic]: end } }));
    return disk.list(path);
  };
  await saveStore({
    reader: { ...disk, list },
    directory,
    logDirectories: [join(directory, "commitlog")],
    repository: new Repository(await openObjectStore(parseLocation(backups)!, undefined)),
    isForced: false,
    isOffline: false,
    onProgress() {},
  });
}

test("lite topics that expire during a backup restart it only if they are in use again", () =>
  withDirectories(async (store, backups) => {
    const child = "%LMQ%$T$child";
    await grow(store, 3);
    await backUpWhileDeleting(child, store, backups);
    await assert.rejects(backUpWhileDeleting("Other", store, backups), /keep being deleted/);
    mkdirSync(join(store, "consumequeue", child));
    await assert.rejects(backUpWhileDeleting(child, store, backups), /keep being deleted/);
  }));
