// SPDX-License-Identifier: Apache-2.0
/**
 * Clients require a digest of each body, and compare it as text. They agree on MD5, but each formats CRC32 its own
 * way. MD5 takes over ten times as long, so the Java client gets its form of CRC32.
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import { md5Into } from "../../base/runtime/digests.ts";
import type { Steps } from "../../base/loop/steps.ts";
import type { RequestHead } from "../http2/request_head.ts";
import { languageIn } from "../client_headers.ts";
import { DigestType } from "../generated/definition_pb.ts";
import type { Writer } from "../wire/writer.ts";

export type BodyDigest = typeof DigestType.MD5 | typeof DigestType.CRC32;

const DigestField = { TYPE: 1, CHECKSUM: 2 } as const;
const BYTES_PER_STEP = 1 << 20;
const HEX_DIGITS = Buffer.from("0123456789ABCDEF");
const md5 = new Uint8Array(16);
const text = Buffer.alloc(2 * md5.length);

export function digestFor(head: RequestHead): BodyDigest {
  return languageIn(head) === "JAVA" ? DigestType.CRC32 : DigestType.MD5;
}

/** @param body or its `checksumOf` */
export function writeDigest(
  writer: Writer,
  field: number,
  type: BodyDigest,
  body: Uint8Array | string,
): Writer {
  const start = writer.begin(field);
  writer.int(DigestField.TYPE, type);
  if (typeof body === "string") writer.string(DigestField.CHECKSUM, body);
  else if (type === DigestType.MD5) writeMd5(writer, body);
  else writeCrc32(writer, body);
  return writer.end(start);
}

/** The text that `writeDigest` would write for a large body. */
export function* checksumOf(type: BodyDigest, body: Uint8Array): Steps<string> {
  const hash = type === DigestType.MD5 ? createHash("md5") : undefined;
  let crc = 0;
  for (let at = 0; at < body.length; at += BYTES_PER_STEP) {
    const piece = body.subarray(at, at + BYTES_PER_STEP);
    if (hash === undefined) crc = crc32(piece, crc);
    else hash.update(piece);
    yield;
  }
  return (hash?.digest("hex") ?? crc.toString(16)).toUpperCase();
}

function writeMd5(writer: Writer, body: Uint8Array): void {
  md5Into(body, md5);
  for (let at = 0; at < md5.length; at++) {
    text[2 * at] = HEX_DIGITS[md5[at] >> 4];
    text[2 * at + 1] = HEX_DIGITS[md5[at] & 0xf];
  }
  writer.bytes(DigestField.CHECKSUM, text);
}

/** Writes the checksum without leading zeros. */
function writeCrc32(writer: Writer, body: Uint8Array): void {
  let rest = crc32(body) | 0;
  let start = text.length;
  do {
    text[--start] = HEX_DIGITS[rest & 0xf];
    rest >>>= 4;
  } while (rest !== 0);
  writer.range(DigestField.CHECKSUM, text, start, text.length);
}
