// SPDX-License-Identifier: Apache-2.0
/** Lets `rmq shutdown` find local servers. It uses locks, which cannot outlive their process. */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { getLogger } from "@logtape/logtape";
import { findLockHolder, lockFile } from "../../base/runtime/file_lock.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";

const logger = getLogger(["rmq", "cli"]);

/** The files that mark a running server. */
export interface RunningMark {
  remove(): void;
}

/** The directory of a name server's lock and pid file: next to its KV table, one per port. */
export function nameServerRunDirectory(kvTableFile: string, port: number): string {
  return join(dirname(kvTableFile), `rmq-namesrv-${port}`);
}

/** A broker needs only a pid file; the store has the lock. */
function brokerPidFile(storeDirectory: string): string {
  return ownPath(storeDirectory, OwnFiles.pid);
}

/** Creates a name server's lock and pid file. A failure is only logged: the server works without them. */
export async function markNameServer(kvTableFile: string, port: number): Promise<RunningMark> {
  const directory = nameServerRunDirectory(kvTableFile, port);
  try {
    mkdirSync(directory, { recursive: true });
    const lock = await lockFile(join(directory, "lock"));
    writePid(join(directory, "pid"));
    return {
      remove() {
        rmSync(directory, { recursive: true, force: true });
        lock.release();
      },
    };
  } catch (error) {
    logger.warn(
      "{directory} can't be written, so `rmq shutdown namesrv` won't find this name server: {error}",
      { directory, error },
    );
    return { remove() {} };
  }
}

/** Writes a broker's pid file, for process monitors. */
export function markBroker(storeDirectory: string): RunningMark {
  const file = brokerPidFile(storeDirectory);
  try {
    mkdirSync(dirname(file), { recursive: true });
    writePid(file);
  } catch (error) {
    logger.warn("the pid file {file} can't be written: {error}", { file, error });
  }
  return { remove: () => rmSync(file, { force: true }) };
}

function writePid(file: string): void {
  writeFileSync(file, `${process.pid}\n`);
}

/** The pid that holds a lock; undefined if the lock is free. */
export async function processOf(lock: string): Promise<number | undefined> {
  return (await findLockHolder(lock))?.pid;
}
