// SPDX-License-Identifier: Apache-2.0
/** Bounds the memory of the requests that wait for brokers. Their bodies count in their connection's budget. */
import { clientBuffers } from "../../base/memory/client_buffers.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Request } from "../../remoting/request.ts";
import { RelayError } from "./link.ts";
import { lengthOf } from "./unchanged.ts";

/** What a request takes besides its fields. */
const REQUEST_OVERHEAD_BYTES = 1024;
/** About 16,000 long polls. */
const MAX_CONNECTION_BYTES = 33_554_432;
/** A connection has this much even while others have used up the budget. */
const MIN_CONNECTION_BYTES = 65_536;

export class PendingRequests {
  readonly #bytesOf = new WeakMap<Connection, number>();
  #bytes = 0;

  /**
   * Nobody would hear that a one-way request is refused, so its connection waits for it instead.
   * @returns the function to call, once, when the request has ended
   * @throws RelayError SYSTEM_BUSY
   */
  add({ connection, command, isOneway }: Request): () => void {
    const bytes = REQUEST_OVERHEAD_BYTES + lengthOf(command.fields) + (command.remark?.length ?? 0);
    const isShort = this.#bytes + bytes > clientBuffers.halfBytes;
    const ownBytes = (this.#bytesOf.get(connection) ?? 0) + bytes;
    const isTooMuch = ownBytes > (isShort ? MIN_CONNECTION_BYTES : MAX_CONNECTION_BYTES);
    if (isTooMuch && !isOneway) {
      throw new RelayError(
        ResponseCode.SYSTEM_BUSY,
        "too many requests of this connection wait at the proxy",
      );
    }
    const resume = isTooMuch ? connection.pause?.() : undefined;
    this.#count(connection, bytes);
    return () => {
      this.#count(connection, -bytes);
      resume?.();
    };
  }

  #count(connection: Connection, bytes: number): void {
    this.#bytesOf.set(connection, (this.#bytesOf.get(connection) ?? 0) + bytes);
    this.#bytes += bytes;
  }
}
