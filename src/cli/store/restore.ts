// SPDX-License-Identifier: Apache-2.0
import { rmSync } from "node:fs";
import { join } from "node:path";
import { lockFile } from "../../base/runtime/file_lock.ts";
import { parseMoment } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import { type Manifest, timeOfId, withExpiredFiles } from "../../store/backup/manifest.ts";
import type { Repository } from "../../store/backup/repository.ts";
import {
  beginRestore,
  finishRestore,
  hasLastRecordOf,
  requireRoom,
  type RestoredLog,
  restoreFiles,
  restoreLog,
  type RestoreOptions,
} from "../../store/backup/restore.ts";
import { RETAINED_DIRECTORY } from "../../store/checkpoint/store_contents.ts";
import { diskFiles } from "../../store/files/disk_files.ts";
import { makeDurableDirectory } from "../../store/files/make_directory.ts";
import { describeOptions, parseCommandLine } from "../command/args.ts";
import type { Command } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { formatBytes, formatTime } from "../command/text.ts";
import { LOCATION_HELP, locationOptions, withProgress, withRepository } from "./backup_location.ts";
import { directoryOf, logDirectoriesOf, storeOptions } from "./open.ts";
import { advanceTables } from "./restore_tables.ts";

const options = {
  backup: { value: "ID", help: "The backup to restore; default: the latest" },
  to: { value: "TIME", help: "Restore the messages stored up to this time, or this long ago (2h)" },
  ...locationOptions,
  ...storeOptions,
} as const;

/** For a moment, the log comes from the first backup after it, and all progress from the last one before. */
interface Plan {
  readonly log: Manifest;
  readonly state: Manifest;
  readonly untilMs?: number;
}

export const storeRestoreCommand: Omit<Command, "summary"> = {
  help:
    `Restores a backup into a new or empty directory, and verifies every byte. Run it as the broker's user. If it is
interrupted, run it again: no broker starts on an incomplete store.

  rmq store restore LOCATION DIR [options]

${describeOptions(options)}
${LOCATION_HELP}`,
  async run(args, surroundings) {
    const { given, operands } = parseCommandLine(options, args, 2);
    if (given.help) {
      printHelp(surroundings, storeRestoreCommand.help);
      return 0;
    }
    if (given.backup !== undefined && given.to !== undefined) {
      throw new UsageError("pass --backup or --to, not both.");
    }
    const untilMs = given.to === undefined ? Infinity : parseMoment(given.to, Date.now());
    if (untilMs === undefined) {
      throw new UsageError(`--to takes a time or a duration such as 2h, not ${given.to}.`);
    }
    const facts = await withRepository(operands[0], given, surroundings, async (repository) => {
      const directory = directoryOf(operands.slice(1));
      const logDirectories = logDirectoriesOf(directory, given.commitlog);
      const plan = await planOf(repository, given.backup, untilMs);
      const { logEnd, lastMs } = await withProgress(
        "restoring",
        surroundings,
        (onProgress) => restore({ directory, logDirectories, repository, onProgress }, plan),
      );
      const [logStart, lastMessageMs] = [plan.log.log[0]?.start ?? logEnd, lastMs || null];
      return { directory, backup: plan.log.id, progressFrom: plan.state.id, logStart, logEnd, lastMessageMs };
    });
    const { directory, backup, progressFrom, logStart, logEnd, lastMessageMs } = facts;
    const last = lastMessageMs === null ? "no messages" : `messages up to ${formatTime(lastMessageMs)}`;
    surroundings.print(
      given.json ? `${JSON.stringify(facts, null, 2)}\n` : `Restored backup ${backup} into ${directory}: ` +
        `${formatBytes(logEnd - logStart)} of log, ${last}.\n` +
        `Consumers continue from where they were at ${formatTime(timeOfId(progressFrom))}. ` +
        "The broker's first start rebuilds queues and index.\n",
    );
    return 0;
  },
};

async function planOf(repository: Repository, wanted: string | undefined, untilMs: number): Promise<Plan> {
  const { name } = repository.objects;
  const ids = await repository.ids();
  if (ids.length === 0) throw new Error(`there are no backups in ${name}.`);
  if (wanted !== undefined && !ids.includes(wanted)) {
    throw new Error(`there is no backup ${wanted} in ${name}; rmq store backups lists them.`);
  }
  const before = wanted ?? ids.findLast((id) => timeOfId(id) <= untilMs);
  const after = ids.find((id) => timeOfId(id) > untilMs);
  if (before === undefined) {
    throw new Error(
      `the first backup in ${name} is of ${
        formatTime(timeOfId(ids[0]))
      }; consumer offsets of an earlier time are unknown.`,
    );
  }
  const state = await repository.manifest(before);
  if (after === undefined) return { log: state, state };
  const log = await repository.manifest(after);
  if (log.logEnd >= state.logEnd && log.log.length > 0 && log.log[0].firstMs <= untilMs) {
    requireKnownBetween(state, log);
    // The earlier backup's progress may cover messages stored while it was taken.
    return { log: withExpiredFiles(log, state), state, untilMs: Math.max(untilMs, state.lastMs) };
  }
  throw new Error(`no backup has the messages of that time; the last one before it is --backup ${before}.`);
}

/** Compacted messages and the mappings of static topics come from the earlier backup, and must fit the later log. */
function requireKnownBetween(earlier: Manifest, later: Manifest): void {
  const remedy = `restore --backup ${earlier.id} or --backup ${later.id}.`;
  const isCompacting = [...earlier.files, ...later.files].some(({ path }) =>
    path.startsWith("compaction/compactionLog/")
  );
  if (isCompacting && later.log[0].start > earlier.logEnd) {
    throw new Error(
      `messages of compacted topics expired between the two backups around that time; ${remedy}`,
    );
  }
  const mappingOf = ({ files }: Manifest) =>
    files.find(({ path }) => path === "config/topicQueueMapping.json")?.blob;
  const mapping = mappingOf(later);
  if (mapping !== undefined && mapping !== mappingOf(earlier)) {
    throw new Error(`static topics changed between the two backups around that time; ${remedy}`);
  }
}

function isRetained({ path }: { path: string }): boolean {
  return path.startsWith(`${RETAINED_DIRECTORY}/`);
}

async function restore(options: RestoreOptions, { log, state, untilMs }: Plan): Promise<RestoredLog> {
  const { directory } = options;
  requireRoom(options);
  makeDurableDirectory(diskFiles, directory);
  const lock = await lockFile(join(directory, "lock"));
  try {
    beginRestore(options, `${log.id} ${untilMs ?? ""}`);
    const restored = await restoreLog(options, log, untilMs);
    if (log !== state && !hasLastRecordOf(options, state)) {
      throw new Error(`the log was replaced after backup ${state.id}; restore that one with --backup.`);
    }
    // A log that begins later than that of the earlier backup needs the segments in between.
    if (log.log[0]?.start > state.log[0]?.start) {
      await restoreFiles(options, log.files.filter(isRetained), directory);
    }
    await restoreFiles(options, state.files, directory);
    if (log !== state) {
      const later = join(directory, "rmq", "later");
      const tables = log.files.filter((file) => !file.path.startsWith("compaction/") && !isRetained(file));
      await restoreFiles(options, tables, later);
      advanceTables(directory, later, restored.logEnd);
      rmSync(later, { recursive: true, force: true });
    }
    await finishRestore(options, log, restored);
    return restored;
  } finally {
    lock.release();
  }
}
