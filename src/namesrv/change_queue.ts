// SPDX-License-Identifier: Apache-2.0
/**
 * Applies large registrations one per turn of the event loop, so that routes and heartbeats are served in
 * between when all brokers register at once. Other changes of the route table queue behind them: a
 * registration must not undo a later unregistration or deletion.
 */
import { nextTurn } from "../base/loop/slices.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { refused } from "../protocol/response_error.ts";
import type { Response } from "../remoting/command.ts";
import type { Handler, Request } from "../remoting/request.ts";

/** About 400 topics, which take a millisecond. */
const LARGE_BODY_BYTES = 64 << 10;
/** Beyond either limit, the oldest changes are applied at once. */
const MAX_QUEUED_BYTES = 512 << 20;
const MAX_QUEUED = 10_000;

type Change = (request: Request) => Response;

export class ChangeQueue {
  readonly #queued: { readonly bytes: number; readonly apply: () => void }[] = [];
  #queuedBytes = 0;

  /** Wraps a handler that changes the route table. */
  inOrder(change: Change): Handler {
    return (request) => {
      const bytes = request.body?.length ?? 0;
      if (this.#queued.length === 0 && bytes < LARGE_BODY_BYTES) return change(request);
      return new Promise<Response>((resolve, reject) =>
        this.#add(bytes, () => {
          try {
            resolve(applyQueued(change, request));
          } catch (error) {
            reject(error);
          }
        })
      );
    };
  }

  #add(bytes: number, apply: () => void): void {
    this.#queued.push({ bytes, apply });
    this.#queuedBytes += bytes;
    if (this.#queued.length === 1) void this.#drain();
    while (this.#queuedBytes > MAX_QUEUED_BYTES || this.#queued.length > MAX_QUEUED) this.#applyOldest();
  }

  async #drain(): Promise<void> {
    while (this.#queued.length > 0) {
      await nextTurn();
      do this.#applyOldest(); while (this.#queued.length > 0 && this.#queued[0].bytes < LARGE_BODY_BYTES);
    }
  }

  #applyOldest(): void {
    const { bytes, apply } = this.#queued.shift()!;
    this.#queuedBytes -= bytes;
    apply();
  }
}

function applyQueued(change: Change, request: Request): Response {
  // A registration ends with its connection.
  if (request.code === RequestCode.REGISTER_BROKER && request.connection.closed) {
    throw refused("the connection closed before the registration was applied");
  }
  return change(request);
}
