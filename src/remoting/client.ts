// SPDX-License-Identifier: Apache-2.0
import type { Socket } from "node:net";
import type { Clock } from "../base/loop/clock.ts";
import { type ClientTls, type Connect, connector } from "../base/tls/connect.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import type { Command, OutgoingRequest } from "./command.ts";
import type { Connection } from "./connection.ts";
import { Dispatch } from "./dispatch.ts";
import { parseAddress } from "./host_address.ts";
import { ConnectError, RemotingIoError } from "./errors.ts";
import { OWN_REMARK } from "./introduction.ts";
import { type Credentials, type Signer, signerOf } from "./signature.ts";
import { type ConnectionLimits, SocketConnection } from "./socket_connection.ts";
import { timeout } from "./timeout.ts";

export interface RemotingClientOptions {
  /** Serves requests from peers, such as rebalance notifications. By default none is supported. */
  dispatch?: Dispatch;
  clock?: Clock;
  connectTimeoutMs?: number;
  limits?: Partial<ConnectionLimits>;
  /** Needed if the peer has access control. */
  credentials?: Credentials | undefined;
  /** While it returns false, requests are sent unsigned. */
  maySign?: () => boolean;
  /** Connect with TLS. */
  tls?: ClientTls | undefined;
  /** Called with every new connection before it is used. */
  onConnect?: (connection: Connection, address: string) => void;
}

export const CONNECT_TIMEOUT_MS = 3000;
/** The event of a socket that is connected and, with TLS, verified. */
const USABLE = "usable";

/** Sends requests by `host:port`, over one lazily opened connection per peer. */
export class RemotingClient {
  readonly #options: RemotingClientOptions;
  readonly #dispatch: Dispatch;
  readonly #clock: Clock;
  readonly #open = new Map<string, SocketConnection>();
  readonly #opening = new Map<string, { socket: Socket; made: Promise<SocketConnection> }>();
  readonly #sign: Signer | undefined;
  readonly #openSocket: Connect;
  #closed = false;

  /** @throws Error if a file of `options.tls` is unusable */
  constructor(options: RemotingClientOptions = {}) {
    this.#options = options;
    this.#openSocket = connector(options.tls);
    const { credentials, maySign } = options;
    const sign = credentials && signerOf(credentials);
    this.#sign = sign && maySign ? (request) => maySign() ? sign(request) : request : sign;
    this.#dispatch = options.dispatch ?? new Dispatch();
    this.#clock = options.clock ?? systemClock;
  }

  /**
   * Resolves with the response, whatever its code. Rejects with RemotingIoError on a connection failure or
   * timeout. At least half of `timeoutMs` is left for the response, because this process may have been busy
   * while connecting.
   */
  async request(address: string, request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    const open = this.#open.get(address);
    if (open !== undefined) return open.request(request, timeoutMs);
    const startMs = this.#clock.monotonicMs();
    const connection = await this.#within(timeoutMs, address, this.connection(address));
    const leftMs = timeoutMs - (this.#clock.monotonicMs() - startMs);
    return connection.request(request, Math.max(timeoutMs / 2, leftMs));
  }

  /** Sends a one-way request. Rejects with RemotingIoError if the peer is unreachable. */
  async notify(address: string, request: OutgoingRequest): Promise<void> {
    (await this.connection(address)).notify(request);
  }

  /** Returns the connection to `address`, opening it if needed. Rejects with RemotingIoError. */
  connection(address: string): Promise<SocketConnection> {
    if (this.#closed) return Promise.reject(new RemotingIoError("the client is closed"));
    const open = this.#open.get(address);
    if (open !== undefined) return Promise.resolve(open);
    return this.#opening.get(address)?.made ?? this.#connect(address);
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Like `disconnect`, for good. */
  close(): void {
    this.#closed = true;
    this.disconnect();
  }

  /** Closes all connections and rejects requests in flight. */
  disconnect(): void {
    for (const { socket } of this.#opening.values()) socket.destroy(new Error("the client was closed"));
    for (const connection of [...this.#open.values()]) connection.close();
  }

  #connect(address: string): Promise<SocketConnection> {
    let socket: Socket;
    try {
      socket = this.#openSocket({ ...parseAddress(address), allowHalfOpen: true }, () => socket.emit(USABLE));
    } catch (cause) {
      return Promise.reject(new RemotingIoError(`can't connect: ${(cause as Error).message}`, { cause }));
    }
    const made = this.#connected(socket, address);
    this.#opening.set(address, { socket, made });
    return made;
  }

  #connected(socket: Socket, address: string): Promise<SocketConnection> {
    const timeoutMs = this.#options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS;
    return new Promise((resolve, reject) => {
      const onError = (cause: Error & { code?: string }) => {
        timer.cancel();
        this.#opening.delete(address);
        const reason = cause.message || cause.code || cause.name;
        reject(new ConnectError(`can't connect to ${address}: ${reason}`, { cause }));
      };
      const timer = timeout(this.#clock, timeoutMs, () => {
        socket.off("error", onError);
        socket.destroy();
        onError(new Error(`no connection within ${timeoutMs} ms`));
      });
      socket.once("error", onError);
      // A socket may fail more than once, and an unhandled error event ends the process.
      socket.on("error", () => {});
      socket.once(USABLE, () => {
        timer.cancel();
        socket.off("error", onError);
        this.#opening.delete(address);
        resolve(this.#adopt(socket, address));
      });
    });
  }

  #adopt(socket: Socket, address: string): SocketConnection {
    const connection = new SocketConnection(socket, {
      dispatch: this.#dispatch,
      clock: this.#clock,
      limits: this.#options.limits,
      closeWhenSilent: true,
      sign: this.#sign,
      firstRemark: OWN_REMARK,
      isSecure: this.#options.tls !== undefined,
    });
    this.#open.set(address, connection);
    connection.onClose(() => this.#open.delete(address));
    this.#options.onConnect?.(connection, address);
    return connection;
  }

  /** Waits for a connection. A timeout leaves the attempt running for other callers. */
  #within(timeoutMs: number, address: string, made: Promise<Connection>): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const timer = timeout(this.#clock, timeoutMs, () => {
        reject(new RemotingIoError(`no connection to ${address} within ${timeoutMs} ms`));
      });
      made.then(resolve, reject).finally(() => timer.cancel());
    });
  }
}
