// SPDX-License-Identifier: Apache-2.0
/** A connection over a socket in memory, driven frame by frame with a manual clock. */
import { Buffer } from "node:buffer";
import { Duplex } from "node:stream";
import { Http2Connection } from "../../../../src/grpc/http2/connection.ts";
import { FrameSplitter, NO_PREFACE } from "../../../../src/grpc/http2/frame_splitter.ts";
import { Flag, FrameType, PREFACE, Setting } from "../../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../../src/grpc/http2/hpack_encoder.ts";
import type { Http2Limits } from "../../../../src/grpc/http2/limits.ts";
import { encodeSettings } from "../../../../src/grpc/http2/settings.ts";
import type { Http2Stream, StreamListener } from "../../../../src/grpc/http2/stream.ts";
import type { StreamAcceptor } from "../../../../src/grpc/http2/stream_table.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns } from "../../../harness/until.ts";

export function uint32(value: number): Buffer {
  return Buffer.of(value >> 24, value >> 16, value >> 8, value);
}

export function frame(type: number, flags: number, id: number, payload: Uint8Array = Buffer.of()): Buffer {
  return Buffer.concat([uint32(payload.length << 8 | type), Buffer.of(flags), uint32(id), payload]);
}

export const POST = encodeHeaders({ ":method": "POST", ":scheme": "http", ":path": "/" });
export const HELLO = Buffer.concat([PREFACE, frame(FrameType.SETTINGS, 0, 0)]);
export const begin = (id: number) => frame(FrameType.HEADERS, Flag.END_HEADERS, id, POST);
export const request = (id: number) => frame(FrameType.HEADERS, Flag.END_HEADERS | Flag.END_STREAM, id, POST);
export const widen = (id: number, bytes: number) => frame(FrameType.WINDOW_UPDATE, 0, id, uint32(bytes));
export const initialWindow = (bytes: number) =>
  frame(FrameType.SETTINGS, 0, 0, encodeSettings([Setting.INITIAL_WINDOW_SIZE, bytes]));

export class Wire {
  readonly clock = new ManualClock();
  readonly frames: { type: number; flags: number; id: number; payload: Buffer }[] = [];
  readonly streams: Http2Stream[] = [];
  /** The listeners' calls, with the index of their stream. */
  readonly events: string[] = [];
  readonly closes: (Error | undefined)[] = [];
  readonly socket: Duplex;
  readonly connection: Http2Connection;
  writeCount = 0;
  isReading = true;
  #heldWrite: (() => void) | undefined;

  constructor(
    limits?: Partial<Http2Limits>,
    onStream: StreamAcceptor["onStream"] = (stream) => this.#record(stream),
  ) {
    const splitter = new FrameSplitter({
      onFrame: (type, flags, id, bytes, start, end) =>
        this.frames.push({ type, flags, id, payload: bytes.subarray(start, end) }),
    }, NO_PREFACE);
    this.socket = new Duplex({
      read() {},
      write: (chunk, _, done) => {
        this.writeCount++;
        this.#heldWrite = () => (splitter.push(Buffer.from(chunk)), done());
        if (this.isReading) this.#heldWrite();
      },
    });
    this.connection = new Http2Connection(
      this.socket,
      { onStream, onClose: (error) => this.closes.push(error) },
      limits,
      this.clock,
    );
  }

  /** Sends one chunk and waits until the server has nothing more to write. */
  async send(...parts: Buffer[]): Promise<this> {
    if (parts.length > 0) this.socket.push(Buffer.concat(parts));
    for (let count = -1; count !== this.writeCount; await turns(3)) count = this.writeCount;
    return this;
  }

  async pass(ms: number): Promise<void> {
    this.clock.advance(ms);
    await this.send();
  }

  async readAgain(): Promise<void> {
    this.isReading = true;
    this.#heldWrite!();
    await this.send();
  }

  ofType(type: number) {
    return this.frames.filter((frame) => frame.type === type);
  }

  body(id: number): Buffer {
    return Buffer.concat(
      this.ofType(FrameType.DATA).filter((frame) => frame.id === id).map(({ payload }) => payload),
    );
  }

  /** The last stream and the code of each GOAWAY. */
  get goAways(): number[][] {
    return this.ofType(FrameType.GOAWAY).map((
      { payload },
    ) => [payload.readUInt32BE(0), payload.readUInt32BE(4)]);
  }

  /** The stream and the code of each RST_STREAM. */
  get resets(): number[][] {
    return this.ofType(FrameType.RST_STREAM).map(({ id, payload }) => [id, payload.readUInt32BE(0)]);
  }

  #record(stream: Http2Stream): StreamListener {
    const index = this.streams.push(stream) - 1;
    const note = (event: string) => () => this.events.push(`${event} ${index}`);
    return { onData: note("data"), onEnd: note("end"), onAbort: note("abort"), onDrain: note("drain") };
  }
}
