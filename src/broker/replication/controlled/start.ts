// SPDX-License-Identifier: Apache-2.0
/** Runs a broker in controller mode: a `SetMember` opens it, again for each role. Loaded only in that mode. */
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../../base/loop/at_most.ts";
import { bootId } from "../../../base/os/boot_id.ts";
import { type Clock, sleep } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { AcceptCounts } from "../../../base/tls/accept_counts.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { DelegatingClient, type Lender } from "../../../access/lending.ts";
import { RemotingClient } from "../../../remoting/client.ts";
import { RemotingServer, type RemotingServerOptions } from "../../../remoting/server.ts";
import { OwnFiles, ownPath } from "../../../store/files/own_files.ts";
import type { Network } from "../log_shipping/mod.ts";
import type { Files } from "../../../store/files/files.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { KeptUsers } from "../../access.ts";
import type { LiveConfig } from "../../admin/admin_config.ts";
import type { BrokerContext } from "../../context.ts";
import { RecentMessages } from "../../dedup/recent_messages.ts";
import { JsonFile } from "../../state/json_file.ts";
import type { Listening, ServerOptions } from "../../servers.ts";
import { confirmedStore } from "./confirmed_store.ts";
import { type OpenedBroker, type RoleOpening, SetMember } from "./member.ts";
import { MemberPorts } from "./member_ports.ts";
import { memberMetrics } from "./metrics.ts";
import { SendRelay } from "./send_relay.ts";
import { type SetParts, SetRole } from "./set_role.ts";
import { SetSettings } from "./set_settings.ts";

const logger = getLogger(["rmq", "member"]);

/** A stopping member has nowhere to forward to after this long without a master. */
const NO_SUCCESSOR_MS = 5000;
const LEAVING_LOOK_MS = 100;
/** How long a stopping master asks for a handover. A drain or a reboot also stops a controller and etcd's leader. */
const RESIGN_MS = 10_000;
const RESIGN_RETRY_MS = 500;
/** How long a start waits for the controller. The broker then runs without a role until one answers. */
const FIRST_ROLE_MS = 5000;
/** In a role change, how long connections may take to end. */
const ROLE_CHANGE_CLOSE_MS = 50;
/** Lets slaves notice a silent master, and masters a silent slave. */
const MAX_HA_HEARTBEAT_MS = 500;

/** What the parts of a broker need from its set. */
export type Membership = ReturnType<typeof membershipOf> & {
  /** For a stop that waits for a peer, which may have failed together with the master. A role change goes on. */
  unlessRoleChanges(stopping: unknown): unknown;
};

export interface MemberBrokerOptions extends ServerOptions {
  settings: () => BrokerSettings;
  config: LiveConfig;
  stopping?: AbortSignal;
  /** Set in controller mode, for each opening. Called once the store is recovered. */
  join?: (context: BrokerContext, store: MessageStore, network: Network | undefined) => Membership;
  /** Set in controller mode. See `SetMember.currentAsOfMs`. */
  currentAsOfMs?: () => number;
  /** Outlives the broker, so that a new master has its windows at once. */
  recentMessages?: RecentMessages;
  keptUsers?: KeptUsers;
  /** Set in controller mode: the time of the first opening, so that an election does not restart the uptime. */
  startedMs?: number;
}

interface Running {
  readonly address: string;
  readonly port: number;
  stop(): Promise<void>;
}

