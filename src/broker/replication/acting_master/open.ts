// SPDX-License-Identifier: Apache-2.0
/** Opens what a slave needs to act for its master. */
import type { MessageStore } from "../../../store/message_store.ts";
import type { Durability } from "../../durability/durability.ts";
import type { AppendTarget } from "../../durability/open.ts";
import type { BrokerContext } from "../../context.ts";
import { memberIds } from "../classic/cluster_members.ts";
import type { HaInfoOptions } from "../classic/ha_info.ts";
import type { ReplicaRole } from "../classic/replica_set.ts";
import type { PopConsumption } from "../../pop/consumption.ts";
import { reviveTopicOf } from "../../schedule/revive_topic.ts";
import type { NameServers } from "../../registration/open.ts";
import type { Schedule } from "../../schedule/open.ts";
import type { TransactionParts } from "../../transactions/open.ts";
import { Transactions } from "../../transactions/transactions.ts";
import { ActingMaster, type ActingService } from "./acting_master.ts";
import { actingStore } from "./acting_store.ts";
import { onAnnouncement } from "./announcement.ts";
import { endElsewhere } from "./end_elsewhere.ts";
import { EscapeHalves } from "./escape_halves.ts";
import { EscapeLog } from "./escape_log.ts";
import { EscapeRoutes } from "./escape_routes.ts";
import { EscapeSender } from "./escape_sender.ts";
import { isMasterAt } from "./living_master.ts";

/** `log` is set if other brokers store the messages. */
type Target = AppendTarget & { readonly log?: EscapeLog };

/** Each service has its own target, so that one that must wait does not hold up the others. */
interface AppendTargets extends Record<"delay" | "timers" | "pop", Target> {
  /** Set on a slave that may act for its master. */
  readonly sender?: EscapeSender;
}

/** The local store, or other brokers if this is a slave that may act for its master. */
export function appendTargets(
  { settings, clock, delegatingClient, isSlave }: BrokerContext,
  store: MessageStore,
  durability: Durability,
  routes: NameServers["routes"],
): AppendTargets {
  const { clusterName, brokerName, brokerId, slaveActingMaster, remoteEscape } = settings();
  if (!isSlave || !slaveActingMaster || !remoteEscape) {
    const local = localTarget(store, durability);
    return { delay: local, timers: local, pop: local };
  }
  const sender = new EscapeSender({
    client: delegatingClient,
    routes: new EscapeRoutes({ clock, clusterName, brokerName, routes }),
    reviveTopic: reviveTopicOf(clusterName),
    group: `InnerProducerGroup_${brokerName}_${brokerId}`,
  });
  const remote = (): Target => {
    const log = new EscapeLog({ clock, send: (draft) => sender.send(draft) });
    return {
      log,
      isRemote: true,
      store: actingStore(store, log),
      durability: { when: (endOffset, _, settle) => log.when(endOffset, settle) },
      whenStored: (endOffset, settle) => log.when(endOffset, settle),
    };
  };
  return { sender, delay: remote(), timers: remote(), pop: remote() };
}

function localTarget(store: MessageStore, durability: Durability): AppendTarget {
  return { store, durability, whenStored: (endOffset, settle) => durability.when(endOffset, true, settle) };
}

type ActingParts = BrokerContext & TransactionParts & Schedule & NameServers & {
  pop: PopConsumption;
  replicaSet: ReplicaRole;
};

/** What depends on the broker's current role: master, slave or acting master. */
export interface Role {
  /** Undefined unless this is a slave that may act for its master. */
  readonly acting: ActingMaster | undefined;
  readonly haInfo: HaInfoOptions;
  readonly isActive: () => boolean;
  readonly isActing: () => boolean;
  readonly endElsewhere: ReturnType<typeof endElsewhere> | undefined;
}

export function openRole(parts: ActingParts, targets: AppendTargets): Role {
  const { store, clock, client, brokerName, replicaSet } = parts;
  const { sender } = targets;
  const halves = sender && new EscapeHalves({
    store,
    clock,
    send: (draft) => sender.send(draft),
    open: () =>
      new Transactions({
        store,
        offsets: parts.offsets,
        statistics: parts.statistics,
        clock,
        unreadable: parts.unreadable,
        storeHost: parts.storeHost,
        settings: parts.settings,
        whenStored: localTarget(store, parts.durability).whenStored,
      }),
  });
  const acting = halves && openActingMaster(parts, targets, halves);
  return {
    acting,
    haInfo: {
      own: parts.isSlave ? undefined : () => ({
        masterHaAddress: parts.haAddress,
        masterFlushOffset: store.flushedOffset,
        masterAddress: parts.address(),
      }),
      onAnnounced: onAnnouncement({ client, brokerName, replicaSet, acting }),
    },
    isActive: () => acting?.isActing ?? replicaSet.isActive,
    isActing: () => acting?.isActing ?? false,
    endElsewhere: halves &&
      endElsewhere({
        store,
        client: parts.delegatingClient,
        isGenuine: (record) => store.isQueued(record),
        placeOf: (queueOffset) => halves.placeOf(queueOffset),
      }),
  };
}

function openActingMaster(parts: ActingParts, targets: AppendTargets, halves: EscapeHalves): ActingMaster {
  const { clock, client, nameServers, delay, timers, pop, replicaSet } = parts;
  const { brokerId, brokerName, memberLookMs } = parts.settings();
  return new ActingMaster({
    clock,
    brokerId,
    lookIntervalMs: memberLookMs,
    // Without the master's progress, every delayed message in the log would be delivered again.
    isFree: () => delay.isKnown && replicaSet.hasNoMaster,
    memberIds: () => memberIds({ client, nameServers: nameServers(), brokerName }),
    async isMasterThere() {
      const { address } = replicaSet.lastMaster;
      return address !== undefined && await isMasterAt({ client, brokerName }, address);
    },
    services: [
      withLog(delay, targets.delay),
      withLog(timers, targets.timers),
      halves,
      withLog({ start: () => pop.start(), stop: () => pop.pause() }, targets.pop),
    ],
  });
}

/** Keeps the target's log open while the service runs. */
function withLog(service: ActingService, { log }: Target): ActingService {
  return {
    start() {
      log?.open();
      service.start();
    },
    async stop() {
      await service.stop();
      await log?.close();
    },
  };
}
