// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import type { Writable } from "node:stream";
import { garbage } from "../../base/memory/garbage.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import { writeAtOnce } from "../../base/runtime/sockets.ts";
import { ByteWriter } from "../../remoting/byte_writer.ts";
import type { ErrorCode } from "./errors.ts";
import { Flag, FRAME_HEADER_BYTES, FrameType, MAX_PAYLOAD_BYTES } from "./frames.ts";
import type { HeaderBlock } from "./hpack_encoder.ts";

export const NO_PAYLOAD = new Uint8Array(0);
/** HPACK's instruction to set the size of the dynamic table to 0. */
const NO_TABLE = Uint8Array.of(0x20);

/** Collects the frames of one turn of the event loop into one socket write. Payloads are copied. */
export class FrameWriter {
  /** All bytes that the kernel has accepted. */
  sentBytes = 0;
  /** Bytes that the kernel has not accepted yet. */
  unsentBytes = 0;
  /** Set when the client changes its table size: the next header block must confirm that. */
  owesTableSize = false;
  readonly #socket: Writable;
  readonly #listener: { onSent(): void };
  readonly #out = new ByteWriter();
  #isScheduled = false;

  constructor(socket: Writable, listener: { onSent(): void }) {
    this.#socket = socket;
    this.#listener = listener;
  }

  frame(type: number, flags: number, id: number, payload: Uint8Array): void {
    this.#begin(type, flags, id, payload.length);
    this.#out.raw(payload);
  }

  headers(id: number, block: HeaderBlock, flags: number): void {
    if (this.owesTableSize) block = Buffer.concat([NO_TABLE, block]);
    this.owesTableSize = false;
    let type: number = FrameType.HEADERS;
    for (; block.length > MAX_PAYLOAD_BYTES; block = block.subarray(MAX_PAYLOAD_BYTES)) {
      this.frame(type, flags, id, block.subarray(0, MAX_PAYLOAD_BYTES));
      type = FrameType.CONTINUATION;
      flags = 0;
    }
    this.frame(type, flags | Flag.END_HEADERS, id, block);
  }

  reset(id: number, code: ErrorCode): void {
    this.#begin(FrameType.RST_STREAM, 0, id, 4);
    this.#out.int32(code);
  }

  windowUpdate(id: number, byteCount: number): void {
    this.#begin(FrameType.WINDOW_UPDATE, 0, id, 4);
    this.#out.int32(byteCount);
  }

  goAway(lastStreamId: number, code: ErrorCode, reason = ""): void {
    const text = Buffer.from(reason);
    this.#begin(FrameType.GOAWAY, 0, 0, 8 + text.length);
    this.#out.int32(lastStreamId);
    this.#out.int32(code);
    this.#out.raw(text);
  }

  readonly flush = (): void => {
    this.#isScheduled = false;
    const batch = this.#out.take();
    const last = batch.pieces.length - 1;
    if (last < 0 || !this.#socket.writable) return;
    garbage.onTraffic(batch.byteCount);
    for (let at = 0; at < last; at++) writeAtOnce(this.#socket, batch.pieces[at]);
    const onTaken = (error?: Error | null) => {
      if (error || this.#socket.destroyed) return;
      batch.recycle();
      this.sentBytes += batch.byteCount;
      this.unsentBytes -= batch.byteCount;
      this.#listener.onSent();
    };
    if (writeAtOnce(this.#socket, batch.pieces[last], onTaken)) onTaken();
  };

  #begin(type: number, flags: number, id: number, payloadBytes: number): void {
    const out = this.#out;
    out.beginFrame();
    out.reserve(FRAME_HEADER_BYTES + payloadBytes);
    const { bytes, at } = out;
    bytes[at] = 0;
    bytes[at + 1] = payloadBytes >> 8;
    bytes[at + 2] = payloadBytes;
    bytes[at + 3] = type;
    bytes[at + 4] = flags;
    out.at = bytes.writeInt32BE(id, at + 5);
    this.unsentBytes += FRAME_HEADER_BYTES + payloadBytes;
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    atEndOfTurn("send", this.flush);
  }
}
