// SPDX-License-Identifier: Apache-2.0
import { FIXED_BYTES } from "../../protocol/message/record.ts";

/** Gap in queue offsets that is tolerated even if the log has no room for the missing messages. */
const UNEXPLAINED_GAP = 1000;

/**
 * Whether `queueOffset` is plausible: the skipped messages must fit into the log in between.
 * @param logBytes from the queue's last message to this one
 */
export function canFollow(expected: number, queueOffset: number, logBytes: number): boolean {
  const gap = queueOffset - expected;
  return gap >= 0 && gap <= UNEXPLAINED_GAP + logBytes / FIXED_BYTES;
}

/** Validates the format `name \x01 value \x02 …`; undefined if valid. @param bytes `text` as stored */
export function propertiesDefect(text: string, bytes: Uint8Array): string | undefined {
  if (text.includes("\ufffd") && !isUtf8(bytes)) return "they are not UTF-8";
  for (let from = 0; from < text.length;) {
    let end = text.indexOf("\u0002", from);
    if (end === -1) end = text.length;
    if (end > from) {
      const separator = text.indexOf("\u0001", from);
      if (separator === -1 || separator > end) {
        return `${JSON.stringify(text.slice(from, Math.min(end, from + 40)))} has no value`;
      }
      if (separator === from) return "one has no name";
    }
    from = end + 1;
  }
  return undefined;
}

function isUtf8(bytes: Uint8Array): boolean {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}
