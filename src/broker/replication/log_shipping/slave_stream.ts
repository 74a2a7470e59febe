// SPDX-License-Identifier: Apache-2.0
/** What differs on the slave's side between the classic stream and that of a controlled set. */
import type { Buffer } from "node:buffer";
import type { Comparison } from "./comparison.ts";
import type { BytePipe } from "./pipe.ts";
import type { MasterProbe } from "./types.ts";
import type { HeadLayout } from "./wire.ts";

/** One attempt to follow a master. */
export interface Attempt {
  readonly probe: MasterProbe;
  connect(haAddress: string): Promise<BytePipe>;
  /** @throws once the attempt is cancelled; the store may be closed by then */
  check(): void;
}

/** `pipe` is set if the comparison needed the connection. */
export type StreamOpening = Comparison & { readonly pipe?: BytePipe };

export interface SlaveStream {
  readonly head: HeadLayout;
  encodeReport(offset: number): Buffer;
  /** Compares the logs. Rejects if the master is unreachable. */
  open(attempt: Attempt): Promise<StreamOpening>;
  /** Called before a frame's body is appended. Throw to reject it. */
  onHead(head: Buffer, endOffset: number): void;
  /** Called after the bytes of one read were written. */
  onWritten(): void;
}
