// SPDX-License-Identifier: Apache-2.0
/**
 * A member's remoting ports stay open while its broker reopens in another role, and so do the connections of
 * producers: a Java client of 4.9 notices a closed connection only when its send times out. All other connections
 * close, so that their clients introduce themselves to the next opening.
 */
import type { Buffer } from "node:buffer";
import { nextTurn } from "../../../base/loop/slices.ts";
import type { Connection } from "../../../remoting/connection.ts";
import { Dispatch } from "../../../remoting/dispatch.ts";
import { type FastPeer, leadingCode } from "../../../remoting/fast_path.ts";
import type { Request } from "../../../remoting/request.ts";
import type { RemotingServerOptions } from "../../../remoting/server.ts";
import type { Listening } from "../../servers.ts";
import { isRelayed, RELAYED_CODES, type RelayPort, type SendRelay } from "./send_relay.ts";

type Listen = (options: RemotingServerOptions) => Promise<Listening>;

export class MemberPorts {
  readonly #listen: Listen;
  readonly #relay: SendRelay;
  readonly #open = new Map<number, { server: Listening; front: Front }>();

  constructor(listen: Listen, relay: SendRelay) {
    this.#listen = listen;
    this.#relay = relay;
  }

  /**
   * Opens a port, or takes it over from the previous opening.
   * @param isRoleChange asked when the opening closes the port
   */
  async listen(options: RemotingServerOptions, isRoleChange: () => boolean): Promise<Listening> {
    const { server, front } = this.#open.get(options.port) ?? await this.#openPort(options);
    const { port } = server;
    front.attach(options.dispatch);
    return {
      port,
      get connections() {
        return server.connections ?? [];
      },
      close: () => {
        if (isRoleChange()) return front.detach();
        this.#open.delete(port);
        return server.close();
      },
    };
  }

  /** Closes the ports that no opening has taken over. */
  async close(): Promise<void> {
    const ports = [...this.#open.values()];
    this.#open.clear();
    this.#relay.refuseHeld();
    await Promise.all(ports.map(({ server }) => server.close()));
  }

  async #openPort(options: RemotingServerOptions) {
    const front = new Front(this.#relay);
    const opened = { server: await this.#listen({ ...options, dispatch: front }), front };
    this.#open.set(opened.server.port, opened);
    return opened;
  }
}

/** Passes the requests of one port to the current opening, through the relay. */
class Front extends Dispatch implements RelayPort {
  serving: Dispatch | undefined;
  forwarding: Dispatch | undefined;
  readonly #relay: SendRelay;
  readonly #producers = new WeakSet<Connection>();
  /** The connections that have sent a request to the current opening. */
  #connections = new Set<Connection>();

  constructor(relay: SendRelay) {
    super();
    this.#relay = relay;
  }

  attach(dispatch: Dispatch): void {
    this.serving = dispatch;
    this.forwarding = this.#relay.forwardingCopyOf(dispatch);
  }

  async detach(): Promise<void> {
    const connections = this.#connections;
    this.#connections = new Set();
    this.serving = undefined;
    this.forwarding = undefined;
    // The last responses are written at the end of this turn.
    await nextTurn();
    for (const connection of connections) if (!this.#producers.has(connection)) connection.close();
  }

  override handleFast(bytes: Buffer, start: number, end: number, peer: FastPeer): boolean {
    if (!this.#relay.isIdle || !this.serving?.handleFast(bytes, start, end, peer)) return false;
    this.#track(peer, RELAYED_CODES.has(leadingCode(bytes, start, end)));
    return true;
  }

  override handle(request: Request): void {
    this.#track(request.connection, isRelayed(request));
    this.#relay.handle(request, this);
  }

  #track(connection: Connection, isProducer: boolean): void {
    if (isProducer) this.#producers.add(connection);
    else if (!this.#connections.has(connection)) {
      this.#connections.add(connection);
      connection.onClose(() => this.#connections.delete(connection));
    }
  }
}
