// SPDX-License-Identifier: Apache-2.0
/** Cuts an answer that fits no frame into pieces, and keeps the rest until the asking master has fetched it. */
import { randomUUID } from "node:crypto";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";

const PIECE_BYTES = 4 << 20;
const KEEP_MS = 30_000;

interface Rest {
  readonly id: string;
  readonly bytes: Uint8Array;
  readonly timer: Timer;
}

export class LongAnswers {
  readonly #clock: Clock;
  /** By master and question, so that a repeated question takes no more memory. */
  readonly #rests = new Map<string, Rest>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** If the body is too long, the response has its first piece and the field `restId`. */
  respond(key: string, body: Uint8Array, fields: Record<string, string>): Response {
    this.#forget(key);
    if (body.length <= PIECE_BYTES) return { code: ResponseCode.SUCCESS, fields, body };
    const timer = this.#clock.after(KEEP_MS, () => this.#forget(key));
    const rest = { id: randomUUID(), bytes: body.subarray(PIECE_BYTES), timer };
    this.#rests.set(key, rest);
    return {
      code: ResponseCode.SUCCESS,
      fields: { ...fields, restId: rest.id },
      body: body.subarray(0, PIECE_BYTES),
    };
  }

  /** @throws ResponseError */
  next(restId: string): Response {
    for (const [key, { id, bytes }] of this.#rests) if (id === restId) return this.respond(key, bytes, {});
    throw refused("the rest of the answer has expired");
  }

  close(): void {
    for (const key of this.#rests.keys()) this.#forget(key);
  }

  #forget(key: string): void {
    this.#rests.get(key)?.timer.cancel();
    this.#rests.delete(key);
  }
}
