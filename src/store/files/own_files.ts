// SPDX-License-Identifier: Apache-2.0
/**
 * The files in a store's `rmq/` folder, besides the journals of tables. Apache ignores them, and may have used the
 * store meanwhile, so each is trusted only where it matches the log.
 */
import { dirname, join } from "node:path";
import { getLogger } from "@logtape/logtape";
import * as v from "valibot";
import type { Files } from "./files.ts";
import { makeDurableDirectory } from "./make_directory.ts";

const logger = getLogger(["rmq", "store"]);

export interface OwnFile {
  readonly name: string;
  /** It describes this disk, this process or its peers, and would mislead a restored broker: backups leave it out. */
  readonly isLocal?: true;
  /** It describes this log, and goes when the log is set aside. */
  readonly isDerived?: true;
  readonly schema?: v.GenericSchema;
}

export type ContentOf<File extends { schema: v.GenericSchema }> = v.InferOutput<File["schema"]>;

const integer = v.pipe(v.number(), v.safeInteger());
const count = v.pipe(integer, v.minValue(0));
/** Times that come from files have fractions. */
const orZero = v.fallback(v.number(), 0);
const flag = v.fallback(v.boolean(), false);
const text = v.fallback(v.string(), "");
const optionalText = v.fallback(v.optional(v.string()), undefined);
const listOf = <Item extends v.GenericSchema>(item: Item) => v.fallback(v.array(item), () => []);

/** Identifies the queues that `queues.json` describes. */
const queuesFingerprint = v.object({
  /** The checksum of `queues.json`. */
  checksum: integer,
  queueFileBytes: integer,
  minPhysicalOffset: integer,
  topicNamesChecksum: integer,
  /** Modification time of the checkpoint, which every shutdown writes. Some copies keep only seconds. */
  checkpointSecond: integer,
  /** Topics deleted since; their saved states are ignored. */
  deletedTopics: v.optional(v.array(v.string())),
});

