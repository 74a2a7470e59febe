// SPDX-License-Identifier: Apache-2.0
/**
 * Serves TLS and plain connections on one port, behind an optional PROXY header. The first byte decides.
 *
 * A connection is "silent" until it sends a byte, then "in its handshake" until it is handed on. Both states
 * have a deadline and a limit. At a limit the oldest is closed, so stalled peers can't keep new ones out.
 */
import { getLogger } from "@logtape/logtape";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers";
import type { Server as TlsServer, TLSSocket } from "node:tls";
import { AcceptCounts, type Refusal } from "./accept_counts.ts";
import { ServerCertificates, type ServerTls } from "./certificates.ts";
import type { Clock, Timer } from "../loop/clock.ts";
import { messageOf } from "../message_of.ts";
import { allowPartialTrustChain } from "../runtime/tls.ts";
import { type Endpoint, networkMatcher, readProxyHeader, startsProxyHeader } from "./proxy_header.ts";
import { nodeTls } from "./tls_policy.ts";

const logger = getLogger(["rmq", "tls"]);

/** A handshake reloads the certificates itself. This poll keeps the log and the metrics of a quiet port up to date. */
const CERTIFICATE_POLL_MS = 10_000;

export interface Accepted {
  /** The peer, or the client that a trusted proxy has named. */
  readonly remote: Endpoint;
  readonly isSecure: boolean;
  readonly alpn: string | undefined;
  /** Bytes of a plain connection that were read already. They precede the socket's "data" events. */
  readonly first: Buffer;
}

export interface AcceptorOptions {
  clock: Clock;
  tls?: ServerTls | undefined;
  alpn?: readonly string[];
  /** Addresses and networks whose PROXY headers are believed. A header from elsewhere is refused. */
  trustedProxies?: readonly string[] | undefined;
  counts?: AcceptCounts | undefined;
  /** Leaves this port out of `counts.accepted`, which tells operators whether plain clients remain. */
  isInternal?: boolean;
  silentTimeoutMs?: number | undefined;
  maxSilent?: number;
  maxHandshakes?: number;
  /** Must listen for "data" before it returns. */
  onConnection(socket: Socket, accepted: Accepted): void;
}

export const HANDSHAKE_TIMEOUT_MS = 10_000;
const SILENT_TIMEOUT_MS = 120_000;
const MAX_PENDING = 4096;
/** A handshake takes about a millisecond; established connections are served between these batches. */
const HANDSHAKES_PER_TURN = 8;
const TLS_HANDSHAKE_RECORD = 0x16;
const NO_BYTES = Buffer.alloc(0);

type State = keyof AcceptCounts["pending"];

interface Caller {
  readonly socket: Socket;
  readonly allowHalfOpen: boolean;
  remote: Endpoint;
  isProxied: boolean;
  bytes: Buffer;
  state: State | undefined;
  deadline: Timer | undefined;
  stopReading(): void;
  readonly onClose: () => void;
}

export class Acceptor {
  readonly #options: AcceptorOptions;
  readonly #counts: AcceptCounts;
  readonly #isTrustedProxy: (host: string) => boolean;
  /** Undefined if TLS is disabled. */
  readonly #certificates: ServerCertificates | undefined;
  /** Oldest first. */
  readonly #callers = { silent: new Map<Socket, Caller>(), handshake: new Map<Socket, Caller>() };
  /** Callers whose TLS handshake waits for its turn. */
  readonly #queued = new Set<Caller>();
  #isTurnPending = false;
  /** Never listens. Deno verifies client certificates only for sockets that pass through a server. */
  #tlsServer: TlsServer | undefined;
  #isClosed = false;

