// SPDX-License-Identifier: Apache-2.0
/** Keeps the incoming messages of one connection in order, and their memory within bounds. */
import { AmqpError, Condition } from "../wire/errors.ts";
import type { Connection } from "./connection.ts";
import { Transactions } from "./transactions.ts";

/** A connection is not read while this much of it waits to be stored. */
const MAX_STORING_BYTES = 8 << 20;

/** Something that counts in `bufferedBytes.in`. */
export interface Reservation {
  byteCount: number;
  pieces?: unknown[];
}

export class Intake {
  readonly transactions: Transactions;
  readonly #connection: Connection;
  #last: Promise<unknown> = Promise.resolve();
  #storingBytes = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.transactions = new Transactions(connection.context, this);
  }

  /** Only complete messages count: pausing for partial or uncommitted ones would never end. */
  get isBusy(): boolean {
    const { counts, settings } = this.#connection.context;
    const isMemoryShort = counts.bufferedBytes.in > settings().amqpMaxBufferedBytes / 2;
    return this.#storingBytes > (isMemoryShort ? 0 : MAX_STORING_BYTES);
  }

  /** @throws AmqpError if there is no room */
  reserve(reservation: Reservation, byteCount: number): void {
    const { counts, settings } = this.#connection.context;
    if (counts.bufferedBytes.in + byteCount > settings().amqpMaxBufferedBytes) {
      throw new AmqpError(
        Condition.LIMIT,
        "too many messages are uncommitted or not yet stored (amqpMaxBufferedBytes)",
      );
    }
    counts.bufferedBytes.in += byteCount;
    reservation.byteCount += byteCount;
  }

  free(reservation: Reservation): void {
    this.#connection.context.counts.bufferedBytes.in -= reservation.byteCount;
    reservation.byteCount = 0;
    reservation.pieces?.splice(0);
  }

  /**
   * Runs `step` after all earlier steps, but without waiting for their `stored`. Frees `message` at the end.
   * @returns a promise for `stored`
   */
  async inOrder(
    message: Reservation | undefined,
    step: () => Promise<{ stored?: Promise<void> }>,
  ): Promise<void> {
    const byteCount = message?.byteCount ?? 0;
    this.#storingBytes += byteCount;
    const begun = this.#last.then(step);
    this.#last = begun.catch(() => {});
    try {
      await (await begun).stored;
    } finally {
      if (message !== undefined) this.free(message);
      this.#storingBytes -= byteCount;
      if (!this.isBusy) this.#connection.transport.readOn();
    }
  }
}
