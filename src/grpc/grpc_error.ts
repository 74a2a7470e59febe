// SPDX-License-Identifier: Apache-2.0
/** Values of the `grpc-status` trailer. */
export const GrpcStatus = {
  OK: 0,
  INVALID_ARGUMENT: 3,
  NOT_FOUND: 5,
  RESOURCE_EXHAUSTED: 8,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
} as const;

/** Fails a call at the level of gRPC. RocketMQ's own errors travel in a successful call: see `StatusError`. */
export class GrpcError extends Error {
  constructor(readonly status: keyof typeof GrpcStatus, message: string) {
    super(message);
  }
}

export function malformed(problem: string): GrpcError {
  return new GrpcError("INVALID_ARGUMENT", `the request is malformed: ${problem}`);
}
