// SPDX-License-Identifier: Apache-2.0
/**
 * Long polling for pulls. A pull that found nothing waits for a message that may match, its deadline, or the end
 * of its connection. A woken pull is served from the start and never held twice. [RMQ PullRequestHoldService]
 */
import { setImmediate } from "node:timers";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { ArrivalListener } from "../../store/dispatch/dispatcher.ts";
import type { MessageFilter } from "../../store/types.ts";
import { isWanted } from "../filter/message_filter.ts";

export interface HeldPull {
  readonly topic: string;
  readonly queueId: number;
  /** The pull waits for the queue to grow beyond this offset. */
  readonly queueOffset: number;
  readonly connection: Connection;
  readonly filter: MessageFilter | undefined;
  readonly deadlineMs: number;
  /** Serves the pull again. */
  wake(): void;
}

export interface HoldStore {
  maxOffset(topic: string, queueId: number): number;
  onArrival(listener: ArrivalListener): void;
  onWatermark(listener: () => void): void;
}

const TICK_MS = 500;
/** How often a pull whose filter matched nothing is served anyway, so that its offset advances. */
const SWEEP_TICKS = 10;
/** One message can wake every pull that a client has chosen to leave waiting. */
const MAX_SERVED_AT_ONCE = 2000;

export class PullHold {
  #store: HoldStore;
  #clock: Clock;
  #held = new Map<string, Map<number, HeldPull[]>>();
  #count = 0;
  #woken: HeldPull[] = [];
  /** The rest of the woken pulls is served in the next turn. */
  #isRestDue = false;
  #timer: Timer;
  #tick = 0;
  /** The rest of a scan in progress. */
  #scanning: Generator<HeldPull | undefined, void> | undefined;

  constructor(store: HoldStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    store.onArrival((topic, queueId, queueOffset, tagsCode, _, properties) =>
      this.#onArrival(topic, queueId, queueOffset, tagsCode, properties)
    );
    store.onWatermark(() => this.#serveWoken());
    this.#timer = clock.every(TICK_MS, () => this.#onTick());
  }

  get count(): number {
    return this.#count;
  }

  /** Holds a pull; one whose queue has grown meanwhile is served at once. */
  hold(pull: HeldPull): void {
    if (this.#store.maxOffset(pull.topic, pull.queueId) > pull.queueOffset) {
      pull.wake();
      return;
    }
    let queues = this.#held.get(pull.topic);
    if (queues === undefined) {
      queues = new Map();
      this.#held.set(pull.topic, queues);
    }
    const pulls = queues.get(pull.queueId);
    if (pulls === undefined) queues.set(pull.queueId, [pull]);
    else pulls.push(pull);
    this.#count++;
  }

  /** Serves all pulls of a topic, after a deletion or an offset reset. */
  wakeTopic(topic: string): void {
    this.#takeOf(topic, () => true);
    this.#serveWoken();
  }

  /** Serves all held pulls, and stops. */
  stop(): void {
    this.#timer.cancel();
    for (const pull of this.#scanning ?? []) pull?.wake();
    for (const topic of this.#held.keys()) this.#takeOf(topic, () => true);
    for (const pull of this.#woken.splice(0)) pull.wake();
  }

  #onArrival(
    topic: string,
    queueId: number,
    queueOffset: number,
    tagsCode: number,
    properties: ReadonlyMap<string, string>,
  ): void {
    if (this.#count === 0) return;
    const queues = this.#held.get(topic);
    const pulls = queues?.get(queueId);
    if (pulls === undefined) return;
    const isWoken = (pull: HeldPull) =>
      queueOffset >= pull.queueOffset &&
      (isWanted(pull.filter, tagsCode, properties) || (tagsCode === 0 && properties.has(Property.INNER_NUM)));
    this.#take(queues!, queueId, pulls, isWoken);
    if (queues!.size === 0) this.#held.delete(topic);
  }

  /** Runs after a turn's arrivals, so that one response carries all of them and not only the first. */
  #serveWoken(): void {
    if (this.#woken.length === 0 || this.#isRestDue) return;
    for (const pull of this.#woken.splice(0, MAX_SERVED_AT_ONCE)) pull.wake();
    if (this.#woken.length === 0) return;
    this.#isRestDue = true;
    setImmediate(() => {
      this.#isRestDue = false;
      this.#serveWoken();
    });
  }

  #onTick(): void {
    if (this.#count === 0 || this.#scanning !== undefined) return;
    const nowMs = this.#clock.monotonicMs();
    const isSweep = ++this.#tick % SWEEP_TICKS === 0;
    const isWoken = (pull: HeldPull) =>
      pull.deadlineMs <= nowMs ||
      (isSweep && this.#store.maxOffset(pull.topic, pull.queueId) > pull.queueOffset);
    this.#scanning = this.#scan(isWoken);
    // Sliced, because thousands of pulls expire together if their clients connected together.
    void eachSliced(this.#clock, this.#scanning, (pull) => pull?.wake());
  }

  /**
   * Yields the woken pulls. Scans a snapshot of the topics, or new pulls could keep it going forever.
   * Also yields undefined after each topic, so that the caller can pause even if no pull is woken.
   */
  *#scan(isWoken: (pull: HeldPull) => boolean): Generator<HeldPull | undefined, void> {
    for (const topic of [...this.#held.keys()]) {
      const woken: HeldPull[] = [];
      this.#takeOf(topic, isWoken, woken);
      yield undefined;
      for (const pull of woken) if (!pull.connection.closed) yield pull;
    }
    this.#scanning = undefined;
  }

  #takeOf(topic: string, isWoken: (pull: HeldPull) => boolean, woken = this.#woken): void {
    const queues = this.#held.get(topic);
    if (queues === undefined) return;
    for (const [queueId, pulls] of queues) this.#take(queues, queueId, pulls, isWoken, woken);
    if (queues.size === 0) this.#held.delete(topic);
  }

  /** Moves a queue's woken pulls to `woken`, and drops the pulls of closed connections. */
  #take(
    queues: Map<number, HeldPull[]>,
    queueId: number,
    pulls: HeldPull[],
    isWoken: (pull: HeldPull) => boolean,
    woken = this.#woken,
  ): void {
    let kept = 0;
    for (const pull of pulls) {
      if (pull.connection.closed) continue;
      if (isWoken(pull)) woken.push(pull);
      else pulls[kept++] = pull;
    }
    this.#count -= pulls.length - kept;
    pulls.length = kept;
    if (kept === 0) queues.delete(queueId);
  }
}
