// SPDX-License-Identifier: Apache-2.0
/** The methods of a port that outlives its broker. While a broker reopens in a new role, calls wait for it. */
import { Buffer } from "node:buffer";
import type { Clock, Timer } from "../base/loop/clock.ts";
import type { GrpcCall, Method, Methods } from "./call.ts";
import { GrpcError } from "./grpc_error.ts";

/** Longer than clients wait for a send. A broker that takes longer has a problem, which clients should see. */
const MAX_WAIT_MS = 10_000;
const MAX_WAITING_BYTES = 64 << 20;
/** What a waiting call holds besides its request. */
const CALL_OVERHEAD_BYTES = 1024;
export const REOPENING = new GrpcError("UNAVAILABLE", "the broker is changing its role");

interface Waiting {
  readonly path: string;
  readonly call: GrpcCall;
  readonly request: Buffer;
}

export class SwitchedMethods {
  readonly #clock: Clock;
  /** What calls hold on to. A call may begin under one broker and complete its request under the next. */
  readonly #methods = new Map<string, Method>();
  #current: ReadonlyMap<string, Method> | undefined;
  #waiting: Waiting[] = [];
  #waitingBytes = 0;
  /** Set while calls may wait. */
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get(path: string): Method | undefined {
    return this.#methods.get(path);
  }

  /** Also serves the waiting calls, in their order. */
  use(methods: Methods): void {
    this.#current = new Map(methods);
    for (const [path, method] of methods) {
      this.#methods.set(path, { ...method, serve: (call, request) => this.#serve(path, call, request) });
    }
    for (const { path, call, request } of this.#takeWaiting()) {
      try {
        if (!call.isClosed) this.#serve(path, call, request);
      } catch (error) {
        call.fail(error);
      }
    }
  }

  pause(): void {
    this.#current = undefined;
    this.#timer ??= this.#clock.after(MAX_WAIT_MS, () => this.failWaiting());
  }

  /** Later calls fail too, until `use`. */
  failWaiting(): void {
    for (const { call } of this.#takeWaiting()) call.fail(REOPENING);
  }

  #serve(path: string, call: GrpcCall, request: Buffer): void {
    if (this.#current !== undefined) return this.#current.get(path)!.serve(call, request);
    const byteCount = request.length + CALL_OVERHEAD_BYTES;
    if (this.#timer === undefined || this.#waitingBytes + byteCount > MAX_WAITING_BYTES) throw REOPENING;
    this.#waitingBytes += byteCount;
    this.#waiting.push({ path, call, request: Buffer.from(request) });
  }

  #takeWaiting(): Waiting[] {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#waitingBytes = 0;
    return this.#waiting.splice(0);
  }
}
