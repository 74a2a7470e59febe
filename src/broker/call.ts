// SPDX-License-Identifier: Apache-2.0
/** A call of a broker operation, independent of the protocol that carried it. */
import type { Fields } from "../protocol/header.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Response } from "../remoting/command.ts";
import type { Connection } from "../remoting/connection.ts";
import { errorResponse } from "../remoting/dispatch.ts";
import { type Handler, LATER, type Request } from "../remoting/request.ts";

/**
 * Ends with one `answer` or one `fail`, possibly before the operation returns; neither may throw. A long poll
 * whose connection closes may never end. Callbacks, unlike promises, answer all waiters of a flush in one turn.
 */
export interface Call<R, Peer = Connection> {
  readonly connection: Peer;
  /** Whose quotas it counts against, unless its connection says so. See `userOf`. */
  readonly user?: string | undefined;
  /** Set for a send that a rate may only delay, because its sender would not repeat it. */
  readonly isUnrejectable?: boolean;
  answer(result: R): void;
  /** @param error a ResponseError carries a code; a MalformedError is bad input; anything else is unexpected */
  fail(error: unknown): void;
  /** The call has become a long poll: it is not slow, and does not count against the connection's limit. */
  release(): void;
  /** Like `release`, but the call still counts against the connection's limit. */
  unwatch?(): void;
  /** The answer to this send waits for a quota. */
  onDelayed?(): void;
  /** The send is stored or rejected, and only its answer waits. */
  dropBody?(): void;
  /** Stops reading from a sender that may not wait for answers. @returns the function that reads on */
  pauseSender?(): (() => void) | undefined;
  /** Set for a pull or pop to which a consume quota applies. */
  readonly pace?: ReadPace;
}

/** The operation's first read is allowed already. */
export interface ReadPace {
  /** How many messages the next read may take. 0 if the call is to end empty. */
  readonly maxCount: number;
  /** Calls `read` once a long poll that was woken may read again. */
  whenAllowed(read: () => void): void;
  /** Counts what was read, if the answer comes later. */
  count(records: readonly Uint8Array[]): void;
}

/** Serves a woken long poll, once its quotas allow. */
export function resume({ pace }: Call<never>, serve: () => void): void {
  if (pace === undefined) serve();
  else pace.whenAllowed(serve);
}

/** The batch size of a read whose client wants `wantedCount`. 0 if the call is to end empty. */
export function allowedCount({ pace }: Call<never>, wantedCount: number): number {
  return Math.min(Math.max(1, wantedCount), pace?.maxCount ?? Infinity);
}

export function userOf(
  call: Pick<Call<never, Pick<Connection, "user">>, "user" | "connection">,
): string | undefined {
  return call.user ?? call.connection.user;
}

export type Operation<Input, Result> = (input: Input, call: Call<Result>) => void;

/**
 * Runs an operation for a caller that awaits its result.
 * @param release see `Call.release`
 */
export function resultOf<R, Peer = Connection>(
  connection: Peer,
  run: (call: Call<R, Peer>) => void,
  release: () => void = () => {},
): Promise<R> {
  return new Promise((answer, fail) => run({ connection, answer, fail, release }));
}

/** A call that arrived as a remoting request. */
export class RequestCall<R> implements Call<R> {
  /** @param errorFields the fields that clients expect in an error response too */
  constructor(
    readonly request: Request,
    readonly encode: (result: R) => Response,
    readonly errorFields?: () => Fields,
  ) {}

  get connection(): Connection {
    return this.request.connection;
  }

  get user(): string | undefined {
    return this.request.user;
  }

  get isUnrejectable(): boolean {
    return this.request.isOneway;
  }

  answer(result: R): void {
    this.request.respond(this.encode(result));
  }

  fail(error: unknown): void {
    const response = errorResponse(error, this.request);
    if (this.errorFields !== undefined) response.fields ??= this.errorFields();
    this.request.respond(response);
  }

  release(): void {
    this.request.release();
  }

  unwatch(): void {
    this.request.unwatch();
  }

  /** One user's sends must not fill the connection that a proxy shares among all. */
  onDelayed(): void {
    if (this.request.isForwarded) this.request.release();
    else this.request.unwatch();
  }

  dropBody(): void {
    this.request.dropBody();
  }

  pauseSender(): (() => void) | undefined {
    const { isOneway, isForwarded } = this.request;
    return isOneway && !isForwarded ? this.connection.pause?.() : undefined;
  }
}

/** The remoting handler of an operation whose whole input is the request's header. */
export function handlerOf<Input, Result>(
  header: { decode(fields: Fields | null): Input },
  operation: Operation<Input, Result>,
  encode: (result: Result) => Response,
  errorFields?: () => Fields,
): Handler {
  return (request) => {
    operation(header.decode(request.fields), new RequestCall(request, encode, errorFields));
    return LATER;
  };
}

/** The response of an operation without a result. */
export function encodeSuccess(): Response {
  return { code: ResponseCode.SUCCESS };
}

/** Binds `serve` to its options, and fails the call with anything that `serve` throws. */
export function operationOf<Options, Input, Result>(
  options: Options,
  serve: (options: Options, input: Input, call: Call<Result>) => void,
): Operation<Input, Result> {
  return (input, call) => {
    try {
      serve(options, input, call);
    } catch (error) {
      call.fail(error);
    }
  };
}
