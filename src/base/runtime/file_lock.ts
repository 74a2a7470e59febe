// SPDX-License-Identifier: Apache-2.0
/**
 * The lock that gives one process exclusive use of a store. It covers byte 0 of a file, like Apache's, so that
 * rmq and Apache brokers exclude each other. [RMQ DefaultMessageStore.start: FileChannel.tryLock(0, 1)]
 *
 * Java takes a POSIX record lock, which is lost as soon as the process closes any descriptor of the file. We
 * take an open file description (OFD) lock. It conflicts with Java's, survives other reads of the file, and
 * excludes other workers of this process. The kernel does not report the holder of an OFD lock, so a POSIX
 * lock on byte 1 provides the pid. Both locks end with the process.
 */
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  openSync,
  readFileSync,
  realpathSync,
  writeSync,
} from "node:fs";
import { dirname } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers";
import { type Fcntl, loadFcntl } from "./libc.ts";

export interface FileLock {
  release(): void;
}

/** Another process holds the lock. */
export class FileLockedError extends Error {
  override name = "FileLockedError";

  /** @param isHolderKnown false if the kernel does not report the holder's pid */
  constructor(message: string, readonly isHolderKnown: boolean) {
    super(message);
  }
}

/** `struct flock` and the commands, as the C headers of the platform have them; 64-bit systems only. */
interface Abi {
  structBytes: number;
  typeAt: number;
  startAt: number;
  lengthAt: number;
  pidAt: number;
  writeLock: number;
  unlocked: number;
  getLock: number;
  setLock: number;
  setLockOfOpenFile: number;
}

const LINUX: Abi = {
  structBytes: 32,
  typeAt: 0,
  startAt: 8,
  lengthAt: 16,
  pidAt: 24,
  writeLock: 1,
  unlocked: 2,
  getLock: 5,
  setLock: 6,
  setLockOfOpenFile: 37,
};

/** [XNU bsd/sys/fcntl.h] */
const MACOS: Abi = {
  structBytes: 24,
  typeAt: 20,
  startAt: 0,
  lengthAt: 8,
  pidAt: 16,
  writeLock: 3,
  unlocked: 2,
  getLock: 7,
  setLock: 8,
  setLockOfOpenFile: 90,
};

/**
 * How long to retry a lock whose holder is unknown. A killed process that is stuck in a sync has released
 * its POSIX lock, which gives the pid, but not yet its OFD lock.
 */
const WAIT_FOR_DYING_MS = 10_000;
const RETRY_MS = 20;

const JAVA_BYTE = 0;
const PID_BYTE = 1;

/** Real paths of the directories that this thread has locked. */
const held = new Set<string>();

/**
 * Locks a store's `lock` file, creating it if needed, until `release` or the end of the process.
 * @throws FileLockedError if it is already locked; errors of `node:fs`
 */
export async function lockFile(path: string, waitForDyingMs = WAIT_FOR_DYING_MS): Promise<FileLock> {
  const fcntl = await loadFcntl();
  const directory = realpathSync(dirname(path));
  // Check before opening the file: closing a second descriptor would release the POSIX lock.
  if (held.has(directory)) throw new FileLockedError(`${directory} is in use by this very process`, true);
  const descriptor = openSync(path, constants.O_RDWR | constants.O_CREAT);
  try {
    await takeWhenFree(fcntl, descriptor, directory, waitForDyingMs);
    // Only Apache writes on every start, so the modification time shows whether it has used the store.
    if (fstatSync(descriptor).size === 0) writeSync(descriptor, "lock", 0);
  } catch (error) {
    closeSync(descriptor);
    throw error;
  }
  held.add(directory);
  return {
    release() {
      if (held.delete(directory)) closeSync(descriptor);
    },
  };
}

export interface LockHolder {
  /** 0 if unknown, as for a process in another container. */
  readonly pid: number;
  readonly description: string;
}

