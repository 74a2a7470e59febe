// SPDX-License-Identifier: Apache-2.0
/**
 * Writes the new store. No broker opens it while it has `CONVERSION_MARK`. The mark names the source and its last
 * entry, so a repeated import keeps the finished log files only if they are of the same log.
 */
import { Buffer } from "node:buffer";
import { chmodSync, existsSync, realpathSync, statSync } from "node:fs";
import { basename, dirname, join, sep } from "node:path";
import { systemClock } from "../../../../base/loop/system_clock.ts";
import type { BrokerSettings } from "../../../../config/broker_settings.ts";
import { CONVERSION_MARK } from "../../../../store/checkpoint/store_contents.ts";
import type { Files } from "../../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../../store/files/make_directory.ts";
import { readLayout } from "../../../../store/inspect/layout.ts";
import { forgetReplaced, rebuild, removeTree } from "../../../../store/inspect/rebuild.ts";
import { formatBytes } from "../../../command/text.ts";
import { takeLock } from "../../verify.ts";
import { LogCopy } from "./log_copy.ts";
import { requireStopped } from "./member.ts";
import { pauseOf, type Survey, type SurveyContext } from "./survey.ts";

export interface ConversionContext extends SurveyContext {
  readonly files: Files;
  readonly settings: BrokerSettings;
}

/** Names that do not keep a directory from counting as empty. */
const HARMLESS = ["lost+found", "lock", `${CONVERSION_MARK}.tmp`];
/** A queue entry and two index entries. */
const DERIVED_BYTES_PER_MESSAGE = 60;
/** A broker without `-c` would read it, and it has DLedger's keys. */
const BROKER_CONFIG = "broker.properties";

/** @throws Error unless `target` is apart from the sources, and empty or left by an interrupted import */
export function requireTarget(files: Files, target: string, sources: readonly string[]): void {
  const isWithin = (inner: string, outer: string) =>
    (realPath(inner) + sep).startsWith(realPath(outer) + sep);
  const source = sources.find((one) => isWithin(target, one) || isWithin(one, target));
  if (source !== undefined) throw new Error(`--to must lie outside ${source}, which is not changed.`);
  if (files.stat(target)?.kind === "file") {
    throw new Error(`${target} is a file; import into a new directory.`);
  }
  const names = files.list(target);
  if (!names.includes(CONVERSION_MARK) && names.some((name) => !HARMLESS.includes(name))) {
    throw new Error(`${target} is not empty; import into a new directory.`);
  }
}

/** Also resolves a path that does not exist yet. */
function realPath(path: string): string {
  return existsSync(path) ? realpathSync(path) : join(realPath(dirname(path)), basename(path));
}

/** @throws Error on cancellation, and I/O errors */
export async function convert(context: ConversionContext, survey: Survey, target: string): Promise<void> {
  const { files, reader } = context;
  const { member, tablesFrom } = survey;
  makeDurableDirectory(files, target);
  const lock = await takeLock(target);
  try {
    requireTarget(files, target, [member.directory, tablesFrom.directory]);
    begin(files, survey, target);
    await new LogCopy(files, reader, survey, target).write(pauseOf(context, "converting", member));
    await buildQueues(context, survey, target);
    copyTree(files, join(tablesFrom.directory, "config"), join(target, "config"));
    for (const { directory } of [member, tablesFrom]) await requireStopped(directory);
    files.remove(join(target, CONVERSION_MARK));
    files.syncDirectory(target);
  } finally {
    lock.release();
  }
}

function begin(files: Files, { member, runs, byteCount, messageCount }: Survey, target: string): void {
  const path = join(target, CONVERSION_MARK);
  const { directory, ordinaryFiles, entryFiles } = member;
  const mark = Buffer.from(JSON.stringify({ directory, ordinaryFiles, entryFiles, last: runs.at(-1)?.last }));
  const isResumed = files.stat(path) !== undefined && mark.equals(files.read(path));
  const kept = [...HARMLESS, CONVERSION_MARK, ...isResumed ? ["commitlog"] : []];
  for (const name of files.list(target)) if (!kept.includes(name)) removeTree(files, join(target, name));
  files.syncDirectory(target);
  const doneBytes = files.list(join(target, "commitlog")).length * member.fileBytes;
  const neededBytes = Math.max(0, byteCount - doneBytes) + messageCount * DERIVED_BYTES_PER_MESSAGE;
  const { usableBytes } = files.space(target);
  if (usableBytes < neededBytes) {
    throw new Error(`${target} has ${formatBytes(usableBytes)} free, and needs ${formatBytes(neededBytes)}.`);
  }
  files.replace(path, mark);
  makeDurableDirectory(files, join(target, "commitlog"));
}

async function buildQueues(context: ConversionContext, survey: Survey, target: string): Promise<void> {
  const { files, reader, settings, onProgress } = context;
  const index = { slotCount: settings.indexHashSlotCount, entryCount: settings.indexEntryCount };
  await rebuild({
    reader,
    files,
    clock: systemClock,
    layout: readLayout(reader, target, join(target, "commitlog")),
    queues: survey.queues,
    queueFileBytes: (isBatched) =>
      isBatched ? settings.batchConsumeQueueFileBytes : settings.consumeQueueFileBytes,
    index: settings.messageIndex ? index : undefined,
    indexTags: false,
    delayLevelsMs: settings.delayLevelsMs,
    onProgress: (doneBytes, totalBytes) => onProgress("building", doneBytes, totalBytes).then(() => true),
  });
  forgetReplaced(files, target);
}

function copyTree(files: Files, from: string, to: string): void {
  makeDurableDirectory(files, to);
  for (const name of files.list(from)) {
    const source = join(from, name);
    const copy = join(to, name === BROKER_CONFIG ? `${name}.imported` : name);
    if (files.stat(source)?.kind === "directory") copyTree(files, source, copy);
    else files.replace(copy, files.read(source));
    // Users' passwords are among these files.
    chmodSync(copy, statSync(source).mode & 0o777 | 0o600);
  }
}
