// SPDX-License-Identifier: Apache-2.0
/** Decides whether and where a broker serves MQTT. */
import { getLogger } from "@logtape/logtape";
import { ListenError } from "../../base/net/listen_problem.ts";
import type { Operations } from "../../broker/operations.ts";
import type { ServerOptions } from "../../broker/servers.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { DEFAULT_MQTT_PORT } from "../../config/keys/mqtt.ts";
import { PeerRequestHandler } from "../../mqtt/cluster/peer_request_handler.ts";
import { UncopiedLog } from "../../mqtt/cluster/uncopied_log.ts";
import { stateHolder } from "../../mqtt/sessions/holder.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** @param byDefault what to do if `mqttPort` is unset: serve no MQTT, or use the default port if it is free */
export function mqttServers(
  { mqttPort, listenPort }: BrokerSettings,
  byDefault: "off" | "if-free" = "off",
): NonNullable<ServerOptions["servers"]> {
  const hasPort = mqttPort === undefined ? byDefault !== "off" : mqttPort >= 0;

  async function listen(operations: Operations, peerRequests: PeerRequestHandler) {
    const { listenMqtt } = await import("../../mqtt/server.ts");
    try {
      // A broker that takes any free port does so for all its ports.
      return await listenMqtt(
        operations,
        mqttPort ?? (listenPort === 0 ? 0 : DEFAULT_MQTT_PORT),
        peerRequests,
      );
    } catch (error) {
      if (!(error instanceof ListenError) || mqttPort !== undefined) throw error;
      logger.warn("{problem}; continuing without MQTT", { problem: error.message });
      return undefined;
    }
  }

  return [async (operations) => {
    const uncopied = new UncopiedLog(operations);
    operations.store.holders.add(uncopied);
    const peerRequests = new PeerRequestHandler(operations, uncopied);
    const snapshotLive = () => peerRequests.host?.state().then((state) => state.carryForward());
    operations.store.holders.add(stateHolder(operations, snapshotLive));
    // A closed port sends clients and load balancers on to the master.
    if (operations.settings().brokerRole === "SLAVE") return undefined;
    const server = hasPort ? await listen(operations, peerRequests) : undefined;
    peerRequests.open();
    return {
      port: server?.port ?? -1,
      async close() {
        await peerRequests.close();
        await server?.close();
      },
    };
  }];
}
