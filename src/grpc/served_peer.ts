// SPDX-License-Identifier: Apache-2.0
/** One connection of the gRPC port, and its share of the memory for incomplete requests. */
import type { Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import type { ClosableConnection } from "../access/quotas/quotas.ts";
import { BufferUsage, clientBuffers } from "../base/memory/client_buffers.ts";
import { trafficOf } from "../base/runtime/sockets.ts";
import { type ConnectionListener, Http2Connection } from "./http2/connection.ts";
import type { RequestHead } from "./http2/request_head.ts";
import type { Http2Stream } from "./http2/stream.ts";
import type { Connected } from "../remoting/connected.ts";
import { formatAddress, type HostAddress } from "../remoting/connection.ts";
import type { Backend } from "./backend.ts";
import type { GrpcCall, Peer } from "./call.ts";
import { libraryIn, usernameIn } from "./client_headers.ts";

const logger = getLogger(["rmq", "grpc"]);

/** What a connection may buffer besides one request of the largest size. */
const SPARE_REQUEST_BYTES = 64 << 20;
/** What all connections together may buffer besides one such request. */
const SHARED_SPARE_REQUEST_BYTES = 512 << 20;
/** A separate budget for connections without an admitted call, so that they can't starve the others. */
const STRANGERS_SPARE_REQUEST_BYTES = 16 << 20;
/** About 32 calls. */
const FEW_CALLS_BYTES = 65_536;

/** The official clients send a new id with every call. */
const UNREAD_HEADERS = ["x-mq-request-id"];

/** What the connections of a port share. */
export interface PeerShared extends ReturnType<typeof requestBudgets> {
  /** Replaced when the broker reopens in another role. */
  broker: Backend;
  readonly endless: Set<GrpcCall>;
  startCall(peer: Peer, stream: Http2Stream, head: RequestHead): GrpcCall | undefined;
  onClose(peer: ServedPeer): void;
}

export function requestBudgets(broker: Backend) {
  const { grpcMaxRequestBytes, memory } = broker.settings();
  const { halfBytes } = clientBuffers;
  return {
    connectionBytes: Math.min(grpcMaxRequestBytes + SPARE_REQUEST_BYTES, halfBytes),
    strangers: { freeBytes: Math.min(grpcMaxRequestBytes + STRANGERS_SPARE_REQUEST_BYTES, halfBytes / 2) },
    admitted: { freeBytes: Math.min(grpcMaxRequestBytes + SHARED_SPARE_REQUEST_BYTES, halfBytes) },
    calls: { freeBytes: memory.bytesFor.heldRequests },
  };
}

export class ServedPeer implements Peer, ConnectionListener {
  readonly connection: Http2Connection;
  freeBytes: number;
  shared: Peer["shared"];
  borrower: Peer["borrower"];
  isClosed = false;
  lastHeartbeatMs = 0;
  readonly #closeListeners: (() => void)[] = [];
  readonly closing: ClosableConnection = {
    onClose: (listener) => this.isClosed ? listener() : this.#closeListeners.push(listener),
  };
  readonly #port: PeerShared;
  readonly #requests: BufferUsage;
  #callBytes = 0;
  readonly #socket: Socket;
  readonly #connectedMs: number;
  /** The head of the last admitted call. */
  #head: RequestHead | undefined;
  #user: string | undefined;

  constructor(port: PeerShared, socket: Socket, readonly remote: HostAddress, readonly isSecure: boolean) {
    this.#port = port;
    this.#requests = new BufferUsage("requests", socket);
    this.#socket = socket;
    this.#connectedMs = port.broker.clock.nowMs();
    this.freeBytes = port.connectionBytes;
    this.shared = port.broker.access.isEnabled ? port.strangers : port.admitted;
    this.connection = new Http2Connection(socket, this, {
      idleTimeoutMs: port.broker.settings().grpcIdleTimeoutMs,
    });
  }

  get unreadHeaders(): readonly string[] {
    return UNREAD_HEADERS;
  }

  get broker(): Backend {
    return this.#port.broker;
  }

  get local(): HostAddress {
    return this.#port.broker.storeHost;
  }

  get endless(): Set<GrpcCall> {
    return this.#port.endless;
  }

  unsentBytes(): number {
    return this.connection.queuedBytes;
  }

  /** The peer's clients. A load balancer may carry several, each with a stream of its own. */
  connected(streams: readonly GrpcCall[] = []): Connected[] {
    const idOf = (head: RequestHead | undefined) => head?.get("x-mq-client-id");
    const byId = new Map(streams.map(({ head }) => [idOf(head), head]));
    const isShared = byId.size > 1;
    return (isShared ? [...byId.values()] : [this.#head]).map((head) => ({
      protocol: "grpc",
      clientId: idOf(head),
      user: isShared && this.#user !== undefined ? usernameIn(head!) : this.#user,
      remote: this.remote,
      library: head && libraryIn(head),
      isSecure: this.isSecure,
      connectedMs: this.#connectedMs,
      traffic: isShared ? undefined : trafficOf(this.#socket),
      disconnect: () => this.connection.destroy(),
    }));
  }

  holdOutput(): void {
    this.connection.holdOutput();
  }

  onCharged(): void {
    this.#requests.set(this.#port.connectionBytes - this.freeBytes);
  }

  /** A connection with few calls, such as a producer's, is never refused for the calls of others. */
  get hasRoomForCall(): boolean {
    return this.#port.calls.freeBytes > 0 || this.#callBytes < FEW_CALLS_BYTES;
  }

  countCall(moreBytes: number): void {
    this.#callBytes += moreBytes;
    this.#port.calls.freeBytes -= moreBytes;
  }

  onAdmitted({ head }: GrpcCall, user: string | undefined): void {
    this.#head = head;
    this.#user = user;
    const { admitted, connectionBytes } = this.#port;
    if (this.shared === admitted) return;
    const heldBytes = connectionBytes - this.freeBytes;
    this.shared.freeBytes += heldBytes;
    this.shared = admitted;
    admitted.freeBytes -= heldBytes;
  }

  onStream(stream: Http2Stream, head: RequestHead): GrpcCall | undefined {
    return this.#port.startCall(this, stream, head);
  }

  onClose(error: Error | undefined): void {
    this.isClosed = true;
    for (const listener of this.#closeListeners) listener();
    if (error !== undefined) {
      logger.warn("closed the gRPC connection of {peer}: {reason}", {
        peer: formatAddress(this.remote),
        reason: error.message,
      });
    }
    this.#port.onClose(this);
  }
}
