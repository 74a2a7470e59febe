// SPDX-License-Identifier: Apache-2.0
import { QUOTA_USER_FIELD } from "../protocol/bodies/quotas.ts";
import type { Fields } from "../protocol/header.ts";
import { FULL_VISIBILITY, type Visibility } from "../protocol/visibility.ts";
import { type Command, FLAG_ONEWAY, type Response } from "./command.ts";
import type { Connection } from "./connection.ts";
import type { SlowRequests } from "./slow_requests.ts";

/** Returned by a handler that calls `request.respond` later. */
export const LATER: unique symbol = Symbol("answered later");

/**
 * Serves one request code. Handlers run in a connection's arrival order; responses may be sent in any order.
 * `Dispatch` turns a thrown error into a response.
 */
export type Handler = (request: Request) => Response | Promise<Response> | typeof LATER;

/** A handler that never returns `LATER`, so that a wrapper knows when it has finished. */
export type ReturningHandler = (request: Request) => Response | Promise<Response>;

/** Request code to handler. */
export type HandlerTable = ReadonlyMap<number, Handler>;

/** An incoming request and its connection. */
export class Request {
  /** Set once the request has passed access control. */
  isAdmitted = false;
  /** Set by access control, unless it believes the request's own `QUOTA_USER_FIELD`. */
  signer: { readonly user: string | undefined } | undefined;
  /** What a listing may show. Set by access control. */
  visibility: Visibility = FULL_VISIBILITY;
  #answered = false;
  #onAnswered: ((request: Request) => void) | undefined;
  #observer: RequestObserver | undefined;
  #startMs = 0;
  #slow: SlowRequests | undefined;
  #startTick = 0;
  #review: ((response: Response) => Response) | undefined;

  /** `onAnswered` is called once, by `respond` or `release`. */
  constructor(
    readonly command: Command,
    readonly connection: Connection,
    onAnswered?: (request: Request) => void,
  ) {
    this.#onAnswered = onAnswered;
  }

  get code(): number {
    return this.command.code;
  }

  get fields(): Fields | null {
    return this.command.fields;
  }

  get body(): Uint8Array | null {
    return this.command.body;
  }

  /** Whose quotas it counts against. */
  get user(): string | undefined {
    return this.signer === undefined ? this.fields?.[QUOTA_USER_FIELD] : this.signer.user;
  }

  /** Whether a server has passed it on for one of its own clients. */
  get isForwarded(): boolean {
    return this.signer === undefined && this.user !== undefined;
  }

  get isOneway(): boolean {
    return (this.command.flag & FLAG_ONEWAY) !== 0;
  }

  get isAnswered(): boolean {
    return this.#answered;
  }

  /** Sends the response, or only completes a one-way request. Further calls do nothing. */
  respond(given: Response): void {
    if (this.#answered) return;
    this.#answered = true;
    const response = this.#review === undefined ? given : this.#review(given);
    if (this.#observer !== undefined) this.#report(this.#observer, response);
    const slow = this.#slow;
    if (slow !== undefined && slow.tick !== this.#startTick) this.#reportIfSlow(slow, response);
    this.release();
    if (!this.isOneway) this.connection.respond(this.command, response);
  }

  /** Sends what `review` makes of the response. It must not throw. */
  reviewResponse(review: (response: Response) => Response): void {
    this.#review = review;
  }

  /** Reports to `observer` when the request completes. */
  observe(observer: RequestObserver): void {
    this.#observer = observer;
    this.#startMs = performance.now();
  }

  /** Reports to `slow` if the response is late. */
  watch(slow: SlowRequests): void {
    this.#slow = slow;
    slow.onRequest();
    this.#startTick = slow.tick;
  }

  /** Stops slow-request tracking, for a request that waits for an event. */
  unwatch(): void {
    this.#slow = undefined;
  }

  #reportIfSlow(slow: SlowRequests, { code: responseCode }: Response): void {
    const ms = slow.sinceTick(this.#startTick);
    if (ms < slow.slowMs) return;
    const { code: requestCode, fields } = this.command;
    slow.tell({ requestCode, fields, peer: this.connection.remote, responseCode, ms });
  }

  #report(observer: RequestObserver, { code: responseCode }: Response): void {
    observer({
      requestCode: this.code,
      responseCode,
      isOneway: this.isOneway,
      wasHeld: this.#onAnswered === undefined,
      ms: performance.now() - this.#startMs,
    });
  }

  /** Frees the body of a request whose response waits, so that it takes no room from other clients. */
  dropBody(): void {
    if (this.#onAnswered !== undefined) this.connection.onBodyDropped?.(this.body?.length ?? 0);
    this.command.body = null;
  }

  /** Stops counting the request against the connection's in-flight limit. Used for long polls. */
  release(): void {
    this.#slow = undefined;
    const onAnswered = this.#onAnswered;
    this.#onAnswered = undefined;
    onAnswered?.(this);
  }
}

/** The outcome of a request. */
export interface ServedRequest {
  requestCode: number;
  responseCode: number;
  isOneway: boolean;
  /** True for a long poll. */
  wasHeld: boolean;
  ms: number;
}

export type RequestObserver = (served: ServedRequest) => void;
