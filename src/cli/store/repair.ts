// SPDX-License-Identifier: Apache-2.0
import { setImmediate } from "node:timers/promises";
import { systemClock } from "../../base/loop/system_clock.ts";
import { loadBrokerConfiguration } from "../../config/broker_config.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { sourceOfKey } from "../../config/sources.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import { diskFiles } from "../../store/files/disk_files.ts";
import { indexFileBytes, type IndexShape } from "../../store/index/index_file.ts";
import type { QueueCheck } from "../../store/inspect/queue_check.ts";
import { diskReader } from "../../store/inspect/reader.ts";
import {
  forgetNoted,
  forgetReplaced,
  isInterrupted,
  rebuild,
  type RebuildResult,
  undoInterrupted,
} from "../../store/inspect/rebuild.ts";
import { UNIT_BYTES } from "../../store/queues/batch_unit.ts";
import { ENTRY_BYTES } from "../../store/queues/consume_queue.ts";
import type { Surroundings } from "../command/command.ts";
import { counted } from "../command/text.ts";
import { type CheckedStore, checkStore, describeChecked } from "./check.ts";
import { Progress } from "./progress.ts";

export interface RepairOptions {
  readonly directory: string;
  readonly commitlog: string | undefined;
  readonly configFile: string | undefined;
  /** Rebuild everything, not only damaged parts. */
  readonly all: boolean;
  /** Prints progress text. */
  readonly tell: (text: string) => void;
}

export interface Repaired {
  readonly before: CheckedStore;
  readonly queues: readonly { topic: string; queueId: number }[];
  /** Undefined if nothing needed rebuilding or the repair was cancelled. */
  readonly rebuilt: RebuildResult | undefined;
  readonly after: CheckedStore;
  /** Whether the replaced files are kept because the second check failed. */
  readonly isKept: boolean;
}

/** Checks, rebuilds the damaged parts, and checks again. The caller holds the store's lock. */
export async function repairStore(options: RepairOptions, surroundings: Surroundings): Promise<Repaired> {
  const { directory, commitlog, tell } = options;
  if (isInterrupted(diskReader(), directory)) {
    undoInterrupted(diskFiles, directory);
    tell("A previous repair was interrupted; restored the files that it had not yet replaced.\n\n");
  }
  const before = await checkStore({ directory, commitlog, isOurs: true }, surroundings);
  tell(`${describeChecked(before)}\n`);
  const { verified, store } = before;
  const queues = verified.queues.filter((queue) => options.all ? queue.isExpected : queue.isWrong);
  // Without index files or a configuration, the index's size is unknown, and it may be disabled.
  const isIndexKnown = store.layout.index.length > 0 || options.configFile !== undefined;
  const isIndexWanted = verified.isIndexWrong || (options.all && isIndexKnown);
  if (verified.isStopped || (queues.length === 0 && !isIndexWanted)) {
    if (areWhole(before)) forgetNoted(diskFiles, directory);
    return { before, queues: [], rebuilt: undefined, after: before, isKept: false };
  }
  if (verified.logEnd === 0) throw emptyLog(store.layout.log.directory);
  const { configuration } = loadBrokerConfiguration({
    file: options.configFile,
    overriding: [sourceOfKey("DIR", "storePathRootDir", directory)],
  });
  const { settings } = configuration;
  const isConfigured = options.configFile !== undefined;
  const kinds = new Set(queues.map(({ isBatched }) => isBatched));
  const sizes = new Map(
    [...kinds].map((isBatched) => [isBatched, fileBytes(before, isBatched, settings, isConfigured)]),
  );
  const progress = new Progress("building", surroundings);
  const reader = diskReader();
  let rebuilt: RebuildResult;
  try {
    rebuilt = await rebuild({
      reader,
      files: diskFiles,
      clock: systemClock,
      layout: store.layout,
      queues,
      queueFileBytes: (isBatched) => sizes.get(isBatched)!,
      index: isIndexWanted ? indexShape(before, settings, isConfigured) : undefined,
      deletedUpTo: before.tables.deletedUpTo,
      indexTags: verified.hasIndexedTags,
      delayLevelsMs: delayLevels(before, queues, settings, isConfigured),
      async onProgress(done, total) {
        await setImmediate();
        return progress.report(done, total);
      },
    });
  } finally {
    progress.end();
    reader.close();
  }
  if (rebuilt.isStopped) {
    tell("Stopped; nothing was changed.\n");
    return { before, queues, rebuilt: undefined, after: before, isKept: false };
  }
  tell(`${describeRebuilt(queues, rebuilt)}\n\n`);
  const after = await checkStore({ directory, commitlog, isOurs: true, isAfterRepair: true }, surroundings);
  const isKept = after.verified.isStopped || after.verified.isIndexWrong ||
    after.verified.queues.some((queue) => queue.isWrong);
  if (!isKept) forgetReplaced(diskFiles, directory);
  if (areWhole(after)) forgetNoted(diskFiles, directory);
  tell(describeChecked(after));
  if (isKept) tell(`\nThe replaced files are kept in ${rebuilt.keptIn}.\n`);
  return { before, queues, rebuilt, after, isKept };
}

