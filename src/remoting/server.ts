// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import type { AcceptCounts } from "../base/tls/accept_counts.ts";
import { type Accepted, Acceptor } from "../base/tls/acceptor.ts";
import type { ServerTls } from "../base/tls/certificates.ts";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import { listenOn } from "../base/net/hosts.ts";
import { CLIENT_SHARE, clientConnections, ConnectionPool } from "../base/os/descriptors.ts";
import type { Dispatch } from "./dispatch.ts";
import { FrameBudget } from "./frame_budget.ts";
import { type ConnectionLimits, SocketConnection } from "./socket_connection.ts";

const logger = getLogger(["rmq", "remoting"]);

export interface RemotingServerOptions {
  host: string;
  /** 0 picks a free port; see `RemotingServer.port`. */
  port: number;
  dispatch: Dispatch;
  clock?: Clock;
  /** Idle connections are closed after this time, or up to a twelfth later. */
  idleTimeoutMs?: number;
  limits?: Partial<ConnectionLimits>;
  /** A limit of this port alone, in place of the share of file descriptors that all client ports have together. */
  maxConnections?: number;
  /** Shared with the server's other remoting ports. */
  frames?: FrameBudget;
  /** By default TLS is served beside plain connections, with a self-signed certificate. */
  tls?: { server: ServerTls; trustedProxies: readonly string[] };
  acceptCounts?: AcceptCounts;
}

const IDLE_TIMEOUT_MS = 120_000;
const SWEEPS_PER_IDLE_TIMEOUT = 12;
/** Linux's default maximum, because all clients reconnect at once after a restart. */
const BACKLOG = 4096;

/** Listens on one port and passes every request to one `Dispatch`. */
export class RemotingServer {
  readonly #server: Server;
  readonly #acceptor: Acceptor;
  readonly #options: RemotingServerOptions;
  readonly #clock: Clock;
  readonly #connections = new Set<SocketConnection>();
  readonly #maxConnections: number;
  readonly #pool: ConnectionPool;
  readonly #frames: FrameBudget;
  #isRejecting = false;
  #sweep: Timer | undefined;
  #closing: Promise<void> | undefined;

  /** @throws the system error, such as `EADDRINUSE`, if the port can't be bound */
  static async listen(options: RemotingServerOptions): Promise<RemotingServer> {
    const server = new RemotingServer(options);
    await server.#listen().catch((error) => {
      server.#acceptor.close();
      throw error;
    });
    return server;
  }

  /** Use `listen`. */
  constructor(options: RemotingServerOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
    this.#maxConnections = options.maxConnections ?? clientConnections.maxCountFor(CLIENT_SHARE);
    this.#pool = options.maxConnections === undefined ? clientConnections : new ConnectionPool();
    this.#frames = options.frames ?? new FrameBudget(this.#clock);
    this.#acceptor = new Acceptor({
      clock: this.#clock,
      tls: options.tls?.server,
      trustedProxies: options.tls?.trustedProxies,
      counts: options.acceptCounts,
      silentTimeoutMs: options.idleTimeoutMs,
      // Each Java client keeps a silent connection to every name server.
      maxSilent: this.#maxConnections,
      onConnection: (socket, accepted) => this.#serve(socket, accepted),
    });
    this.#server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => this.#onSocket(socket));
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Open connections that have begun to send, oldest first. */
  get connections(): ReadonlySet<SocketConnection> {
    return this.#connections;
  }

  /** Stops accepting, completes requests in flight, and resolves when every connection is closed. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #listen(): Promise<void> {
    const { host, port, idleTimeoutMs = IDLE_TIMEOUT_MS } = this.#options;
    await listenOn(this.#server, { host, port, backlog: BACKLOG });
    this.#pool.ports.add(this.#acceptor);
    // Usually the process is out of file descriptors. Existing connections are unaffected.
    this.#server.on("error", (error) => {
      logger.error("can't accept a connection: {error}; if there are many clients, raise ulimit -n", {
        error,
      });
    });
    this.#sweep = this.#clock.every(idleTimeoutMs / SWEEPS_PER_IDLE_TIMEOUT, () => {
      for (const connection of this.#connections) connection.closeIfIdle(idleTimeoutMs);
    });
  }

  #onSocket(socket: Socket): void {
    if (!this.#pool.makeRoom(this.#maxConnections)) {
      this.#reject(socket);
      return;
    }
    this.#isRejecting = false;
    this.#acceptor.accept(socket);
  }

  #serve(socket: Socket, { remote, isSecure, first }: Accepted): void {
    const connection = new SocketConnection(socket, {
      dispatch: this.#options.dispatch,
      clock: this.#clock,
      limits: this.#options.limits,
      remote,
      isSecure,
      frames: this.#frames,
    });
    this.#pool.hold(socket);
    this.#connections.add(connection);
    connection.onClose(() => this.#connections.delete(connection));
    if (first.length > 0) connection.receive(first);
  }

  #reject(socket: Socket): void {
    socket.on("error", () => {});
    socket.destroy();
    if (!this.#isRejecting) {
      logger.error("rejecting new connections: {count} are open; raise ulimit -n or maxMemoryBytes", {
        count: this.#maxConnections,
      });
    }
    this.#isRejecting = true;
  }

  #close(): Promise<void> {
    this.#sweep?.cancel();
    this.#acceptor.close();
    this.#pool.ports.delete(this.#acceptor);
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    for (const connection of this.#connections) connection.finish();
    return closed;
  }
}
