// SPDX-License-Identifier: Apache-2.0
/** Decodes text files as editors and shells save them: with a byte order mark, in UTF-16, with any line ends. */
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";

const SAMPLE_BYTES = 1024;
/** Without a byte order mark, text is UTF-16 if this share of it is ASCII in that encoding. */
const ASCII_SHARE = 0.25;

/**
 * The content without a byte order mark, and in UTF-8 if it was UTF-16. Other bytes stay as they are.
 * @throws Error for UTF-32 and for damaged UTF-16
 */
export function savedBytes(content: Uint8Array): Buffer {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.length);
  const start = bytes.toString("hex", 0, 4);
  if (start.startsWith("efbbbf")) return bytes.subarray(3);
  if (start === "fffe0000" || start === "0000feff") throw new Error("it is UTF-32 text; save it as UTF-8");
  const isBigEndian = start.startsWith("feff") || isMostlyAscii(bytes, (at) => bytes.readUInt16BE(at));
  const isLittleEndian = start.startsWith("fffe") || isMostlyAscii(bytes, (at) => bytes.readUInt16LE(at));
  if (!isBigEndian && !isLittleEndian) return bytes;
  try {
    const units = isLittleEndian && !start.startsWith("feff") ? bytes : Buffer.from(bytes).swap16();
    return Buffer.from(new TextDecoder("utf-16le", { fatal: true }).decode(units));
  } catch (cause) {
    throw new Error("it begins as UTF-16 text, but is cut off or mixes encodings; save it as UTF-8", {
      cause,
    });
  }
}

function isMostlyAscii(bytes: Buffer, unitAt: (at: number) => number): boolean {
  const unitCount = Math.min(bytes.length, SAMPLE_BYTES) >> 1;
  let asciiCount = 0;
  for (let index = 0; index < unitCount; index++) {
    const unit = unitAt(index * 2);
    if (unit > 0 && unit < 0x80) asciiCount++;
  }
  return asciiCount > unitCount * ASCII_SHARE;
}

/** The text, with `\n` as its line end. @throws as `savedBytes` */
export function savedText(content: Uint8Array): string {
  return savedBytes(content).toString().replace(/\r\n?/g, "\n");
}

/** @throws errors of `node:fs`, and as `savedBytes` */
export function readSavedText(path: string): string {
  const content = readFileSync(path);
  try {
    return savedText(content);
  } catch (cause) {
    throw new Error(`${path}: ${(cause as Error).message}`, { cause });
  }
}

/** The lines that are not empty, as bytes. Where lines end with LF, a lone CR is data. @throws as `savedBytes` */
export function savedLines(content: Uint8Array): Buffer[] {
  const text = savedBytes(content).toString("latin1").replace(/\r?\n$/, "");
  const lines = text.split(text.includes("\n") ? /\r?\n|\r$/ : "\r");
  return lines.filter((line) => line !== "").map((line) => Buffer.from(line, "latin1"));
}
