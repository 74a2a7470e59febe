// SPDX-License-Identifier: Apache-2.0
/** Waiting for a broker that restarts, or for its successor. */
import { setTimeout } from "node:timers/promises";
import { backoffMs } from "../base/loop/backoff.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { ConnectError } from "../remoting/errors.ts";

/** Longer than an election, and than most restarts. */
export const FAILOVER_TIMEOUT_MS = 30_000;
const BACKOFF = { firstMs: 25, maxMs: 1000 };

const UNAVAILABLE_CODES: ReadonlySet<number> = new Set([
  ResponseCode.SYSTEM_BUSY,
  ResponseCode.SERVICE_NOT_AVAILABLE,
  ResponseCode.SLAVE_NOT_AVAILABLE,
  ResponseCode.GO_AWAY,
]);

/** A topic's route names no master for now. */
export class NoMasterError extends ResponseError {
  constructor(remark: string) {
    super(ResponseCode.TOPIC_NOT_EXIST, remark);
  }
}

/** Whether a request was not carried out, for a reason that passes. */
export function isUnavailable(error: unknown): boolean {
  return error instanceof ConnectError || error instanceof NoMasterError ||
    (error instanceof ResponseError && UNAVAILABLE_CODES.has(error.code));
}

/** Longer after each failure and random, so that clients don't return in step. */
export function retryPauseMs(failures: number): number {
  const maxMs = backoffMs(BACKOFF, failures);
  return maxMs / 2 + Math.random() * maxMs / 2;
}

/** Pauses after a failure. Ends on abort. */
export function backOff(failures: number, signal?: AbortSignal): Promise<void> {
  return pause(retryPauseMs(failures), signal);
}

/** Keeps the program alive, and ends early on abort. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return setTimeout(ms, undefined, { signal }).catch(() => {});
}

/** Rejects with the signal's reason on abort, while the work goes on. */
export function abortable<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    work.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
