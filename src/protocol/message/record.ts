// SPDX-License-Identifier: Apache-2.0
/**
 * The stored message: the same bytes in the CommitLog and in pull, view and query responses.
 * All numbers big-endian. [RMQ MessageExtEncoder, CommitLog.checkMessageAndReturnSize]
 *
 * ```
 *  0 totalSize 4 · 4 magic 4 · 8 bodyCRC 4 · 12 queueId 4 · 16 flag 4 · 20 queueOffset 8 · 28 physicalOffset 8
 * 36 sysFlag 4 · 40 bornTimestamp 8 · 48 bornHost 4|16 + port 4 · storeTimestamp 8 · storeHost 4|16 + port 4
 *    reconsumeTimes 4 · preparedTransactionOffset 8 · bodyLength 4 + body
 *    topicLength 1 (v1) | 2 (v2) + topic · propertiesLength 2 + properties
 * ```
 * Each IPv6 host (sysFlag 0x10, 0x20) moves what follows by 12 bytes.
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { crcBytesFor, writeRecordCrc } from "./record_crc.ts";
import { SysFlag } from "./sys_flag.ts";

export const MAGIC_V1 = 0xdaa320a7 | 0;
/** Two-byte topic length, for topics beyond 127 bytes. */
export const MAGIC_V2 = 0xdaa320ab | 0;
/** Fills the end of a log file that the next record does not fit into. */
export const MAGIC_BLANK = 0xcbd43194 | 0;

/** A blank needs its size and magic. */
export const BLANK_BYTES = 8;

/** The size of a v1 record with IPv4 hosts, excluding body, topic and properties. */
export const FIXED_BYTES = 91;

/** The length of the properties is stored as a signed 16-bit integer. */
export const MAX_PROPERTIES_BYTES = 32_767;

/** The input of `writeRecord`. Strings may be given as UTF-8 bytes. */
export interface RecordFields {
  topic: string | Uint8Array;
  queueId: number;
  flag: number;
  sysFlag: number;
  bornTimestampMs: number;
  bornHost: { readonly ip: Uint8Array; readonly port: number };
  storeHost: { readonly ip: Uint8Array; readonly port: number };
  reconsumeTimes: number;
  preparedTransactionOffset: number;
  body: Uint8Array;
  properties: string | Uint8Array;
  /** Optional ranges within `body` and `properties`; cheaper than creating views. */
  bodyStart?: number;
  bodyEnd?: number;
  propertiesStart?: number;
  propertiesEnd?: number;
  /** The result of `bodyCrc`, if the caller has it already. */
  knownBodyCrc?: number | undefined;
}

/** The fields assigned when a record is appended. */
export interface RecordPlace {
  queueOffset: number;
  physicalOffset: number;
  storeTimestampMs: number;
}

/** Lengths that decide whether a message can be stored, and how long its record is. */
export interface RecordLengths {
  bodyBytes: number;
  topicBytes: number;
  /** Includes `crcBytes`. */
  propertiesBytes: number;
  totalBytes: number;
  /** The size of the whole-record checksum; 0 without one. */
  crcBytes: number;
}

/** @param withCrc whether to add a whole-record checksum; see `record_crc.ts` */
export function measureRecord(fields: RecordFields, withCrc = false): RecordLengths {
  const { body, bodyStart = 0, bodyEnd = body.length } = fields;
  const { properties, propertiesStart = 0, propertiesEnd = properties.length } = fields;
  const bodyBytes = bodyEnd - bodyStart;
  const topicBytes = byteLength(fields.topic);
  const crcBytes = withCrc ? crcBytesFor(properties, propertiesStart, propertiesEnd) : 0;
  const givenBytes = typeof properties === "string"
    ? Buffer.byteLength(properties)
    : propertiesEnd - propertiesStart;
  const propertiesBytes = givenBytes + crcBytes;
  const hostsBytes = fields.bornHost.ip.length + fields.storeHost.ip.length - 8;
  const topicLengthBytes = topicBytes > 127 ? 2 : 1;
  return {
    bodyBytes,
    topicBytes,
    propertiesBytes,
    totalBytes: FIXED_BYTES - 1 + hostsBytes + topicLengthBytes + bodyBytes + topicBytes + propertiesBytes,
    crcBytes,
  };
}

function byteLength(text: string | Uint8Array): number {
  return typeof text === "string" ? Buffer.byteLength(text) : text.length;
}

