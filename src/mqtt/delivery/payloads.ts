// SPDX-License-Identifier: Apache-2.0
/** Shares a large payload while sockets still need it, so that a thousand slow subscribers hold one copy. */
import type { Buffer } from "node:buffer";
import type { Message } from "../messages/message.ts";
import { PIECE_BYTES } from "../wire/output.ts";

export class Payloads {
  /** The payloads by log offset, or by the row of a retained message. */
  readonly #shared = new Map<number | object, WeakRef<Buffer>>();
  readonly #unused = new FinalizationRegistry<number | object>((key) => {
    if (this.#shared.get(key)?.deref() === undefined) this.#shared.delete(key);
  });

  /** See `Message.payload`. */
  of(message: Message): Buffer | null {
    const key = message.stored.retainedRow ?? message.stored.physicalOffset;
    const shared = this.#shared.size === 0 ? undefined : this.#shared.get(key)?.deref();
    if (shared !== undefined) return shared;
    const { payload } = message;
    if (payload !== null && payload.length > PIECE_BYTES) {
      this.#shared.set(key, new WeakRef(payload));
      this.#unused.register(payload, key);
    }
    return payload;
  }
}
