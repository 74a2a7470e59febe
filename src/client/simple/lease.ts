// SPDX-License-Identifier: Apache-2.0
/** The consumer's hold on one popped message. Its requests run one at a time: each may replace the receipt. */
import { isBeyondLimit, isLastAttempt, limitsDeliveries } from "../../protocol/attempts.ts";
import { CURSOR_REVIVE_QUEUE, type PopReceipt } from "../../protocol/pop_receipt.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { fitsBatchAck, type Popped } from "../../requests/pop_api.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import type { Source } from "./source.ts";

/** The consumer does not hold the message any more, so the group gets it again. */
export class LeaseLostError extends Error {
  override name = "LeaseLostError";
}

export class Lease {
  /** Its body stays compressed until the application gets it. */
  readonly message: ReceivedMessage;
  /** 1 for the first. */
  attempt: number;
  /** When the application got the message; undefined while it waits here. Monotonic, like `endMs`. */
  handedMs: number | undefined;
  /** At the broker, the lease ends about now unless it is renewed. */
  endMs: number;
  /** The application has called one of the three methods for this attempt. */
  isDecided = false;
  /** The loop that got the message was left, so a decision may never come. */
  isAbandoned = false;
  /** The lease's last request is on its way, or the lease is lost. It is not renewed from then on. */
  isEnding = false;
  #receipt: PopReceipt;
  /** Never rejects. */
  #renewing: Promise<void> | undefined;
  #abort: AbortController | undefined;
  #loss: LeaseLostError | undefined;

  constructor(readonly source: Source, { message, receipt, earlierCount }: Popped, readonly leaseMs: number) {
    this.message = message;
    this.attempt = earlierCount + 1;
    this.endMs = performance.now() + leaseMs;
    this.#receipt = receipt;
  }

  get loss(): LeaseLostError | undefined {
    return this.#loss;
  }

  /** False at Apache, which orders whole queues, and repeats all that follows a message that is given back. */
  get isSettledAlone(): boolean {
    return this.#receipt.reviveQueueId === CURSOR_REVIVE_QUEUE;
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
    const endMs = performance.now() + this.leaseMs;
    const { source } = this;
    this.#renewing ??= source.call((broker) =>
      source.api.changeInvisibleTime(broker, this.#receipt, this.leaseMs, { renewal: true })
    ).then((receipt) => {
      // An ordered message is finished, as when an operator has skipped it.
      if (receipt.popTimeMs === 0) return onLost();
      this.#receipt = receipt;
      this.endMs = endMs;
    }, (error) => {
      if (hasEnded(error)) onLost();
    }).finally(() => {
      this.#renewing = undefined;
    });
  }

  async ack(): Promise<void> {
    if (this.#renewing !== undefined) await this.#renewing;
    const { source } = this;
    // A broker of 0.2.0 tells only a single acknowledgement that it came too late.
    if (performance.now() >= this.endMs || !fitsBatchAck(this.#receipt)) {
      await this.#persist((broker) => source.api.ack(broker, this.#receipt, { rejectsLate: true }));
    } else if (!await source.ackTogether(this.#receipt)) throw this.#ended();
  }

  /** @param isAttempt false if the application has not seen the message */
  async giveBack(delayMs: number, isAttempt: boolean): Promise<void> {
    await this.#renewing;
    const extras = { suspend: isAttempt ? undefined : true };
    await this.#persist((broker) =>
      this.source.api.changeInvisibleTime(broker, this.#receipt, delayMs, extras)
    );
  }

  /** The copy comes first, so that a failure in between loses nothing. */
  async deadLetter(cause: string | undefined): Promise<void> {
    await this.#persist((broker) =>
      this.source.api.copyToDeadLetters(broker, this.#receipt, this.message, cause)
    );
    await this.ack();
  }

  async #persist(request: Parameters<Source["persist"]>[0]): Promise<void> {
    try {
      await this.source.persist(request);
    } catch (error) {
      throw hasEnded(error) ? this.#ended() : error;
    }
  }

  #ended(): LeaseLostError {
    this.lose("its lease has ended");
    return this.#loss!;
  }
}

function hasEnded(error: unknown): boolean {
  return error instanceof ResponseError && error.code === ResponseCode.NO_MESSAGE;
}
