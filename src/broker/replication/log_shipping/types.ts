// SPDX-License-Identifier: Apache-2.0
/** The interfaces between replication and the broker. */
import type { Buffer } from "node:buffer";

interface Log {
  /** Start of the oldest file. */
  readonly minPhysicalOffset: number;
  /** End of the log as appended. */
  readonly maxPhysicalOffset: number;
  readonly writtenOffset: number;
  readonly flushedOffset: number;
  /** The size of each log file. A frame never crosses a file boundary. */
  readonly logFileBytes: number;
  /** Calls `listener` as soon as more is written, before consumers see it. */
  onWritten(listener: () => void): void;
  /** Calls `listener` when *written* or *flushed* advances. */
  onWatermark(listener: () => void): void;
}

/** The master's store. */
export interface SourceLog extends Log {
  /** Checks a range in the background, and repairs it. */
  readonly repairs?: { suspect(range: { startOffset: number; endOffset: number }): void };
  /**
   * Copies up to `bytes` written bytes of one file into `target`, asynchronously if they are not in memory.
   * @returns the number of bytes copied; 0 if the log does not have them
   * @throws on an I/O error
   */
  readLog(target: Buffer, at: number, offset: number, bytes: number): number | Promise<number>;
}

/** The slave's store. */
export interface ReplicaLog extends Log {
  /** The offset of the next expected byte: the end of the log plus any partial record. */
  readonly replicatedOffset: number;
  /** The offset of the last whole record; -1 if there is none. */
  readonly lastRecordOffset: number;
  /** Why the store rejects a master's bytes; undefined if it accepts them. */
  refusalOf(kind: "copy"): { readonly reason?: string; readonly message: string } | undefined;
  /**
   * Accepts bytes from within one file of the master's log. Whole records are appended in memory unchanged,
   * for `writeReplicated`; a partial record is buffered.
   * @throws ReplicaError if the bytes are invalid at this offset; StoreRefusedError
   */
  appendReplicated(physicalOffset: number, bytes: Buffer): void;
  /** Writes the appended records at once. @throws StoreRefusedError on failure, which discards them */
  writeReplicated(): void;
  /** Drops the buffered partial record; the master will resend it. */
  dropUnfinished(): void;
  /** Resolves when all earlier appends are durable. @throws if a flush has failed */
  flush(): Promise<void>;
  /** The record that starts at an offset, if any, even if consumers can't see it yet. */
  readRecord(physicalOffset: number): Uint8Array | undefined;
}

/**
 * Queries the master's log before replication starts, with requests that Apache also serves. A rejection
 * means that the master is unreachable; the slave retries later.
 */
export interface MasterProbe {
  /** `commitLogMinOffset` and `commitLogMaxOffset` from GET_BROKER_RUNTIME_INFO. */
  range(): Promise<{ minOffset: number; endOffset: number }>;
  /** The stored record from VIEW_MESSAGE_BY_ID; undefined if the master has none at this offset. */
  record(physicalOffset: number): Promise<Uint8Array | undefined>;
  /** `mappedFileSizeCommitLog` from GET_BROKER_CONFIG, if present. */
  logFileBytes(): Promise<number | undefined>;
}

/** A slave as its master sees it. */
export interface SlaveState {
  /** The remote `ip:port` of the connection. */
  readonly address: string;
  /** 0 before the first report, and for an empty slave. */
  readonly ackedOffset: number;
  /** The end of the bytes written to the socket. */
  readonly transferredOffset: number;
  /** The lag behind the master's log. */
  readonly gapBytes: number;
  /** Whether the gap is below the operator's limit (`haMaxGapNotInSync`). */
  readonly isInSync: boolean;
  readonly transferredBytesPerSecond: number;
}

export type SlavePhase =
  /** There is no master to follow. */
  | "IDLE"
  /** Connecting, comparing logs or backing off. */
  | "SEEKING"
  /** Connected and replicating. */
  | "FOLLOWING"
  /** The logs don't match and an operator must decide. The comparison is repeated periodically. */
  | "REFUSING";

/** A slave as it sees itself. */
export interface FollowerState {
  readonly phase: SlavePhase;
  /** `host:port` of the master's replication port; undefined without one. */
  readonly masterAddress: string | undefined;
  /** The port from which it is connected, by which tools find it in its master's list. */
  readonly localPort?: number | undefined;
  /** Why the slave is not following; undefined while following or on the first attempt. */
  readonly problem: string | undefined;
  /** The logs match, but the disk is too full to follow. */
  readonly lacksRoom?: boolean;
  /** Wall-clock times of the last read and the last report; 0 if there was none. */
  readonly lastReadMs: number;
  readonly lastReportMs: number;
  readonly receivedBytesPerSecond: number;
}
