// SPDX-License-Identifier: Apache-2.0
/**
 * Repairs what readers find damaged, and holds them back meanwhile. A reader passes damage only once it is known
 * that no copy exists. It can't tell a damaged record from a damaged queue entry, so both are checked.
 */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import type { Timer } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { messageOf } from "../../base/message_of.ts";
import { isMediumError } from "../files/files.ts";
import type { AnyQueue } from "../queues/any_queue.ts";
import { type DamageGuard, type LogRange, RepairPendingError, type Suspect } from "../read/damage_guard.ts";
import { LogRepair, type LogRepairOptions } from "./log_repair.ts";
import { QueueRepair } from "./queue_repair.ts";

const logger = getLogger(["rmq", "store"]);

const RETRY_MS = 2000;
/** A disk may recover, and a member may be upgraded. */
const LOST_RETRY_MS = 60_000;
/** How long readers pass a place that a check could not repair, before it is checked again. */
const PASS_MS = 600_000;
/** Shorter than the timeout of clients. */
const READ_WAIT_MS = 2000;
/** A read may meet several damaged places. */
const MAX_READ_ATTEMPTS = 64;
const MAX_CHECKS = 1000;

export interface RepairsOptions extends Omit<LogRepairOptions, "stopping"> {
  readonly delayLevelsMs: readonly number[];
  /** Collects the queues that need a sync. */
  readonly dirty: Set<AnyQueue>;
  /** Drops cached parts of the log. */
  readonly forgetCached: () => void;
}

/** Damage that is not repaired. */
export interface Damage {
  /** A log file with an offset, or a queue. */
  readonly place: string;
  readonly reason: string;
  /** Readers have stopped waiting for it. */
  readonly isLost: boolean;
}

/** What readers of a place that is still unreadable do until its next check. */
interface Verdict {
  readonly mayPass: boolean;
  /** Set unless a damaged range of the log explains it. */
  readonly reason?: string | undefined;
  /** Further entries that this check has tried. */
  readonly covered?: QueueRepair["covered"];
}

interface Check {
  readonly suspect: Suspect;
  readonly done: Promise<void>;
  /** Undefined while it runs. */
  verdict?: Verdict & { readonly untilMs: number };
}

export class Repairs implements DamageGuard {
  readonly log: LogRepair;
  /** Tables are repaired by the broker, before it opens. */
  tableRepairCount = 0;
  #queueRepairCount = 0;
  readonly #options: RepairsOptions;
  readonly #stopping = new AbortController();
  /** By the place's description. */
  readonly #checks = new Map<string, Check>();
  readonly #queuesInOrder = serially();
  #timer: Timer | undefined;
  #nextLostRetryMs = 0;

