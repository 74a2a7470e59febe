// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { type CheckpointValues, readCheckpointValues } from "../files/checkpoint_format.ts";
import type { StoreReader } from "./reader.ts";

export interface CheckpointView {
  readonly path: string;
  /** Unvalidated; undefined if the file is missing. */
  readonly values: CheckpointValues | undefined;
}

export function readCheckpoint(reader: StoreReader, directory: string): CheckpointView {
  const path = join(directory, "checkpoint");
  if (reader.stat(path)?.kind !== "file") return { path, values: undefined };
  return { path, values: readCheckpointValues((bytes) => reader.readAt(path, bytes, 0)) };
}
