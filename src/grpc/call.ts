// SPDX-License-Identifier: Apache-2.0
/** One gRPC call on an HTTP/2 stream. */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { ClosableConnection } from "../access/quotas/quotas.ts";
import { encodeHeaders } from "./http2/hpack_encoder.ts";
import type { RequestHead } from "./http2/request_head.ts";
import type { Http2Stream, StreamListener } from "./http2/stream.ts";
import { formatAddress, type HostAddress } from "../remoting/connection.ts";
import type { Backend } from "./backend.ts";
import { GrpcError, GrpcStatus, malformed } from "./grpc_error.ts";
import { type RequestBudget, RequestBuffer } from "./request_buffer.ts";
import type { Writer } from "./wire/writer.ts";

const logger = getLogger(["rmq", "grpc"]);

export interface Method {
  /** The name in metrics and logs. */
  readonly label: string;
  /** The client may send many messages, and `serve` is called for each. */
  readonly isClientStream?: boolean;
  readonly maxRequestBytes?: number;
  /** @throws GrpcError */
  serve(call: GrpcCall, request: Buffer): void;
}

/** Methods by their path, `/package.Service/Method`. */
export type Methods = [path: string, method: Method][];

/** What the calls of one connection share. */
export interface Peer extends RequestBudget {
  readonly broker: Pick<Backend, "clock" | "grpc">;
  readonly remote: HostAddress;
  readonly local: HostAddress;
  /** Calls that never end by themselves, so the server ends them when it stops. */
  readonly endless: Set<GrpcCall>;
  isClosed: boolean;
  /** 0 before the first heartbeat. */
  lastHeartbeatMs: number;
  unsentBytes(): number;
  /** Called after a large response. */
  holdOutput(): void;
  readonly hasRoomForCall: boolean;
  /** Counts the memory of open calls. */
  countCall(moreBytes: number): void;
  /** Called whenever a call of the messaging service is admitted. @param user undefined without access control */
  onAdmitted(call: GrpcCall, user: string | undefined): void;
  /** The connection, for quotas. */
  readonly closing: ClosableConnection;
}

const MAX_REQUEST_BYTES = 1 << 20;
/** A client that leaves more than this unread on an open stream loses the stream. */
const MAX_UNSENT_BYTES = 64 << 20;
const LARGE_RESPONSE_BYTES = 16 << 10;
/** Such a response has a buffer of its own, and a copy would take many milliseconds. */
const UNCOPIED_RESPONSE_BYTES = 8 << 20;
/** The memory of an open call, besides its headers. */
const CALL_BYTES = 512;
const MAX_ERROR_LENGTH = 500;
const HEAD_FIELDS = { ":status": "200", "content-type": "application/grpc" };
const HEAD = encodeHeaders(HEAD_FIELDS);
const OK_TRAILERS = encodeHeaders({ "grpc-status": "0" });
const UNIT_MS: Record<string, number> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

export class GrpcCall implements StreamListener {
  /** The call waits for an event, so its duration is not a latency. */
  isHeld = false;
  /** Set once the call is admitted, if its user has a quota. */
  user: string | undefined;
  readonly #stream: Http2Stream;
  readonly #buffer: RequestBuffer;
  readonly #startMs: number;
  #hasResponded = false;
  #isClosed = false;
  #closeListeners: (() => void)[] | undefined;

  constructor(readonly peer: Peer, readonly method: Method, readonly head: RequestHead, stream: Http2Stream) {
    this.#stream = stream;
    this.#buffer = new RequestBuffer(peer, method.maxRequestBytes ?? MAX_REQUEST_BYTES);
    this.#startMs = peer.broker.grpc.onCall === undefined ? 0 : peer.broker.clock.monotonicMs();
    peer.countCall(CALL_BYTES + head.byteCount);
    if (!method.isClientStream) return;
    // After a failed status and a reset, the Rust client reads the same error forever and starves its program.
    stream.stopsRequest = false;
    this.keepOpen();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** How long the client waits. The server sets no timer: clients cancel their own calls. */
  get timeoutMs(): number {
    const match = /^(\d{1,18})([HMSmun])$/.exec(this.head.get("grpc-timeout") ?? "");
    return match === null ? Infinity : Number(match[1]) * UNIT_MS[match[2]];
  }

  keepOpen(): void {
    this.isHeld = true;
    if (!this.#isClosed) this.peer.endless.add(this);
  }

  onClose(listener: () => void): void {
    if (this.#isClosed) listener();
    else {
      this.#closeListeners ??= [];
      this.#closeListeners.push(listener);
    }
  }

  /** Sends a message and leaves the call open. */
  send(response: Writer): void {
    if (this.#stream.queuedBytes > MAX_UNSENT_BYTES) {
      return this.fail(new GrpcError("RESOURCE_EXHAUSTED", "the client does not read its stream"));
    }
    this.#respond();
    this.#write(response);
  }

  /** Completes the call. @param outcome its label in metrics */
  end(response?: Writer, outcome = "OK"): void {
    this.#respond();
    if (response !== undefined) this.#write(response);
    this.#stream.end(OK_TRAILERS);
    this.#close(outcome);
  }

  fail(cause: unknown): void {
    const error = cause instanceof GrpcError ? cause : new GrpcError("INTERNAL", this.logUnexpected(cause));
    this.#stream.end(errorTrailers(error, this.#hasResponded));
    this.#close(error.status);
  }

  /** @returns the text for the client */
  logUnexpected(error: unknown): string {
    const peer = formatAddress(this.peer.remote);
    logger.error("gRPC call {method} from {peer} failed: {error}", {
      method: this.method.label,
      peer,
      error,
    });
    return String(error);
  }

  onData(bytes: Buffer, start: number, end: number): void {
    try {
      this.#buffer.add(bytes, start, end);
      if (!this.method.isClientStream) return;
      for (let request = this.#buffer.take(); request !== undefined; request = this.#buffer.take()) {
        this.method.serve(this, request);
      }
    } catch (error) {
      this.fail(error);
    }
  }

  onEnd(): void {
    if (this.method.isClientStream) return this.end();
    try {
      const request = this.#buffer.take();
      if (request === undefined || !this.#buffer.isEmpty) throw malformed("it must be one complete message");
      this.method.serve(this, request);
    } catch (error) {
      this.fail(error);
    }
  }

  onAbort(): void {
    this.#close("CANCELLED");
  }

  #respond(): void {
    if (!this.#hasResponded) this.#stream.respond(HEAD);
    this.#hasResponded = true;
  }

  #write(response: Writer): void {
    const bytes = response.finish();
    this.#stream.write(bytes, bytes.length > UNCOPIED_RESPONSE_BYTES);
    if (bytes.length > LARGE_RESPONSE_BYTES) this.peer.holdOutput();
  }

  #close(outcome: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#buffer.clear();
    this.peer.countCall(-CALL_BYTES - this.head.byteCount);
    if (this.isHeld) this.peer.endless.delete(this);
    const { grpc, clock } = this.peer.broker;
    grpc.onCall?.(this.method.label, outcome, this.isHeld, clock.monotonicMs() - this.#startMs);
    this.#closeListeners?.forEach((listener) => listener());
  }
}

export function errorTrailers({ status, message }: GrpcError, hasResponded = false) {
  const text = message.slice(0, MAX_ERROR_LENGTH).toWellFormed().trim();
  return encodeHeaders({
    ...hasResponded ? {} : HEAD_FIELDS,
    "grpc-status": String(GrpcStatus[status]),
    "grpc-message": text.replace(/[^ -~]+|%/g, encodeURIComponent),
  });
}
