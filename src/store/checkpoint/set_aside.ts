// SPDX-License-Identifier: Apache-2.0
/**
 * Empties the store of a slave that must copy its master's log anew. The messages move to `aside/NAME/`, what was
 * derived from them is deleted, and the tables stay. The running broker only saves a plan. The next opening carries
 * it out before it reads anything, and removes it last, so a crash at any point is harmless.
 */
import { Buffer } from "node:buffer";
import { basename, dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import * as v from "valibot";
import type { Files } from "../files/files.ts";
import { SEGMENT_NAME } from "../files/find_segments.ts";
import { allLogDirectories, type LogPlaces, openLogDirectories } from "../files/log_directories.ts";
import { makeDurableDirectory } from "../files/make_directory.ts";
import { ownPathsWhere } from "../files/own_files.ts";
import { StoreCorruptError } from "../types.ts";
import { RETAINED_DIRECTORY } from "./store_contents.ts";

const logger = getLogger(["rmq", "store"]);

const ASIDE = "aside";
const NOTE = "aside.json";
/** Messages that outlive the log. */
const LONG_LIVED = [RETAINED_DIRECTORY, "compaction"];
/** The master's tables replace these. Their copies tell what the old messages were, and which were consumed. */
const TABLES = ["topics.json", "subscriptionGroup.json", "consumerOffset.json", "delayOffset.json"];
const DERIVED = [
  "consumequeue",
  "batchconsumequeue",
  "consumequeue_ext",
  "index",
  "timerlog",
  "timerwheel",
  "checkpoint",
  ...ownPathsWhere("isDerived"),
];

const noteSchema = v.object({
  name: v.pipe(v.string(), v.regex(/^\d+(\.\d+)?$/)),
  sharedOffset: v.number(),
  endOffset: v.number(),
});

export type StorePlaces = LogPlaces & { readonly files: Files; readonly storeDirectory: string };

export interface OldLog {
  /** The master once had this log up to here; 0 if that is unknown. */
  readonly sharedOffset: number;
  readonly endOffset: number;
}

/** What is left of a store that was set aside. */
export interface AsideStore {
  readonly path: string;
  readonly sizeBytes: number;
  /** Whether it may hold messages that no other member ever had, so that only an operator deletes it. */
  readonly mayBeOnlyCopy: boolean;
}

/** Makes the next opening set the store aside. @throws I/O errors */
export function planSetAside({ files, storeDirectory }: StorePlaces, log: OldLog): void {
  const folder = join(storeDirectory, ASIDE);
  makeDurableDirectory(files, folder);
  const taken = files.list(folder);
  let name = String(log.endOffset);
  for (let number = 2; taken.includes(name); number++) name = `${log.endOffset}.${number}`;
  files.replace(planPath(storeDirectory), Buffer.from(JSON.stringify({ name, ...log })));
}

/** Call with the store locked and unopened. @throws I/O errors, StoreCorruptError */
export async function setAsideIfPlanned(places: StorePlaces): Promise<void> {
  const { files, storeDirectory } = places;
  const plan = planPath(storeDirectory);
  if (files.stat(plan) === undefined) return;
  const { name } = readNote(files, plan);
  // A disk that is not mounted would bring its part of the old log back later.
  openLogDirectories(places);
  for (const path of DERIVED) await clear(files, join(storeDirectory, path));
  const target = join(storeDirectory, ASIDE, name);
  makeDurableDirectory(files, join(target, "config"));
  for (const table of TABLES) {
    const path = join(storeDirectory, "config", table);
    if (files.stat(path) !== undefined) files.replace(join(target, "config", table), files.read(path));
  }
  for (const source of sourcesOf(places, name)) moveAside(files, source);
  files.replace(join(target, NOTE), files.read(plan));
  files.remove(plan);
  files.syncDirectory(dirname(plan));
  logger.warn("the old messages of this store are set aside in {target}", { target });
}

/**
 * Deletes the log files that the master once had, and that were last written before `expiredBeforeMs`. The master
 * may have deleted its own early, for lack of space.
 * @returns the stores that still have messages
 * @throws I/O errors, StoreCorruptError
 */
export async function expireAsideStores(places: StorePlaces, expiredBeforeMs: number): Promise<AsideStore[]> {
  const { files, storeDirectory } = places;
  const stores: AsideStore[] = [];
  for (const name of files.list(join(storeDirectory, ASIDE)).sort()) {
    const path = join(storeDirectory, ASIDE, name);
    if (files.stat(path)?.kind !== "directory" || files.stat(join(path, NOTE)) === undefined) continue;
    const { sharedOffset, endOffset } = readNote(files, join(path, NOTE));
    const sources = sourcesOf(places, name);
    const kept = new Map<string, { sizeBytes: number; isShared: boolean }>();
    for (const { isLog, target, nearTarget } of sources) {
      for (const file of [...filesBelow(files, target), ...filesBelow(files, nearTarget)]) {
        const { sizeBytes, modifiedMs } = files.stat(file)!;
        const isShared = isLog && Math.min(Number(basename(file)) + sizeBytes, endOffset) <= sharedOffset;
        if (isShared && modifiedMs <= expiredBeforeMs) await files.removeAsync(file);
        else kept.set(file, { sizeBytes, isShared });
      }
    }
    if (kept.size > 0) {
      const left = [...kept.values()];
      const sizeBytes = left.reduce((sum, file) => sum + file.sizeBytes, 0);
      stores.push({ path, sizeBytes, mayBeOnlyCopy: left.some(({ isShared }) => !isShared) });
      continue;
    }
    for (const directory of [...sources.map(({ nearTarget }) => nearTarget), path]) {
      await removeAll(files, directory);
    }
    logger.info("{path} has expired, and is deleted", { path });
  }
  return stores;
}

/** See `OldLog.sharedOffset`; 0 for a path that is no folder of `aside`. @throws StoreCorruptError */
export function sharedOffsetOf(files: Files, path: string): number {
  const note = join(path, NOTE);
  return files.stat(note) === undefined ? 0 : readNote(files, note).sharedOffset;
}

/** A directory with messages. It stays, because it may be a mount point or a link. */
interface Source {
  readonly directory: string;
  readonly isLog: boolean;
  readonly target: string;
  /** In place of `target`, if that is on another file system. */
  readonly nearTarget: string;
}

function sourcesOf(places: StorePlaces, name: string): Source[] {
  const { storeDirectory } = places;
  const source = (directory: string, part: string) => ({
    directory,
    isLog: part === "commitlog",
    target: join(storeDirectory, ASIDE, name, part),
    nearTarget: join(directory, `${ASIDE}-${name}`),
  });
  return [
    ...allLogDirectories(places).map((directory) => source(directory, "commitlog")),
    ...LONG_LIVED.map((part) => source(join(storeDirectory, part), part)),
  ];
}

function moveAside(files: Files, { directory, isLog, target, nearTarget }: Source): void {
  const moveTo = (folder: string) => {
    const names = entriesOf(files, directory).filter((name) => !isLog || SEGMENT_NAME.test(name));
    if (names.length > 0) makeDurableDirectory(files, folder);
    for (const name of names) files.rename(join(directory, name), join(folder, name));
  };
  try {
    moveTo(target);
  } catch (error) {
    if ((error as { code?: unknown }).code !== "EXDEV") throw error;
    moveTo(nearTarget);
  }
  // Also covers the moves of a process that was killed.
  for (const changed of [target, nearTarget, directory]) syncIfPresent(files, changed);
}

/** Durably removes a file, or the contents of a directory. */
async function clear(files: Files, path: string): Promise<void> {
  const isDirectory = files.stat(path)?.kind === "directory";
  const doomed = isDirectory ? entriesOf(files, path).map((name) => join(path, name)) : [path];
  for (const one of doomed) await removeAll(files, one);
  syncIfPresent(files, isDirectory ? path : dirname(path));
}

async function removeAll(files: Files, path: string): Promise<void> {
  if (files.stat(path)?.kind !== "directory") return await files.removeAsync(path);
  for (const name of files.list(path)) await removeAll(files, join(path, name));
  files.removeDirectory(path);
}

function entriesOf(files: Files, directory: string): string[] {
  return files.list(directory).filter((name) => name !== "lost+found" && !name.startsWith(`${ASIDE}-`));
}

function filesBelow(files: Files, path: string): string[] {
  if (files.stat(path)?.kind === "file") return [path];
  return files.list(path).sort().flatMap((name) => filesBelow(files, join(path, name)));
}

function syncIfPresent(files: Files, directory: string): void {
  if (files.stat(directory) !== undefined) files.syncDirectory(directory);
}

function planPath(storeDirectory: string): string {
  return join(storeDirectory, ASIDE, "planned.json");
}

function readNote(files: Files, path: string): v.InferOutput<typeof noteSchema> {
  const text = Buffer.from(files.read(path)).toString();
  try {
    return v.parse(noteSchema, JSON.parse(text));
  } catch {
    throw new StoreCorruptError(path, "this note on a store that is set aside is damaged; remove it");
  }
}
