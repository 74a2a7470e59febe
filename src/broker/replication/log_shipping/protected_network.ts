// SPDX-License-Identifier: Apache-2.0
/** A replication transport whose ends prove themselves by a shared secret, by certificates, or by both. */
import { getLogger } from "@logtape/logtape";
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import type { AcceptCounts } from "../../../base/tls/accept_counts.ts";
import { type Accepted, Acceptor, HANDSHAKE_TIMEOUT_MS } from "../../../base/tls/acceptor.ts";
import type { ServerTls } from "../../../base/tls/certificates.ts";
import type { Clock } from "../../../base/loop/clock.ts";
import { type ClientTls, type Connect, connector, openSocket } from "../../../base/tls/connect.ts";
import { messageOf } from "../../../base/message_of.ts";
import { Handshake, HELLO, type Requirements } from "./handshake.ts";
import type { BytePipe, Network, PipeServer } from "./pipe.ts";
import { listenTcp, splitAddress, tcpNetwork, TcpPipe } from "./tcp.ts";

const logger = getLogger(["rmq", "replication"]);

const MIN_SECRET_BYTES = 16;
/** Per stage of a new connection. At the limit the oldest is closed. */
const MAX_UNPROVEN = 64;

export interface Protection {
  readonly secretFile: string | undefined;
  readonly tls: { readonly server: ServerTls; readonly client: ClientTls } | undefined;
  /** Fall back to Apache's plain stream, in both directions. */
  readonly allowsUnprotected: boolean;
}

export class ProtectedNetwork implements Network {
  readonly #protection: Protection;
  readonly #clock: Clock;
  readonly #counts: AcceptCounts;
  readonly #requirements: Requirements;
  readonly #connectTls: Connect | undefined;
  /** Incoming connections in their `Handshake`, oldest first. */
  readonly #unproven = new Set<Socket>();

  /** @throws Error if the secret or a certificate file is unusable */
  constructor(protection: Protection, clock: Clock, counts: AcceptCounts) {
    const { secretFile, tls } = protection;
    this.#protection = protection;
    this.#clock = clock;
    this.#counts = counts;
    this.#requirements = { secret: secretFile ? readSecret(secretFile) : undefined, hasTls: !!tls };
    this.#connectTls = tls && connector(tls.client);
  }

  async connect(address: string, timeoutMs: number): Promise<BytePipe> {
    const to = splitAddress(address);
    const socket = await openSocket(to, timeoutMs);
    try {
      if (this.#connectTls === undefined) return await this.#join(socket, timeoutMs);
      // Ask in the clear first: an Apache master would take a TLS hello for an acknowledgement.
      await this.#within(timeoutMs, socket, new Handshake(socket, this.#requirements).greetMaster());
      socket.destroy();
      return await this.#join(await openSocket(to, timeoutMs, this.#connectTls), timeoutMs);
    } catch (cause) {
      const problem = `no protected connection to ${address}: ${messageOf(cause)}`;
      if (!this.#protection.allowsUnprotected) throw new Error(problem, { cause });
      logger.warn("{problem}; connecting without protection", { problem });
      return await tcpNetwork.connect(address, timeoutMs);
    }
  }

  async listen(host: string, port: number, onPipe: (pipe: BytePipe) => void): Promise<PipeServer> {
    const acceptor = new Acceptor({
      clock: this.#clock,
      counts: this.#counts,
      tls: this.#protection.tls?.server ?? { mode: "disabled" },
      isInternal: true,
      maxSilent: MAX_UNPROVEN,
      maxHandshakes: MAX_UNPROVEN,
      onConnection: (socket, accepted) =>
        void this.#admit(socket, accepted).then((pipe) => pipe && onPipe(pipe)),
    });
    const server = await listenTcp(host, port, (socket) => acceptor.accept(socket)).catch((error) => {
      acceptor.close();
      throw error;
    });
    const close = () => {
      acceptor.close();
      for (const socket of this.#unproven) socket.destroy();
      return server.close();
    };
    return { port: server.port, close };
  }

  async #join(socket: Socket, timeoutMs: number): Promise<BytePipe> {
    const handshake = new Handshake(socket, this.#requirements);
    await this.#within(timeoutMs, socket, handshake.greetMaster().then(() => handshake.authenticateMaster()));
    return new TcpPipe(socket, handshake.finish());
  }

  /** Resolves with undefined if the peer gets no access to the log. */
  async #admit(socket: Socket, { remote, isSecure, first }: Accepted): Promise<BytePipe | undefined> {
    const { allowsUnprotected, tls } = this.#protection;
    if (allowsUnprotected && !isSecure && first[0] !== HELLO[0]) return new TcpPipe(socket, first);
    this.#track(socket);
    const handshake = new Handshake(socket, this.#requirements, first);
    try {
      await this.#within(HANDSHAKE_TIMEOUT_MS, socket, handshake.greetSlave());
      if (tls !== undefined && !isSecure) {
        // The greeting tells the slave to come back with TLS.
        handshake.finish();
        return void socket.end(() => socket.destroy());
      }
      await this.#within(HANDSHAKE_TIMEOUT_MS, socket, handshake.authenticateSlave());
      return new TcpPipe(socket, handshake.finish());
    } catch (error) {
      const reason = `replication is refused: ${messageOf(error)}`;
      return void this.#counts.refuse("replication", remote.host, reason, this.#clock.monotonicMs());
    } finally {
      this.#unproven.delete(socket);
    }
  }

  #track(socket: Socket): void {
    if (this.#unproven.add(socket).size <= MAX_UNPROVEN) return;
    const [oldest] = this.#unproven;
    this.#unproven.delete(oldest);
    oldest.destroy();
  }

  /** Closes the socket if `step` fails or takes too long. */
  async #within(timeoutMs: number, socket: Socket, step: Promise<void>): Promise<void> {
    const deadline = this.#clock.after(timeoutMs, () => socket.destroy());
    try {
      await step;
    } catch (error) {
      socket.destroy();
      throw error;
    } finally {
      deadline.cancel();
    }
  }
}

function readSecret(path: string): Buffer {
  let text: string;
  try {
    text = readFileSync(path, "latin1").trim();
  } catch (cause) {
    throw new Error(`haSecretFile=${path} can't be read: ${messageOf(cause)}`, { cause });
  }
  if (text.length >= MIN_SECRET_BYTES) return Buffer.from(text, "latin1");
  throw new Error(`haSecretFile=${path} has fewer than ${MIN_SECRET_BYTES} bytes; use openssl rand -hex 32`);
}
