// SPDX-License-Identifier: Apache-2.0
/** Decides whether and where a broker serves gRPC. */
import { getLogger } from "@logtape/logtape";
import { ListenError } from "../../base/net/listen_problem.ts";
import type { ServerOptions } from "../../broker/servers.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { GrpcPort } from "../../proxy/grpc_port.ts";

const logger = getLogger(["rmq", "grpc"]);

export const DEFAULT_GRPC_PORT = 8081;

/** What to do if `grpcServerPort` is unset: serve no gRPC, use the default port, or use it if it is free. */
export type GrpcDefault = "off" | "on" | "if-free";

export function grpcServers(
  { grpcPort, listenPort, tls }: BrokerSettings,
  byDefault: GrpcDefault = "off",
  // A broker that takes any free port does so for all its ports.
  defaultPort = listenPort === 0 ? 0 : DEFAULT_GRPC_PORT,
): NonNullable<ServerOptions["servers"]> {
  if (grpcPort === undefined ? byDefault === "off" : grpcPort < 0) return [];
  let port: GrpcPort | undefined;
  return [async (operations) => {
    const { GrpcPort } = await import("../../proxy/grpc_port.ts");
    try {
      if (port?.isOpen) port.resume(operations);
      else port = await GrpcPort.open(operations, grpcPort ?? defaultPort, tls);
      return port;
    } catch (error) {
      if (!(error instanceof ListenError) || grpcPort !== undefined || byDefault !== "if-free") {
        throw error;
      }
      logger.warn("{problem}; continuing without gRPC", { problem: error.message });
      return undefined;
    }
  }];
}
