// SPDX-License-Identifier: Apache-2.0
/** A connection's output: one batch is being written while the next accumulates. */
import type { Socket } from "node:net";
import { garbage } from "../base/memory/garbage.ts";
import { writeAtOnce } from "../base/runtime/sockets.ts";
import { type Batch, ByteWriter } from "./byte_writer.ts";

export interface OutputListener {
  /** The kernel has taken a piece, and perhaps with it the whole batch. */
  onTaken(isBatchComplete: boolean): void;
}

export class SocketOutput {
  readonly writer = new ByteWriter();
  readonly #socket: Socket;
  readonly #listener: OutputListener;
  /** Pieces before `#nextPiece` have been passed to the socket. */
  #batch: Batch | null = null;
  #nextPiece = 0;
  #takenPieces = 0;

  constructor(socket: Socket, listener: OutputListener) {
    this.#socket = socket;
    this.#listener = listener;
  }

  /** Bytes that the kernel has not taken yet. */
  get unsentBytes(): number {
    return this.writer.byteCount + (this.#batch?.byteCount ?? 0);
  }

  /** Begins the next batch, unless one is being written: the socket would copy queued pieces to join them. */
  flush(): void {
    if (this.#batch !== null || this.writer.byteCount === 0) return;
    this.#batch = this.writer.take();
    garbage.onTraffic(this.#batch.byteCount);
    this.#writePieces(this.#batch);
    if (this.#takenPieces > 0) this.#reportProgress(this.#batch);
  }

  /** Passes all output to the socket, ignoring backpressure. */
  writeRest(): void {
    for (const batch of [this.#batch, this.writer.take()]) {
      const pieces = batch?.pieces.slice(this.#nextPiece) ?? [];
      this.#nextPiece = 0;
      for (const piece of pieces) this.#socket.write(piece);
    }
    this.#batch = null;
  }

  /** Held requests may keep a closed connection alive for long. */
  discard(): void {
    this.writer.take();
    this.#batch = null;
  }

  #writePieces(batch: Batch): void {
    while (this.#nextPiece < batch.pieces.length) {
      if (writeAtOnce(this.#socket, batch.pieces[this.#nextPiece++], this.#onTaken)) this.#takenPieces++;
      else if (this.#socket.writableLength > 0) return;
    }
  }

  readonly #onTaken = (error?: Error | null): void => {
    const batch = this.#batch;
    if (error || batch === null) return;
    if (++this.#takenPieces === this.#nextPiece) this.#writePieces(batch);
    this.#reportProgress(batch);
  };

  #reportProgress(batch: Batch): void {
    const isComplete = this.#takenPieces === batch.pieces.length;
    if (isComplete) {
      batch.recycle();
      this.#batch = null;
      this.#nextPiece = 0;
      this.#takenPieces = 0;
    }
    this.#listener.onTaken(isComplete);
  }
}
