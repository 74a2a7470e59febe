// SPDX-License-Identifier: Apache-2.0
/**
 * Extends the leases of push consumers while they show signs of life. A client keeps the first handle of a message,
 * so its requests are translated to the newest. Nothing is stored: a lease that is not extended expires, and
 * its message is delivered again. [RMQ DefaultReceiptHandleManager]
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { changeLease, parseLease, RELEASE_MS } from "./lease.ts";

const logger = getLogger(["rmq", "grpc"]);

const MAX_LEASES = 1_000_000;
/** A lease is extended in its second half, which leaves several sweeps for retries. */
const SWEEPS_PER_LEASE = 12;
/** Clients send a heartbeat every 10 s, some every 30 s. */
const MIN_SILENCE_MS = 35_000;
/** A heartbeat this long after a pop shows that the link outlived the response. */
const TRANSIT_MS = 5000;

/**
 * What breaks together with a client's connection: its telemetry stream, or else the call's own connection. A
 * gateway such as nginx opens a connection for each call, and closes it after the response.
 */
export interface Link {
  readonly isClosed: boolean;
  /** 0 before the first heartbeat. */
  readonly lastHeartbeatMs: number;
}

/** What the messages of one ReceiveMessage call share. */
export interface Receiver {
  readonly call: GrpcCall;
  readonly link: Link;
  readonly clientKey: string;
  readonly topic: string;
  readonly group: string;
  /** Clients repeat the id of a call that brought them no messages. */
  readonly attemptId: string | undefined;
}

/** The messages of one response. */
interface Batch {
  readonly receiver: Receiver;
  readonly popTimeMs: number;
  /** "received" once the client uses one of the handles. "abandoned" is not renewed. */
  state: "sent" | "received" | "abandoned";
}

interface Renewal {
  readonly batch: Batch;
  /** The client has used the handle. The entry only serves repeats of that request. */
  isTaken: boolean;
  handle: string;
  expiryMs: number;
  /** Set while the handle is being replaced. Never rejects. */
  changing: Promise<void> | undefined;
}

export class Renewals {
  readonly #broker: Backend;
  /** When each client with leases was last heard. */
  readonly #heardMs = new Map<string, number>();
  readonly #renewals = new Map<string, Renewal>();
  /** Batches in the state "sent", by client and attempt id. */
  readonly #attempts = new Map<string, Batch>();
  readonly #timer: Timer;

