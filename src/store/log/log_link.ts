// SPDX-License-Identifier: Apache-2.0
import type { Buffer } from "node:buffer";
import { createHash } from "node:crypto";

/** The start of a record up to its store time and host; no record is shorter. */
export const LINK_BYTES = 88;

/**
 * Identifies a record, and with it the log before it: logs that have the same record at the same offset are
 * copies of each other up to there. @param head the first `LINK_BYTES` of the record
 */
export function linkOf(head: Buffer): string {
  return createHash("sha256").update(head.subarray(0, LINK_BYTES)).digest("hex").slice(0, 16);
}
