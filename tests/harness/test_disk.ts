// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { diskFiles } from "../../src/store/files/disk_files.ts";
import type { Files, StoreFile } from "../../src/store/files/files.ts";

/** The real disk, with a made-up usage, writes that can fail, and syncs that can hang or fail. */
export class TestDisk {
  usedPercent = 10;
  hanging: PromiseWithResolvers<void> | undefined;
  failsSyncs = false;
  /** Whether a write of these bytes finds no space. */
  lacksSpaceFor = (_bytes: Buffer) => false;

  readonly files: Files = {
    ...diskFiles,
    space: () => ({
      totalBytes: 100,
      freeBytes: 100 - this.usedPercent,
      usableBytes: 100 - this.usedPercent,
    }),
    open: (path) => this.#faulty(diskFiles.open(path)),
    create: (path, sizeBytes) => this.#faulty(diskFiles.create(path, sizeBytes)),
  };

  #faulty(file: StoreFile): StoreFile {
    const writeAt = file.writeAt.bind(file);
    file.writeAt = (bytes, position) => {
      if (this.lacksSpaceFor(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))) {
        throw Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC" });
      }
      writeAt(bytes, position);
    };
    const sync = file.sync.bind(file);
    file.sync = async () => {
      await sync();
      await this.hanging?.promise;
      if (this.failsSyncs) throw Object.assign(new Error("EIO: i/o error, fdatasync"), { code: "EIO" });
    };
    return file;
  }
}