/** A body up to this size that is part of a larger buffer is copied to compute its checksum. */
const SHORT_BODY_BYTES = 4096;
const shortBody = Buffer.allocUnsafeSlow(SHORT_BODY_BYTES);
/** Cached views of `shortBody` by length: creating a view costs more than the copy. */
const shortBodies: (Buffer | undefined)[] = [];

/** The CRC as stored: over the (compressed) body, without the sign bit; 0 for an empty body. */
export function bodyCrc(body: Uint8Array, start = 0, end = body.length): number {
  const length = end - start;
  if (length === 0) return 0;
  if (length === body.length) return crc32(body) & 0x7fffffff;
  if (length > SHORT_BODY_BYTES) return crc32(body.subarray(start, end)) & 0x7fffffff;
  copy(shortBody, body, 0, start, end);
  shortBodies[length] ??= shortBody.subarray(0, length);
  return crc32(shortBodies[length]) & 0x7fffffff;
}

/** Encodes a record at `at`, where `lengths.totalBytes` must be free. */
export function writeRecord(
  target: Buffer,
  at: number,
  fields: RecordFields,
  lengths: RecordLengths,
  place: RecordPlace,
): void {
  const { bornHost, storeHost, body, bodyStart = 0 } = fields;
  const { bodyBytes } = lengths;
  const bodyEnd = bodyStart + bodyBytes;
  const sysFlag = (fields.sysFlag & ~(SysFlag.BORN_HOST_V6 | SysFlag.STORE_HOST_V6)) |
    (bornHost.ip.length === 16 ? SysFlag.BORN_HOST_V6 : 0) |
    (storeHost.ip.length === 16 ? SysFlag.STORE_HOST_V6 : 0);
  target.writeInt32BE(lengths.totalBytes, at);
  target.writeInt32BE(lengths.topicBytes > 127 ? MAGIC_V2 : MAGIC_V1, at + 4);
  target.writeInt32BE(fields.knownBodyCrc ?? bodyCrc(body, bodyStart, bodyEnd), at + 8);
  target.writeInt32BE(fields.queueId, at + 12);
  target.writeInt32BE(fields.flag | 0, at + 16);
  writeLong(target, place.queueOffset, at + 20);
  writeLong(target, place.physicalOffset, at + 28);
  target.writeInt32BE(sysFlag | 0, at + 36);
  writeLong(target, fields.bornTimestampMs, at + 40);
  let next = writeHost(target, bornHost, at + 48);
  writeLong(target, place.storeTimestampMs, next);
  next = writeHost(target, storeHost, next + 8);
  target.writeInt32BE(fields.reconsumeTimes | 0, next);
  writeLong(target, fields.preparedTransactionOffset, next + 4);
  target.writeInt32BE(bodyBytes, next + 12);
  copy(target, body, next + 16, bodyStart, bodyEnd);
  next += 16 + bodyBytes;
  if (lengths.topicBytes > 127) {
    target.writeInt16BE(lengths.topicBytes, next);
    next += 2;
  } else {
    target[next++] = lengths.topicBytes;
  }
  writeText(target, fields.topic, next);
  next += lengths.topicBytes;
  target.writeInt16BE(lengths.propertiesBytes, next);
  writeText(target, fields.properties, next + 2, fields.propertiesStart, fields.propertiesEnd);
  if (lengths.crcBytes > 0) writeRecordCrc(target, at, lengths.totalBytes, lengths.crcBytes);
}

/** A record read back. `body` is a view. */
export interface MessageRecord extends RecordFields, RecordPlace {
  topic: string;
  properties: string;
  totalBytes: number;
  bodyCrc: number;
}

/** Why bytes are not a valid record. */
export type RecordDefect = "TRUNCATED" | "NO_MAGIC" | "BLANK" | "LENGTHS" | "BODY_CRC";

/** The fields that every log reader needs, with ranges instead of allocations for the rest. */
export interface RecordFrame {
  totalBytes: number;
  queueId: number;
  queueOffset: number;
  physicalOffset: number;
  sysFlag: number;
  storeTimestampMs: number;
  bodyAt: number;
  bodyBytes: number;
  topicAt: number;
  topicBytes: number;
  propertiesAt: number;
  propertiesBytes: number;
}

/** A frame for `frameRecord` to fill. */
export function emptyFrame(): RecordFrame {
  return {
    totalBytes: 0,
    queueId: 0,
    queueOffset: 0,
    physicalOffset: 0,
    sysFlag: 0,
    storeTimestampMs: 0,
    bodyAt: 0,
    bodyBytes: 0,
    topicAt: 0,
    topicBytes: 0,
    propertiesAt: 0,
    propertiesBytes: 0,
  };
}

