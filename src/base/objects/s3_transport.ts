// SPDX-License-Identifier: Apache-2.0
/** HTTP requests that are retried with exponential back-off and jitter, as AWS's SDKs do. */
import { Buffer } from "node:buffer";
import { setTimeout as delay } from "node:timers/promises";
import { backoffMs } from "../loop/backoff.ts";
import { Fetcher, isAboutCertificate, type Outgoing, reasonOf } from "./s3_fetcher.ts";
import { type Reply, RequestError } from "./s3_replies.ts";

const BACKOFF = { firstMs: 100, maxMs: 20_000 };
/** An attempt ends after this long without a byte. The limit doubles with each such attempt. */
const FIRST_SILENCE_MS = 10_000;
/** `fetch` does not show the progress of an upload, so it gets the time for its bytes at this rate. */
const SLOWEST_BYTES_PER_MS = 100;
/** The timeout of the calls that clean up after an interruption. */
const CLEANUP_TIMEOUT_MS = 2000;
const MAX_ERROR_BYTES = 64 << 10;

export interface HttpRequest extends Outgoing {
  /** The limit for the body of a successful reply. */
  readonly maxBytes: number;
}

/** Makes one request. @throws RequestError */
export type Send = (request: HttpRequest) => Promise<Reply>;

class SilenceError extends RequestError {}

export class Transport {
  #timeoutMs: number;
  readonly #fetcher = new Fetcher();
  readonly #calls = new Set<AbortController>();

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Repeats `attempt` while it throws a transient RequestError, until the timeout has passed without progress.
   * @param retryForMs gives up earlier, but leaves a slow attempt its time
   */
  async call<T>(attempt: (send: Send) => Promise<T>, retryForMs = Infinity): Promise<T> {
    const call = new AbortController();
    const timeoutMs = this.#timeoutMs;
    const firstSilenceMs = Math.min(FIRST_SILENCE_MS, timeoutMs / 2);
    let silenceMs = firstSilenceMs;
    let deadlineMs: number | undefined;
    this.#calls.add(call);
    try {
      for (let attempts = 1;; attempts++) {
        try {
          return await attempt((request) =>
            exchange(this.#fetcher, request, Math.round(silenceMs), call.signal)
          );
        } catch (error) {
          call.signal.throwIfAborted();
          if (!(error instanceof RequestError && error.isTransient)) throw error;
          const silentMs = error instanceof SilenceError ? silenceMs : 0;
          deadlineMs ??= performance.now() - silentMs + Math.min(timeoutMs, retryForMs);
          const leftMs = deadlineMs - performance.now();
          if (leftMs <= 0) {
            throw attempts === 1 ? error : new Error(`${error.message} (${attempts} attempts)`);
          }
          silenceMs = Math.max(firstSilenceMs, Math.min(silenceMs + silentMs, leftMs));
          const delayMs = Math.random() * backoffMs(BACKOFF, attempts);
          await delay(Math.min(delayMs, leftMs), undefined, { signal: call.signal }).catch(() => {});
          call.signal.throwIfAborted();
        }
      }
    } finally {
      this.#calls.delete(call);
    }
  }

  /** See `ObjectStore.interrupt`. */
  interrupt(): void {
    this.#timeoutMs = Math.min(this.#timeoutMs, CLEANUP_TIMEOUT_MS);
    for (const call of this.#calls) call.abort(new Error("cancelled"));
  }

  close(): void {
    this.interrupt();
    this.#fetcher.close();
  }
}

async function exchange(
  fetcher: Fetcher,
  request: HttpRequest,
  silenceMs: number,
  cancelled: AbortSignal,
): Promise<Reply> {
  const { body, maxBytes } = request;
  cancelled.throwIfAborted();
  const attempt = new AbortController();
  const abort = () => attempt.abort();
  cancelled.addEventListener("abort", abort);
  const uploadMs = Math.round((body?.length ?? 0) / SLOWEST_BYTES_PER_MS);
  let timer = setTimeout(abort, silenceMs + uploadMs);
  try {
    const response = await fetcher.send(request, attempt.signal);
    const isOk = response.status < 300;
    const limit = isOk ? maxBytes : MAX_ERROR_BYTES;
    const chunks: Uint8Array[] = [];
    let size = 0;
    for await (const chunk of response.body ?? []) {
      clearTimeout(timer);
      timer = setTimeout(abort, silenceMs);
      chunks.push(chunk);
      size += chunk.length;
      if (size > limit) break;
    }
    attempt.signal.throwIfAborted();
    if (size > limit && isOk) throw new RequestError(`the reply exceeds ${limit} bytes`, false);
    return { status: response.status, headers: response.headers, body: Buffer.concat(chunks) };
  } catch (error) {
    if (error instanceof RequestError) throw error;
    if (attempt.signal.aborted) throw new SilenceError(`no response in ${silenceMs + uploadMs} ms`, true);
    throw new RequestError(reasonOf(error), !isAboutCertificate(error));
  } finally {
    clearTimeout(timer);
    cancelled.removeEventListener("abort", abort);
  }
}
