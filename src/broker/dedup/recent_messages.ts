// SPDX-License-Identifier: Apache-2.0
/**
 * What a broker remembers of the messages in its topics' windows. It is derived from the log. A
 * member of a controlled set keeps it across role changes, so a new master reads only the last moments again.
 */
import { randomInt } from "node:crypto";
import { RecentTable } from "./recent_table.ts";
import { SavedTable } from "./saved_table.ts";

export class RecentMessages {
  /** The table covers the log before this offset; undefined if it must be filled from the windows' start. */
  coveredOffset: number | undefined;
  /** The window of each topic, in ms, with which the table was filled. */
  windowsMs: ReadonlyMap<string, number> = new Map();
  /** By topic, for a table that was loaded: see `Window.sinceOffset`. */
  sinceOffsets: ReadonlyMap<string, number> = new Map();
  /** If producers knew the seed of the hashes, they could crowd another topic's entries out of their bucket. */
  seed = randomInt(2 ** 31);
  readonly saved = new SavedTable();
  repeatCount = 0;
  /** Undefined until a topic has a window. */
  table: RecentTable | undefined;

  /** @param newTable tests give a table of their own */
  constructor(readonly newTable = (maxBytes: number) => new RecentTable(maxBytes)) {}

  forget(): void {
    this.coveredOffset = undefined;
    this.table?.clear();
    this.saved.forget();
  }
}