/**
 * Validates the record at `at` and locates its parts. Safe for arbitrary bytes: every length is checked
 * before it is used.
 * @param reused filled and returned instead of a new frame
 */
export function frameRecord(
  bytes: Buffer,
  at: number,
  checkBodyCrc: boolean,
  reused?: RecordFrame,
): RecordFrame | RecordDefect {
  const available = bytes.length - at;
  if (available < BLANK_BYTES) return "TRUNCATED";
  const totalBytes = bytes.readInt32BE(at);
  const magic = bytes.readInt32BE(at + 4);
  if (magic === MAGIC_BLANK) return "BLANK";
  if (magic !== MAGIC_V1 && magic !== MAGIC_V2) return "NO_MAGIC";
  if (totalBytes < FIXED_BYTES) return "LENGTHS";
  if (available < totalBytes) return "TRUNCATED";
  const sysFlag = bytes.readInt32BE(at + 36);
  const bornIp = sysFlag & SysFlag.BORN_HOST_V6 ? 16 : 4;
  const storeIp = sysFlag & SysFlag.STORE_HOST_V6 ? 16 : 4;
  const storeTimestampAt = at + 48 + bornIp + 4;
  const bodyLengthAt = storeTimestampAt + 8 + storeIp + 4 + 12;
  const topicLengthBytes = magic === MAGIC_V2 ? 2 : 1;
  const end = at + totalBytes;
  if (bodyLengthAt + 4 + topicLengthBytes + 2 > end) return "LENGTHS";
  const bodyBytes = bytes.readInt32BE(bodyLengthAt);
  const topicLengthAt = bodyLengthAt + 4 + bodyBytes;
  if (bodyBytes < 0 || topicLengthAt + topicLengthBytes + 2 > end) return "LENGTHS";
  const topicBytes = topicLengthBytes === 2
    ? bytes.readInt16BE(topicLengthAt)
    : bytes.readInt8(topicLengthAt);
  const topicAt = topicLengthAt + topicLengthBytes;
  if (topicBytes < 0 || topicAt + topicBytes + 2 > end) return "LENGTHS";
  const propertiesBytes = bytes.readInt16BE(topicAt + topicBytes);
  const propertiesAt = topicAt + topicBytes + 2;
  if (propertiesBytes < 0 || propertiesAt + propertiesBytes !== end) return "LENGTHS";
  const bodyAt = bodyLengthAt + 4;
  if (
    checkBodyCrc && bodyBytes > 0 && bodyCrc(bytes, bodyAt, bodyAt + bodyBytes) !== bytes.readInt32BE(at + 8)
  ) {
    return "BODY_CRC";
  }
  const frame = reused ?? emptyFrame();
  frame.totalBytes = totalBytes;
  frame.queueId = bytes.readInt32BE(at + 12);
  frame.queueOffset = readLong(bytes, at + 20);
  frame.physicalOffset = readLong(bytes, at + 28);
  frame.sysFlag = sysFlag;
  frame.storeTimestampMs = readLong(bytes, storeTimestampAt);
  frame.bodyAt = bodyAt;
  frame.bodyBytes = bodyBytes;
  frame.topicAt = topicAt;
  frame.topicBytes = topicBytes;
  frame.propertiesAt = propertiesAt;
  frame.propertiesBytes = propertiesBytes;
  return frame;
}

/** Decodes a whole record, or returns its defect. */
export function decodeRecord(bytes: Uint8Array, at = 0, checkBodyCrc = true): MessageRecord | RecordDefect {
  const buffer = asBuffer(bytes);
  const frame = frameRecord(buffer, at, checkBodyCrc);
  if (typeof frame === "string") return frame;
  return {
    totalBytes: frame.totalBytes,
    bodyCrc: buffer.readInt32BE(at + 8),
    queueId: frame.queueId,
    flag: buffer.readInt32BE(at + 16),
    queueOffset: frame.queueOffset,
    physicalOffset: frame.physicalOffset,
    sysFlag: frame.sysFlag,
    bornTimestampMs: bornTimestampAt(buffer, at),
    bornHost: bornHostAt(buffer, at),
    storeTimestampMs: frame.storeTimestampMs,
    storeHost: storeHostAt(buffer, at),
    reconsumeTimes: reconsumeTimesAt(buffer, at),
    preparedTransactionOffset: readLong(buffer, frame.bodyAt - 12),
    body: buffer.subarray(frame.bodyAt, frame.bodyAt + frame.bodyBytes),
    topic: buffer.toString("utf8", frame.topicAt, frame.topicAt + frame.topicBytes),
    properties: buffer.toString("utf8", frame.propertiesAt, frame.propertiesAt + frame.propertiesBytes),
  };
}

