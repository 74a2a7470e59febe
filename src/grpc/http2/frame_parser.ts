// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { frameSizeError, limitError, protocolError } from "./errors.ts";
import type { FloodGuard } from "./flood_guard.ts";
import { type FrameSink, uint31 } from "./frame_splitter.ts";
import { Flag, FrameType, PING_BYTES, SETTING_BYTES } from "./frames.ts";
import type { HpackDecoder } from "./hpack_decoder.ts";
import { type ClientSettings, parseSettings } from "./settings.ts";
import type { StreamTable } from "./stream_table.ts";

const PRIORITY_BYTES = 5;
const MIN_GOAWAY_BYTES = 8;
const MAX_HEADER_FRAMES = 32;

/** Receives the frames that concern the whole connection. */
export interface ControlSink {
  onSettings(settings: ClientSettings): void;
  onPing(payload: Buffer, isAck: boolean): void;
}

/** A header block that waits for CONTINUATION frames. */
interface OpenBlock {
  readonly streamId: number;
  readonly endsStream: boolean;
  bytes: Buffer;
  frameCount: number;
}

/** Checks the form and order of frames, decodes them and passes them on. Throws `ConnectionError`. */
export class FrameParser implements FrameSink {
  hasSettings = false;
  readonly #control: ControlSink;
  readonly #streams: StreamTable;
  readonly #guard: FloodGuard;
  readonly #hpack: HpackDecoder;
  #block: OpenBlock | undefined;

  constructor(control: ControlSink, streams: StreamTable, guard: FloodGuard, hpack: HpackDecoder) {
    this.#control = control;
    this.#streams = streams;
    this.#guard = guard;
    this.#hpack = hpack;
  }

  onFrame(type: number, flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (!this.hasSettings && type !== FrameType.SETTINGS) {
      throw protocolError("the first frame must be SETTINGS");
    }
    if (this.#block !== undefined) {
      if (type !== FrameType.CONTINUATION || id !== this.#block.streamId) {
        throw protocolError("a header block was interrupted");
      }
      return this.#continueBlock(this.#block, flags, bytes.subarray(start, end));
    }
    if (type > FrameType.HEADERS) return this.#otherFrame(type, flags, id, bytes.subarray(start, end));
    const payloadBytes = end - start;
    if (flags & Flag.PADDED) {
      if (payloadBytes === 0 || bytes[start] >= payloadBytes) {
        throw protocolError("padding exceeds its frame");
      }
      end -= bytes[start++];
    }
    if (type === FrameType.HEADERS) this.#headers(flags, id, bytes, start, end);
    else this.#streams.onData(id, bytes, start, end, payloadBytes, (flags & Flag.END_STREAM) !== 0);
  }

  #headers(flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (flags & Flag.PRIORITY) {
      checkPriority(id, bytes.subarray(start, Math.min(end, start + PRIORITY_BYTES)));
      start += PRIORITY_BYTES;
    }
    const endsStream = (flags & Flag.END_STREAM) !== 0;
    if (flags & Flag.END_HEADERS) {
      return this.#streams.onHeaders(id, this.#hpack.decode(bytes, start, end), endsStream);
    }
    this.#block = { streamId: id, endsStream, bytes: Buffer.from(bytes.subarray(start, end)), frameCount: 1 };
  }

  #continueBlock(block: OpenBlock, flags: number, payload: Buffer): void {
    const { maxHeaderBytes } = this.#hpack;
    if (++block.frameCount > MAX_HEADER_FRAMES || block.bytes.length + payload.length > maxHeaderBytes) {
      throw limitError(`headers exceed ${maxHeaderBytes} bytes or ${MAX_HEADER_FRAMES} frames`);
    }
    block.bytes = Buffer.concat([block.bytes, payload]);
    if (!(flags & Flag.END_HEADERS)) return;
    this.#block = undefined;
    const fields = this.#hpack.decode(block.bytes, 0, block.bytes.length);
    this.#streams.onHeaders(block.streamId, fields, block.endsStream);
  }

  /** Frames of unknown types are ignored. */
  #otherFrame(type: number, flags: number, id: number, payload: Buffer): void {
    if (type !== FrameType.RST_STREAM && type !== FrameType.WINDOW_UPDATE) this.#guard.countOverhead();
    switch (type) {
      case FrameType.RST_STREAM:
        checkSize("RST_STREAM", payload.length === 4);
        return this.#streams.onReset(id);
      case FrameType.WINDOW_UPDATE:
        checkSize("WINDOW_UPDATE", payload.length === 4);
        return this.#streams.onWindowUpdate(id, uint31(payload, 0));
      case FrameType.PRIORITY:
        return checkPriority(id, payload);
      case FrameType.SETTINGS:
        if (flags & Flag.ACK) return checkControl("SETTINGS", id, payload.length === 0);
        checkControl("SETTINGS", id, payload.length % SETTING_BYTES === 0);
        this.hasSettings = true;
        return this.#control.onSettings(parseSettings(payload));
      case FrameType.PING:
        checkControl("PING", id, payload.length === PING_BYTES);
        return this.#control.onPing(payload, (flags & Flag.ACK) !== 0);
      case FrameType.GOAWAY:
        // It only forbids pushes. The client's streams go on until the client closes the socket.
        return checkControl("GOAWAY", id, payload.length >= MIN_GOAWAY_BYTES);
      case FrameType.PUSH_PROMISE:
        throw protocolError("a client must not push");
      case FrameType.CONTINUATION:
        throw protocolError("CONTINUATION without a header block");
    }
  }
}

function checkSize(frameName: string, hasValidSize: boolean): void {
  if (!hasValidSize) throw frameSizeError(`${frameName} has a wrong size`);
}

function checkControl(frameName: string, id: number, hasValidSize: boolean): void {
  if (id !== 0) throw protocolError(`${frameName} must not name a stream`);
  checkSize(frameName, hasValidSize);
}

/** Priorities are deprecated and have no effect. */
function checkPriority(id: number, payload: Buffer): void {
  checkSize("PRIORITY", payload.length === PRIORITY_BYTES);
  if (id === 0 || uint31(payload, 0) === id) throw protocolError(`invalid priority of stream ${id}`);
}
