// SPDX-License-Identifier: Apache-2.0
/** Reads the files of a store that can't be rebuilt from its log, while a broker may be changing them. */
import { statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { isLightQueue } from "../dispatch/light_queues.ts";
import { OwnFiles, ownPath, ownPathsWhere } from "../files/own_files.ts";
import { queueRoot } from "../inspect/layout.ts";
import { isGone, type StoreReader } from "../inspect/reader.ts";

export interface StateFile {
  /** Relative to the store. */
  readonly path: string;
  readonly content: Uint8Array;
  readonly mode: number;
  readonly modifiedMs: number;
}

const LOCAL_PATHS = ownPathsWhere("isLocal");
/** Tables that only define names. They are read after the log's end, so that they cover every message. */
const DEFINITIONS = /^(config|rmq)\/(topics|subscriptionGroup|topicQueueMapping|catalog)\./;
const TRIES = 20;
const RETRY_MS = 50;

export function isLocalFile(path: string): boolean {
  return LOCAL_PATHS.some((local) => path === local || path.startsWith(`${local}/`));
}

/** Relative paths of the files below `folder`, except in the `skipped` folders. */
export function filesBelow(
  reader: StoreReader,
  store: string,
  folder: string,
  skipped: string[] = [],
): string[] {
  return reader.list(join(store, folder)).sort().flatMap((name) => {
    const path = `${folder}/${name}`;
    if (skipped.includes(path)) return [];
    return reader.stat(join(store, path))?.kind === "directory"
      ? filesBelow(reader, store, path, skipped)
      : [path];
  });
}

/** Progress, such as consumer offsets, and everything else that is not a definition. */
export function readProgress(reader: StoreReader, store: string): Promise<StateFile[]> {
  return readState(reader, store, (path) => !DEFINITIONS.test(path));
}

export function readDefinitions(reader: StoreReader, store: string): Promise<StateFile[]> {
  return readState(reader, store, (path) => DEFINITIONS.test(path));
}

/** The end of the log at each topic's deletion. Empty if the file is missing or damaged. */
export function readDeletions(reader: StoreReader, store: string): ReadonlyMap<string, unknown> {
  try {
    const text = new TextDecoder().decode(reader.read(ownPath(store, OwnFiles.deletedTopics)));
    return new Map(Object.entries(JSON.parse(text)?.ends ?? {}));
  } catch (error) {
    if (isGone(error) || error instanceof SyntaxError) return new Map();
    throw error;
  }
}

/** Lite topics expire all the time, so one counts only if it is in use again. */
export function hasDeletedSince(
  reader: StoreReader,
  store: string,
  before: ReadonlyMap<string, unknown>,
): boolean {
  const counts = (topic: string) =>
    !isLightQueue(topic) || reader.stat(join(store, queueRoot(false), topic)) !== undefined;
  return [...readDeletions(reader, store)].some(([topic, end]) => before.get(topic) !== end && counts(topic));
}

/** Journals come before tables: a table covers any journal that is removed in between. */
async function readState(reader: StoreReader, store: string, isWanted: (path: string) => boolean) {
  const found: StateFile[] = [];
  for (const folder of ["rmq", "config"]) {
    const paths = filesBelow(reader, store, folder, LOCAL_PATHS);
    for (const path of paths.filter((path) => isWanted(path) && !path.endsWith(".tmp"))) {
      const file = await readSettled(reader, store, path);
      if (file !== undefined) found.push(file);
    }
  }
  return found;
}

/** Some files are rewritten in place, so a read counts only if the file did not change meanwhile. */
async function readSettled(reader: StoreReader, store: string, path: string): Promise<StateFile | undefined> {
  const full = join(store, path);
  for (let tries = 1;; tries++) {
    try {
      const { mode, mtimeMs, size } = statSync(full);
      const content = reader.read(full);
      const isSettled = content.length === size && statSync(full).mtimeMs === mtimeMs;
      // A journal only grows, and its reader ignores a torn last line.
      if (isSettled || path.endsWith(".journal")) {
        return { path, content, mode: mode & 0o777, modifiedMs: mtimeMs };
      }
    } catch (error) {
      if (isGone(error)) return undefined;
      throw error;
    }
    if (tries === TRIES) throw new Error(`${full} changed during each of ${TRIES} reads`);
    await setTimeout(RETRY_MS);
  }
}