// Single fields of the record at `at`, which `frameRecord` has accepted.

export function bodyCrcAt(bytes: Buffer, at: number): number {
  return bytes.readInt32BE(at + 8);
}

export function bornTimestampAt(bytes: Buffer, at: number): number {
  return readLong(bytes, at + 40);
}

export function bornHostAt(bytes: Buffer, at: number): { ip: Uint8Array; port: number } {
  return readHost(bytes, at + 48, ipBytes(bytes, at, SysFlag.BORN_HOST_V6));
}

export function storeHostAt(bytes: Buffer, at: number): { ip: Uint8Array; port: number } {
  const hostAt = at + 60 + ipBytes(bytes, at, SysFlag.BORN_HOST_V6);
  return readHost(bytes, hostAt, ipBytes(bytes, at, SysFlag.STORE_HOST_V6));
}

export function reconsumeTimesAt(bytes: Buffer, at: number): number {
  return bytes.readInt32BE(
    at + 64 + ipBytes(bytes, at, SysFlag.BORN_HOST_V6) + ipBytes(bytes, at, SysFlag.STORE_HOST_V6),
  );
}

function ipBytes(bytes: Buffer, at: number, v6Flag: number): number {
  return bytes.readInt32BE(at + 36) & v6Flag ? 16 : 4;
}

/** A `Buffer` over the same bytes. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Writes a safe integer as 8 bytes, two's complement. Accepts any result of `readLong` without throwing. */
export function writeLong(target: Buffer, value: number, at: number): void {
  target.writeInt32BE(Math.min(Math.floor(value / 0x100000000), 0x7fffffff), at);
  target.writeInt32BE(value | 0, at + 4);
}

/** Reads 8 bytes. Values outside the safe range are rounded; no valid offset or time is that large. */
export function readLong(source: Buffer, at: number): number {
  return source.readInt32BE(at) * 0x100000000 + source.readUInt32BE(at + 4);
}

function writeText(
  target: Buffer,
  text: string | Uint8Array,
  at: number,
  start = 0,
  end = text.length,
): void {
  if (typeof text === "string") target.write(text, at, "utf8");
  else copy(target, text, at, start, end);
}

/** For a few bytes, a loop is faster than a native call. */
function copy(target: Buffer, source: Uint8Array, at: number, start: number, end: number): void {
  if (end - start > 32) {
    if (end - start === source.length) target.set(source, at);
    else asBuffer(source).copy(target, at, start, end);
  } else for (let from = start; from < end; from++) target[at++] = source[from];
}

function writeHost(target: Buffer, host: { ip: Uint8Array; port: number }, at: number): number {
  copy(target, host.ip, at, 0, host.ip.length);
  target.writeInt32BE(host.port, at + host.ip.length);
  return at + host.ip.length + 4;
}

/** Most records come from a few hosts, and a view costs more than the rest of a record's fixed fields. */
const recentIps: Buffer[] = Array(64).fill(Buffer.alloc(4));

function readHost(source: Buffer, at: number, ipBytes: number): { ip: Uint8Array; port: number } {
  const port = source.readInt32BE(at + ipBytes);
  if (ipBytes !== 4) return { ip: source.subarray(at, at + ipBytes), port };
  const slot = source[at + 3] % recentIps.length;
  if (recentIps[slot].readInt32BE(0) !== source.readInt32BE(at)) {
    recentIps[slot] = Buffer.alloc(4);
    source.copy(recentIps[slot], 0, at, at + 4);
  }
  return { ip: recentIps[slot], port };
}

/** Whether the broker has sent the message to itself: no client connects from the broker's own address and port. */
export function isBornAtStore(bytes: Buffer, { sysFlag, bodyAt }: RecordFrame): boolean {
  const isV6 = (sysFlag & SysFlag.STORE_HOST_V6) !== 0;
  if (isV6 !== ((sysFlag & SysFlag.BORN_HOST_V6) !== 0)) return false;
  const hostBytes = isV6 ? 20 : 8;
  const storeHostEnd = bodyAt - 16;
  const bornHostEnd = storeHostEnd - hostBytes - 8;
  for (let back = 4; back <= hostBytes; back += 4) {
    if (bytes.readInt32BE(storeHostEnd - back) !== bytes.readInt32BE(bornHostEnd - back)) return false;
  }
  return true;
}
