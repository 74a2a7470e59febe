// SPDX-License-Identifier: Apache-2.0
import { hasDeployGuard } from "../../protocol/deploy_guard.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { JsonFile } from "../state/json_file.ts";
import { ConsumerFilters } from "../filter/consumer_filters.ts";
import type { BrokerContext } from "../context.ts";
import type { Groups } from "../groups/groups.ts";
import { Clients } from "./clients.ts";
import { startHousekeeping } from "./housekeeping.ts";
import { QueueLocks } from "./queue_locks.ts";

/** Opens the tables of connected clients, their queue locks and their filters, and expires stale entries. */
export function openClients(
  context: BrokerContext,
  store: MessageStore,
  groups: Pick<Groups, "get">,
): { clients: Clients; locks: QueueLocks; filters: ConsumerFilters } {
  const { files, clock, settings, onStop } = context;
  const clients = new Clients({ clock, settings, hasGuard: (group) => hasDeployGuard(groups.get(group)) });
  const locksPath = ownPath(settings().storeDirectory, OwnFiles.queueLocks);
  const locks = new QueueLocks({ clock, file: new JsonFile(files, clock, locksPath) });
  onStop(() => locks.keep());
  const filters = ConsumerFilters.open({
    bloomErrorPercent: settings().bloomErrorPercent,
    bloomGroupCount: settings().bloomGroupCount,
    files,
    clock,
    directory: context.directory,
    settings,
    isOnline: (group, topic) => clients.subscription(group, topic) !== undefined,
    lastStoreTimestampMs: () => store.lastStoreTimestampMs,
    wasStoppedCleanly: store.directory.wasLeftCleanly,
  });
  onStop(() => filters.flush());
  if (settings().filterBitMaps) {
    store.calculateBitMaps((topic, properties) => filters.bitMapOf(topic, properties));
  }
  const housekeeping = startHousekeeping(clock, clients, locks, filters);
  onStop(() => housekeeping.cancel());
  return { clients, locks, filters };
}
