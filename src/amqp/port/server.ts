// SPDX-License-Identifier: Apache-2.0
/** The AMQP port of a broker. The worker starts with the first connection, so an unused port costs nothing. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { listenOn } from "../../base/hosts.ts";
import { listenProblem } from "../../base/listen_problem.ts";
import { Acceptor } from "../../base/tls/acceptor.ts";
import type { Operations } from "../../broker/operations.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { descriptorLimit } from "../../remoting/descriptor_limit.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import { amqpMetrics, noCounts, type PortCounts } from "../counts.ts";
import type { Relay } from "./relay.ts";

const logger = getLogger(["rmq", "amqp"]);

const BACKLOG = 4096;
/** The rest of the file descriptors is left to the store and to other clients. */
const DESCRIPTOR_SHARE = 0.6;

/** The port could not be opened. */
export class AmqpListenError extends Error {}

/** @param program the module that worker threads start at */
export async function listenAmqp(
  broker: Operations,
  dispatch: Dispatch,
  wantedPort: number,
  program: string,
) {
  const { bindAddress: host, tls, advertisedHost } = broker.settings();
  const counts: PortCounts = { worker: noCounts(), connections: 0, workerFailures: 0 };
  let relay: Relay | undefined;
  let loading: Promise<unknown> | undefined;
  const acceptor = new Acceptor({
    clock: broker.clock,
    tls: tls.server,
    trustedProxies: tls.trustedProxies,
    counts: broker.acceptCounts,
    onConnection: (socket, accepted) => relay!.serve(socket, accepted),
  });

  async function accept(socket: Socket): Promise<void> {
    socket.on("error", () => socket.destroy());
    if (relay === undefined) {
      await (loading ??= import("./relay.ts").then(({ Relay }) =>
        relay = new Relay(broker, dispatch, program, counts)
      ));
    }
    if (server.listening && !socket.destroyed) acceptor.accept(socket);
    else socket.destroy();
  }

  const server = createServer({ noDelay: true }, (socket) => void accept(socket));
  server.maxConnections = Math.floor(descriptorLimit() * DESCRIPTOR_SHARE);
  await listenOn(server, { host, port: wantedPort, backlog: BACKLOG }).catch((cause) => {
    acceptor.close();
    const message = `AMQP can't listen on ${host}:${wantedPort} (amqpPort): ${listenProblem(cause)}`;
    throw new AmqpListenError(message, { cause });
  });
  server.on("error", (error) => logger.error("can't accept an AMQP connection: {error}", { error }));
  server.once("drop", () => logger.error("rejecting AMQP connections: too many are open; raise ulimit -n"));
  const { port } = server.address() as AddressInfo;
  const address = formatAddress({ host: advertisedHost, port });
  broker.protocols.set("amqp", { address, families: amqpMetrics(counts) });
  logger.info("JMS clients connect to amqp://{address}", { address });
  return {
    port,
    async close() {
      server.close();
      acceptor.close();
      await loading;
      await relay?.close();
    },
  };
}
