// SPDX-License-Identifier: Apache-2.0
/** Replication state in the store's `rmq/` directory. */
import { getLogger } from "@logtape/logtape";
import {
  type ContentOf,
  decoderOf,
  type OwnFile,
  OwnFiles,
  ownPath,
} from "../../../store/files/own_files.ts";
import { ConfigFileError, JsonFile } from "../../state/json_file.ts";
import { join } from "node:path";
import { bootId } from "../../../base/os/boot_id.ts";
import type { Clock } from "../../../base/loop/clock.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import type { Files } from "../../../store/files/files.ts";
import { makeDurableDirectory } from "../../../store/files/make_directory.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { DeletedTopics } from "../../topics/deleted_topics.ts";
import { OffsetResets } from "../../offsets/offset_resets.ts";
import { MasterNote } from "./master_note.ts";

const logger = getLogger(["rmq", "broker"]);

interface ReplicaFiles {
  readonly resets: OffsetResets;
  readonly deletedTopics: DeletedTopics;
  readonly knownSlaves: KnownSlaves;
  readonly lacking: MissingLogNote;
  /** Slave only. */
  readonly ownPositions: JsonFile | undefined;
  /** Slave only. */
  readonly masterNote: MasterNote | undefined;
}

/** @throws ConfigFileError */
export function openReplicaFiles(
  files: Files,
  clock: Clock,
  { storeDirectory, brokerName, clusterName, brokerRole }: BrokerSettings,
  store: MessageStore,
): ReplicaFiles {
  const isSlave = brokerRole === "SLAVE";
  const directory = join(storeDirectory, "rmq");
  makeDurableDirectory(files, directory);
  const file = ({ name }: OwnFile) => new JsonFile(files, clock, join(directory, name));
  const lacking = new MissingLogNote(
    file(OwnFiles.missingLog),
    isSlave ? undefined : `${brokerName}@${clusterName}`,
  );
  return {
    resets: new OffsetResets({ files, clock, directory }),
    deletedTopics: new DeletedTopics(file(OwnFiles.deletedTopics), store),
    knownSlaves: new KnownSlaves(file(OwnFiles.slaves), bootId()),
    lacking,
    ownPositions: isSlave ? file(OwnFiles.ownPositions) : undefined,
    masterNote: isSlave ? new MasterNote(file(OwnFiles.master)) : undefined,
  };
}

/**
 * Call once nothing prevents this broker from being master. Removes its slave state, which would be stale if
 * it became a slave again.
 * @throws ResponseError if the promotion can't be recorded
 */
export function beginAsMaster(
  files: Files,
  clock: Clock,
  { storeDirectory }: Pick<BrokerSettings, "storeDirectory">,
  knownSlaves: KnownSlaves,
): void {
  const directory = join(storeDirectory, "rmq");
  if (wasSlave(files, storeDirectory)) {
    knownSlaves.succeed(masterIn(files, clock, storeDirectory), clock.nowMs());
  }
  for (const { name } of [OwnFiles.ownPositions, OwnFiles.master]) {
    files.remove(join(directory, `${name}.bak`));
    files.remove(join(directory, name));
  }
}

/** Whether this broker has run as a slave with a known master since it last ran as master. */
export function wasSlave(files: Files, storeDirectory: string): boolean {
  return files.stat(ownPath(storeDirectory, OwnFiles.master)) !== undefined;
}

/** The address of the master that this broker followed; undefined unless `wasSlave`. */
export function masterIn(files: Files, clock: Clock, storeDirectory: string): string | undefined {
  try {
    return new MasterNote(new JsonFile(files, clock, ownPath(storeDirectory, OwnFiles.master))).place
      ?.address;
  } catch (error) {
    if (!(error instanceof ConfigFileError)) throw error;
    return undefined;
  }
}

/**
 * `rmq/slaves.json`: a master's last known slaves, and the machine's boot id. After a power failure, name
 * servers may not list the slaves yet. Only a reboot can lose the tail of the log: the writes of a killed
 * process survive in the page cache.
 */
export class KnownSlaves {
  readonly #file: JsonFile;
  readonly #bootId: string | undefined;
  readonly #lastBootId: string | undefined;
  #isCurrent: boolean;
  #addresses: readonly string[];
  #formerMaster: string | undefined;
  #promotedMs: number;

