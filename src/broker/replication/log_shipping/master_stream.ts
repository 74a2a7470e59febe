// SPDX-License-Identifier: Apache-2.0
/** What differs on the master's side between the classic stream and that of a controlled set. */
import type { Buffer } from "node:buffer";
import type { BytePipe } from "./pipe.ts";
import { FRAME_HEAD_BYTES, ReportReader, writeFrameHead } from "./wire.ts";

/** The sending side of one connection. */
export interface Transfer {
  /** The acknowledged offset that waiting sends can rely on; -1 until known. */
  readonly provenOffset: number;
  /** The first report starts the transfer; later ones acknowledge. */
  onReport(offset: number): void;
  sendHeartbeat(): void;
  /** Logs the reason and closes the connection. */
  reject(reason: string): void;
}

export interface SlaveInput {
  onData(bytes: Buffer): void;
  onClose(): void;
}

export interface MasterStream {
  readonly headBytes: number;
  writeHead(target: Buffer, offset: number, bodyBytes: number, at: number): void;
  /** A frame that starts at `offset` must end at or before the result. */
  frameLimit(offset: number): number;
  /** Returns the reader of a new connection, or undefined to close it. */
  accept(transfer: Transfer, pipe: BytePipe): SlaveInput | undefined;
}

export const CLASSIC_STREAM: MasterStream = {
  headBytes: FRAME_HEAD_BYTES,
  writeHead: writeFrameHead,
  frameLimit: () => Infinity,
  accept(transfer) {
    const reports = new ReportReader();
    return {
      onData(bytes) {
        const report = reports.read(bytes);
        if (report !== undefined) transfer.onReport(report);
      },
      onClose() {},
    };
  },
};
