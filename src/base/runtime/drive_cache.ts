// SPDX-License-Identifier: Apache-2.0
/**
 * On macOS, `fsync` and `fdatasync` leave the data in the drive's cache; only `F_FULLFSYNC` survives a power cut.
 * Node.js and Deno request that in their place, but Bun makes the plain calls.
 * [libuv uv__fs_fsync; Rust File::sync_data; Bun NodeFS.fdatasync]
 */
import process from "node:process";
import { loadBunFcntl } from "./libc.ts";
import { runtimeName } from "./name.ts";

/** [XNU bsd/sys/fcntl.h] */
const F_FULLFSYNC = 51;

export function driveCacheFlusher(
  platform: string,
  runtime: string,
  load = loadBunFcntl,
): (descriptor: number) => void {
  if (platform !== "darwin" || runtime !== "bun") return () => {};
  let fcntl: ReturnType<typeof load> | undefined;
  return (descriptor) => {
    fcntl ??= load();
    // Some file systems lack the command. As in libuv, the plain sync then has to do.
    fcntl(descriptor, F_FULLFSYNC);
  };
}

/** Call after each successful sync. It blocks where it is needed, because Bun's FFI has no asynchronous calls. */
export const flushDriveCache = driveCacheFlusher(process.platform, runtimeName);
