// SPDX-License-Identifier: Apache-2.0

/** A peer is unreachable, the connection broke, or a request timed out. */
export class RemotingIoError extends Error {
  override name = "RemotingIoError";
}

/** No connection was made, so the peer has not seen the request. */
export class ConnectError extends RemotingIoError {}

/** A malformed frame or header. The connection is closed without a response. */
export class FrameError extends Error {
  override name = "FrameError";
}

/** Whether the request that failed with this error may have been carried out. */
export function isUnanswered(error: unknown): error is RemotingIoError {
  return error instanceof RemotingIoError && !(error instanceof ConnectError);
}
