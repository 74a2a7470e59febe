// SPDX-License-Identifier: Apache-2.0

/** The codes of RST_STREAM and GOAWAY (RFC 9113, section 7). */
export const ErrorCode = {
  NO_ERROR: 0,
  PROTOCOL_ERROR: 1,
  INTERNAL_ERROR: 2,
  FLOW_CONTROL_ERROR: 3,
  STREAM_CLOSED: 5,
  FRAME_SIZE_ERROR: 6,
  REFUSED_STREAM: 7,
  CANCEL: 8,
  COMPRESSION_ERROR: 9,
  ENHANCE_YOUR_CALM: 11,
} as const;
export type ErrorCode = typeof ErrorCode[keyof typeof ErrorCode];

/** A fault of the client that ends the connection. The message is sent with GOAWAY. */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";

  constructor(readonly code: ErrorCode, message: string) {
    super(message);
  }
}

export const protocolError = (message: string) => new ConnectionError(ErrorCode.PROTOCOL_ERROR, message);
export const frameSizeError = (message: string) => new ConnectionError(ErrorCode.FRAME_SIZE_ERROR, message);
export const flowError = (message: string) => new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, message);
export const hpackError = (message: string) => new ConnectionError(ErrorCode.COMPRESSION_ERROR, message);
export const limitError = (message: string) => new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, message);
