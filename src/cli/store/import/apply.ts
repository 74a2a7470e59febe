// SPDX-License-Identifier: Apache-2.0
/**
 * Carries out an import. The caller holds the store's lock. No broker starts while `rmq-import` has content.
 *
 * 1. Queues and index are built in place, and tables and timer wheel in `rmq-import/new`. The databases are
 *    still there, so after a crash the import starts over.
 * 2. `rmq-import/plan.json` lists the remaining steps. Each can be repeated, so after a crash they resume:
 *    databases and outdated files move to `rocksdb-imported`, the new files take their places, and messages
 *    are appended.
 */
import { join } from "node:path";
import { openUsers, usersOnDisk } from "../../../access/users/open.ts";
import { systemClock } from "../../../base/loop/system_clock.ts";
import { keepsInnerBatches } from "../../../broker/topics/queue_kinds.ts";
import { topicConfigTableFromJson } from "../../../protocol/bodies/topic_config.ts";
import { encodeJson } from "../../../protocol/java_json.ts";
import { IMPORT_DIRECTORY, IMPORT_MARK } from "../../../store/checkpoint/store_contents.ts";
import type { Files } from "../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../store/files/make_directory.ts";
import { move } from "../../../store/index/index_exchange.ts";
import { forgetReplaced, rebuild, removeTree, undoInterrupted } from "../../../store/inspect/rebuild.ts";
import { readTables } from "../tables.ts";
import { pathsOf } from "./databases.ts";
import { appendMessages, type ImportedRecords } from "./messages.ts";
import type { ImportContext, Survey } from "./survey.ts";
import { TIMER_PATHS } from "./timers.ts";

/** All paths are relative to the store. */
export interface Plan extends ImportedRecords {
  /** Apache rewrites `lock` at each start, which invalidates the plan. */
  readonly lockedMs: number | undefined;
  readonly keptIn: string;
  readonly retired: readonly string[];
  readonly placed: readonly string[];
}

const PLAN = join(IMPORT_DIRECTORY, "plan.json");
const NEW = join(IMPORT_DIRECTORY, "new");

/** The plan of an interrupted import, if it got that far. */
export function readPlan(files: Files, directory: string): Plan | undefined {
  const path = join(directory, PLAN);
  return files.stat(path) && JSON.parse(new TextDecoder().decode(files.read(path)));
}

/** Step 1. @throws Error on cancellation */
export async function prepare(context: ImportContext, survey: Survey): Promise<Plan> {
  const { files, settings, store: { layout: { directory } } } = context;
  const staging = join(directory, NEW);
  makeDurableDirectory(files, join(directory, IMPORT_DIRECTORY));
  files.replace(
    join(directory, IMPORT_MARK),
    new TextEncoder().encode([...survey.databases.keys()].join("\n")),
  );
  removeTree(files, staging);
  makeDurableDirectory(files, join(staging, "config"));
  const [replaced, placed] = [[] as string[], [] as string[]];
  for (const { file, outdated, content } of survey.tables) {
    files.replace(join(staging, "config", file), encodeJson(content));
    placed.push(join("config", file));
    for (const name of [file, ...outdated]) {
      replaced.push(join("config", name), join("config", `${name}.bak`));
    }
  }
  if (survey.timers.isUsed) {
    await survey.timers.stage(files, settings, staging, survey.logEnd);
    for (const paths of [placed, replaced]) paths.push(...TIMER_PATHS);
  }
  await buildQueues(context, survey);
  if (survey.userCount > 0) {
    (await openUsers(usersOnDisk(join(directory, "config", "users.json")), settings, [])).close();
  }
  const exists = (path: string) => files.stat(join(directory, path)) !== undefined;
  let keptIn = "rocksdb-imported";
  for (let number = 2; exists(keptIn); number++) keptIn = `rocksdb-imported-${number}`;
  return save(files, directory, {
    keptIn,
    placed,
    halves: survey.halves,
    pops: survey.pops,
    lockedMs: lockedMsOf(files, directory),
    retired: [...pathsOf(files, directory, survey.databases), ...replaced.filter(exists)],
  });
}

/** Step 2. */
export async function complete({ files, settings }: ImportContext, plan: Plan): Promise<void> {
  const at = (...path: string[]) => join(settings.storeDirectory, ...path);
  if (plan.lockedMs !== lockedMsOf(files, at())) {
    throw new Error(
      `Apache RocketMQ was started on ${at()} during an unfinished import, so it may have missed data. ` +
        `The original databases are in ${at(plan.keptIn)}: restore the store from a backup, or move them ` +
        `back and remove ${at(IMPORT_DIRECTORY)}.`,
    );
  }
  for (const path of plan.retired) {
    if (files.stat(at(plan.keptIn, path)) === undefined) move(files, at(path), at(plan.keptIn, path));
  }
  for (const path of plan.placed) {
    if (files.stat(at(NEW, path)) !== undefined) move(files, at(NEW, path), at(path));
  }
  if (plan.halves.length + plan.pops.length > 0) {
    await appendMessages(files, settings, plan, (countBefore) => save(files, at(), { ...plan, countBefore }));
  }
  removeTree(files, at(NEW));
  // The plan goes last: without it, a second run would find no databases and leave the mark.
  for (const name of files.list(at(IMPORT_DIRECTORY))) {
    if (join(IMPORT_DIRECTORY, name) !== PLAN) files.remove(at(IMPORT_DIRECTORY, name));
  }
  files.syncDirectory(at(IMPORT_DIRECTORY));
  removeTree(files, at(IMPORT_DIRECTORY));
  files.syncDirectory(at());
}

async function buildQueues(
  { files, settings, store, onProgress }: ImportContext,
  survey: Survey,
): Promise<void> {
  const { reader, layout } = store;
  const { queues } = survey.queues;
  if (queues.length === 0 && !survey.hasIndex) return;
  const topics = survey.tables.find(({ name }) => name === "topics")?.content.topicConfigTable;
  const batchTopics = topics === undefined ? readTables(reader, layout.directory).batchTopics : new Set(
    topicConfigTableFromJson(topics).values().filter(keepsInnerBatches).map(({ topicName }) => topicName),
  );
  undoInterrupted(files, layout.directory);
  const index = { slotCount: settings.indexHashSlotCount, entryCount: settings.indexEntryCount };
  const { isStopped } = await rebuild({
    reader,
    layout,
    files,
    clock: systemClock,
    delayLevelsMs: settings.delayLevelsMs,
    indexTags: false,
    queues: queues.map((queue) => ({ ...queue, isBatched: batchTopics?.has(queue.topic) ?? false })),
    queueFileBytes: (isBatched) =>
      isBatched
        ? layout.batchFileBytes || settings.batchConsumeQueueFileBytes
        : layout.queueFileBytes || settings.consumeQueueFileBytes,
    index: survey.hasIndex ? index : undefined,
    onProgress: (doneBytes, totalBytes) => onProgress("building", doneBytes, totalBytes),
  });
  if (isStopped) {
    throw new Error("stopped; the databases are unchanged. Run this command again to import them.");
  }
  forgetReplaced(files, layout.directory);
}

function save(files: Files, directory: string, plan: Plan): Plan {
  files.replace(join(directory, PLAN), new TextEncoder().encode(JSON.stringify(plan)));
  return plan;
}

function lockedMsOf(files: Files, directory: string): number | undefined {
  return files.stat(join(directory, "lock"))?.modifiedMs;
}
