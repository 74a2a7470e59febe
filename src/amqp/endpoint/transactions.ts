// SPDX-License-Identifier: Apache-2.0
/** The local transactions of one connection. Sends and acknowledgements wait in memory for the commit. */
import { messageOf } from "../../base/message_of.ts";
import type { Context } from "../context.ts";
import type { UnsettledMessage } from "../delivery/feed.ts";
import { AmqpError, asAmqpError, Condition } from "../wire/errors.ts";
import type { Outcome } from "../wire/states.ts";
import { commit, InDoubtError, type Send } from "./commit.ts";
import { free, type Reservation } from "./reservation.ts";

const MAX_TRANSACTIONS = 10_000;
/** The share of `amqpMaxBufferedBytes` that the sends of one transaction may take. */
const TRANSACTION_SHARE = 1 / 4;

interface Transaction extends Reservation {
  readonly coordinator: object;
  readonly onEnd: (() => void) | undefined;
  readonly sends: Send[];
  readonly retirements: [UnsettledMessage, Outcome][];
  /** Deliveries that have begun, but are not among `sends` yet. */
  readonly arriving: Set<Reservation>;
  /** Why it can only be rolled back. */
  problem: AmqpError | undefined;
}

export class Transactions {
  readonly #context: Context;
  /** By id, in hexadecimal. */
  readonly #open = new Map<string, Transaction>();
  #lastId = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  /** @param onEnd called once it is discharged or refused @returns the id @throws AmqpError */
  declare(coordinator: object, onEnd?: () => void): string {
    if (this.#open.size >= MAX_TRANSACTIONS) {
      onEnd?.();
      throw new AmqpError(
        Condition.LIMIT,
        `a connection can have at most ${MAX_TRANSACTIONS} open transactions`,
      );
    }
    const id = (++this.#lastId).toString(16).padStart(14, "0");
    this.#open.set(id, {
      coordinator,
      onEnd,
      sends: [],
      retirements: [],
      arriving: new Set(),
      byteCount: 0,
      problem: undefined,
    });
    return id;
  }

  /** A commit fails until the message is posted or withdrawn. [AMQP 4.4.1] */
  announce(id: string, message: Reservation): void {
    const transaction = this.#open.get(id);
    if (transaction?.problem === undefined) transaction?.arriving.add(message);
  }

  withdraw(id: string, message: Reservation): void {
    this.#open.get(id)?.arriving.delete(message);
  }

  /** Adds a send, and takes over its memory. @throws AmqpError */
  post(id: string, send: Send, message: Reservation): void {
    const transaction = this.#require(id);
    const maxBytes = this.#context.settings().amqpMaxBufferedBytes * TRANSACTION_SHARE;
    if (transaction.byteCount + message.byteCount > maxBytes) {
      const problem =
        `a transaction can send at most ${maxBytes} bytes, a quarter of amqpMaxBufferedBytes; maxMemoryBytes may lower that`;
      this.doom(id, new AmqpError(Condition.LIMIT, problem));
    }
    if (transaction.problem !== undefined) throw transaction.problem;
    transaction.arriving.delete(message);
    transaction.sends.push(send);
    transaction.byteCount += message.byteCount;
    message.byteCount = 0;
  }

  /** Adds a consumer's decision. Without such a transaction, the message is delivered again. */
  retire(id: string, held: UnsettledMessage, outcome: Outcome): Promise<void> {
    const transaction = this.#open.get(id);
    if (transaction === undefined) return held.feed.settle(held, "failed");
    transaction.retirements.push([held, outcome]);
    return Promise.resolve();
  }

  /** Makes the commit fail. */
  doom(id: string, problem: AmqpError): void {
    const transaction = this.#open.get(id);
    if (transaction === undefined) return;
    transaction.problem ??= problem;
    transaction.sends.length = 0;
    transaction.arriving.clear();
    free(this.#context, transaction);
  }

  /**
   * @param isLost the connection was lost, so the client has not asked for the rollback
   * @throws InDoubtError, or another AmqpError if nothing of the transaction is stored
   */
  async discharge(id: string, isCommit: boolean, isLost = false): Promise<void> {
    const transaction = this.#require(id);
    this.#open.delete(id);
    transaction.onEnd?.();
    const counts = this.#context.counts.transactions;
    try {
      if (!isCommit) return await this.#rollBack(transaction, "rolled_back", isLost);
      await this.#commit(transaction);
      counts.committed++;
    } catch (error) {
      const isInDoubt = error instanceof InDoubtError;
      await this.#rollBack(transaction, isInDoubt ? "in_doubt" : "rolled_back");
      if (isInDoubt) throw error;
      // Qpid JMS reports `amqp:transaction:rollback` as "in doubt", and any other condition as "rolled back".
      throw new AmqpError(
        asAmqpError(error).condition,
        `the transaction was rolled back: ${messageOf(error)}`,
      );
    } finally {
      free(this.#context, transaction);
    }
  }

  /** Rolls back the transactions of a coordinator link that has ended. */
  async abandon(coordinator: object, isLost: boolean): Promise<void> {
    const own = [...this.#open].filter(([, transaction]) => transaction.coordinator === coordinator);
    await Promise.all(own.map(([id]) => this.discharge(id, false, isLost)));
  }

  async #commit({ problem, sends, retirements, arriving }: Transaction): Promise<void> {
    if (problem !== undefined) throw problem;
    if (arriving.size > 0) throw new Error("a message of the transaction is incomplete");
    if (!retirements.every(([held]) => held.feed.isHolding(held))) {
      throw new Error(
        "the lease of a received message could not be renewed, so the message is delivered again",
      );
    }
    await commit(this.#context, sends, retirements);
  }

  /** Messages that are already settled stay so. A crash is blamed on the last that the transaction has received. */
  async #rollBack(
    { sends, retirements }: Transaction,
    outcome: "rolled_back" | "in_doubt",
    isLost = false,
  ): Promise<void> {
    // A session always has a transaction open, which is rolled back when it closes.
    if (sends.length + retirements.length > 0) this.#context.counts.transactions[outcome]++;
    await Promise.allSettled(
      retirements.map(([held], at) =>
        held.feed.settle(held, "failed", !isLost || at === retirements.length - 1)
      ),
    );
  }

  #require(id: string): Transaction {
    const transaction = this.#open.get(id);
    if (transaction === undefined) {
      throw new AmqpError(Condition.UNKNOWN_TRANSACTION, "the transaction is not open");
    }
    return transaction;
  }
}
