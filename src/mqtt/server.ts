// SPDX-License-Identifier: Apache-2.0
/**
 * The MQTT port of a broker, for plain TCP, TLS and WebSocket. The rest of the server loads with the first
 * connection, or in the background if the log holds sessions, so the broker's start does not depend on them.
 */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import { listenOn } from "../base/hosts.ts";
import { listenProblem } from "../base/listen_problem.ts";
import { Acceptor } from "../base/tls/acceptor.ts";
import type { Operations } from "../broker/operations.ts";
import { kickRequest, sessionsRequest } from "../protocol/bodies/mqtt_sessions.ts";
import type { Fields } from "../protocol/header.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { formatAddress } from "../remoting/connection.ts";
import { descriptorLimit } from "../remoting/descriptor_limit.ts";
import { STATE_TOPIC } from "./broker_view.ts";
import { Counts } from "./counts.ts";
import type { Service } from "./service.ts";

const logger = getLogger(["rmq", "mqtt"]);

const BACKLOG = 4096;
/** Detects dead clients that have turned MQTT's keep-alive off. */
const KEEP_ALIVE_MS = 120_000;
/** The rest of the file descriptors is left to the store and to other clients. */
const DESCRIPTOR_SHARE = 0.6;
const SILENT_TIMEOUT_MS = 10_000;
const RETRY_MS = 10_000;

/** The port could not be opened. */
export class MqttListenError extends Error {}

export async function listenMqtt(broker: Operations, wantedPort: number) {
  const { clock, store } = broker;
  const { bindAddress: host, tls, advertisedHost } = broker.settings();
  const counts = new Counts(clock);
  const sockets = new Set<Socket>();
  let service: Service | undefined;
  let loading: Promise<Service> | undefined;

  function load(): Promise<Service> {
    return loading ??= import("./service.ts").then(({ Service }) => Service.open(broker, counts)).then(
      (opened) => service = opened,
      (error) => {
        logger.error("MQTT sessions can't be restored, and clients are refused until they are: {error}", {
          error,
        });
        clock.after(RETRY_MS, () => {
          loading = undefined;
          if (server.listening) load().catch(ignore);
        });
        throw error;
      },
    );
  }

  const acceptor = new Acceptor({
    clock,
    tls: tls.server,
    trustedProxies: tls.trustedProxies,
    counts: broker.acceptCounts,
    silentTimeoutMs: SILENT_TIMEOUT_MS,
    onConnection: (socket, accepted) => service!.serve(socket, accepted),
  });

  function forget(this: Socket): void {
    sockets.delete(this);
  }

  async function accept(socket: Socket): Promise<void> {
    sockets.add(socket.on("error", ignore).on("close", forget).setKeepAlive(true, KEEP_ALIVE_MS));
    if (service === undefined) await load().catch(ignore);
    if (service !== undefined && server.listening && !socket.destroyed) acceptor.accept(socket);
    else socket.destroy();
  }

  const server = createServer({ noDelay: true }, (socket) => void accept(socket));
  server.maxConnections = Math.floor(descriptorLimit() * DESCRIPTOR_SHARE);
  await listenOn(server, { host, port: wantedPort, backlog: BACKLOG }).catch((cause) => {
    acceptor.close();
    throw new MqttListenError(
      `MQTT can't listen on ${host}:${wantedPort} (mqttPort): ${listenProblem(cause)}`,
      { cause },
    );
  });
  server.on("error", (error) => logger.error("can't accept an MQTT connection: {error}", { error }));
  server.once("drop", () => logger.error("rejecting MQTT connections: too many are open; raise ulimit -n"));
  const { port } = server.address() as AddressInfo;
  const address = formatAddress({ host: advertisedHost, port });

  async function administer(code: number, fields: Fields | null): Promise<object> {
    const [{ state }, { kick, listSessions }] = await Promise.all([load(), import("./admin.ts")]);
    await state.restored;
    if (code === RequestCode.LIST_MQTT_SESSIONS) {
      return await listSessions(state, sessionsRequest.decode(fields));
    }
    return { found: await kick(state, kickRequest.decode(fields)) };
  }

  broker.protocols.set("mqtt", { address, families: counts.families(), administer });
  logger.info("MQTT clients connect to {address}", { address });
  // The delay lets the broker finish its start first.
  const restoring = clock.after(10, () => void (store.maxOffset(STATE_TOPIC, 0) > 0 && load().catch(ignore)));
  return {
    port,
    async close() {
      restoring.cancel();
      server.close();
      acceptor.close();
      await loading?.catch(ignore);
      await service?.close();
      // Lets the last packets leave.
      await setImmediate();
      for (const socket of sockets) socket.destroy();
    },
  };
}

function ignore(): void {}