/** @returns a broker that stays valid across role changes */
export async function startMember<O extends MemberBrokerOptions, B extends Running>(
  options: O & { files: Files; clock: Clock },
  startBroker: (options: O) => Promise<B>,
): Promise<B> {
  const { files, clock, stopping, recentMessages = new RecentMessages() } = options;
  const setFile = new JsonFile(
    files,
    clock,
    ownPath(options.settings().storeDirectory, OwnFiles.setSettings),
  );
  const setSettings = new SetSettings(setFile, options.config, clock);
  const settings = options.settings();
  let current: { broker: B; setRole: SetRole } | undefined;
  const paused = new Set<Listening>();
  const keptUsers: KeptUsers = { reopens: false };
  const acceptCounts = new AcceptCounts();
  const clientOptions = { clock, tls: settings.tls.client, credentials: settings.innerCredentials };
  const newClient = () => new RemotingClient(clientOptions);
  /** The access control of the latest opening, which checks the sends that the relay forwards. */
  let lender: Lender | undefined;
  const relayClient = new DelegatingClient("remoting", () => lender, clientOptions);
  const relay = new SendRelay({
    clock,
    client: relayClient,
    epoch: () => member.state?.masterEpoch ?? 0,
    otherMaster: () => member.otherMasterAddress,
    onHint: () => member.wake(),
  });
  const ports = new MemberPorts(options.listen ?? RemotingServer.listen, relay);
  const startedMs = clock.nowMs();
  /** A master that hands over at SIGTERM must still open as a slave, in order to forward. */
  const left = new AbortController();
  const open = async (opening: RoleOpening): Promise<OpenedBroker> => {
    let setRole: SetRole | undefined;
    let isChangingRole = false;
    const inRole = settingsInRole(options.settings, opening, current?.broker.port);
    const broker = await startBroker({
      ...options,
      stopping: current !== undefined && inRole().shutdownForwardMs > 0 ? left.signal : stopping,
      listen: (server: RemotingServerOptions) => ports.listen(server, () => isChangingRole),
      servers: quicklyClosingServers(options, clock, () => isChangingRole, paused),
      acceptCounts,
      recentMessages,
      keptUsers,
      startedMs,
      settings: inRole,
      config: configInRole(options.config, setSettings, inRole),
      currentAsOfMs: () => member.currentAsOfMs,
      join: (...given) => ({
        ...membershipOf(member, relay, setSettings, opening, (opened) => {
          setRole = opened;
          lender = given[0].lending.lender;
        }, ...given),
        unlessRoleChanges: (stopping) =>
          isChangingRole ? atMost(clock, ROLE_CHANGE_CLOSE_MS, Promise.resolve(stopping)) : stopping,
      }),
    }).catch(async (error) => {
      await ports.close();
      throw error;
    });
    current = { broker, setRole: setRole! };
    return {
      address: broker.address,
      handOver: () => setRole!.handOver(),
      stop(isRoleChange) {
        isChangingRole = isRoleChange;
        keptUsers.reopens = isRoleChange;
        if (isRoleChange) relay.onClosing();
        setRole!.stopWaiting(isRoleChange);
        return broker.stop();
      },
    };
  };
  const member: SetMember = new SetMember({
    files,
    clock,
    open,
    settings: {
      ...settings,
      haHeartbeatIntervalMs: Math.min(settings.haHeartbeatIntervalMs, MAX_HA_HEARTBEAT_MS),
    },
    bootId: bootId(),
    copiesTables: true,
    newClient,
  });
  await member.start();
  const aborted = new Promise((resolve) => stopping?.addEventListener("abort", resolve));
  await atMost(clock, FIRST_ROLE_MS, Promise.race([member.firstAttempt, aborted]));
  const resign = async (patienceMs: number) => {
    const endMs = clock.monotonicMs() + patienceMs;
    while (true) {
      try {
        return await member.resign(() => {
          relay.onLeaving();
          return current!.setRole.handOver();
        });
      } catch (error) {
        if (clock.monotonicMs() + RESIGN_RETRY_MS >= endMs) {
          return logger.warn("stopping without a handover: {error}", { error: messageOf(error) });
        }
      }
      // The request may have had its effect although it failed.
      member.wake();
      await sleep(clock, RESIGN_RETRY_MS);
    }
  };
  /** Producers keep sending to a former master until they poll their routes. */
  const leave = async () => {
    const forwardMs = options.settings().shutdownForwardMs;
    if (forwardMs === 0) return;
    await resign(Math.min(forwardMs, RESIGN_MS));
    let followedMs = clock.monotonicMs();
    while ((relay.steppedDownAgoMs ?? Infinity) < forwardMs) {
      if (current!.setRole.isFollowing) followedMs = clock.monotonicMs();
      else if (clock.monotonicMs() - followedMs > NO_SUCCESSOR_MS) return;
      await sleep(clock, LEAVING_LOOK_MS);
    }
  };
  let stopped: Promise<void> | undefined;
  const stop = () => {
    stopped ??= leave().then(() => left.abort()).then(() => current!.setRole.handOver()).then(() =>
      member.stop()
    ).finally(
      async () => {
        await Promise.all([ports, ...paused].map((server) => server.close()));
        relayClient.close();
      },
    );
    return stopped;
  };
  return new Proxy({ ...current!.broker }, {
    get: (_, name) => name === "stop" ? stop : Reflect.get(current!.broker, name),
  });
}

