// SPDX-License-Identifier: Apache-2.0
/** Opens what makes a broker a member of its replica set. */
import { MasterApi } from "../../../requests/master_api.ts";
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { planSetAside } from "../../../store/checkpoint/set_aside.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { BrokerContext } from "../../context.ts";
import { highestOffsetOf } from "../../pop/apache/revive_log.ts";
import type { NameServers } from "../../registration/open.ts";
import type { Schedule } from "../../schedule/open.ts";
import { beginAsMaster, openReplicaFiles } from "./replica_files.ts";
import { type CatchUpOptions, catchUpWithSlaves, ReplicaSet, type ReplicaSetOptions } from "./replica_set.ts";

const logger = getLogger(["rmq", "broker"]);

type ReplicaNotes = ReturnType<typeof openReplicaFiles>;
type Tables = ReplicaNotes & Pick<CatchUpOptions, "store" | "topics" | "groups" | "offsets">;

export function openReplicaNotes(
  { files, clock, settings, onStop }: BrokerContext,
  store: MessageStore,
): ReplicaNotes {
  const notes = openReplicaFiles(files, clock, settings(), store);
  onStop(() => notes.resets.close());
  onStop(() => notes.deletedTopics.flush());
  return notes;
}

/** Makes the tables agree with the recovered log. A master also fetches from its slaves what it has lost. */
export async function reconcileTables(
  context: BrokerContext,
  tables: Tables,
  options: Pick<CatchUpOptions, "network" | "givesUpSlaveLog" | "stopping" | "takeUsers">,
): Promise<void> {
  const settings = context.settings();
  const epochFile = join(settings.storeDirectory, "epochFileCheckpoint");
  if (!settings.controllerMode && context.files.stat(epochFile) !== undefined) {
    logger.warn("{epochFile}: this store was in a controlled set, but enableControllerMode is off", {
      epochFile,
    });
  }
  // A slave may serve before it reaches its master. In a controlled set, a deletion may be unconfirmed.
  if (context.isSlave && !settings.controllerMode) await tables.deletedTopics.forgetMessages();
  await clampOffsets(tables);
  if (context.isSlave) return;
  // In a controlled set, the election ensures that no slave has more.
  if (!settings.controllerMode) {
    await catchUpWithSlaves({
      files: context.files,
      clock: context.clock,
      client: context.client,
      knownSlaves: tables.knownSlaves,
      store: tables.store,
      topics: tables.topics,
      groups: tables.groups,
      offsets: tables.offsets,
      resets: tables.resets,
      deletedTopics: tables.deletedTopics,
      lacking: tables.lacking,
      ...options,
      settings,
    });
  }
  await tables.deletedTopics.clampToLog();
  // A crash may have brought back queues of deleted topics, and consumer offsets in them.
  await clampOffsets(tables);
  beginAsMaster(context.files, context.clock, settings, tables.knownSlaves);
}

async function clampOffsets({ store, offsets }: Tables): Promise<void> {
  const cutCount = offsets.cutAbove((...queue) => highestOffsetOf(store, ...queue));
  // Save now: new messages reuse the lost queue offsets, so after another crash the old value would look valid.
  if (cutCount > 0) await offsets.flush();
}

/** @param acting gives the acting master, which opens later, on a slave that may become one */
export function openReplicaSet(
  context: BrokerContext,
  parts:
    & Tables
    & NameServers
    & Schedule
    & Pick<ReplicaSetOptions, "serving" | "network" | "modes" | "accessCopySteps">,
  acting: () => { readonly isBusy: boolean; look(): void } | undefined,
): ReplicaSet {
  const { files, reopen } = context;
  const replicaSet = new ReplicaSet({
    clock: context.clock,
    client: context.client,
    delay: parts.delay,
    modes: parts.modes,
    accessCopySteps: parts.accessCopySteps,
    masterNote: parts.masterNote,
    serving: parts.serving,
    nameServers: parts.nameServers,
    store: parts.store,
    topics: parts.topics,
    groups: parts.groups,
    offsets: parts.offsets,
    resets: parts.resets,
    deletedTopics: parts.deletedTopics,
    lacking: parts.lacking,
    network: parts.network,
    settings: context.settings(),
    timers: parts.timers.copy,
    knownSlaves: context.isSlave ? undefined : parts.knownSlaves,
    ownAddress: context.address,
    askNameServers: () => parts.registration.registerAll(),
    leaveNameServers: () => parts.registration.leave(),
    isActing: () => acting()?.isBusy ?? false,
    onMasterKnown: () => acting()?.look(),
    onExpired: reopen && ((log) => {
      planSetAside({ ...context.settings(), files }, log);
      reopen();
    }),
  });
  parts.nameServerEvents.on("answer", (nameServer, answer) => replicaSet.answered(nameServer, answer));
  parts.nameServerEvents.on("lost", (nameServer) => replicaSet.lostNameServer(nameServer));
  context.onStop(() => replicaSet.stop());
  parts.store.holders.askMaster = () => {
    const { address } = replicaSet.lastMaster;
    return address === undefined ? undefined : MasterApi.at(context.client, address).log();
  };
  return replicaSet;
}