/** After an unclean shutdown the check ignores damage that recovery repairs. */
function areWhole({ store, verified }: CheckedStore): boolean {
  return store.state === "clean" && !verified.isStopped && !verified.queues.some((queue) => queue.isWrong);
}

/** The real log is probably elsewhere; rebuilding from an empty one would erase the queues. */
function emptyLog(directory: string): Error {
  return new Error(
    `the log in ${directory} is empty, though the store was not. If storePathCommitLog is set, pass it with ` +
      "--commitlog; if the log is lost, remove the queues and the index yourself. Nothing was changed.",
  );
}

/** For settings that must not be guessed: a wrong value would stop the broker or hide messages. */
function unknown(what: string): Error {
  return new Error(
    `${what}: give the broker's configuration with --configFile (an empty file stands for the defaults). Nothing was ` +
      "changed.",
  );
}

/** The size of the existing files if two agree, or else the configured size. */
function fileBytes(
  { store }: CheckedStore,
  isBatched: boolean,
  settings: BrokerSettings,
  isConfigured: boolean,
): number {
  const configured = isBatched ? settings.batchConsumeQueueFileBytes : settings.consumeQueueFileBytes;
  const { queues, queueFileBytes, batchFileBytes } = store.layout;
  const found = isBatched ? batchFileBytes : queueFileBytes;
  const entryBytes = isBatched ? UNIT_BYTES : ENTRY_BYTES;
  const sizes = queues.filter((queue) => queue.isBatched === isBatched)
    .flatMap(({ segments }) => segments.files.map(({ sizeBytes }) => sizeBytes));
  const isTold = sizes.filter((size) => size === found).length > 1 && found % entryBytes === 0;
  if (isTold) return found;
  if (isConfigured || found === configured) return configured;
  if (sizes.length === 0) throw unknown("no queue file exists to infer the file size from");
  throw unknown(`a single queue file of ${found} bytes is not enough to infer the file size`);
}

/** The shape of the existing files, or else the configured shape. */
function indexShape(
  { store, verified }: CheckedStore,
  settings: BrokerSettings,
  isConfigured: boolean,
): IndexShape {
  if (verified.indexShape !== undefined) return verified.indexShape;
  const configured = { slotCount: settings.indexHashSlotCount, entryCount: settings.indexEntryCount };
  const isLikely = store.layout.index.some(({ sizeBytes }) => sizeBytes === indexFileBytes(configured));
  if (isConfigured || isLikely) return configured;
  throw unknown("cannot infer the slot count from the index files");
}

/** The delays inferred from existing entries, or else the configured delays. */
function delayLevels(
  { verified }: CheckedStore,
  built: readonly QueueCheck[],
  settings: BrokerSettings,
  isConfigured: boolean,
): number[] {
  const levels = [...settings.delayLevelsMs];
  for (const { topic, queueId, delayMs } of verified.queues) {
    if (topic === SCHEDULE_TOPIC && delayMs !== undefined && queueId < levels.length) {
      levels[queueId] = delayMs;
    }
  }
  const untold = built.find(({ topic, delayMs }) => topic === SCHEDULE_TOPIC && delayMs === undefined);
  if (untold === undefined || isConfigured) return levels;
  throw unknown(`cannot infer the delay of level ${untold.queueId + 1} from the queues`);
}

function describeRebuilt(queues: Repaired["queues"], rebuilt: RebuildResult): string {
  const parts: string[] = [];
  if (queues.length > 0) {
    const names = queues.slice(0, 10).map(({ topic, queueId }) => `${topic} ${queueId}`).join(", ");
    const more = queues.length > 10 ? ", …" : "";
    const entries = counted(rebuilt.entryCount, "entry", "entries");
    parts.push(`${counted(queues.length, "queue")} with ${entries} (${names}${more})`);
  }
  if (rebuilt.indexedCount !== undefined) {
    parts.push(`the index of ${counted(rebuilt.indexedCount, "message")}`);
  }
  const leftOut = rebuilt.leftOutCount === 0
    ? ""
    : ` ${counted(rebuilt.leftOutCount, "message")} with an invalid queue offset skipped.`;
  return `Built from the log: ${parts.join("; ")}.${leftOut}`;
}
