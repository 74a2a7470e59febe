// SPDX-License-Identifier: Apache-2.0
import { setTimeout as delay } from "node:timers/promises";
import { eachAtOnce } from "../../base/objects/object_store.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import { saveStore } from "../../store/backup/backup.ts";
import { LockedError, withLock } from "../../store/backup/lock.ts";
import { MANIFESTS_AT_ONCE } from "../../store/backup/repository.ts";
import { readStanding } from "../../store/backup/standing.ts";
import { rejectUnsupported } from "../../store/checkpoint/store_contents.ts";
import { diskFiles } from "../../store/files/disk_files.ts";
import { describeOptions, parseCommandLine } from "../command/args.ts";
import type { Command, Surroundings } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { counted, formatBytes, formatTime } from "../command/text.ts";
import {
  backupFacts,
  LOCATION_HELP,
  locationOptions,
  withProgress,
  withRepository,
} from "./backup_location.ts";
import { directoryOf, openStore, storeOptions } from "./open.ts";

/** The members of a set share a schedule, and take turns. */
const TURN_WAIT_MS = 600_000;
const MAX_TURN_PAUSE_MS = 2000;

const options = {
  keep: { value: "DURATION", help: "Afterwards delete the backups older than this, such as 14d" },
  force: { help: "Back up even if the location holds backups of another log, or of a later state" },
  offline: { help: "Back up the store as it is: a snapshot, or that of a broker that has died" },
  ...locationOptions,
  ...storeOptions,
} as const;

export const storeBackupCommand: Omit<Command, "summary"> = {
  help:
    `Backs up a store: its log, topics, groups, offsets and users. The broker may be running. Only new data is
transferred, and each backup can be restored by itself.

  rmq store backup DIR LOCATION [options]

${describeOptions(options)}
${LOCATION_HELP}`,
  async run(args, surroundings) {
    const { given, operands } = parseCommandLine(options, args, 2);
    if (given.help) {
      printHelp(surroundings, storeBackupCommand.help);
      return 0;
    }
    const directory = directoryOf(operands);
    const keepMs = given.keep === undefined ? Infinity : parseDuration(given.keep);
    if (keepMs === undefined) throw new UsageError(`--keep takes a duration such as 14d, not ${given.keep}.`);
    const facts = await withRepository(operands[1], given, surroundings, async (repository) => {
      // A backup would lack what such a store keeps in other formats.
      rejectUnsupported(diskFiles, directory);
      const { reader, layout: { logDirectories } } = await openStore(directory, given.commitlog);
      const saving = {
        reader,
        directory,
        logDirectories,
        repository,
        isForced: given.force,
        isOffline: given.offline,
      };
      const waitMs = readStanding(reader, directory) === undefined ? 0 : TURN_WAIT_MS;
      return await inTurn(waitMs, surroundings, () =>
        withLock(repository.objects, async (confirmLock) => {
          const { manifest, broker } = await withProgress(
            "backing up",
            surroundings,
            (onProgress) => saveStore({ ...saving, onProgress }),
          );
          confirmLock();
          await repository.commit(manifest);
          const deleted = await repository.prune(manifest.timeMs - keepMs, manifest.id);
          return { ...backupFacts(manifest), sentBytes: repository.sentBytes, deleted, broker };
        }));
    });
    const { id, logStart, logEnd, lastMessageMs, sentBytes, deleted, broker } = facts;
    const last = lastMessageMs === null ? "no messages" : `messages up to ${formatTime(lastMessageMs)}`;
    const pruned = deleted.length === 0 ? "" : ` Deleted ${counted(deleted.length, "older backup")}.`;
    const idle = broker === "running" ? "" : " The broker is not running.";
    surroundings.print(
      given.json
        ? `${JSON.stringify(facts, null, 2)}\n`
        : `Backup ${id}: ${formatBytes(logEnd - logStart)} of log, ${last}; ${
          formatBytes(sentBytes)
        } transferred.${pruned}${idle}\n`,
    );
    return 0;
  },
};

/** Repeats `attempt` while another backup holds the lock. The pauses are random, so that one of several wins. */
async function inTurn<T>(
  waitMs: number,
  { stopRequested }: Surroundings,
  attempt: () => Promise<T>,
): Promise<T> {
  const deadlineMs = performance.now() + waitMs;
  const stopped = stopRequested.then(() => true);
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof LockedError) || performance.now() >= deadlineMs) throw error;
      if (await Promise.race([stopped, delay(Math.random() * MAX_TURN_PAUSE_MS, false)])) throw error;
    }
  }
}

const listOptions = { ...locationOptions, json: storeOptions.json, help: storeOptions.help } as const;

export const storeBackupsCommand: Omit<Command, "summary"> = {
  help: `Lists the backups at a location, oldest first.

  rmq store backups LOCATION [options]

${describeOptions(listOptions)}
${LOCATION_HELP}`,
  async run(args, surroundings) {
    const { given, operands } = parseCommandLine(listOptions, args, 1);
    if (given.help) {
      printHelp(surroundings, storeBackupsCommand.help);
      return 0;
    }
    const backups: ReturnType<typeof backupFacts>[] = [];
    await withRepository(operands[0], given, surroundings, async (repository) => {
      await eachAtOnce(await repository.ids(), MANIFESTS_AT_ONCE, async (id, index) => {
        backups[index] = backupFacts(await repository.manifest(id));
      });
    });
    const lines = backups.map(({ id, logStart, logEnd, firstMessageMs, lastMessageMs }) => {
      const span = firstMessageMs === null
        ? "no messages"
        : `${formatTime(firstMessageMs)} to ${formatTime(lastMessageMs!)}`;
      return `${id}  ${formatBytes(logEnd - logStart).padStart(10)}  ${span}\n`;
    });
    surroundings.print(
      given.json ? `${JSON.stringify({ backups }, null, 2)}\n` : lines.join("") || "No backups.\n",
    );
    return 0;
  },
};
