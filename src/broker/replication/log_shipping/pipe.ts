// SPDX-License-Identifier: Apache-2.0
/** The replication transport. Tests substitute an in-memory one that splits, delays and drops data. */
import type { Buffer } from "node:buffer";

export interface BytePipe {
  /** `host:port` of the peer. */
  readonly remote: string;
  /** The port of this end, if it has one. */
  readonly localPort?: number | undefined;
  /** Must be called before the current turn of the event loop ends. */
  listen(listener: PipeListener): void;
  /**
   * Sends `bytes`, which must not change until `onTaken` reports that the kernel has them. `onTaken` is not
   * called after the pipe has closed.
   */
  write(bytes: Buffer, onTaken: () => void): void;
  /** Stops reading until `resume`, to apply backpressure. */
  pause(): void;
  resume(): void;
  /** Closes both directions at once, drops unsent bytes and notifies the listener. */
  close(): void;
}

export interface PipeListener {
  /** `bytes` is valid only during the call. */
  onData(bytes: Buffer): void;
  /** Called once, as the last event. `reason` is for logging. */
  onClose(reason: string): void;
}

export interface Network {
  /** @throws on a system error or timeout */
  connect(address: string, timeoutMs: number): Promise<BytePipe>;
  /** Calls `onPipe` for each incoming connection. Port 0 picks a free port. @throws on a system error */
  listen(host: string, port: number, onPipe: (pipe: BytePipe) => void): Promise<PipeServer>;
}

export interface PipeServer {
  readonly port: number;
  /** Stops accepting; existing pipes stay open. */
  close(): Promise<void>;
}
