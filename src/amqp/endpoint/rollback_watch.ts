// SPDX-License-Identifier: Apache-2.0
/**
 * Frees the messages that Qpid JMS forgets. When a program rolls back a transaction that began before a reconnect,
 * Qpid discards what its consumers have prefetched since, but does not release it. These messages
 * would stay unsettled, and use up the prefetch, for as long as the consumer is open.
 * [Qpid JmsMessageConsumer.suspendForRollback, AmqpConsumer.postRollback]
 *
 * The broker sees a session whose first work is a rollback. A new session may do the same and keep its
 * messages, so they are not taken from it. If it settles none in time, the connection is closed, and Qpid reconnects.
 */
import type { Timer } from "../../base/loop/clock.ts";
import type { Context } from "../context.ts";
import { AmqpError, Condition } from "../wire/errors.ts";

interface WatchedConnection {
  readonly context: Pick<Context, "clock" | "settings">;
  readonly isQpidJms: boolean;
  fail(error: unknown): void;
}

export class RollbackWatch {
  readonly #connection: WatchedConnection;
  readonly #unsettled: ReadonlyMap<number, unknown>;
  #isWatching = true;
  #hasDeclared = false;
  #timer: Timer | undefined;

  /** @param unsettled the session's deliveries, by id */
  constructor(connection: WatchedConnection, unsettled: ReadonlyMap<number, unknown>) {
    this.#connection = connection;
    this.#unsettled = unsettled;
  }

  /** The session has sent, settled or committed. */
  onWork(): void {
    this.#isWatching = false;
  }

  /** The rollback ends with the session's second declare, or with its first if Qpid has restored no transaction. */
  onDeclare(): void {
    if (!this.#isWatching || !this.#connection.isQpidJms) return;
    this.#isWatching = !this.#hasDeclared;
    this.#hasDeclared = true;
    const prefetched = [...this.#unsettled.keys()];
    if (prefetched.length === 0) return;
    const { clock, settings } = this.#connection.context;
    const { amqpLeaseMs } = settings();
    this.#timer?.cancel();
    this.#timer = clock.after(amqpLeaseMs, () => {
      if (!prefetched.every((id) => this.#unsettled.has(id))) return;
      const problem = "a session began with a rollback, and has received none of its prefetched messages " +
        `within ${amqpLeaseMs} ms (amqpInvisibleTimeMs); Qpid JMS discards them after a reconnect`;
      this.#connection.fail(new AmqpError(Condition.FORCED, problem));
    });
  }

  stop(): void {
    this.#isWatching = false;
    this.#timer?.cancel();
  }
}
