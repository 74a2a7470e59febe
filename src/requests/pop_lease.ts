// SPDX-License-Identifier: Apache-2.0
/** A group's hold on a popped message. One that is neither renewed nor ended expires. */
import type { Clock } from "../base/loop/clock.ts";
import type { PopReceipt } from "../protocol/pop_receipt.ts";
import type { AdminPeer } from "./ask.ts";
import { fitsBatchAck, type PopApi, type Popped } from "./pop_api.ts";
import type { ReceivedMessage } from "./received_message.ts";

/** A group's topic on one broker set, wherever its master is. */
export interface LeaseSource {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly api: PopApi;
  /** Whether an acknowledgement fails once the lease has ended. */
  readonly rejectsLate?: true;
  /** One attempt. */
  call<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T>;
  /** Like `call`, with as many attempts as the end of a lease is worth. */
  persist<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T>;
  /** Acknowledges in one request with others. @returns false if it came too late to count */
  ackTogether(receipt: PopReceipt): Promise<boolean>;
}

/** Its requests run one at a time, because each change replaces the receipt. */
export class PopLease<Source extends LeaseSource = LeaseSource> {
  readonly message: ReceivedMessage;
  #receipt: PopReceipt;
  /** Never rejects. */
  #changing: Promise<void> | undefined;

  /** @param endMs when the lease ends at the broker unless it is renewed, by the monotonic clock */
  constructor(readonly source: Source, { message, receipt }: Popped, public endMs: number) {
    this.message = message;
    this.#receipt = receipt;
  }

  get receipt(): PopReceipt {
    return this.#receipt;
  }

  /** The topic that stores the message: a retry topic for a redelivery. */
  get holdingTopic(): string {
    return this.source.api.holdingTopic(this.#receipt);
  }

  get isChanging(): boolean {
    return this.#changing !== undefined;
  }

  /** One attempt. If it fails, the lease stays as it was. @returns false if the message is finished */
  extend(leaseMs: number): Promise<boolean> {
    const { source } = this;
    return this.#change(
      leaseMs,
      () =>
        source.call((broker) =>
          source.api.changeInvisibleTime(broker, this.#receipt, leaseMs, { renewal: true })
        ),
    );
  }

  /** @param isAttempt false if the application has not seen the message */
  async giveBack(delayMs: number, isAttempt: boolean): Promise<void> {
    const extras = { suspend: isAttempt ? undefined : true };
    await this.#change(
      delayMs,
      () =>
        this.persist((broker) => this.source.api.changeInvisibleTime(broker, this.#receipt, delayMs, extras)),
    );
  }

  /** Resolves once the acknowledgement is as durable as a sent message. */
  async ack(): Promise<void> {
    while (this.#changing !== undefined) await this.#changing;
    const { clock, api, rejectsLate } = this.source;
    // A broker of 0.2.0 tells only a single acknowledgement that it came too late.
    if ((rejectsLate && clock.monotonicMs() >= this.endMs) || !fitsBatchAck(this.#receipt)) {
      await this.persist((broker) => api.ack(broker, this.#receipt, { rejectsLate }));
    } else if (!await this.source.ackTogether(this.#receipt)) throw this.endedError();
  }

  /** The copy comes first, so that a failure in between loses nothing. */
  async deadLetter(cause: string | undefined): Promise<void> {
    await this.persist((broker) =>
      this.source.api.copyToDeadLetters(broker, this.#receipt, this.message, cause)
    );
    await this.ack();
  }

  protected persist<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T> {
    return this.source.persist(request);
  }

  protected endedError(): Error {
    return new Error(`the lease of the message ${this.message.messageId} has ended`);
  }

  async #change(invisibleMs: number, request: () => Promise<PopReceipt>): Promise<boolean> {
    while (this.#changing !== undefined) await this.#changing;
    const endMs = this.source.clock.monotonicMs() + invisibleMs;
    const changed = request().then((receipt) => {
      // An ordered message is finished, as when an operator has skipped it.
      if (receipt.popTimeMs === 0) return false;
      this.#receipt = receipt;
      this.endMs = endMs;
      return true;
    });
    const onEnd = () => {
      this.#changing = undefined;
    };
    this.#changing = changed.then(onEnd, onEnd);
    return await changed;
  }
}