export const OwnFiles = {
  /** The log at a clean stop. Without it, the start reads the last log file. */
  cleanStop: {
    name: "clean_stop.json",
    isLocal: true,
    isDerived: true,
    schema: v.object({
      logEnd: count,
      lastRecordOffset: count,
      queueCount: count,
      queueEnds: count,
      physicMsgTimestampMs: count,
      logicsMsgTimestampMs: count,
      indexMsgTimestampMs: count,
      /** Absent if all queues must be checked. */
      queues: v.fallback(v.undefinedable(queuesFingerprint), () => undefined),
    }),
  },
  queueStates: { name: "queues.json", isLocal: true, isDerived: true },
  durableMark: { name: "settled", isLocal: true, isDerived: true },
  /** A second `abort`, which an Apache broker that is started by mistake does not remove. */
  inUse: { name: "in_use", isLocal: true },
  /** The queues being rebuilt. If it is damaged, all are. */
  rebuilding: {
    name: "rebuilding.json",
    isLocal: true,
    isDerived: true,
    schema: v.array(v.object({ topic: v.string(), queueId: integer, isBatched: v.boolean() })),
  },
  logDirectories: {
    name: "log_directories.json",
    isLocal: true,
    schema: v.object({ store: v.string(), directories: v.pipe(v.array(v.string()), v.nonEmpty()) }),
  },
  /** The last upload to tiered storage, without which the broker does not skip old messages. */
  tiered: { name: "tiered" },
  /** A folder of files that await removal. */
  deleted: { name: "deleted", isLocal: true },
  /** A folder with the messages that a failover removed. */
  cut: { name: "cut" },
  /** A folder that caches the hashes of dedup windows. */
  dedup: { name: "dedup", isLocal: true, isDerived: true },
  timerHistory: { name: "timer_history.json", isDerived: true },
  /** The log offset of each deletion of a topic, for slaves. */
  deletedTopics: { name: "deleted_topics.json" },
  /** The locks of orderly consumers, as `[group, queue, client, ms left]`. Without them, clients lock sooner. */
  queueLocks: {
    name: "queue_locks.json",
    isLocal: true,
    schema: v.object({ keptAtMs: orZero, locks: listOf(v.tuple([text, text, text, v.unknown()])) }),
  },
  /** Groups' own limits on old messages, in bytes. */
  coldReadLimits: { name: "cold_read_limits.json" },
  /** The log file at which the scrub continues, and when its last pass ended. */
  scrub: {
    name: "scrub.json",
    isLocal: true,
    isDerived: true,
    schema: v.object({ offset: count, finishedMs: count }),
  },
  /** The records that were skipped as unreadable. */
  unreadable: { name: "unreadable.json" },
  /** Counts of the messages that were deleted unread. If it is damaged, they restart from 0. */
  deletedUnread: {
    name: "deleted_unread.json",
    schema: v.object({
      losses: listOf(v.object({
        group: text,
        topic: text,
        cause: v.fallback(v.picklist(["expired", "deletedForSpace"]), "deletedForSpace"),
        totalCount: orZero,
        recentCount: orZero,
        lastMs: orZero,
      })),
    }),
  },
  /** A classic master's slaves. */
  slaves: {
    name: "slaves.json",
    isLocal: true,
    schema: v.object({
      bootId: optionalText,
      slaves: listOf(text),
      formerMaster: optionalText,
      promotedMs: orZero,
    }),
  },
  /** The log that a classic master must still fetch from a slave. */
  missingLog: {
    name: "lacking.json",
    isLocal: true,
    schema: v.object({
      /** The address of the slave that had the missing range. */
      slave: text,
      endOffset: orZero,
      /** End of the local log when that slave was found to be master, where the logs may diverge; else -1. */
      asMasterFrom: v.fallback(integer, -1),
      /** This broker's `brokerName@clusterName` at the time. */
      set: v.optional(optionalText),
    }),
  },
  /** A classic slave's last master. */
  master: {
    name: "master.json",
    isLocal: true,
    schema: v.object({ address: text, haAddress: text, hasOtherLog: flag }),
  },
  /** The consumer offsets that were committed on a slave, and that its master lacks. */
  ownPositions: { name: "own_positions.json", isLocal: true },
  /** What a member of a controlled set must remember about itself. */
  member: {
    name: "member.json",
    isLocal: true,
    schema: v.object({
      bootId: optionalText,
      mayLackEnd: flag,
      masterEpoch: orZero,
      lacksUntilMs: orZero,
      isIntact: flag,
      memberIds: listOf(integer),
    }),
  },
  /** The keys that were set at run time for a whole controlled set. */
  setSettings: { name: "set_settings.json" },
  /** A member's position, for backups. */
  standing: {
    name: "standing.json",
    isLocal: true,
    schema: v.object({
      /** The epoch in which the member is master, or that of the master that it copies. */
      epoch: v.number(),
      /** A member without a master is `adrift`. */
      role: v.picklist(["master", "slave", "adrift"]),
      confirmedOffset: v.number(),
      timeMs: v.number(),
    }),
  },
  /** The time of the restore that made this store. */
  restored: { name: "restored", isLocal: true },
  /** Exists from a restore until a broker has started on the store. */
  justRestored: { name: "just_restored", isLocal: true },
  pid: { name: "broker.pid", isLocal: true },
} as const satisfies Record<string, OwnFile>;

export function ownPath(storeDirectory: string, { name }: OwnFile): string {
  return join(storeDirectory, "rmq", name);
}

/** Relative to the store, and with each `.bak`, which a broker reads when the file is missing. */
export function ownPathsWhere(trait: "isLocal" | "isDerived"): string[] {
  return Object.values<OwnFile>(OwnFiles).filter((file) => file[trait]).flatMap((
    { name },
  ) => [`rmq/${name}`, `rmq/${name}.bak`]);
}

/** For `JsonFile.load`, and a schema that has a fallback for every field. */
export function decoderOf<Content>({ schema }: { schema: v.GenericSchema<unknown, Content> }) {
  return v.parser(schema);
}

/** Reads a JSON file that has no `.bak`. Undefined if it is missing, or damaged, which is logged. */
export function readNote<Content>(
  files: Pick<Files, "stat" | "read">,
  path: string,
  { schema }: { schema: v.GenericSchema<unknown, Content> },
): Content | undefined {
  if (files.stat(path)?.kind !== "file") return undefined;
  try {
    const parsed = v.safeParse(schema, JSON.parse(new TextDecoder().decode(files.read(path))));
    if (parsed.success) return parsed.output;
    logger.warn("{path} is corrupt; ignored", { path });
  } catch (error) {
    logger.warn("{path} can't be read; ignored: {error}", { path, error });
  }
  return undefined;
}

/** Durable on return. @throws I/O errors */
export function writeNote(files: Files, path: string, content: unknown): void {
  makeDurableDirectory(files, dirname(path));
  files.replace(path, new TextEncoder().encode(JSON.stringify(content)));
}
