// SPDX-License-Identifier: Apache-2.0
/** Serves accepted sockets: maps their HTTP/2 streams to the methods of all services. */
import type { Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../base/at_most.ts";
import { Http2Connection } from "../http2/connection.ts";
import { encodeHeaders } from "../http2/hpack_encoder.ts";
import type { RequestHead } from "../http2/request_head.ts";
import type { Http2Stream } from "../http2/stream.ts";
import { formatAddress } from "../remoting/connection.ts";
import { hostAddress } from "../remoting/host_address.ts";
import type { Backend } from "./backend.ts";
import { errorTrailers, GrpcCall, type Method, type Peer } from "./call.ts";
import { GrpcError } from "./grpc_error.ts";
import { healthMethods } from "./health.ts";
import { openMessaging } from "./messaging/service.ts";
import { reflectionMethods } from "./reflection.ts";

const logger = getLogger(["rmq", "grpc"]);

/** How long calls in flight may delay a stop. */
const DRAIN_MS = 5000;
/** What a connection may buffer besides one request of the largest size. */
const SPARE_REQUEST_BYTES = 64 << 20;
/** What all connections together may buffer besides one such request. */
const SHARED_SPARE_REQUEST_BYTES = 512 << 20;
/** A separate budget for connections without an admitted call, so that they can't starve the others. */
const STRANGERS_SPARE_REQUEST_BYTES = 16 << 20;
const UNSUPPORTED_MEDIA_TYPE = encodeHeaders({ ":status": "415" });
const STOPPING = new GrpcError("UNAVAILABLE", "the broker is stopping");

export class Connections {
  readonly #broker: Backend;
  readonly #messaging: ReturnType<typeof openMessaging>;
  readonly #methods: ReadonlyMap<string, Method>;
  readonly #open = new Set<Http2Connection>();
  readonly #endless = new Set<GrpcCall>();
  readonly #requestBudget: Peer["shared"];
  readonly #strangersBudget: Peer["shared"];
  /** Set while closing. */
  #onDrained: (() => void) | undefined;

  constructor(broker: Backend) {
    this.#broker = broker;
    const { grpcMaxRequestBytes } = broker.settings();
    this.#strangersBudget = { freeBytes: grpcMaxRequestBytes + STRANGERS_SPARE_REQUEST_BYTES };
    this.#requestBudget = { freeBytes: grpcMaxRequestBytes + SHARED_SPARE_REQUEST_BYTES };
    this.#messaging = openMessaging(broker);
    this.#methods = new Map([...this.#messaging.methods, ...healthMethods(broker), ...reflectionMethods()]);
  }

  serve(socket: Socket, remote: { host: string; port: number }): void {
    const { grpcMaxRequestBytes, grpcIdleTimeoutMs } = this.#broker.settings();
    const peer: Peer = {
      broker: this.#broker,
      remote: hostAddress(remote.host, remote.port),
      local: this.#broker.storeHost,
      endless: this.#endless,
      freeBytes: grpcMaxRequestBytes + SPARE_REQUEST_BYTES,
      borrower: undefined,
      shared: this.#broker.access.isEnabled ? this.#strangersBudget : this.#requestBudget,
      onAdmitted: () => {
        if (peer.shared === this.#requestBudget) return;
        const heldBytes = grpcMaxRequestBytes + SPARE_REQUEST_BYTES - peer.freeBytes;
        peer.shared.freeBytes += heldBytes;
        peer.shared = this.#requestBudget;
        peer.shared.freeBytes -= heldBytes;
      },
      isClosed: false,
      lastHeartbeatMs: 0,
      unsentBytes: () => connection.queuedBytes,
    };
    const connection: Http2Connection = new Http2Connection(socket, {
      onStream: (stream, head) => this.#startCall(peer, stream, head),
      onClose: (error) => {
        peer.isClosed = true;
        if (error !== undefined) {
          logger.warn("closed the gRPC connection of {peer}: {reason}", {
            peer: formatAddress(peer.remote),
            reason: error.message,
          });
        }
        this.#open.delete(connection);
        if (this.#open.size === 0) this.#onDrained?.();
      },
    }, { idleTimeoutMs: grpcIdleTimeoutMs });
    this.#open.add(connection);
  }

  /** Completes the calls in flight. The broker has already answered the long polls. */
  async close(): Promise<void> {
    const drained = new Promise<void>((resolve) => this.#onDrained = resolve);
    this.#messaging.stop();
    for (const connection of this.#open) connection.shutdown();
    for (const call of this.#endless) call.fail(STOPPING);
    if (this.#open.size > 0) await atMost(this.#broker.clock, DRAIN_MS, drained);
    for (const connection of this.#open) connection.destroy();
  }

  #startCall(peer: Peer, stream: Http2Stream, head: RequestHead): GrpcCall | undefined {
    const method = this.#methods.get(head.path);
    if (head.method !== "POST" || !head.get("content-type")?.startsWith("application/grpc")) {
      stream.end(UNSUPPORTED_MEDIA_TYPE);
    } else if (method === undefined) {
      stream.end(errorTrailers(new GrpcError("UNIMPLEMENTED", `unknown method ${head.path}`)));
    } else if (this.#onDrained !== undefined && method.isClientStream) {
      stream.end(errorTrailers(STOPPING));
    } else {
      return new GrpcCall(peer, method, head, stream);
    }
    return undefined;
  }
}