  constructor(options: RepairsOptions) {
    this.#options = options;
    this.log = new LogRepair({ ...options, stopping: this.#stopping.signal });
  }

  /** Until this call, readers pass damage: the parts of a broker can't wait while they open. */
  start(): void {
    const { clock, segments } = this.#options;
    this.#timer = clock.every(RETRY_MS, () => this.#retry());
    segments.onReadError = (error, startOffset, bytes) => {
      if (isMediumError(error)) this.hold({ range: { startOffset, endOffset: startOffset + bytes } });
    };
  }

  /** Running checks end at their next read or write. */
  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#stopping.abort(new Error("the store is shut down"));
  }

  /** How many places were repaired. */
  get counts(): { log: number; queue: number; table: number } {
    return { log: this.log.repairCount, queue: this.#queueRepairCount, table: this.tableRepairCount };
  }

  get damage(): Damage[] {
    const ofLog = this.log.damaged.map(({ reason, isLost, ...range }) => (
      { place: this.#placeOf({ range }), reason, isLost }
    ));
    const others = [...this.#checks].flatMap(([place, { verdict }]) =>
      verdict?.reason === undefined ? [] : [{ place, reason: verdict.reason, isLost: verdict.mayPass }]
    );
    return [...ofLog, ...others];
  }

  hold(suspect: Suspect): void {
    if (this.#timer === undefined) return;
    const { range, entry } = suspect;
    const place = this.#placeOf(suspect);
    const known = range === undefined ? [] : this.log.damageIn(range);
    const awaited = known.find(({ isLost }) => !isLost);
    if (awaited !== undefined) throw new RepairPendingError(place, awaited.reason);
    if (known.length > 0 || this.#isGivenUp(suspect)) return;
    const check = this.#check(suspect);
    const mayBeRepaired = entry !== undefined || this.#options.replicas?.areExpected;
    if (!mayBeRepaired || check?.verdict?.mayPass) return;
    throw new RepairPendingError(place, check?.verdict?.reason, check?.verdict ? undefined : check?.done);
  }

  holdWalkAt(offset: number): void {
    this.hold({ range: { startOffset: offset, endOffset: offset + 1 }, expected: "boundary" });
  }

  /** Checks a part of the log in the background. */
  suspect(range: LogRange): void {
    if (this.#timer !== undefined && this.log.damageIn(range).length === 0) this.#check({ range });
  }

  /** Repeats a read that meets damage, if the repair ends soon. @throws RepairPendingError otherwise */
  patiently<T>(read: () => T | Promise<T>): T | Promise<T> {
    try {
      const result = read();
      return result instanceof Promise ? result.catch((error) => this.#readAgain(error, read)) : result;
    } catch (error) {
      if (!(error instanceof RepairPendingError)) throw error;
      return this.#readAgain(error, read);
    }
  }

  async #readAgain<T>(error: unknown, read: () => T | Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + READ_WAIT_MS;
    for (let count = 0; count < MAX_READ_ATTEMPTS && clock.monotonicMs() < endMs; count++) {
      if (!(error instanceof RepairPendingError) || error.attempt === undefined) break;
      await atMost(clock, endMs - clock.monotonicMs(), error.attempt);
      this.#stopping.signal.throwIfAborted();
      try {
        return await read();
      } catch (next) {
        error = next;
      }
    }
    throw error;
  }

  /** For another member's repair: see `ReadLog`. That member checks the bytes. @throws I/O errors */
  readForMember(offset: number, bytes: number): Promise<Buffer> {
    const { local } = this.log;
    const endOffset = Math.min(offset + bytes, local.fileEnd(offset), this.#options.writtenOffset());
    return local.read(offset, Math.max(0, endOffset - offset));
  }

  #isGivenUp({ entry, range }: Suspect): boolean {
    if (entry === undefined || range !== undefined) return false;
    return [...this.#checks.values()].some(({ suspect, verdict }) =>
      suspect.entry?.queue === entry.queue && verdict?.mayPass && verdict.covered !== undefined &&
      verdict.covered.from <= entry.queueOffset && entry.queueOffset < verdict.covered.end
    );
  }

  /** The current check of a place, or a new one; undefined if too many are running. */
  #check(suspect: Suspect): Check | undefined {
    const place = this.#placeOf(suspect);
    if (this.#checks.has(place)) return this.#checks.get(place);
    if (this.#checks.size >= MAX_CHECKS) {
      const oldest = [...this.#checks].find(([, { verdict }]) => verdict !== undefined);
      if (oldest === undefined) return undefined;
      this.#checks.delete(oldest[0]);
    }
    const check = { suspect, done: this.#run(place, suspect) };
    this.#checks.set(place, check);
    return check;
  }

  async #run(place: string, suspect: Suspect): Promise<void> {
    const { clock, forgetCached } = this.#options;
    const { failedReadCount } = this.log;
    const verdict = await this.#repair(suspect).catch((error): Verdict => (
      { mayPass: false, reason: messageOf(error) }
    ));
    forgetCached();
    const check = this.#checks.get(place);
    if (verdict === undefined || check === undefined || this.#timer === undefined) {
      this.#checks.delete(place);
      return;
    }
    if (verdict.reason !== undefined && verdict.reason !== check.verdict?.reason) {
      logger.error("{place} can't be repaired: {reason}", { place, reason: verdict.reason });
    }
    const mayPass = verdict.mayPass && this.log.failedReadCount === failedReadCount;
    check.verdict = { ...verdict, mayPass, untilMs: clock.monotonicMs() + (mayPass ? PASS_MS : RETRY_MS) };
  }

  /** @returns undefined if the place can be read again */
  async #repair({ range, entry, expected }: Suspect): Promise<Verdict | undefined> {
    if (range !== undefined) {
      await this.log.check(range);
      // `hold` answers for a damaged range.
      if (this.log.damageIn(range).length > 0) return undefined;
    }
    if (entry !== undefined) return await this.#queuesInOrder(() => this.#repairEntry(entry));
    if (expected === undefined || range === undefined) return undefined;
    // The log is intact, so a reader that expects another record there is mistaken.
    const { frames, startOffset, endOffset } = await this.log.local.runAt(range.startOffset, Infinity);
    const isThere = expected === "record"
      ? frames[0]?.totalBytes === range.endOffset - startOffset
      : endOffset > startOffset;
    return isThere ? undefined : { mayPass: true };
  }

  async #repairEntry({ queue, queueOffset }: NonNullable<Suspect["entry"]>): Promise<Verdict | undefined> {
    const { segments: log, clock, delayLevelsMs, dirty } = this.#options;
    if (queueOffset < queue.minOffset || queueOffset >= queue.maxOffset) return undefined;
    const stopping = this.#stopping.signal;
    const repair = new QueueRepair({ log, logRepair: this.log, clock, delayLevelsMs, stopping }, queue);
    const isSound = await repair.run(queueOffset);
    queue.entries.forgetCached();
    if (repair.hasWritten) {
      dirty.add(queue);
      this.#queueRepairCount++;
    }
    if (isSound) return queue.isBatched && !repair.hasWritten ? { mayPass: true } : undefined;
    if (repair.gaps.length === 0) return { mayPass: true };
    // A gap without known damage has just been repaired.
    const mayPass = repair.gaps.map((gap) => this.log.damageIn(gap))
      .every((ranges) => ranges.length > 0 && ranges.every(({ isLost }) => isLost));
    return { mayPass, covered: repair.covered };
  }

  #retry(): void {
    const nowMs = this.#options.clock.monotonicMs();
    for (const [place, check] of this.#checks) {
      if (check.verdict === undefined || nowMs < check.verdict.untilMs) continue;
      if (check.verdict.reason === undefined) this.#checks.delete(place);
      else {
        check.verdict = { ...check.verdict, untilMs: Infinity };
        void this.#run(place, check.suspect);
      }
    }
    const includesLost = nowMs >= this.#nextLostRetryMs;
    if (includesLost) this.#nextLostRetryMs = nowMs + LOST_RETRY_MS;
    for (const range of this.log.damaged) if (includesLost || !range.isLost) this.#check({ range });
  }

  #placeOf({ range, entry }: Suspect): string {
    if (entry !== undefined) {
      return `message ${entry.queueOffset} of ${entry.queue.topic}, queue ${entry.queue.queueId}`;
    }
    const { segments } = this.#options;
    return `${segments.path(segments.startOf(range!.startOffset))} at log offset ${range!.startOffset}`;
  }
}
