// SPDX-License-Identifier: Apache-2.0
/** Keeps the incoming messages of one connection in order, and their memory within bounds. */
import { serially } from "../../base/loop/serially.ts";
import type { Context } from "../context.ts";
import { free, type Reservation } from "./reservation.ts";
import type { Transport } from "./transport.ts";

/** A connection is not read while this much of it waits to be stored. */
const MAX_STORING_BYTES = 8 << 20;

export class Intake {
  readonly #context: Context;
  readonly #transport: Transport;
  readonly #inOrder = serially();
  #storingBytes = 0;

  constructor(context: Context, transport: Transport) {
    this.#context = context;
    this.#transport = transport;
  }

  /** Only complete messages count: pausing for partial or uncommitted ones would never end. */
  get isBusy(): boolean {
    const { counts, settings } = this.#context;
    const isMemoryShort = counts.bufferedBytes.in > settings().amqpMaxBufferedBytes / 2;
    return this.#storingBytes > (isMemoryShort ? 0 : MAX_STORING_BYTES);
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
    const begun = this.#inOrder(step);
    try {
      await (await begun).stored;
    } finally {
      if (message !== undefined) free(this.#context, message);
      this.#storingBytes -= byteCount;
      if (!this.isBusy) this.#transport.readOn();
    }
  }
}