  /** @param bootId undefined if unavailable @throws ConfigFileError */
  constructor(file: JsonFile, bootId: string | undefined) {
    this.#file = file;
    this.#bootId = bootId;
    const stored = file.load(decoderOf(OwnFiles.slaves));
    this.#addresses = stored?.slaves ?? [];
    this.#formerMaster = stored?.formerMaster;
    this.#promotedMs = stored?.promotedMs ?? 0;
    this.#lastBootId = stored?.bootId;
    this.#isCurrent = this.#lastBootId === bootId;
  }

  /** The slaves' request addresses. */
  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** Whether the machine may have rebooted since the file was written. */
  get machineWasRestarted(): boolean {
    return this.#lastBootId === undefined || this.#lastBootId !== this.#bootId;
  }

  /** Address of the master that this broker replaced; cleared when that broker rejoins as a slave. */
  get formerMaster(): string | undefined {
    return this.#formerMaster;
  }

  /** When this broker was last promoted; 0 if never or unknown. */
  get promotedMs(): number {
    return this.#promotedMs;
  }

  isFormerMaster(address: string): boolean {
    return address === this.#formerMaster;
  }

  /**
   * Records that this broker replaces `master`. Drops its earlier slaves, which may have been masters since.
   * @throws ResponseError if the write fails
   */
  succeed(master: string | undefined, nowMs: number): void {
    this.#write([], master, nowMs);
  }

  /** Saves the current slaves. @throws ResponseError if the write fails */
  keep(addresses: readonly string[]): void {
    const sorted = [...addresses].sort();
    const isNew = sorted.join() !== this.#addresses.join();
    if (!isNew && (this.#isCurrent || sorted.length === 0)) return;
    const former = this.#formerMaster;
    this.#write(sorted, former !== undefined && sorted.includes(former) ? undefined : former);
  }

  #write(
    addresses: readonly string[],
    formerMaster: string | undefined,
    promotedMs = this.#promotedMs,
  ): void {
    this.#file.write({ bootId: this.#bootId, slaves: addresses, formerMaster, promotedMs });
    this.#addresses = addresses;
    this.#formerMaster = formerMaster;
    this.#promotedMs = promotedMs;
    this.#isCurrent = true;
  }
}

export type MissingLog = ContentOf<typeof OwnFiles.missingLog>;

const NOTHING: MissingLog = { slave: "", endOffset: 0, asMasterFrom: -1 };

/**
 * `rmq/lacking.json`: a log range that this master found missing. It is saved because a failed start is often
 * retried at once, when the slave that has the range may be offline.
 */
export class MissingLogNote {
  readonly #file: JsonFile;
  readonly #set: string | undefined;
  #noted: MissingLog | undefined;

  /**
   * @param set `brokerName@clusterName`; if given, notes of other sets are ignored
   * @throws ConfigFileError
   */
  constructor(file: JsonFile, set?: string) {
    this.#file = file;
    this.#set = set;
    const stored = file.load(decoderOf(OwnFiles.missingLog));
    const noted = stored && { ...stored, set: stored.set ?? set };
    if (set === undefined || noted?.set === set) this.#noted = noted;
  }

  /** The range that a log ending at `ownEnd` may be missing, if any. */
  beyond(ownEnd: number): MissingLog | undefined {
    const noted = this.#noted;
    const lacks = noted !== undefined && (noted.endOffset > ownEnd || noted.asMasterFrom >= ownEnd);
    return lacks ? noted : undefined;
  }

  /** @throws ResponseError if the write fails */
  note(lacking: MissingLog): void {
    this.#file.write({ set: this.#set, ...lacking });
    this.#noted = lacking;
  }

  /** Call when this broker follows the new master: the logs match, so only the tail can be missing. */
  followsNow(): void {
    const noted = this.#noted;
    if (noted === undefined || noted.asMasterFrom < 0) return;
    try {
      this.note({ ...noted, asMasterFrom: -1 });
    } catch (error) {
      logger.warn("can't update rmq/lacking.json: {error}", { error });
    }
  }

  /** Call when the range was fetched or given up. @throws ResponseError if the write fails */
  forget(): void {
    if (this.#noted !== undefined && this.#noted.slave !== "") this.note(NOTHING);
  }
}
