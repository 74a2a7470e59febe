// SPDX-License-Identifier: Apache-2.0
/** The start of a benchmark's message body: the run that sent it, and when. */
import type { Buffer } from "node:buffer";

export const STAMP_BYTES = 16;
const MAGIC = 0x726d7162;

/** @param startMs by `performance.now()` */
export function writeStamp(body: Buffer, runId: number, startMs: number): void {
  body.writeUInt32BE(MAGIC, 0);
  body.writeUInt32BE(runId, 4);
  body.writeDoubleBE(performance.timeOrigin + startMs, 8);
}

/** Undefined for any other message. */
export function readStamp(body: Uint8Array): { runId: number; ageMs: number } | undefined {
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  if (body.length < STAMP_BYTES || view.getUint32(0) !== MAGIC) return undefined;
  return { runId: view.getUint32(4), ageMs: performance.timeOrigin + performance.now() - view.getFloat64(8) };
}
