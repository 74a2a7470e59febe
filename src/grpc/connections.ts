// SPDX-License-Identifier: Apache-2.0
/** Serves accepted sockets: maps their HTTP/2 streams to the methods of all services. */
import type { Socket } from "node:net";
import { atMost } from "../base/loop/at_most.ts";
import type { Accepted } from "../base/tls/acceptor.ts";
import { encodeHeaders } from "./http2/hpack_encoder.ts";
import type { RequestHead } from "./http2/request_head.ts";
import type { Http2Stream } from "./http2/stream.ts";
import type { Connected } from "../remoting/connected.ts";
import { hostAddress } from "../remoting/host_address.ts";
import { errorTrailers, GrpcCall, type Peer } from "./call.ts";
import type { ServedBackend } from "./forwarding.ts";
import { GrpcError } from "./grpc_error.ts";
import { healthMethods } from "./health.ts";
import { openMessaging } from "./messaging/service.ts";
import { reflectionMethods } from "./reflection.ts";
import { type PeerShared, requestBudgets, ServedPeer } from "./served_peer.ts";
import { REOPENING, SwitchedMethods } from "./switched_methods.ts";

/** How long calls in flight may delay a stop, and then their traces. */
const DRAIN_MS = 5000;
const UNSUPPORTED_MEDIA_TYPE = encodeHeaders({ ":status": "415" });
const TOO_MANY_CALLS = new GrpcError("RESOURCE_EXHAUSTED", "too many calls are open (maxMemoryBytes)");
const STOPPING = new GrpcError("UNAVAILABLE", "the broker is stopping");

export class Connections {
  #messaging: ReturnType<typeof openMessaging> | undefined;
  readonly #methods: SwitchedMethods;
  readonly #open = new Set<ServedPeer>();
  readonly #endless = new Set<GrpcCall>();
  readonly #shared: PeerShared;
  /** Set while closing. */
  #onDrained: (() => void) | undefined;

  constructor(broker: ServedBackend) {
    this.#methods = new SwitchedMethods(broker.clock);
    this.#shared = {
      broker,
      endless: this.#endless,
      ...requestBudgets(broker),
      startCall: (peer, stream, head) => this.#startCall(peer, stream, head),
      onClose: (peer) => {
        this.#open.delete(peer);
        if (this.#open.size === 0) this.#onDrained?.();
      },
    };
    this.attach(broker);
  }

  /** Serves the broker's new opening on the same connections. */
  attach(broker: ServedBackend): void {
    this.#shared.broker = broker;
    this.#messaging = openMessaging(broker);
    this.#methods.use([...this.#messaging.methods, ...healthMethods(broker), ...reflectionMethods()]);
  }

  /** Holds new calls until `attach`. Clients reopen their telemetry streams, and so register again. */
  detach(): void {
    this.#messaging?.stop();
    this.#messaging = undefined;
    this.#methods.pause();
    for (const call of this.#endless) call.fail(REOPENING);
  }

  serve(socket: Socket, { remote, isSecure }: Pick<Accepted, "remote" | "isSecure">): void {
    this.#open.add(new ServedPeer(this.#shared, socket, hostAddress(remote.host, remote.port), isSecure));
  }

  *connected(): Generator<Connected> {
    const streams = Map.groupBy(this.#endless, ({ peer }) => peer);
    for (const peer of this.#open) yield* peer.connected(streams.get(peer));
  }

  /** Completes the calls in flight. The broker has already answered the long polls. */
  async close(): Promise<void> {
    const drained = new Promise<void>((resolve) => {
      this.#onDrained = resolve;
    });
    this.#messaging?.stop();
    this.#methods.failWaiting();
    for (const { connection } of this.#open) connection.shutdown();
    for (const call of this.#endless) call.fail(STOPPING);
    if (this.#open.size > 0) await atMost(this.#shared.broker.clock, DRAIN_MS, drained);
    for (const { connection } of this.#open) connection.destroy();
    if (this.#messaging) await atMost(this.#shared.broker.clock, DRAIN_MS, this.#messaging.flushTraces());
  }

  #startCall(peer: Peer, stream: Http2Stream, head: RequestHead): GrpcCall | undefined {
    const method = this.#methods.get(head.path);
    if (head.method !== "POST" || !head.get("content-type")?.startsWith("application/grpc")) {
      stream.end(UNSUPPORTED_MEDIA_TYPE);
    } else if (method === undefined) {
      stream.end(errorTrailers(new GrpcError("UNIMPLEMENTED", `unknown method ${head.path}`)));
    } else if (this.#onDrained !== undefined && method.isClientStream) {
      stream.end(errorTrailers(STOPPING));
    } else if (!peer.hasRoomForCall) {
      stream.end(errorTrailers(TOO_MANY_CALLS));
    } else {
      return new GrpcCall(peer, method, head, stream);
    }
    return undefined;
  }
}
