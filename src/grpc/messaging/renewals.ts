// SPDX-License-Identifier: Apache-2.0
/**
 * Extends the leases of push consumers while they are connected. A client keeps the first handle of a message,
 * so its requests are translated to the newest. Nothing is stored: a lease that is not extended expires, and
 * its message is delivered again. [RMQ DefaultReceiptHandleManager]
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/clock.ts";
import { eachSliced } from "../../base/each_sliced.ts";
import type { Operations } from "../../broker/operations.ts";
import type { GrpcCall } from "../call.ts";
import { changeLease, parseLease, RELEASE_MS } from "./lease.ts";

const logger = getLogger(["rmq", "grpc"]);

const MAX_LEASES = 1_000_000;
/** A lease is extended in its second half, which leaves several sweeps for retries. */
const SWEEPS_PER_LEASE = 12;

/** What the messages of one ReceiveMessage call share. */
export interface Receiver {
  readonly call: GrpcCall;
  readonly clientKey: string;
  readonly topic: string;
  readonly group: string;
}

interface Renewal {
  readonly receiver: Receiver;
  /** When renewal ends even if the consumer is still connected. */
  readonly giveUpMs: number;
  handle: string;
  expiryMs: number;
  /** Set while the handle is being replaced. Never rejects. */
  changing: Promise<void> | undefined;
}

export class Renewals {
  readonly #broker: Operations;
  readonly #isConnected: (clientKey: string) => boolean;
  readonly #renewals = new Map<string, Renewal>();
  readonly #timer: Timer;

  constructor(broker: Operations, isConnected: (clientKey: string) => boolean) {
    this.#broker = broker;
    this.#isConnected = isConnected;
    this.#timer = broker.clock.every(broker.settings().grpcLeaseMs / SWEEPS_PER_LEASE, () => {
      void eachSliced(broker.clock, this.#renewals, ([key, renewal]) => this.#renewIfDue(key, renewal));
    });
  }

  get isFull(): boolean {
    return this.#renewals.size >= MAX_LEASES;
  }

  add(receiver: Receiver, handle: string, popTimeMs: number): void {
    const { grpcLeaseMs, grpcMaxRenewalMs } = this.#broker.settings();
    this.#renewals.set(keyOf(receiver.topic, receiver.group, handle), {
      receiver,
      handle,
      expiryMs: popTimeMs + grpcLeaseMs,
      giveUpMs: popTimeMs + grpcMaxRenewalMs,
      changing: undefined,
    });
  }

  /** Ends the renewal of a handle, if it has one. @returns the newest handle */
  take(topic: string, group: string, handle: string): string | Promise<string> {
    if (this.#renewals.size === 0) return handle;
    const key = keyOf(topic, group, handle);
    const renewal = this.#renewals.get(key);
    if (renewal === undefined) return handle;
    this.#renewals.delete(key);
    return renewal.changing?.then(() => renewal.handle) ?? renewal.handle;
  }

  /** Returns the messages of a client that shuts down. Its last acknowledgements still count. */
  release(clientKey: string): void {
    void eachSliced(this.#broker.clock, this.#renewals, ([key, renewal]) => {
      if (renewal.receiver.clientKey !== clientKey) return;
      const release = () => {
        const isLive = this.#renewals.has(key) && renewal.expiryMs > this.#broker.clock.nowMs();
        if (isLive) this.#change(renewal, RELEASE_MS);
      };
      if (renewal.changing === undefined) release();
      else void renewal.changing.then(release);
    });
  }

  /** Leaves the leases as they are, so that consumers can still acknowledge after a quick restart. */
  stop(): void {
    this.#timer.cancel();
    this.#renewals.clear();
  }

  #renewIfDue(key: string, renewal: Renewal): void {
    const nowMs = this.#broker.clock.nowMs();
    const { grpcLeaseMs } = this.#broker.settings();
    const isDue = renewal.expiryMs - nowMs <= grpcLeaseMs / 2 && renewal.changing === undefined;
    if (!isDue || !this.#renewals.has(key)) return;
    if (renewal.expiryMs <= nowMs) this.#renewals.delete(key);
    else if (nowMs < renewal.giveUpMs && this.#isConnected(renewal.receiver.clientKey)) {
      this.#change(renewal, grpcLeaseMs);
    }
  }

  #change(renewal: Renewal, invisibleMs: number): void {
    if (renewal.changing !== undefined) return;
    const { call, topic, group } = renewal.receiver;
    const expiryMs = this.#broker.clock.nowMs() + invisibleMs;
    renewal.changing = changeLease(this.#broker, call, parseLease(topic, group, renewal.handle), invisibleMs)
      .then(
        (handle) => void Object.assign(renewal, { handle, expiryMs }),
        (error) =>
          logger.debug("can't renew a message of {topic} for {group}: {error}", { topic, group, error }),
      ).finally(() => renewal.changing = undefined);
  }
}

function keyOf(topic: string, group: string, handle: string): string {
  return `${topic} ${group} ${handle}`;
}
