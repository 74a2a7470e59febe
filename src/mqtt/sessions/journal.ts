// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps sessions and retained messages in the CommitLog, so they are as durable as messages and slaves have
 * them. No other file is involved.
 *
 * One queue holds the changes. A snapshot writes the whole state into that queue again, before the log file
 * with the previous one expires or the changes take long to replay. The last record of a second queue, the
 * checkpoint, says where the last complete snapshot begins and how far the router has come. A third queue holds
 * the snapshots' packs of sessions, which a start does not wait for. See also `snapshots.ts`.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { AppendKind } from "../../store/types.ts";
import { appendOwn, type Broker, CHANGES, CHECKPOINTS, PACKS, STATE_TOPIC } from "../broker_view.ts";
import type { RetainedRow } from "../messages/retained.ts";
import type { Change } from "./changes.ts";
import { type RecordSink, writeChanges } from "./records.ts";
import type { Replay } from "./replay.ts";
import { Snapshots, type StateSource } from "./snapshots.ts";

const logger = getLogger(["rmq", "mqtt"]);

const NO_PROPERTIES: ReadonlyMap<string, string> = new Map();
const ANNOUNCED = new Map([["announced", "true"]]);
const CHUNK_BYTES = 64 << 10;
/** Fewer bytes of changes than this never cause a snapshot. */
const MIN_CHANGE_BYTES = 256 << 10;
/** Changes are single records, and take several times as long to replay as the same bytes of a snapshot. */
const SNAPSHOT_BYTES_PER_CHANGE_BYTE = 4;
/** Snapshots that only follow the log into a new file take at most one part in this many of the log. */
const LOG_BYTES_PER_SNAPSHOT_BYTE = 20;
/** A full snapshot follows once partial ones have grown to this many times the size of the last full one. */
const MAX_GROWTH = 2;
/** About this much log is routed again after a crash. */
const CHECKPOINT_LOG_BYTES = 1 << 20;

interface Snapshot {
  /** The queue offset of its first record. */
  readonly from: number;
  /** The size of the records that a start reads; it skips packs. */
  readonly listBytes: number;
  /** The last full snapshot, which may be this one. */
  readonly full: {
    readonly startOffset: number;
    readonly endOffset: number;
    readonly listBytes: number;
    readonly packBytes: number;
    readonly timeMs: number;
  };
}

export interface Checkpoint {
  readonly snapshot: Snapshot;
  readonly routedOffset: number;
}

export interface JournalSource {
  readonly changes: StateSource;
  /** The log offset before which every kept message is in the backlog; undefined while that is unknown. */
  routedOffset(): number | undefined;
}

/** What a broker's log holds. */
export interface RecoveredJournal extends Partial<Checkpoint> {
  readonly replay: Replay;
  readonly replayedBytes: number;
  readonly lastChangeMs: number | undefined;
}

export class Journal {
  readonly #broker: Broker;
  readonly #source: JournalSource;
  readonly #snapshots: Snapshots;
  #snapshot: Snapshot | undefined;
  #routedOffset: number;
  #changeBytes: number;
  /** The end of the last record. */
  #endOffset = 0;
  /** Failed writes, and how many of them a snapshot has made up for. */
  #failureCount = 0;
  #repairedCount = 0;
  #writing: Promise<void> | undefined;
  #lastProblem = "";
  /** While a snapshot frees an old log file, the journal may use the room that is reserved for that. */
  #kind: AppendKind = "message";

  constructor(
    broker: Broker,
    source: JournalSource,
    { snapshot, routedOffset = 0, replay, replayedBytes }: RecoveredJournal,
  ) {
    this.#broker = broker;
    this.#source = source;
    this.#snapshots = new Snapshots(replay.packs.changes, replay.unpacked);
    this.#snapshot = snapshot;
    this.#routedOffset = routedOffset;
    this.#changeBytes = replayedBytes - (snapshot?.listBytes ?? 0);
  }

