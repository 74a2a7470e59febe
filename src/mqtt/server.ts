// SPDX-License-Identifier: Apache-2.0
/**
 * The MQTT port of a broker, for plain TCP, TLS and WebSocket. The rest of the server loads with the first
 * connection or question of another master, or in the background if the log holds sessions, so the broker's start
 * does not depend on them.
 */
import type { Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { getLogger } from "@logtape/logtape";
import type { Operations } from "../broker/operations.ts";
import {
  copiesRequest,
  kickRequest,
  moveRequest,
  sessionsRequest,
} from "../protocol/bodies/mqtt_sessions.ts";
import type { Fields } from "../protocol/header.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { FULL_VISIBILITY } from "../protocol/visibility.ts";
import { formatAddress } from "../remoting/connection.ts";
import { openProtocolPort } from "../remoting/protocol_port.ts";
import type { BacklogWatch } from "./backlog_watch.ts";
import { STATE_TOPIC } from "./broker_view.ts";
import type { PeerRequestHandler } from "./cluster/peer_request_handler.ts";
import { gauge } from "../base/metric_family.ts";
import { Counts } from "./counts.ts";
import type { NeededOffsets } from "./needed_offsets.ts";
import type { Service } from "./service.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** Detects dead clients that have turned MQTT's keep-alive off. */
const KEEP_ALIVE_MS = 120_000;
const SILENT_TIMEOUT_MS = 10_000;
const RETRY_MS = 10_000;

export async function listenMqtt(broker: Operations, wantedPort: number, peerRequests: PeerRequestHandler) {
  const { clock, store } = broker;
  const { advertisedHost } = broker.settings();
  const counts = new Counts(clock);
  const sockets = new Set<Socket>();
  let service: Service | undefined;
  let loading: Promise<Service> | undefined;

  function load(): Promise<Service> {
    loading ??= import("./service.ts").then(({ Service }) => Service.open(broker, counts)).then(
      (opened) => {
        service = opened;
        return opened;
      },
      (error) => {
        logger.error("MQTT sessions can't be restored, and clients are refused until they are: {error}", {
          error,
        });
        clock.after(RETRY_MS, () => {
          loading = undefined;
          if (server.isOpen()) load().catch(ignore);
        });
        throw error;
      },
    );
    return loading;
  }

  function forget(this: Socket): void {
    sockets.delete(this);
  }

  const server = await openProtocolPort(broker, {
    protocol: "MQTT",
    key: "mqttPort",
    port: wantedPort,
    logger,
    keepAliveMs: KEEP_ALIVE_MS,
    silentTimeoutMs: SILENT_TIMEOUT_MS,
    async prepare(socket) {
      sockets.add(socket.on("close", forget));
      if (service === undefined) await load().catch(ignore);
      return service !== undefined;
    },
    onConnection: (socket, accepted) => service!.serve(socket, accepted),
  });
  const { port } = server;
  const address = formatAddress({ host: advertisedHost, port });

  peerRequests.host = { address, state: async () => (await load()).state };

  /** A server that no client has used stays unloaded. */
  async function inquire(code: number, { consumerGroup, physicalOffset }: Fields): Promise<object[]> {
    if (loading === undefined && store.maxOffset(STATE_TOPIC, 0) <= 0) return [];
    const [{ state }, { deliveryStatesOf, statusesToReport, statusesOf }] = await Promise.all([
      load(),
      import("./diagnostics.ts"),
    ]);
    if (code === RequestCode.GET_GROUP_STATUS && !consumerGroup) return await statusesToReport(state);
    await state.restored;
    return code === RequestCode.GET_GROUP_STATUS
      ? await statusesOf(state, consumerGroup)
      : await deliveryStatesOf(state, Number(physicalOffset));
  }

  let watch: BacklogWatch | undefined;

  /** Undefined until all sessions are restored. */
  async function backlogWatch(): Promise<BacklogWatch | undefined> {
    if (!service?.state.restoration.isDone) return undefined;
    const { BacklogWatch } = await import("./backlog_watch.ts");
    watch ??= new BacklogWatch(service.state);
    return watch;
  }

  let needed: NeededOffsets | undefined;

  async function firstNeededOffsets(): Promise<ReadonlyMap<string, number>> {
    if (loading === undefined && store.maxOffset(STATE_TOPIC, 0) <= 0) return new Map();
    if (!service?.state.restoration.isDone) throw new Error("the MQTT sessions are not restored yet");
    const { NeededOffsets } = await import("./needed_offsets.ts");
    needed ??= new NeededOffsets(service.state);
    return await needed.find();
  }

  async function beforeDeletion() {
    if (!service?.state.restoration.isDone) return () => [];
    const { state } = service;
    return await (await import("./losses.ts")).beforeDeletion(state);
  }

  async function skipMessage(
    { consumerGroup: group, physicalOffset, bytes, dryRun }: Fields,
  ): Promise<object> {
    const [{ state }, { skip }] = await Promise.all([load(), import("./skip.ts")]);
    await state.restored;
    return await skip(state, {
      group,
      physicalOffset: Number(physicalOffset),
      bytes: Number(bytes),
      dryRun: dryRun === "true",
    });
  }

  async function administer(
    code: number,
    fields: Fields | null,
    visibility = FULL_VISIBILITY,
  ): Promise<object> {
    if (code === RequestCode.SKIP_MESSAGE) return await skipMessage(fields!);
    if (code === RequestCode.GET_GROUP_STATUS || code === RequestCode.LOCATE_MESSAGES) {
      return await inquire(code, fields!);
    }
    const [{ state }, { copiesOf, kick, listSessions, moveSessions }] = await Promise.all([
      load(),
      import("./admin.ts"),
    ]);
    await state.restored;
    if (code === RequestCode.LIST_MQTT_SESSIONS) {
      return await listSessions(state, sessionsRequest.decode(fields), visibility);
    }
    if (code === RequestCode.MOVE_MQTT_SESSIONS) return moveSessions(state, moveRequest.decode(fields));
    if (code === RequestCode.GET_MQTT_COPIES) {
      return await copiesOf(state, copiesRequest.decode(fields).master);
    }
    return { found: await kick(state, kickRequest.decode(fields)) };
  }

  /** Counts the subscriptions that wait for read permission, but not those that an operator has paused. */
  function pausedSubscriptions(): number {
    const { paused = [], pauses } = service?.state ?? {};
    return [...paused].filter(({ reader }) => !pauses!.has(reader.name)).length;
  }

  const families = [
    ...counts.families(),
    gauge(
      "rmq_mqtt_paused_subscriptions",
      "Subscriptions that wait, because their topic or the broker is not readable",
      pausedSubscriptions,
    ),
    gauge(
      "rmq_mqtt_absent_masters",
      "Other masters whose messages do not reach the subscribers here now",
      () => service?.state.peers.all.filter(({ isDown }) => isDown).length ?? 0,
    ),
  ];
  const connected = () => service?.connected() ?? [];
  broker.protocols.set("mqtt", {
    address,
    families,
    administer,
    connected,
    pausedSubscriptions,
    backlogs: async (limits) => await (await backlogWatch())?.look(limits) ?? [],
    beforeDeletion,
    firstNeededOffsets,
  });
  logger.info("MQTT clients connect to {address}", { address });
  // The delay lets the broker finish its start first.
  const restoring = clock.after(10, () => void (store.maxOffset(STATE_TOPIC, 0) > 0 && load().catch(ignore)));
  return {
    port,
    async close() {
      restoring.cancel();
      server.close();
      await loading?.catch(ignore);
      await service?.close();
      // Lets the last packets leave.
      await setImmediate();
      for (const socket of sockets) socket.destroy();
    },
  };
}

function ignore(): void {}
