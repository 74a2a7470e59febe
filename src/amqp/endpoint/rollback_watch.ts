// SPDX-License-Identifier: Apache-2.0
/**
 * Frees the messages that Qpid JMS forgets. When a program rolls back a transaction that began before a reconnect,
 * Qpid discards what its consumers have prefetched since, but does not release it. These messages
 * would stay unsettled, and use up the prefetch, for as long as the consumer is open.
 * [Qpid JmsMessageConsumer.suspendForRollback, AmqpConsumer.postRollback]
 *
 * The broker sees a session whose first work is a rollback. A new session may do the same and keep its messages for
 * later. So the connection is closed, and Qpid reconnects, only if a consumer receives none of them in time and
 * either asks for others, or its session shows no sign of life.
 */
import type { Timer } from "../../base/loop/clock.ts";
import type { Context } from "../context.ts";
import { AmqpError, Condition } from "../wire/errors.ts";

interface WatchedConnection {
  readonly context: Pick<Context, "clock" | "settings">;
  readonly isQpidJms: boolean;
  fail(error: unknown): void;
}

/** A consumer's link. */
type Consumer = object;
type Unsettled = ReadonlyMap<number, { readonly link: Consumer }>;

/** What a consumer had prefetched at the rollback. */
interface Prefetch {
  readonly deliveryIds: readonly number[];
  /** The consumer has received or polled since, which it would have done from these messages. */
  hasAsked: boolean;
}

export class RollbackWatch {
  readonly #connection: WatchedConnection;
  readonly #unsettled: Unsettled;
  readonly #prefetches = new Map<Consumer, Prefetch>();
  /** The consumers that have drained their link in this transaction. */
  #drained = new WeakSet<Consumer>();
  #hasWorked = false;
  #isAlive = false;
  #isDue = false;
  #declareCount = 0;
  #timer: Timer | undefined;

  /** @param unsettled the session's deliveries, by id */
  constructor(connection: WatchedConnection, unsettled: Unsettled) {
    this.#connection = connection;
    this.#unsettled = unsettled;
  }

  onSend(): void {
    this.#hasWorked = true;
  }

  onSettled(consumer: Consumer): void {
    this.#hasWorked = true;
    this.#onAsked(consumer);
  }

  /** A rollback drains each link once. Any other drain is the poll of a consumer that has no message. */
  onDrain(consumer: Consumer): void {
    if (this.#drained.has(consumer)) this.#onAsked(consumer);
    this.#drained.add(consumer);
  }

  onCommit(): void {
    this.#hasWorked = true;
    for (const consumer of this.#prefetches.keys()) if (this.#drained.has(consumer)) this.#onAsked(consumer);
  }

  /** The rollback ends with the session's second declare, or with its first if Qpid has restored no transaction. */
  onDeclare(): void {
    this.#drained = new WeakSet();
    if (++this.#declareCount > 2) this.#isAlive = true;
    else if (!this.#hasWorked && this.#connection.isQpidJms && this.#unsettled.size > 0) this.#watch();
  }

  stop(): void {
    this.#hasWorked = true;
    this.#prefetches.clear();
    this.#timer?.cancel();
  }

  #watch(): void {
    for (const [consumer, deliveries] of Map.groupBy(this.#unsettled, ([, { link }]) => link)) {
      this.#prefetches.set(consumer, { deliveryIds: deliveries.map(([id]) => id), hasAsked: false });
    }
    const { clock, settings } = this.#connection.context;
    this.#timer?.cancel();
    this.#isDue = false;
    this.#timer = clock.after(settings().amqpLeaseMs, () => {
      this.#isDue = true;
      const isSilent = !this.#hasWorked && !this.#isAlive;
      for (const [consumer, { hasAsked }] of this.#prefetches) {
        if (hasAsked || isSilent) this.#check(consumer);
      }
    });
  }

  #onAsked(consumer: Consumer): void {
    this.#isAlive = true;
    const prefetch = this.#prefetches.get(consumer);
    if (prefetch === undefined) return;
    prefetch.hasAsked = true;
    if (this.#isDue) this.#check(consumer);
  }

  #check(consumer: Consumer): void {
    const { deliveryIds } = this.#prefetches.get(consumer)!;
    this.#prefetches.delete(consumer);
    if (!deliveryIds.every((id) => this.#unsettled.has(id))) return;
    const { amqpLeaseMs } = this.#connection.context.settings();
    const problem = "a session began with a rollback, and has received none of its prefetched messages " +
      `within ${amqpLeaseMs} ms (amqpInvisibleTimeMs); Qpid JMS discards them after a reconnect`;
    // The frame that is being served ends first.
    queueMicrotask(() => this.#connection.fail(new AmqpError(Condition.FORCED, problem)));
  }
}
