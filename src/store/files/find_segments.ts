// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { StoreCorruptError } from "../types.ts";
import type { Files } from "./files.ts";

const logger = getLogger(["rmq", "store"]);

export const SEGMENT_NAME = /^[0-9]{20}$/;

export interface FoundFile {
  readonly directory: string;
  readonly name: string;
  readonly sizeBytes: number;
}

/** The files of a sequence, sorted by name. @throws StoreCorruptError if two directories have the same name */
export function findSegmentFiles(files: Files, directories: readonly string[]): FoundFile[] {
  const found: FoundFile[] = [];
  for (const directory of directories) {
    for (const name of files.list(directory)) {
      const file = join(directory, name);
      const stat = files.stat(file);
      if (stat?.kind !== "file") continue;
      if (SEGMENT_NAME.test(name)) found.push({ directory, name, sizeBytes: stat.sizeBytes });
      else logger.warn("{file} does not belong here: move it away. Apache would not start with it", { file });
    }
  }
  found.sort((one, other) => one.name < other.name ? -1 : 1);
  for (const [index, { directory, name }] of found.entries()) {
    if (name !== found[index - 1]?.name) continue;
    throw new StoreCorruptError(
      join(directory, name),
      `${
        found[index - 1].directory
      } has a file of the same name; keep the complete one and move the other away`,
    );
  }
  return found;
}
