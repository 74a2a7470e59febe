// SPDX-License-Identifier: Apache-2.0
/**
 * Long polling for pops. A pop that found nothing waits for a message that may match, its deadline, or the end
 * of its connection. Unlike a pull, a woken pop that finds nothing waits again. A message wakes one pop of each
 * group, which wakes the next if it leaves messages behind. [RMQ PopLongPollingService]
 */
import { setImmediate } from "node:timers";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { MessageFilter } from "../../store/types.ts";
import { isWanted } from "../filter/message_filter.ts";
import type { Subscription } from "../filter/subscription.ts";

export interface HeldPop {
  readonly topic: string;
  readonly group: string;
  /** Or `ALL_QUEUES`. */
  readonly queueId: number;
  readonly connection: Connection;
  readonly filter: MessageFilter | undefined;
  /** Tells apart the members of a group that filter differently. */
  readonly subscription?: Subscription | undefined;
  /** A time of the monotonic clock. */
  readonly deadlineMs: number;
  /** Serves the request again. */
  wake(): void;
}

/** How long before the client's timeout the response is sent. */
const EARLY_MS = 50;
/** Caps the poll time that a client asks for. */
const MAX_HOLD_MS = 300_000;

/**
 * When a request was sent, and until when it may be held, both by the monotonic clock.
 * @param pollTime for how long the client waits, in ms
 */
export function holdTimes(
  clock: Clock,
  connection: Connection,
  { bornTime, pollTime }: { bornTime: number; pollTime: number },
): { sentMs: number; deadlineMs: number } {
  const sentMs = clock.monotonicMs() - requestAgeMs(clock, connection, bornTime);
  return { sentMs, deadlineMs: sentMs + Math.min(pollTime, MAX_HOLD_MS) - EARLY_MS };
}

export interface PopHoldSettings {
  readonly maxHeldPops: number;
  /** Per group and queue; `ALL_QUEUES` counts as one queue. */
  readonly maxHeldPopsPerQueue: number;
  /** The limit of (group, queue) pairs with held pops. */
  readonly maxHeldPopQueues: number;
  /** A message whose offset is a multiple of this wakes a pop regardless of its filter; 0 turns that off. */
  readonly popForcedWakeOffsets: number;
}

export interface PopHoldOptions {
  store: Pick<MessageStore, "onArrival" | "onWatermark">;
  clock: Clock;
  settings: () => PopHoldSettings;
  /** Whether a message wakes the request with the first or the last deadline. */
  wakes: "first" | "last";
}

export type HoldOutcome = "HELD" | "FULL" | "TIMEOUT";

/** How often deadlines are checked. */
const TICK_MS = 20;

/** The requests of one group at one queue, by deadline. */
interface Line {
  readonly topic: string;
  readonly group: string;
  readonly queueId: number;
  pops: HeldPop[];
}

export class PopHold {
  #options: PopHoldOptions;
  /** Topic to group to queueId. */
  #lines = new Map<string, Map<string, Map<number, Line>>>();
  #lineCount = 0;
  #count = 0;
  #woken: HeldPop[] = [];
  /** Requests by the tick in which they expire. */
  #deadlines = new Map<number, Set<HeldPop>>();
  #lastTick = 0;
  #timer: Timer | undefined;
  #isStopped = false;
  /** Whether a run of `serveWoken` is scheduled. */
  #isServing = false;
  #arrivalCount = 0;

