// SPDX-License-Identifier: Apache-2.0
/**
 * The stream between the members of a controlled set. [RMQ AutoSwitchHAConnection, AutoSwitchHAClient]
 *
 * ```
 * slave → master   hello:   1 · flags 2 · isLearner 2 · memberId 8
 * master → slave   history: 1 · bodyBytes 4 · endOffset 8 · lastEpoch 4 · (epoch 4 · startOffset 8)…
 * slave → master   report:  2 · endOffset 8
 * master → slave   frame:   2 · bodyBytes 4 · offset 8 · epoch 4 · epochStart 8 · confirmedOffset 8 · body
 * ```
 * The leading number has four bytes. A frame lies within one epoch and one file.
 */
import { Buffer } from "node:buffer";
import { readOffset, writeOffset } from "../wire.ts";
import { type Epoch, type EpochHistory, isOrdered } from "./epochs.ts";

const HANDSHAKE = 1;
const TRANSFER = 2;

export const HELLO_BYTES = 16;
export const SET_REPORT_BYTES = 12;
export const SET_HEAD_BYTES = 36;
const HISTORY_HEAD_BYTES = 20;
const ENTRY_BYTES = 12;
/** Apache's master can't send more. */
export const MAX_EPOCHS = 1000;
/** Apache knows only the value 1, which asks for the last file alone. A member needs every file. */
const COPIES_TABLES = 2;

export interface Hello {
  readonly memberId: number;
  /** The slave never joins the in-sync set. */
  readonly isLearner: boolean;
  /** The slave tells its master which topics, groups and users it has; rmq only. */
  readonly copiesTables: boolean;
}

export function encodeHello({ memberId, isLearner, copiesTables }: Hello): Buffer {
  const bytes = Buffer.alloc(HELLO_BYTES);
  bytes.writeInt32BE(HANDSHAKE, 0);
  bytes.writeInt16BE(copiesTables ? COPIES_TABLES : 0, 4);
  bytes.writeInt16BE(Number(isLearner), 6);
  writeOffset(bytes, memberId, 8);
  return bytes;
}

export function encodeReport(offset: number): Buffer {
  const bytes = Buffer.allocUnsafe(SET_REPORT_BYTES);
  bytes.writeInt32BE(TRANSFER, 0);
  writeOffset(bytes, offset, 4);
  return bytes;
}

export interface SlaveListener {
  onHello(hello: Hello): void;
  /** Called with the newest report of each read. */
  onReport(offset: number): void;
}

/** Splits a slave's stream into hellos and reports. Apache repeats a hello that was not answered in 5 s. */
export class SlaveReader {
  readonly #listener: SlaveListener;
  #rest: Buffer | undefined;

  constructor(listener: SlaveListener) {
    this.#listener = listener;
  }

  /** @throws Error if the bytes are of another protocol, or the listener's error */
  read(received: Buffer): void {
    const bytes = this.#rest === undefined ? received : Buffer.concat([this.#rest, received]);
    let report: number | undefined;
    let at = 0;
    while (bytes.length - at >= 4) {
      const kind = bytes.readInt32BE(at);
      if (kind !== HANDSHAKE && kind !== TRANSFER) {
        throw new Error("it is not a member of a controlled set; check its enableControllerMode");
      }
      const length = kind === TRANSFER ? SET_REPORT_BYTES : HELLO_BYTES;
      if (bytes.length - at < length) break;
      if (kind === TRANSFER) report = readOffset(bytes, at + 4);
      else this.#listener.onHello(decodeHello(bytes, at));
      at += length;
    }
    this.#rest = at === bytes.length ? undefined : Buffer.from(bytes.subarray(at));
    if (report !== undefined) this.#listener.onReport(report);
  }
}

function decodeHello(bytes: Buffer, at: number): Hello {
  const memberId = readOffset(bytes, at + 8);
  if (memberId < 1 || !Number.isSafeInteger(memberId)) {
    throw new Error("it states no member id; RocketMQ before 5.1.1 is not supported");
  }
  const copiesTables = bytes.readInt16BE(at + 4) === COPIES_TABLES;
  return { memberId, copiesTables, isLearner: bytes.readInt16BE(at + 6) === 1 };
}

export function encodeHistory({ epochs, endOffset }: EpochHistory): Buffer {
  const bytes = Buffer.alloc(HISTORY_HEAD_BYTES + epochs.length * ENTRY_BYTES);
  bytes.writeInt32BE(HANDSHAKE, 0);
  bytes.writeInt32BE(epochs.length * ENTRY_BYTES, 4);
  writeOffset(bytes, endOffset, 8);
  bytes.writeInt32BE(epochs.at(-1)?.epoch ?? -1, 16);
  for (const [index, { epoch, startOffset }] of epochs.entries()) {
    const at = HISTORY_HEAD_BYTES + index * ENTRY_BYTES;
    bytes.writeInt32BE(epoch, at);
    writeOffset(bytes, startOffset, at + 4);
  }
  return bytes;
}

/** Undefined while `bytes` is incomplete. @throws Error if it is malformed */
export function decodeHistory(bytes: Buffer): EpochHistory | undefined {
  if (bytes.length >= 4 && bytes.readInt32BE(0) !== HANDSHAKE) {
    throw new Error("it is not the master of a controlled set; check its enableControllerMode");
  }
  if (bytes.length < HISTORY_HEAD_BYTES) return undefined;
  const count = bytes.readInt32BE(4) / ENTRY_BYTES;
  const endOffset = readOffset(bytes, 8);
  const malformed = new Error("its list of epochs is malformed");
  if (!Number.isInteger(count) || count < 0 || count > MAX_EPOCHS || endOffset < 0) throw malformed;
  if (bytes.length < HISTORY_HEAD_BYTES + count * ENTRY_BYTES) return undefined;
  const epochs = Array.from({ length: count }, (_, index) => {
    const at = HISTORY_HEAD_BYTES + index * ENTRY_BYTES;
    return { epoch: bytes.readInt32BE(at), startOffset: readOffset(bytes, at + 4) };
  });
  if (!isOrdered(epochs)) throw malformed;
  return { epochs, endOffset };
}

export function writeSetHead(
  target: Buffer,
  offset: number,
  bodyBytes: number,
  at: number,
  { epoch, startOffset }: Epoch,
  confirmedOffset: number,
): void {
  target.writeInt32BE(TRANSFER, at);
  target.writeInt32BE(bodyBytes, at + 4);
  writeOffset(target, offset, at + 8);
  target.writeInt32BE(epoch, at + 16);
  writeOffset(target, startOffset, at + 20);
  writeOffset(target, confirmedOffset, at + 28);
}

/** Reads the fields of a frame's head. */
export const SET_HEAD = {
  bytes: SET_HEAD_BYTES,
  /** An Apache master without a log file sends heartbeats with -1. */
  offsetOf: (head: Buffer) => Math.max(0, readOffset(head, 8)),
  /** @throws Error if this is not a frame */
  bodyBytesOf(head: Buffer): number {
    if (head.readInt32BE(0) !== TRANSFER) throw new Error("the master sent something other than its log");
    return head.readInt32BE(4);
  },
  epochOf: (head: Buffer) => head.readInt32BE(16),
  epochStartOf: (head: Buffer) => readOffset(head, 20),
  confirmedOf: (head: Buffer) => readOffset(head, 28),
};
