// SPDX-License-Identifier: Apache-2.0
/** A lease, and what the application has done with it. The body stays compressed until the application gets it. */
import { isBeyondLimit, isLastAttempt, limitsDeliveries } from "../../protocol/attempts.ts";
import { CURSOR_REVIVE_QUEUE } from "../../protocol/pop_receipt.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { AdminPeer } from "../../requests/ask.ts";
import type { Popped } from "../../requests/pop_api.ts";
import { PopLease } from "../../requests/pop_lease.ts";
import type { Source } from "./source.ts";

/** The consumer does not hold the message any more, so the group gets it again. */
export class LeaseLostError extends Error {
  override name = "LeaseLostError";
}

export class Lease extends PopLease<Source> {
  /** 1 for the first. */
  attempt: number;
  /** When the application got the message; undefined while it waits here. Monotonic, like `endMs`. */
  handedMs: number | undefined;
  /** The application has called one of the three methods for this attempt. */
  isDecided = false;
  /** The loop that got the message was left, so a decision may never come. */
  isAbandoned = false;
  /** The lease's last request is on its way, or the lease is lost. It is not renewed from then on. */
  isEnding = false;
  #abort: AbortController | undefined;
  #loss: LeaseLostError | undefined;

  constructor(source: Source, popped: Popped, readonly leaseMs: number) {
    super(source, popped, performance.now() + leaseMs);
    this.attempt = popped.earlierCount + 1;
  }

  get loss(): LeaseLostError | undefined {
    return this.#loss;
  }

  /** False at Apache, which orders whole queues, and repeats all that follows a message that is given back. */
  get isSettledAlone(): boolean {
    return this.receipt.reviveQueueId === CURSOR_REVIVE_QUEUE;
  }

  /** Made on first use, because most handlers never look at it. */
  get signal(): AbortSignal {
    this.#abort ??= new AbortController();
    if (this.#loss !== undefined) this.#abort.abort(this.#loss);
    return this.#abort.signal;
  }

  /** Why the message must become a dead letter on arrival, if it must. */
  excessOver(maxAttempts: number): string | undefined {
    const isBeyond = limitsDeliveries(this.source.subscription.topic) &&
      isBeyondLimit(this.attempt, maxAttempts);
    return isBeyond ? `it was delivered ${this.attempt - 1} times without an ack` : undefined;
  }

  /** Why the message must become a dead letter if this attempt fails, if it must. */
  async causeIfFailed(): Promise<string | undefined> {
    const isLast = isLastAttempt(this.attempt, await this.source.maxAttempts());
    return isLast ? `it has failed ${this.attempt} times` : undefined;
  }

  /** The pause after this attempt. @param delaysMs the last value repeats */
  delayFrom(delaysMs: readonly number[]): number {
    return delaysMs[Math.min(this.attempt, delaysMs.length) - 1];
  }

  lose(reason: string): void {
    this.isEnding = true;
    this.#loss ??= new LeaseLostError(`the message ${this.message.messageId} will come again: ${reason}`);
    this.#abort?.abort(this.#loss);
  }

  /** One attempt. @param onLost called if the broker says that the lease has ended */
  renew(onLost: () => void): void {
    if (this.isChanging) return;
    this.extend(this.leaseMs).then((isHeld) => {
      if (!isHeld) onLost();
    }, (error) => {
      if (hasEnded(error)) onLost();
    });
  }

  protected override async persist<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T> {
    try {
      return await this.source.persist(request);
    } catch (error) {
      throw hasEnded(error) ? this.endedError() : error;
    }
  }

  protected override endedError(): LeaseLostError {
    this.lose("its lease has ended");
    return this.#loss!;
  }
}

function hasEnded(error: unknown): boolean {
  return error instanceof ResponseError && error.code === ResponseCode.NO_MESSAGE;
}
