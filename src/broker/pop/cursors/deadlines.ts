// SPDX-License-Identifier: Apache-2.0
/**
 * Acts when leases end. The message of an unordered pop is copied to the group's retry topic, and only then
 * finished in its queue. So a failing message does not hold the consumer offset back, and does not expire with
 * its log file. The message of an ordered pop, or of a broadcasting group, stays, and waiting pops are woken.
 * After its last attempt, any message is first copied to the dead letters, and then finished.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { Slices } from "../../../base/loop/slices.ts";
import { groupOfName } from "../../../protocol/broadcast.ts";
import type { MessageRecord } from "../../../protocol/message/record.ts";
import { QueueRefusedError, type ReadableQueues, StoreRefusedError } from "../../../store/types.ts";
import { messageAt } from "../../queue_records.ts";
import type { Retries } from "../retries.ts";
import type { Cursor } from "./cursor.ts";
import { attemptsAfter, dueMsOf, endsInDeadLetter, endsInSilence, type Lease, NO_TOKEN } from "./lease.ts";
import type { Cursors } from "./cursors.ts";

const logger = getLogger(["rmq", "pop"]);

/** Timers can't wait for weeks. */
const MAX_WAIT_MS = 3_600_000;
/** Scans of a cursor are this far apart for each pending message, so that they take a few percent of the time. */
const PAUSE_MS_PER_MESSAGE = 0.001;
const STORE_RETRY_MS = 1000;
const MESSAGE_RETRY_MS = 10_000;

export interface DeadlinesOptions {
  readonly clock: Clock;
  /** Reads pending messages. */
  readonly store: Pick<ReadableQueues, "getMessages">;
  readonly cursors: Cursors;
  readonly retries: Pick<Retries, "isAbandoned" | "isWanted" | "store">;
  /** Undefined on an acting master, which leaves dead letters to consumers. @throws ResponseError */
  readonly storeDeadLetter: ((cursor: Cursor, record: MessageRecord) => void) | undefined;
  /** Called when leases have ended, so that the queue may have messages for the group again. */
  readonly onEnded: (cursor: Cursor) => void;
}

interface Examined {
  /** The offsets of the messages that are to be copied and finished. */
  readonly leaving: readonly number[];
  /** When the next of the other leases ends. */
  readonly dueMs: number;
}

export class Deadlines {
  readonly #options: DeadlinesOptions;
  /** No lease of the cursor ends before its alarm. */
  readonly #alarms = new Map<Cursor, { dueMs: number; timer: Timer }>();
  readonly #moving = new Map<Cursor, Promise<void>>();
  #isStopped = false;

  constructor(options: DeadlinesOptions) {
    this.#options = options;
  }

  start(): void {
    this.#isStopped = false;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const { timer } of this.#alarms.values()) timer.cancel();
    this.#alarms.clear();
    await Promise.all(this.#moving.values());
  }

  /** Examines the cursor's leases at `dueMs` at the latest. */
  watch(cursor: Cursor, dueMs: number): void {
    const alarm = this.#alarms.get(cursor);
    if (dueMs >= (alarm?.dueMs ?? Infinity) || this.#isStopped) return;
    alarm?.timer.cancel();
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const minWaitMs = cursor.lines === undefined ? Math.floor(cursor.pending.size * PAUSE_MS_PER_MESSAGE) : 0;
    const waitMs = Math.min(Math.max(Math.ceil(dueMs - nowMs), minWaitMs), MAX_WAIT_MS);
    this.#alarms.set(cursor, { dueMs, timer: clock.after(waitMs, () => this.#onAlarm(cursor)) });
  }

  #onAlarm(cursor: Cursor): void {
    const { clock, cursors, onEnded } = this.#options;
    this.#alarms.delete(cursor);
    if (cursor.isDropped || this.#moving.has(cursor)) return;
    const isInPlace = cursors.retriesInPlace(cursor, cursor.isOrdered);
    const { leaving, dueMs } = isInPlace ? this.#examineLines(cursor) : this.#examineAll(cursor);
    if (leaving.length === 0) return this.watch(cursor, dueMs);
    const moving = this.#moveAll(cursor, leaving).then((pauseMs) => {
      this.#moving.delete(cursor);
      cursors.append();
      // Other leases may have ended meanwhile.
      this.watch(cursor, clock.monotonicMs() + pauseMs);
      onEnded(cursor);
    });
    this.#moving.set(cursor, moving);
  }

