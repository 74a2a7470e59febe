// SPDX-License-Identifier: Apache-2.0
import { readFileSync } from "node:fs";

/** The trimmed text of a file in /proc, /sys or /etc. Undefined if this system lacks or hides the file. */
export function readSystemFile(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8").trim();
  } catch {
    return undefined;
  }
}
