// SPDX-License-Identifier: Apache-2.0
/** Opens a client's own connection to a broker. It has no credentials: nothing on it is signed by the proxy. */
import type { Socket } from "node:net";
import type { Clock } from "../../base/loop/clock.ts";
import { clientConnections, RELAY_SHARE } from "../../base/os/descriptors.ts";
import { type ClientTls, type Connect, connector, openSocket } from "../../base/tls/connect.ts";
import { proxyHeaderOf } from "../../base/tls/proxy_header.ts";
import { CONNECT_TIMEOUT_MS } from "../../remoting/client.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import { parseAddress } from "../../remoting/host_address.ts";
import { remarkOf } from "../../remoting/introduction.ts";
import { DEFAULT_LIMITS, SocketConnection } from "../../remoting/socket_connection.ts";

/**
 * The client's connection bounds what waits here. Reading must go on meanwhile, because a broker whose responses
 * are not read stops reading too.
 */
const LIMITS = { unsentPauseBytes: Infinity, unsentMaxBytes: 2 * DEFAULT_LIMITS.inFlightBodyBytes };

export class Dialer {
  /** Open connections, and those being made. */
  count = 0;
  readonly #clock: Clock;
  readonly #sendsProxyHeader: boolean;
  readonly #plain = connector(undefined);
  readonly #secure: Connect | undefined;

  /** @throws Error if a file of `tls` is unusable */
  constructor(clock: Clock, tls: ClientTls | undefined, sendsProxyHeader: boolean) {
    this.#clock = clock;
    this.#secure = tls && connector(tls);
    this.#sendsProxyHeader = sendsProxyHeader;
  }

  /** @param dispatch serves the broker's requests */
  async dial(address: string, client: Connection, dispatch: Dispatch): Promise<SocketConnection> {
    if (!clientConnections.makeRoom(clientConnections.maxCountFor(RELAY_SHARE))) {
      throw new Error("the proxy has too many connections; raise its ulimit -n or memory");
    }
    const socket = await this.#open({ ...parseAddress(address), allowHalfOpen: true }, client);
    return new SocketConnection(socket, {
      dispatch,
      clock: this.#clock,
      limits: LIMITS,
      closeWhenSilent: true,
      isSecure: this.#secure !== undefined,
      ...client.library && { firstRemark: remarkOf(client.library) },
    });
  }

  async #open(to: Parameters<Connect>[0], { remote, local }: Connection): Promise<Socket> {
    if (!this.#sendsProxyHeader) return await this.#openCounted(to, this.#secure ?? this.#plain);
    const socket = await this.#openCounted(to, this.#plain);
    await new Promise((resolve) => socket.write(proxyHeaderOf(remote, local), resolve));
    if (this.#secure === undefined) return socket;
    try {
      const secured = await openSocket({ ...to, socket }, CONNECT_TIMEOUT_MS, this.#secure);
      return secured.once("close", () => socket.destroy());
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  #openCounted(to: Parameters<Connect>[0], connect: Connect): Promise<Socket> {
    return openSocket(to, CONNECT_TIMEOUT_MS, (to, onReady) => {
      const socket = connect(to, onReady);
      clientConnections.hold(socket);
      this.count++;
      return socket.once("close", () => this.count--);
    });
  }
}