/** The holder of a `lock` file, or undefined if it is free. Read-only. @throws errors of `node:fs` */
export async function findLockHolder(path: string): Promise<LockHolder | undefined> {
  if (!existsSync(path)) return undefined;
  // Check before opening the file: closing a second descriptor would release the POSIX lock.
  if (held.has(realpathSync(dirname(path)))) return { pid: process.pid, description: describe(process.pid) };
  const fcntl = await loadFcntl();
  const abi = abiOfPlatform();
  const descriptor = openSync(path, constants.O_RDONLY);
  try {
    const holder = callFcntl(fcntl, abi, descriptor, abi.getLock, JAVA_BYTE);
    if (holder === undefined || holder.type === abi.unlocked) return undefined;
    const pid = pidOf(holder, () => callFcntl(fcntl, abi, descriptor, abi.getLock, PID_BYTE));
    return { pid, description: describe(pid) };
  } finally {
    closeSync(descriptor);
  }
}

async function takeWhenFree(
  fcntl: Fcntl,
  descriptor: number,
  directory: string,
  waitMs: number,
): Promise<void> {
  const untilMs = performance.now() + waitMs;
  for (;;) {
    try {
      return take(fcntl, descriptor, directory);
    } catch (error) {
      const mayBeDying = error instanceof FileLockedError && !error.isHolderKnown;
      if (!mayBeDying || performance.now() >= untilMs) throw error;
    }
    await new Promise<void>((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function take(fcntl: Fcntl, descriptor: number, directory: string): void {
  const abi = abiOfPlatform();
  const call = (command: number, byte: number) => callFcntl(fcntl, abi, descriptor, command, byte);
  if (call(abi.setLockOfOpenFile, JAVA_BYTE) !== undefined) {
    call(abi.setLock, PID_BYTE);
    return;
  }
  const holder = call(abi.getLock, JAVA_BYTE);
  if (holder !== undefined && holder.type !== abi.unlocked) {
    const pid = pidOf(holder, () => call(abi.getLock, PID_BYTE));
    throw new FileLockedError(
      `${directory} is in use by another broker (rmq or Apache RocketMQ), ${describe(pid)}`,
      pid > 0,
    );
  }
  // The lock is free, but this system has no OFD locks.
  if (call(abi.setLock, JAVA_BYTE) === undefined) {
    throw new Error(`${directory}: the file system does not support locks, which a store needs`);
  }
}

function abiOfPlatform(): Abi {
  return process.platform === "darwin" ? MACOS : LINUX;
}

/** An OFD lock reports no pid; the POSIX lock on `PID_BYTE` does. */
function pidOf(holder: { pid: number }, ofPidByte: () => { pid: number } | undefined): number {
  return holder.pid > 0 ? holder.pid : Math.max(0, ofPidByte()?.pid ?? 0);
}

/** Calls `fcntl` with a one-byte write lock. Returns the resulting struct, or undefined on failure. */
function callFcntl(
  fcntl: Fcntl,
  abi: Abi,
  descriptor: number,
  command: number,
  byte: number,
): { type: number; pid: number } | undefined {
  const lock = new Uint8Array(abi.structBytes);
  const view = new DataView(lock.buffer);
  view.setInt16(abi.typeAt, abi.writeLock, true);
  view.setBigInt64(abi.startAt, BigInt(byte), true);
  view.setBigInt64(abi.lengthAt, 1n, true);
  if (fcntl(descriptor, command, lock) === -1) return undefined;
  return { type: view.getInt16(abi.typeAt, true), pid: view.getInt32(abi.pidAt, true) };
}

/** The kernel reports no pid for a process in another container. */
function describe(pid: number): string {
  if (pid <= 0) return "a process that can't be seen from here";
  try {
    return `process ${pid} (${readFileSync(`/proc/${pid}/comm`, "utf8").trim()})`;
  } catch {
    return `process ${pid}`;
  }
}