function membershipOf(
  member: SetMember,
  relay: SendRelay,
  setSettings: SetSettings,
  opening: RoleOpening,
  onOpened: (setRole: SetRole) => void,
  context: BrokerContext,
  store: MessageStore,
  network: Network | undefined,
) {
  const role = opening.takeRole(store, network);
  context.onStop(() => role.close());
  const confirmation = role.inSync?.confirmation;
  relay.onRole(confirmation, store);
  return {
    stream: role.stream,
    masterEpoch: role.masterEpoch,
    replication: confirmation && { policy: confirmation.policy, replicas: confirmation },
    /** The store of the services that append messages and save their progress. */
    serviceStore: confirmation === undefined ? store : confirmedStore(store, confirmation.log),
    metrics: memberMetrics(member, role, context.files, context.settings().minInSyncReplicas),
    openRole(parts: Omit<SetParts, "relay">): SetRole {
      const setRole = new SetRole(member, role, setSettings, { ...parts, relay });
      onOpened(setRole);
      context.onStop(() => setRole.stop());
      return setRole;
    },
  };
}

/** @param port of the previous opening, which keeps a port that the system chose */
function settingsInRole(
  configured: () => BrokerSettings,
  { id, isMaster }: RoleOpening,
  port: number | undefined,
): () => BrokerSettings {
  let source: BrokerSettings | undefined;
  let settings: BrokerSettings;
  return () => {
    if (source === configured()) return settings;
    source = configured();
    settings = {
      ...source,
      ...id === undefined ? { nameServerAddresses: [], nameServerLookupUrl: undefined } : {},
      brokerRole: isMaster ? "SYNC_MASTER" : "SLAVE",
      brokerId: isMaster ? 0 : id ?? -1,
      listenPort: port ?? source.listenPort,
      haHeartbeatIntervalMs: Math.min(source.haHeartbeatIntervalMs, MAX_HA_HEARTBEAT_MS),
      slaveActingMaster: false,
      heartbeats: undefined,
      syncFromLastFile: false,
    };
    return settings;
  };
}

/** Tools read the current role from the configuration, as in Apache. */
function configInRole(
  config: LiveConfig,
  setSettings: SetSettings,
  settings: () => BrokerSettings,
): LiveConfig {
  return {
    get version() {
      return config.version;
    },
    parse: (text) => config.parse(text),
    isSetWide: (key) => config.isSetWide(key),
    isOverridden: (key) => config.isOverridden(key),
    update: (changes) => setSettings.update(changes, settings().brokerRole !== "SLAVE"),
    values() {
      const { brokerId, brokerRole } = settings();
      return new Map([...config.values(), ["brokerId", String(brokerId)], ["brokerRole", brokerRole]]);
    },
  };
}

/** A port is free as soon as its server starts to close; only connections linger, perhaps to a dead machine. */
function quicklyClosingServers(
  { servers = [] }: ServerOptions,
  clock: Clock,
  isChangingRole: () => boolean,
  paused: Set<Listening>,
): NonNullable<ServerOptions["servers"]> {
  const quicklyClosing = (server: Listening): Listening => ({
    port: server.port,
    async close() {
      if (!isChangingRole()) return await server.close();
      if (server.pause !== undefined) {
        paused.add(server);
        return server.pause();
      }
      await atMost(clock, ROLE_CHANGE_CLOSE_MS, server.close());
    },
  });
  return servers.map((open) => async (...given) => {
    const server = await open(...given);
    if (server === undefined) return undefined;
    paused.delete(server);
    return quicklyClosing(server);
  });
}