  constructor(broker: Backend) {
    this.#broker = broker;
    this.#timer = broker.clock.every(broker.settings().grpcLeaseMs / SWEEPS_PER_LEASE, () => {
      this.#forgetSilent();
      void eachSliced(broker.clock, this.#renewals, ([key, renewal]) => this.#renewIfDue(key, renewal));
    });
  }

  get isEmpty(): boolean {
    return this.#renewals.size === 0;
  }

  get isFull(): boolean {
    return this.#renewals.size >= MAX_LEASES;
  }

  /** @param handles one or more */
  add(receiver: Receiver, handles: readonly string[], popTimeMs: number): void {
    const batch: Batch = { receiver, popTimeMs, state: "sent" };
    const expiryMs = popTimeMs + this.#broker.settings().grpcLeaseMs;
    if (!this.#heardMs.has(receiver.clientKey)) this.#heardMs.set(receiver.clientKey, popTimeMs);
    if (receiver.attemptId !== undefined) this.#attempts.set(attemptKeyOf(receiver), batch);
    for (const handle of handles) {
      const renewal = { batch, handle, expiryMs, isTaken: false, changing: undefined };
      this.#renewals.set(keyOf(receiver.clientKey, receiver.topic, receiver.group, handle), renewal);
    }
  }

  /** Call for each heartbeat, also of a client without a telemetry stream. */
  onHeard(clientKey: string): void {
    if (this.#heardMs.has(clientKey)) this.#heardMs.set(clientKey, this.#broker.clock.nowMs());
  }

  /** A repeated attempt means that the earlier response was lost, so nothing would ever acknowledge it. */
  onAttempt(receiver: Receiver): void {
    this.onHeard(receiver.clientKey);
    const lost = this.#attempts.get(attemptKeyOf(receiver));
    if (lost !== undefined) this.#conclude(lost, "abandoned");
  }

  /** Ends the renewal of a handle, if it has one. @returns the newest handle */
  take(clientKey: string, topic: string, group: string, handle: string): string | Promise<string> {
    const key = keyOf(clientKey, topic, group, handle);
    const renewal = this.#renewals.get(key);
    if (renewal === undefined) return handle;
    if (renewal.batch.state === "sent") this.#conclude(renewal.batch, "received");
    this.onHeard(renewal.batch.receiver.clientKey);
    renewal.isTaken = true;
    if (renewal.handle === handle && renewal.changing === undefined) this.#renewals.delete(key);
    return renewal.changing?.then(() => renewal.handle) ?? renewal.handle;
  }

  /** Returns the messages of a client that shuts down, at no attempt. Its last acknowledgements still count. */
  release(clientKey: string): void {
    void eachSliced(this.#broker.clock, this.#renewals.values(), (renewal) => {
      if (renewal.batch.receiver.clientKey !== clientKey) return;
      this.#conclude(renewal.batch, "abandoned");
      void Promise.resolve(renewal.changing).then(() => this.#change(renewal, RELEASE_MS));
    });
  }

  /** Ends renewal. Acks in flight still get the newest handles, and the leases outlast a quick restart. */
  stop(): void {
    this.#timer.cancel();
  }

  #conclude(batch: Batch, state: "received" | "abandoned"): void {
    batch.state = state;
    this.#forgetAttempt(batch);
  }

  #forgetAttempt(batch: Batch): void {
    const key = attemptKeyOf(batch.receiver);
    if (this.#attempts.get(key) === batch) this.#attempts.delete(key);
  }

  #renewIfDue(key: string, renewal: Renewal): void {
    const nowMs = this.#broker.clock.nowMs();
    const { grpcLeaseMs, grpcMaxRenewalMs } = this.#broker.settings();
    const { batch, expiryMs, changing } = renewal;
    if (expiryMs - nowMs > grpcLeaseMs / 2 || changing !== undefined) return;
    if (expiryMs <= nowMs) {
      this.#renewals.delete(key);
      this.#forgetAttempt(batch);
    } else if (nowMs < batch.popTimeMs + grpcMaxRenewalMs && this.#isWithClient(batch)) {
      const heardMs = this.#heardMs.get(batch.receiver.clientKey) ?? -Infinity;
      const silenceMs = batch.receiver.link.isClosed ? grpcLeaseMs : this.#maxSilenceMs;
      const untilMs = Math.min(nowMs + grpcLeaseMs, heardMs + silenceMs);
      if (untilMs > expiryMs) this.#change(renewal, untilMs - nowMs);
    }
  }

  /** When in doubt, false: a duplicate is better than a message, or a FIFO queue, that is stuck for hours. */
  #isWithClient({ receiver: { link }, popTimeMs, state }: Batch): boolean {
    if (state !== "sent") return state === "received";
    return !link.isClosed || link.lastHeartbeatMs >= popTimeMs + TRANSIT_MS;
  }

  /** The messages of a connected client return this long after it was last heard: it has frozen. */
  get #maxSilenceMs(): number {
    return Math.max(this.#broker.settings().grpcLeaseMs, MIN_SILENCE_MS);
  }

  #forgetSilent(): void {
    const oldestMs = this.#broker.clock.nowMs() - this.#maxSilenceMs;
    for (const [clientKey, heardMs] of this.#heardMs) if (heardMs < oldestMs) this.#heardMs.delete(clientKey);
  }

  #change(renewal: Renewal, invisibleMs: number): void {
    const isLive = !renewal.isTaken && renewal.expiryMs > this.#broker.clock.nowMs();
    if (!isLive) return;
    renewal.changing ??= this.#replaceHandle(renewal, invisibleMs).finally(() => {
      renewal.changing = undefined;
    });
  }

  async #replaceHandle(renewal: Renewal, invisibleMs: number): Promise<void> {
    const { call, topic, group } = renewal.batch.receiver;
    const expiryMs = this.#broker.clock.nowMs() + invisibleMs;
    try {
      const lease = parseLease(topic, group, renewal.handle);
      // A client that shuts down has settled what it had begun, and the rest was only fetched ahead.
      const extras = renewal.batch.state === "abandoned" ? { suspend: true } : { renewal: true };
      renewal.handle = await changeLease(this.#broker, call, lease, invisibleMs, extras);
      renewal.expiryMs = expiryMs;
    } catch (error) {
      logger.debug("can't renew a message of {topic} for {group}: {error}", { topic, group, error });
    }
  }
}

function attemptKeyOf({ clientKey, attemptId = "" }: Receiver): string {
  return `${clientKey} ${attemptId}`;
}

/** The members of a broadcasting group may get equal handles. */
function keyOf(clientKey: string, topic: string, group: string, handle: string): string {
  return `${clientKey} ${topic} ${group} ${handle}`;
}
