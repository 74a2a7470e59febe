// SPDX-License-Identifier: Apache-2.0
/** The gRPC port of a broker. The services load with the first connection, which keeps the start fast. */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { Acceptor } from "../base/tls/acceptor.ts";
import { listenOn } from "../base/hosts.ts";
import { listenProblem } from "../base/listen_problem.ts";
import { formatAddress } from "../remoting/connection.ts";
import { descriptorLimit } from "../remoting/descriptor_limit.ts";
import type { Backend } from "./backend.ts";
import type { Connections } from "./connections.ts";

const logger = getLogger(["rmq", "grpc"]);

const BACKLOG = 4096;
/** Detects dead clients that hold a stream open. */
const KEEP_ALIVE_MS = 60_000;
/** The rest of the file descriptors is left to the store and to remoting clients. */
const DESCRIPTOR_SHARE = 0.6;

/** The port could not be opened. */
export class GrpcListenError extends Error {}

export async function listenGrpc(broker: Backend, wantedPort: number) {
  const { bindAddress: host, tls, advertisedHost, grpcAdvertisedHost, grpcAdvertisedPort } = broker
    .settings();
  let connections: Connections | undefined;
  let loading: Promise<unknown> | undefined;
  const acceptor = new Acceptor({
    clock: broker.clock,
    tls: tls.server,
    trustedProxies: tls.trustedProxies,
    counts: broker.acceptCounts,
    alpn: ["h2"],
    onConnection(socket, { remote, first }) {
      if (first.length > 0) socket.pause().unshift(first);
      connections!.serve(socket, remote);
    },
  });

  async function accept(socket: Socket): Promise<void> {
    socket.on("error", destroy).setKeepAlive(true, KEEP_ALIVE_MS);
    if (connections === undefined) {
      await (loading ??= import("./connections.ts").then(({ Connections }) =>
        connections = new Connections(broker)
      ));
    }
    if (server.listening && !socket.destroyed) acceptor.accept(socket);
    else socket.destroy();
  }

  const server = createServer({ noDelay: true }, (socket) => void accept(socket));
  server.maxConnections = Math.floor(descriptorLimit() * DESCRIPTOR_SHARE);
  await listenOn(server, { host, port: wantedPort, backlog: BACKLOG }).catch((cause) => {
    acceptor.close();
    const message = `gRPC can't listen on ${host}:${wantedPort} (grpcServerPort): ${listenProblem(cause)}`;
    throw new GrpcListenError(message, { cause });
  });
  server.on("error", (error) => logger.error("can't accept a gRPC connection: {error}", { error }));
  server.once("drop", () => logger.error("rejecting gRPC connections: too many are open; raise ulimit -n"));
  const { port } = server.address() as AddressInfo;
  const address = formatAddress({
    host: grpcAdvertisedHost ?? advertisedHost,
    port: grpcAdvertisedPort ?? port,
  });
  broker.grpc.address = address;
  logger.info("gRPC clients connect to {address}", { address });
  return {
    port,
    async close() {
      server.close();
      acceptor.close();
      await loading;
      await connections?.close();
    },
  };
}

/** One listener for all sockets: a closure for each would cost thousands of idle clients memory. */
function destroy(this: Socket): void {
  this.destroy();
}
