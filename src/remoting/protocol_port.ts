// SPDX-License-Identifier: Apache-2.0
/** The listener that the gRPC, MQTT and AMQP ports have in common. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import type { Logger } from "@logtape/logtape";
import { clientConnections, PROTOCOL_SHARE } from "../base/os/descriptors.ts";
import { listenOn } from "../base/net/hosts.ts";
import { ListenError, listenProblem } from "../base/net/listen_problem.ts";
import { collectYoung } from "../base/runtime/collection.ts";
import { Acceptor, type AcceptorOptions } from "../base/tls/acceptor.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";

const BACKLOG = 4096;
/** While thousands of clients connect, frequent collections save each of them a fifth of its memory. */
const ACCEPTS_PER_COLLECTION = 500;

interface PortOwner {
  readonly clock: AcceptorOptions["clock"];
  readonly acceptCounts: AcceptorOptions["counts"];
  settings(): Pick<BrokerSettings, "bindAddress" | "tls">;
}

interface PortOptions extends Pick<AcceptorOptions, "alpn" | "silentTimeoutMs" | "onConnection"> {
  readonly protocol: string;
  /** The configuration key that sets `port`. */
  readonly key: string;
  readonly port: number;
  readonly logger: Logger;
  /** TCP keep-alive, which detects dead clients that the protocol does not. */
  readonly keepAliveMs: number;
  /** Runs before a socket is read, so that a server can load on first use. @returns false to close it */
  prepare(socket: Socket): Promise<boolean>;
}

/** @throws ListenError */
export async function openProtocolPort(owner: PortOwner, options: PortOptions) {
  const { protocol, key, port, logger, keepAliveMs, prepare, ...accepting } = options;
  const { bindAddress: host, tls } = owner.settings();
  const acceptor = new Acceptor({
    ...accepting,
    clock: owner.clock,
    tls: tls.server,
    trustedProxies: tls.trustedProxies,
    counts: owner.acceptCounts,
    onConnection(socket, accepted) {
      clientConnections.hold(socket);
      accepting.onConnection(socket, accepted);
    },
  });

  let preparingCount = 0;
  let hasRejected = false;
  const pending = {
    get pending() {
      return acceptor.pending + preparingCount;
    },
    evict: () => acceptor.evict(),
  };
  let [acceptCount, lastOpenCount] = [0, 0];

  function collectIfGrown(_: Error | null, openCount: number): void {
    if (openCount - lastOpenCount > ACCEPTS_PER_COLLECTION / 2) collectYoung();
    lastOpenCount = openCount;
  }

  async function accept(socket: Socket): Promise<void> {
    if (++acceptCount % ACCEPTS_PER_COLLECTION === 0) server.getConnections(collectIfGrown);
    socket.on("error", destroy).setKeepAlive(true, keepAliveMs);
    if (!clientConnections.makeRoom(clientConnections.maxCountFor(PROTOCOL_SHARE))) return reject(socket);
    preparingCount++;
    const isPrepared = await prepare(socket).finally(() => preparingCount--);
    if (isPrepared && server.listening && !socket.destroyed) acceptor.accept(socket);
    else socket.destroy();
  }

  function reject(socket: Socket): void {
    socket.destroy();
    if (!hasRejected) {
      logger.error(`rejecting ${protocol} connections: too many are open; raise ulimit -n or maxMemoryBytes`);
    }
    hasRejected = true;
  }

  const server = createServer({ noDelay: true }, (socket) => void accept(socket));
  await listenOn(server, { host, port, backlog: BACKLOG }).catch((cause) => {
    acceptor.close();
    const message = `${protocol} can't listen on ${host}:${port} (${key}): ${listenProblem(cause)}`;
    throw new ListenError(message, { cause });
  });
  server.on("error", (error) => logger.error(`${protocol} can't accept a connection: {error}`, { error }));
  clientConnections.ports.add(pending);
  return {
    port: (server.address() as AddressInfo).port,
    isOpen: () => server.listening,
    /** Connections that were handed on stay open. */
    close() {
      server.close();
      clientConnections.ports.delete(pending);
      acceptor.close();
    },
  };
}

/** One listener for all sockets: a closure for each would cost thousands of idle clients memory. */
function destroy(this: Socket): void {
  this.destroy();
}