  #examineLines(cursor: Cursor): Examined {
    const { clock, storeDeadLetter, onEnded } = this.#options;
    const lines = cursor.linesAt(clock.monotonicMs(), cursor.isOrdered);
    const leaving = storeDeadLetter === undefined ? [] : [...lines.spent];
    if (lines.takeEnded() && leaving.length === 0) onEnded(cursor);
    return { leaving, dueMs: lines.nextDueMs };
  }

  #examineAll(cursor: Cursor): Examined {
    cursor.dropLines();
    const nowMs = this.#options.clock.monotonicMs();
    const leaving: number[] = [];
    let dueMs = Infinity;
    for (const [offset, lease] of cursor.pending) {
      if (hasEnded(lease, nowMs)) leaving.push(offset);
      else dueMs = Math.min(dueMs, dueMsOf(lease));
    }
    return { leaving, dueMs };
  }

  /** Never rejects. @returns how long to wait before the next scan */
  async #moveAll(cursor: Cursor, offsets: readonly number[]): Promise<number> {
    const { clock, cursors } = this.#options;
    const slices = new Slices(clock);
    for (const offset of offsets) {
      try {
        if (!cursors.isWritable) return STORE_RETRY_MS;
        if (this.#isStopped || cursor.isDropped) return 0;
        await this.#move(cursor, offset);
      } catch (error) {
        // The store logs its own rejections.
        if (error instanceof StoreRefusedError && !(error instanceof QueueRefusedError)) {
          return STORE_RETRY_MS;
        }
        const { topic, group, queueId } = cursor;
        logger.warn(
          "{topic}, queue {queueId}: can't retry the message at {offset} for {group} yet: {error}",
          { topic, queueId, offset, group, error },
        );
        this.#postpone(cursor, offset);
      }
      if (!slices.isOver) continue;
      cursors.append();
      await slices.pause();
    }
    return 0;
  }

  async #move(cursor: Cursor, offset: number): Promise<void> {
    const { clock, store, cursors, retries, storeDeadLetter } = this.#options;
    const { topic, group, queueId } = cursor;
    const record = await messageAt(store, topic, queueId, offset);
    // An ack, a change or an ordered pop may have come during the read.
    const lease = cursor.pending.get(offset);
    if (lease === undefined) return;
    // A lease from before a restart can be extended after it has ended, which its line does not notice.
    if (!hasEnded(lease, clock.monotonicMs())) return cursor.hold(offset, lease);
    const isDead = endsInDeadLetter(lease);
    const isInPlace = cursors.retriesInPlace(cursor, cursor.isOrdered);
    if (!cursors.isWritable || cursor.isDropped || (isInPlace && !isDead)) return;
    if (record === undefined) {
      const what =
        "{topic}, queue {queueId}: the message at {offset} was gone before {group} acknowledged it";
      logger.info(what, { topic, queueId, offset, group });
    } else if (isDead) {
      if (!retries.isAbandoned(groupOfName(group))) storeDeadLetter!(cursor, record);
    } else if (!retries.isAbandoned(group)) {
      // After a failover, the topic or the group may be missing until it is created again.
      if (!retries.isWanted(topic, group)) return this.#postpone(cursor, offset);
      const popTimeMs = lease.token === NO_TOKEN ? clock.nowMs() : lease.token;
      retries.store(
        {
          topic,
          group,
          queueId,
          popTimeMs,
          attempts: attemptsAfter(lease),
          isSilent: endsInSilence(lease),
          isLocal: true,
        },
        record,
      );
    }
    cursors.finish(cursor, offset);
  }

  /** One message that can't be read or copied must not hold up the others. */
  #postpone(cursor: Cursor, offset: number): void {
    const lease = cursor.pending.get(offset);
    if (lease === undefined || cursor.isDropped) return;
    const dueMs = this.#options.clock.monotonicMs() + MESSAGE_RETRY_MS;
    cursor.hold(offset, { ...lease, dueMs: Math.max(dueMs, lease.dueMs), expiryMs: Infinity });
  }
}

function hasEnded(lease: Lease, nowMs: number): boolean {
  return dueMsOf(lease) <= nowMs;
}
