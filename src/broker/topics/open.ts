// SPDX-License-Identifier: Apache-2.0
/** Opens the store together with the topics, which tell it the kind of each queue. */
import { join } from "node:path";
import { descriptorsFor, STORE_SHARE } from "../../base/os/descriptors.ts";
import { usableMemory } from "../../base/memory/memory.ts";
import { makeDurableDirectory } from "../../store/files/make_directory.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { BrokerContext } from "../context.ts";
import { followCompaction } from "./compaction.ts";
import { openStore } from "./queue_kinds.ts";
import { warnOfUnknownTopics } from "./start_checks.ts";
import { Topics } from "./topics.ts";

const MAX_OPEN_FILES = 4096;

/** Settings that the store reads on each use, so that an operator can change them at run time. */
const LIVE_SETTINGS = [
  "maxMessageBytes",
  "fileReservedHours",
  "deleteAtHours",
  "diskMaxUsedPercent",
  "diskCleanForciblyPercent",
  "diskWarningPercent",
  "cleanForcibly",
] as const;

/**
 * Recovers the store. If it had crashed, a stop before `markRecovered` leaves it marked as crashed, so that
 * the next start still asks the slaves for what was lost.
 */
export async function openStoreAndTopics(
  context: BrokerContext,
): Promise<{ store: MessageStore; topics: Topics; markRecovered(): void }> {
  const { files, clock, directory, settings, onStop } = context;
  const inMemoryBytes = usableMemory().totalBytes * settings().inMemoryPercent / 100;
  const maxOpenFiles = Math.min(MAX_OPEN_FILES, descriptorsFor(STORE_SHARE));
  const options = {
    ...settings(),
    files,
    clock,
    maxOpenFiles,
    inMemoryBytes,
    replicas: context.repair?.members,
  };
  for (const name of LIVE_SETTINGS) Object.defineProperty(options, name, { get: () => settings()[name] });
  const { store, topics } = await openStore(
    options,
    () => Topics.open({ ...settings(), files, directory, clock, settings }),
  );
  let isRecovered = store.directory.wasLeftCleanly;
  onStop(() => store.close(isRecovered));
  makeDurableDirectory(files, directory);
  onStop(() => topics.close());
  await context.repair?.tables.onStoreOpen(store);
  followCompaction(store.compacted, topics);
  warnOfUnknownTopics(store.topics(), topics, join(directory, "topics.json"), context.isSlave);
  return {
    store,
    topics,
    markRecovered: () => {
      isRecovered = true;
    },
  };
}