  constructor(options: PopHoldOptions) {
    this.#options = options;
    options.store.onArrival((topic, queueId, queueOffset, tagsCode, _, properties) => {
      this.#arrivalCount++;
      if (this.#count > 0) this.#onArrival(topic, queueId, queueOffset, tagsCode, properties);
    });
    options.store.onWatermark(() => this.serveWoken());
  }

  get count(): number {
    return this.#count;
  }

  /** Counts all arrivals, so that a pop can tell whether a message arrived during its read. */
  get arrivalCount(): number {
    return this.#arrivalCount;
  }

  /** Requests of a group that wait at a queue. */
  countAt(topic: string, group: string, queueId: number): number {
    return this.#lineOf(topic, group, queueId)?.pops.length ?? 0;
  }

  hold(pop: HeldPop): HoldOutcome {
    const settings = this.#options.settings();
    if (this.#isStopped || pop.deadlineMs <= this.#options.clock.monotonicMs()) return "TIMEOUT";
    if (this.#count >= settings.maxHeldPops) return "FULL";
    let line = this.#lineOf(pop.topic, pop.group, pop.queueId);
    if (line === undefined) {
      if (this.#lineCount >= settings.maxHeldPopQueues) return "FULL";
      line = this.#newLine(pop);
    } else if (line.pops.length > settings.maxHeldPopsPerQueue) {
      return "FULL";
    }
    insertByDeadline(line.pops, pop);
    this.#count++;
    this.#watchDeadline(pop);
    return "HELD";
  }

  /** Wakes one request of a group, in a later turn. */
  wakeOne(topic: string, group: string, queueId: number): void {
    const line = this.#lineOf(topic, group, queueId);
    if (line !== undefined) this.#wakeSoon(this.#next(line, () => true));
  }

  /** Like `wakeGroup`, among the requests that want a message which another member has left. */
  wakeFor(topic: string, group: string, properties: ReadonlyMap<string, string>): void {
    for (const line of [...this.#lines.get(topic)?.get(group)?.values() ?? []]) {
      this.#wakeSoon(this.#next(line, ({ subscription }) => subscription?.selects(properties) ?? false));
    }
  }

  #wakeSoon(pop: HeldPop | undefined): void {
    if (pop === undefined) return;
    this.#woken.push(pop);
    if (this.#isServing) return;
    this.#isServing = true;
    setImmediate(() => {
      this.#isServing = false;
      this.serveWoken();
    });
  }

  /** Wakes one of the group's requests for this queue, and one for all queues. */
  wakeOneAtAny(topic: string, group: string, queueId: number): void {
    this.wakeOne(topic, group, ALL_QUEUES);
    this.wakeOne(topic, group, queueId);
  }

  /** Wakes one request at every queue of a topic at which the group waits. */
  wakeGroup(topic: string, group: string): void {
    for (const queueId of [...this.#lines.get(topic)?.get(group)?.keys() ?? []]) {
      this.wakeOne(topic, group, queueId);
    }
  }

  /** Wakes all requests of a group in a later turn, for a message that only one of its consumers may get. */
  wakeAllOf(topic: string, group: string): void {
    for (const { queueId, pops } of [...this.#lines.get(topic)?.get(group)?.values() ?? []]) {
      for (let count = pops.length; count > 0; count--) this.wakeOne(topic, group, queueId);
    }
  }

  /** Wakes all requests of a topic, after a deletion or an offset reset. */
  wakeTopic(topic: string): void {
    for (const groups of [...this.#lines.get(topic)?.values() ?? []]) {
      for (const line of [...groups.values()]) this.#wakeLine(line);
    }
    this.serveWoken();
  }

  /** Wakes all requests and holds no more. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const topic of [...this.#lines.keys()]) this.wakeTopic(topic);
  }

  #onArrival(
    topic: string,
    queueId: number,
    queueOffset: number,
    tagsCode: number,
    properties: ReadonlyMap<string, string>,
  ): void {
    const groups = this.#lines.get(topic);
    if (groups === undefined) return;
    const every = this.#options.settings().popForcedWakeOffsets;
    const isForced = every > 0 && queueOffset % every === 0;
    const isMatched = ({ filter }: HeldPop) => isForced || isWanted(filter, tagsCode, properties);
    for (const lines of groups.values()) {
      for (const line of [lines.get(ALL_QUEUES), lines.get(queueId)]) {
        const pop = line && this.#next(line, isMatched);
        if (pop !== undefined) this.#woken.push(pop);
      }
    }
  }

  /** Takes the next request in line that matches, dropping those of closed connections. */
  #next(line: Line, isMatched: (pop: HeldPop) => boolean): HeldPop | undefined {
    const { pops } = line;
    const isLast = this.#options.wakes === "last";
    while (pops.length > 0) {
      const pop = isLast ? pops[pops.length - 1] : pops[0];
      if (!pop.connection.closed && !isMatched(pop)) return this.#nextOfOtherFilter(line, pop, isMatched);
      if (isLast) pops.pop();
      else pops.shift();
      this.#onTaken(pop, line);
      if (!pop.connection.closed) return pop;
    }
    return undefined;
  }

  #nextOfOtherFilter(
    line: Line,
    unmatched: HeldPop,
    isMatched: (pop: HeldPop) => boolean,
  ): HeldPop | undefined {
    const expression = unmatched.subscription?.subString;
    if (expression === undefined) return undefined;
    const at = line.pops.findIndex((pop) =>
      pop.subscription?.subString !== expression && !pop.connection.closed && isMatched(pop)
    );
    if (at < 0) return undefined;
    const [pop] = line.pops.splice(at, 1);
    this.#onTaken(pop, line);
    return pop;
  }

  /** Serves the requests that are woken, ahead of their turn. Those that they wake in turn still wait. */
  serveWoken(): void {
    if (this.#woken.length === 0) return;
    for (const pop of this.#woken.splice(0)) pop.wake();
  }

  #wakeLine(line: Line): void {
    for (const pop of line.pops.splice(0)) {
      this.#onTaken(pop, line);
      this.#woken.push(pop);
    }
  }

  #onTaken(pop: HeldPop, line: Line): void {
    this.#count--;
    const tick = tickOf(pop.deadlineMs);
    const others = this.#deadlines.get(tick);
    others?.delete(pop);
    if (others?.size === 0) this.#deadlines.delete(tick);
    if (line.pops.length === 0) this.#removeLine(line);
  }

  #watchDeadline(pop: HeldPop): void {
    const tick = tickOf(pop.deadlineMs);
    const others = this.#deadlines.get(tick);
    if (others === undefined) this.#deadlines.set(tick, new Set([pop]));
    else others.add(pop);
    if (this.#timer !== undefined) return;
    this.#lastTick = Math.floor(this.#options.clock.monotonicMs() / TICK_MS);
    this.#timer = this.#options.clock.every(TICK_MS, () => this.#onTick());
  }

  #onTick(): void {
    const tick = Math.floor(this.#options.clock.monotonicMs() / TICK_MS);
    while (this.#lastTick < tick && this.#count > 0) {
      for (const pop of this.#deadlines.get(++this.#lastTick) ?? []) this.#expire(pop);
    }
    this.#lastTick = tick;
    this.serveWoken();
    if (this.#count > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #expire(pop: HeldPop): void {
    const line = this.#lineOf(pop.topic, pop.group, pop.queueId);
    const at = line?.pops.indexOf(pop) ?? -1;
    if (at < 0) return;
    line!.pops.splice(at, 1);
    this.#onTaken(pop, line!);
    this.#woken.push(pop);
  }

  #lineOf(topic: string, group: string, queueId: number): Line | undefined {
    return this.#lines.get(topic)?.get(group)?.get(queueId);
  }

  #newLine({ topic, group, queueId }: HeldPop): Line {
    let groups = this.#lines.get(topic);
    if (groups === undefined) {
      groups = new Map();
      this.#lines.set(topic, groups);
    }
    let lines = groups.get(group);
    if (lines === undefined) {
      lines = new Map();
      groups.set(group, lines);
    }
    const line: Line = { topic, group, queueId, pops: [] };
    lines.set(queueId, line);
    this.#lineCount++;
    return line;
  }

  #removeLine({ topic, group, queueId }: Line): void {
    const groups = this.#lines.get(topic);
    const lines = groups?.get(group);
    if (!lines?.delete(queueId)) return;
    this.#lineCount--;
    if (lines.size === 0) groups!.delete(group);
    if (groups!.size === 0) this.#lines.delete(topic);
  }
}

/** The first tick at or after a deadline. */
function tickOf(deadlineMs: number): number {
  return Math.ceil(deadlineMs / TICK_MS);
}

function insertByDeadline(pops: HeldPop[], pop: HeldPop): void {
  let at = pops.length;
  while (at > 0 && pops[at - 1].deadlineMs > pop.deadlineMs) at--;
  pops.splice(at, 0, pop);
}

/** After a client's clock is set back, its requests look old for one or two of these windows. */
const WINDOW_MS = 30_000;

/** The smallest apparent age of a connection's requests, in this window and in the previous one. */
interface ClockSkew {
  ms: number;
  beforeMs: number;
  untilMs: number;
}

const skews = new WeakMap<Connection, ClockSkew>();

/**
 * How long ago a request was sent. A client whose clock is behind makes all its requests look old (Apache never
 * serves a client that is behind by its poll time), so the smallest recent age is taken as the clock skew.
 * @param bornMs by the client's clock; 0 if not given
 */
export function requestAgeMs(clock: Clock, connection: Connection, bornMs: number): number {
  if (bornMs === 0) return 0;
  if (bornMs < 0) return Infinity; // not a real time
  // Ignore a clock that is ahead, so that requests do not look old once it is corrected.
  const ms = Math.max(0, clock.nowMs() - bornMs);
  const nowMs = clock.monotonicMs();
  let skew = skews.get(connection);
  if (skew === undefined) {
    skew = { ms, beforeMs: ms, untilMs: nowMs + WINDOW_MS };
    skews.set(connection, skew);
  }
  if (nowMs >= skew.untilMs) {
    skew.beforeMs = skew.ms;
    skew.ms = ms;
    skew.untilMs = nowMs + WINDOW_MS;
  }
  skew.ms = Math.min(skew.ms, ms);
  return ms - Math.min(skew.ms, skew.beforeMs);
}