  /** @throws Error if a certificate file is unusable */
  constructor(options: AcceptorOptions) {
    const { tls = {}, clock, counts = new AcceptCounts(), trustedProxies = [] } = options;
    this.#options = options;
    this.#counts = counts;
    this.#isTrustedProxy = networkMatcher(trustedProxies);
    if (tls.mode === "disabled") return;
    try {
      const onChange = () => {
        this.#tlsServer = this.#newTlsServer();
      };
      this.#certificates = new ServerCertificates(tls, clock, onChange, CERTIFICATE_POLL_MS);
    } catch (error) {
      if (!tls.startsWithoutTls) throw error;
      logger.error("TLS clients are refused until a restart: {problem}", { problem: messageOf(error) });
      return;
    }
    if (tls.certPath !== undefined) this.#tlsServer = this.#newTlsServer();
    counts.certificates.add(this.#certificates);
  }

  /** Connections that are open but not handed on yet. */
  get pending(): number {
    return this.#callers.silent.size + this.#callers.handshake.size;
  }

  accept(socket: Socket): void {
    socket.on("error", ignore);
    // A socket that was reset already has no address.
    if (this.#isClosed || !socket.remoteAddress) return void socket.destroy();
    const onData = (chunk: Buffer) => this.#onData(caller, chunk);
    const onEnd = () => this.#drop(caller);
    const caller: Caller = {
      socket,
      allowHalfOpen: socket.allowHalfOpen,
      remote: { host: socket.remoteAddress.replace(/^::ffff:(?=[\d.]+$)/, ""), port: socket.remotePort! },
      isProxied: false,
      bytes: NO_BYTES,
      state: undefined,
      deadline: undefined,
      stopReading: () => void socket.off("data", onData).off("end", onEnd),
      onClose: () => this.#forget(caller),
    };
    socket.on("data", onData).on("end", onEnd).on("close", caller.onClose);
    this.#enter(caller, "silent");
  }

  /** Closes the oldest pending connection to make room for a new one. False if there is none. */
  evict(state: State = this.#callers.silent.size > 0 ? "silent" : "handshake"): boolean {
    const [oldest] = this.#callers[state].values();
    if (oldest !== undefined) this.#refuse(oldest, "overload", "too many connections have sent no request");
    return oldest !== undefined;
  }

  /** Closes pending connections; those handed on stay open. */
  close(): void {
    this.#isClosed = true;
    for (const callers of Object.values(this.#callers)) callers.forEach((caller) => this.#drop(caller));
    if (this.#certificates === undefined) return;
    this.#certificates.close();
    this.#counts.certificates.delete(this.#certificates);
  }

  #enter(caller: Caller, state: State): void {
    if (caller.state === state) return;
    const { clock, silentTimeoutMs = SILENT_TIMEOUT_MS, maxSilent, maxHandshakes } = this.#options;
    const isSilent = state === "silent";
    const callers = this.#callers[state];
    this.#forget(caller);
    if (callers.size >= ((isSilent ? maxSilent : maxHandshakes) ?? MAX_PENDING)) this.evict(state);
    caller.state = state;
    callers.set(caller.socket, caller);
    this.#counts.pending[state]++;
    caller.deadline = isSilent
      ? clock.after(silentTimeoutMs, () => this.#refuse(caller, "silent", "it sent nothing"))
      : clock.after(HANDSHAKE_TIMEOUT_MS, () => this.#refuse(caller, "stalled", "its handshake timed out"));
  }

  #onData(caller: Caller, chunk: Buffer): void {
    caller.bytes = caller.bytes.length === 0 ? chunk : Buffer.concat([caller.bytes, chunk]);
    try {
      if (!this.#skipProxyHeader(caller)) {
        return this.#enter(caller, caller.bytes.length === 0 ? "silent" : "handshake");
      }
    } catch (error) {
      return this.#refuse(caller, "proxy_header", messageOf(error));
    }
    caller.stopReading();
    if (caller.bytes[0] === TLS_HANDSHAKE_RECORD) this.#queueHandshake(caller);
    else if (this.#options.tls?.mode === "enforcing") this.#refuse(caller, "tls_required", "TLS is required");
    else this.#handOn(caller, undefined);
  }

  /** True once the client's own first byte has arrived. @throws Error for a header that is refused */
  #skipProxyHeader(caller: Caller): boolean {
    const isHeader = startsProxyHeader(caller.bytes);
    if (isHeader !== true) return isHeader === false;
    // A second header comes from the client behind the proxy.
    if (caller.isProxied || !this.#isTrustedProxy(caller.remote.host)) {
      throw new Error("it sent a PROXY header but is not listed in trustedProxies");
    }
    const header = readProxyHeader(caller.bytes);
    if (header === undefined) return false;
    caller.isProxied = true;
    caller.remote = header.source ?? caller.remote;
    caller.bytes = caller.bytes.subarray(header.byteCount);
    return this.#skipProxyHeader(caller);
  }

  #queueHandshake(caller: Caller): void {
    if (this.#certificates === undefined) return this.#refuse(caller, "tls_disabled", "TLS is disabled");
    // Otherwise Deno does not notice a peer that leaves during the handshake.
    caller.socket.allowHalfOpen = false;
    caller.socket.pause();
    caller.socket.unshift(caller.bytes);
    caller.bytes = NO_BYTES;
    this.#enter(caller, "handshake");
    this.#queued.add(caller);
    if (!this.#isTurnPending) setImmediate(this.#startHandshakes);
    this.#isTurnPending = true;
  }

  readonly #startHandshakes = (): void => {
    for (const caller of [...this.#queued].slice(0, HANDSHAKES_PER_TURN)) {
      this.#queued.delete(caller);
      try {
        this.#certificates!.refresh();
        this.#tlsServer ??= this.#newTlsServer();
        this.#tlsServer.emit("connection", caller.socket);
      } catch (error) {
        this.#refuse(caller, "handshake", messageOf(error));
      }
    }
    this.#isTurnPending = this.#queued.size > 0;
    if (this.#isTurnPending) setImmediate(this.#startHandshakes);
  };

  #newTlsServer(): TlsServer {
    const { alpn } = this.#options;
    const options = { ...this.#certificates!.options(), ...alpn && { ALPNProtocols: [...alpn] } };
    const server = nodeTls().createServer(options, (socket) => this.#onSecure(socket));
    if (options.ca !== undefined) allowPartialTrustChain(server);
    return server.on("tlsClientError", (error, socket) => {
      const caller = this.#callers.handshake.get(beneath(socket));
      const reason = `the TLS handshake failed: ${error.message}`;
      const hasLeft = (error as { code?: string }).code === "ECONNRESET";
      if (caller !== undefined && !hasLeft) this.#refuse(caller, "handshake", reason);
      socket.destroy();
    });
  }

  #onSecure(socket: TLSSocket): void {
    // Deno leaves the socket open after a damaged record.
    socket.on("error", () => socket.destroy());
    const caller = this.#callers.handshake.get(beneath(socket));
    if (caller === undefined) return void socket.destroy();
    socket.allowHalfOpen = caller.allowHalfOpen;
    caller.socket.allowHalfOpen = caller.allowHalfOpen;
    let refusal: string | undefined;
    try {
      refusal = this.#certificates!.refusal(socket);
    } catch (error) {
      refusal = `its certificate can't be checked: ${messageOf(error)}`;
    }
    if (refusal === undefined) return this.#handOn(caller, socket);
    // Node.js crashes if the socket is destroyed while it finishes the handshake.
    setImmediate(() => {
      this.#refuse(caller, "certificate", refusal);
      socket.destroy();
    });
  }

  #handOn(caller: Caller, secure: TLSSocket | undefined): void {
    const { socket, remote, bytes: first } = caller;
    const isSecure = secure !== undefined;
    socket.off("close", caller.onClose);
    this.#forget(caller);
    if (!this.#options.isInternal) this.#counts.accepted[isSecure ? "tls" : "plain"]++;
    const alpn = secure?.alpnProtocol || undefined;
    this.#options.onConnection(secure ?? socket, { remote, isSecure, alpn, first });
  }

  #refuse(caller: Caller, refusal: Refusal, reason: string): void {
    this.#counts.refuse(refusal, caller.remote.host, reason, this.#options.clock.monotonicMs());
    this.#drop(caller);
  }

  #drop(caller: Caller): void {
    this.#forget(caller);
    caller.stopReading();
    caller.socket.destroy();
  }

  #forget(caller: Caller): void {
    if (caller.state === undefined) return;
    this.#callers[caller.state].delete(caller.socket);
    this.#counts.pending[caller.state]--;
    this.#queued.delete(caller);
    caller.deadline?.cancel();
    caller.state = undefined;
    caller.deadline = undefined;
  }
}

/** The TCP socket under a TLS socket. No public API tells it, and a failed TLS socket has lost its address. */
function beneath(socket: TLSSocket): Socket {
  return (socket as TLSSocket & { _parent: Socket })._parent;
}

function ignore(): void {}
