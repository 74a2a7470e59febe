// SPDX-License-Identifier: Apache-2.0
/** The gRPC port of a broker. The services load with the first connection, which keeps the start fast. */
import { getLogger } from "@logtape/logtape";
import { formatAddress } from "../remoting/connection.ts";
import { openProtocolPort } from "../remoting/protocol_port.ts";
import type { Connections } from "./connections.ts";
import type { ServedBackend } from "./forwarding.ts";

const logger = getLogger(["rmq", "grpc"]);

/** Detects dead clients that hold a stream open. */
const KEEP_ALIVE_MS = 60_000;

export async function listenGrpc(first: ServedBackend, wantedPort: number, tls = first.settings().tls) {
  let broker = first;
  let isAttached = true;
  const { advertisedHost, grpcAdvertisedHost, grpcAdvertisedPort, bindAddress } = broker.settings();
  let connections: Connections | undefined;
  let loading: Promise<unknown> | undefined;
  const server = await openProtocolPort({ ...broker, settings: () => ({ bindAddress, tls }) }, {
    protocol: "gRPC",
    key: "grpcServerPort",
    port: wantedPort,
    logger,
    keepAliveMs: KEEP_ALIVE_MS,
    alpn: ["h2"],
    async prepare() {
      loading ??= import("./connections.ts").then(({ Connections }) => {
        connections = new Connections(broker);
        if (!isAttached) connections.detach();
      });
      await loading;
      return true;
    },
    onConnection(socket, accepted) {
      if (accepted.first.length > 0) socket.pause().unshift(accepted.first);
      connections!.serve(socket, accepted);
    },
  });
  const { port } = server;
  // A proxy has no brokerIP1 of its own.
  const isBound = broker.local === undefined && bindAddress !== "0.0.0.0" && bindAddress !== "::";
  const address = formatAddress({
    host: grpcAdvertisedHost ?? (isBound ? bindAddress : advertisedHost),
    port: grpcAdvertisedPort ?? port,
  });
  const report = { address, connected: () => connections?.connected() ?? [] };
  Object.assign(broker.grpc, report);
  logger.info("gRPC clients connect to {address}", { address });
  return {
    port,
    /** See `Connections.detach`. */
    detach() {
      isAttached = false;
      connections?.detach();
    },
    attach(next: ServedBackend) {
      broker = next;
      Object.assign(broker.grpc, report);
      isAttached = true;
      connections?.attach(broker);
    },
    async close() {
      server.close();
      await loading;
      await connections?.close();
    },
  };
}