  /** Call when the records from `fromOffset` on were not stored. */
  onLoss(fromOffset: number): void {
    if (fromOffset < this.#endOffset) this.#onFailure("the log has lost its last records");
  }

  /** Whether the log lacks changes until the next snapshot. */
  get hasGaps(): boolean {
    return this.#failureCount > this.#repairedCount;
  }

  /** Appends one record. @returns the error if the store rejects it; the next snapshot then has the change */
  write(change: Change): Error | undefined {
    this.#snapshots.onChange(change);
    return this.#attempt(() => {
      this.#changeBytes += this.#append(CHANGES, JSON.stringify([change])).bytes;
    });
  }

  /** Like `write`, for any number of changes. */
  writeAll(changes: readonly Change[]): Error | undefined {
    for (const change of changes) this.#snapshots.onChange(change);
    return this.#attempt(() =>
      writeChanges(
        changes,
        this.#sink((bytes) => {
          this.#changeBytes += bytes;
        }),
      )
    );
  }

  /** Like `write`, in a record that the other masters read. */
  announce(rows: readonly RetainedRow[]): Error | undefined {
    return this.#attempt(() => {
      const json = JSON.stringify(rows.map((row): Change => ["retain", row]));
      this.#changeBytes += this.#append(CHANGES, json, ANNOUNCED).bytes;
    });
  }

  /** Called periodically, once all sessions are restored. */
  maintain(): void {
    if (this.#writing !== undefined || this.#broker.store.refusal !== undefined) return;
    const needsFull = this.#needsFullSnapshot();
    if (!needsFull && !this.#hasManyChanges) return this.#checkpointAfter(CHECKPOINT_LOG_BYTES);
    this.#writing = this.#writeSnapshot(needsFull || this.#hasGrown).finally(() => {
      this.#writing = undefined;
    });
  }

  /** Writes a full snapshot, after which no earlier record is needed. Rejects if that fails. */
  async carryForward(): Promise<void> {
    while (this.#writing !== undefined) await this.#writing;
    this.#kind = "carry";
    this.#writing = this.#writeSnapshot(true).finally(() => {
      this.#writing = undefined;
      this.#kind = "message";
    });
    await this.#writing;
    if (this.hasGaps) throw new Error(this.#lastProblem);
  }

  /** @param isRestored whether all sessions are restored */
  async close(isRestored: boolean): Promise<void> {
    await this.#writing;
    const mayShorten = isRestored && this.#snapshot !== undefined && this.#broker.store.refusal === undefined;
    if (this.hasGaps || (mayShorten && this.#hasManyChanges)) await this.#writeSnapshot(this.hasGaps);
    else this.#checkpointAfter(1);
  }

  get #hasManyChanges(): boolean {
    const listBytes = this.#snapshot?.listBytes ?? 0;
    return this.#changeBytes > Math.max(MIN_CHANGE_BYTES, listBytes / SNAPSHOT_BYTES_PER_CHANGE_BYTE);
  }

  get #hasGrown(): boolean {
    const { listBytes, full } = this.#snapshot!;
    return listBytes > full.listBytes * MAX_GROWTH || this.#snapshots.packBytes > full.packBytes * MAX_GROWTH;
  }

  #needsFullSnapshot(): boolean {
    if (this.hasGaps) return true;
    if (this.#snapshot === undefined) return this.#changeBytes > 0;
    const { store } = this.#broker;
    const { startOffset, endOffset, listBytes, packBytes } = this.#snapshot.full;
    const logEnd = store.maxPhysicalOffset;
    if (startOffset < store.minPhysicalOffset) return true;
    // The last file of the log never expires.
    if (startOffset >= logEnd - logEnd % store.logFileBytes) return false;
    return logEnd - endOffset >= (listBytes + packBytes) * LOG_BYTES_PER_SNAPSHOT_BYTE;
  }

  async #writeSnapshot(isFull: boolean): Promise<void> {
    const failureCount = this.#failureCount;
    const slices = new Slices(this.#broker.clock);
    try {
      const { queueOffset: from, physicalOffset: startOffset, storeTimestampMs: timeMs } = this.#append(
        CHANGES,
        "[]",
      );
      const [changeBytes, oldPackBytes] = [this.#changeBytes, this.#snapshots.packBytes];
      this.#changeBytes = 0;
      let listBytes = 0;
      const sink = this.#sink((bytes) => {
        listBytes += bytes;
      });
      for (const _ of this.#snapshots.write(this.#source.changes, sink, isFull)) {
        if (slices.isOver) await slices.pause();
      }
      if (this.#kind === "carry") await this.#broker.store.holders.secureCopies();
      if (this.#failureCount > failureCount) return;
      this.#repairedCount = failureCount;
      const { packBytes } = this.#snapshots;
      // Small changes of large sessions delay the next snapshot, or those sessions would fill the log.
      const unearnedBytes = (packBytes - oldPackBytes) / SNAPSHOT_BYTES_PER_CHANGE_BYTE - changeBytes;
      if (!isFull && unearnedBytes > 0) this.#changeBytes -= unearnedBytes;
      const full = isFull
        ? { startOffset, endOffset: this.#endOffset, listBytes, packBytes, timeMs }
        : this.#snapshot!.full;
      this.#snapshot = { from, listBytes, full };
      this.#writeCheckpoint(this.#source.routedOffset() ?? this.#routedOffset);
    } catch (error) {
      this.#onFailure(messageOf(error));
    }
  }

  #checkpointAfter(logBytes: number): void {
    const routedOffset = this.#source.routedOffset();
    if (this.#snapshot === undefined || routedOffset === undefined) return;
    if (routedOffset - this.#routedOffset >= logBytes) {
      this.#attempt(() => this.#writeCheckpoint(routedOffset));
    }
  }

  #writeCheckpoint(routedOffset: number): void {
    this.#append(
      CHECKPOINTS,
      JSON.stringify({ snapshot: this.#snapshot!, routedOffset } satisfies Checkpoint),
    );
    this.#routedOffset = routedOffset;
  }

  #sink(onChanges: (bytes: number) => void): RecordSink {
    return {
      chunkBytes: Math.min(CHUNK_BYTES, this.#broker.store.logFileBytes / 8),
      appendChanges: (json) => onChanges(this.#append(CHANGES, json).bytes),
      appendPack: (text) => {
        const { physicalOffset, bytes } = this.#append(PACKS, text);
        return [physicalOffset, bytes];
      },
    };
  }

  #append(queueId: number, json: string, propertyMap = NO_PROPERTIES) {
    const appended = appendOwn(this.#broker, {
      topic: STATE_TOPIC,
      queueId,
      body: Buffer.from(json),
      propertyMap,
    }, this.#kind);
    this.#endOffset = appended.endOffset;
    return { ...appended, bytes: appended.endOffset - appended.physicalOffset };
  }

  #attempt(write: () => void): Error | undefined {
    try {
      return void write();
    } catch (error) {
      this.#onFailure(messageOf(error));
      return error as Error;
    }
  }

  #onFailure(problem: string): void {
    this.#lastProblem = problem;
    this.#snapshots.forget();
    if (this.#failureCount++ > this.#repairedCount) return;
    logger.warn("can't save MQTT sessions, will retry: {problem}", { problem });
  }
}
