// SPDX-License-Identifier: Apache-2.0
/**
 * A log in several directories: where a new file goes, and the note that keeps a directory from being
 * forgotten. [RMQ MultiPathMappedFileQueue]
 */
import * as v from "valibot";
import { StoreCorruptError } from "../types.ts";
import { type Files, usedPercent } from "./files.ts";
import { makeDurableDirectory } from "./make_directory.ts";
import { OwnFiles, ownPath, writeNote } from "./own_files.ts";
import { SEGMENT_NAME, type SegmentSpread } from "./segment_files.ts";

export interface LogPlaces {
  /** The only directory of the log, or the first one that gets new files. */
  commitLogDirectory: string;
  /** Undefined for a log in one directory. */
  logSpread?: LogSpread | undefined;
}

export interface LogSpread {
  /** Directories that get new files; at least one. */
  readonly writable: readonly string[];
  /** Directories that get no new files. Their files are read, and expire. */
  readonly readOnly: readonly string[];
}

export function writableLogDirectories({ commitLogDirectory, logSpread }: LogPlaces): readonly string[] {
  return logSpread?.writable ?? [commitLogDirectory];
}

export function allLogDirectories(places: LogPlaces): readonly string[] {
  return [...writableLogDirectories(places), ...places.logSpread?.readOnly ?? []];
}

/** Places files in turn among the directories with room, as Apache does, or else in the least full one. */
export function spreadOf(
  options: LogPlaces & { files: Files; diskCleanForciblyPercent: number },
): SegmentSpread | undefined {
  if (options.logSpread === undefined) return undefined;
  const writable = options.logSpread.writable.toSorted();
  return {
    directories: allLogDirectories(options),
    choose(fileNumber) {
      const percents = writable.map((directory) => usedPercent(options.files, directory) ?? Infinity);
      const roomy = writable.filter((_, index) => percents[index] <= options.diskCleanForciblyPercent);
      return roomy[fileNumber % roomy.length] ?? writable[percents.indexOf(Math.min(...percents))];
    },
  };
}

/** The directories of the log at the last start; undefined if it had one, or the store was copied since. */
export function notedLogDirectories(
  files: Pick<Files, "stat" | "read">,
  storeDirectory: string,
): string[] | undefined {
  const path = ownPath(storeDirectory, OwnFiles.logDirectories);
  if (files.stat(path) === undefined) return undefined;
  const text = new TextDecoder().decode(files.read(path));
  try {
    const { store, directories } = v.parse(OwnFiles.logDirectories.schema, JSON.parse(text));
    return store === storeDirectory ? directories : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Creates the log's directories and records them. Without a directory the log can look complete: its first
 * files would count as expired, and the names of its last files would be used again.
 * @throws StoreCorruptError if a directory of the last start is gone, or has files and is not configured
 */
export function openLogDirectories(options: LogPlaces & { files: Files; storeDirectory: string }): void {
  const { files, storeDirectory } = options;
  const directories = allLogDirectories(options);
  const noted = notedLogDirectories(files, storeDirectory) ?? [];
  const path = ownPath(storeDirectory, OwnFiles.logDirectories);
  for (const directory of noted) {
    const isConfigured = directories.includes(directory);
    if (isConfigured && files.stat(directory) === undefined) {
      throw new StoreCorruptError(
        directory,
        "this directory of the log is missing. Mount its disk; if its files were moved or are lost, " +
          "create the directory or remove it from the configuration",
      );
    }
    if (!isConfigured && files.list(directory).some((name) => SEGMENT_NAME.test(name))) {
      throw new StoreCorruptError(
        directory,
        "this directory holds files of the log but is not configured. Add it to storePathCommitLog or " +
          `readOnlyCommitLogStorePaths; if its files were copied to a configured directory, remove ${path}`,
      );
    }
  }
  for (const directory of options.logSpread?.readOnly ?? []) {
    if (files.stat(directory) !== undefined) continue;
    throw new StoreCorruptError(directory, "this directory (readOnlyCommitLogStorePaths) does not exist");
  }
  for (const directory of writableLogDirectories(options)) makeDurableDirectory(files, directory);
  if (options.logSpread === undefined) return files.stat(path) && files.remove(path);
  if (noted.join("\0") === directories.join("\0")) return;
  writeNote(files, path, { store: storeDirectory, directories });
}
