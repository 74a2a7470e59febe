// SPDX-License-Identifier: Apache-2.0

/** What one connection may use. */
export interface Http2Limits {
  /** Further streams are refused. High, because every long poll holds a stream. */
  readonly maxConcurrentStreams: number;
  /** The limit on the headers of one request, compressed as well as decoded. */
  readonly maxHeaderBytes: number;
  /** While more response data waits for the client, new streams are refused. */
  readonly busyQueuedBytes: number;
  /** While more response data waits for the client, a stream that adds to it is aborted. */
  readonly maxQueuedBytes: number;
  /** Streams that are cancelled, refused or malformed, per check period. */
  readonly maxResetsPerPeriod: number;
  /** Frames that advance no request, per check period, beyond those that responses explain. */
  readonly maxOverheadFramesPerPeriod: number;
  /** How long a connection may have no stream. 0 means no limit. */
  readonly idleTimeoutMs: number;
  /** How long a client may take to send its preface and settings. */
  readonly handshakeTimeoutMs: number;
  /** How long a client may take to accept one full frame of waiting output. */
  readonly stallTimeoutMs: number;
}

/** How often time-outs are checked and flood counters start over. */
export const CHECK_PERIOD_MS = 5000;

export const DEFAULT_LIMITS: Http2Limits = {
  maxConcurrentStreams: 16_384,
  maxHeaderBytes: 16_384,
  busyQueuedBytes: 32 << 20,
  maxQueuedBytes: 256 << 20,
  maxResetsPerPeriod: 20_000,
  maxOverheadFramesPerPeriod: 5000,
  idleTimeoutMs: 120_000,
  handshakeTimeoutMs: 20_000,
  stallTimeoutMs: 60_000,
};
