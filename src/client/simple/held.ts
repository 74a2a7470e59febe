// SPDX-License-Identifier: Apache-2.0
/** The messages that a consumer holds: which is next, which waits for its message group, and their renewal. */
import { Property } from "../../protocol/message/properties.ts";
import type { Report } from "../events.ts";
import type { Lease } from "./lease.ts";
import type { Settings } from "./options.ts";

export class Held {
  readonly #settings: Settings;
  readonly #report: Report;
  readonly #all = new Set<Lease>();
  /** Oldest first. */
  readonly #ready = new Set<Lease>();
  /** In an orderly consumer, the messages of each message group. Only the first is ready or handed out. */
  readonly #lanes = new Map<string, Lease[]>();
  #change: PromiseWithResolvers<void> | undefined;

  constructor(settings: Settings, report: Report) {
    this.#settings = settings;
    this.#report = report;
  }

  get size(): number {
    return this.#all.size;
  }

  get hasReady(): boolean {
    return this.#ready.size > 0;
  }

  /** Whether the application is still working on a message. */
  get awaitsDecision(): boolean {
    return [...this.#all].some(({ handedMs, isDecided, isAbandoned }) =>
      handedMs !== undefined && !isDecided && !isAbandoned
    );
  }

  /** Resolves when a message is ready, taken or removed, and on `wake`. */
  changed(): Promise<void> {
    this.#change ??= Promise.withResolvers();
    return this.#change.promise;
  }

  wake(): void {
    this.#change?.resolve();
    this.#change = undefined;
  }

  add(lease: Lease): void {
    this.#all.add(lease);
    const lane = this.#laneOf(lease);
    if (lane !== undefined) return void lane.push(lease);
    if (this.#settings.orderly) this.#lanes.set(laneKey(lease), [lease]);
    this.offer(lease);
  }

  /** Makes a message ready, if it is still held. */
  offer(lease: Lease): void {
    if (!this.#all.has(lease) || lease.isEnding) return;
    this.#ready.add(lease);
    this.wake();
  }

  take(): Lease | undefined {
    const nowMs = performance.now();
    for (const lease of this.#ready) {
      this.#ready.delete(lease);
      if (lease.endMs <= nowMs) {
        this.lose(lease, "its lease could not be renewed");
        continue;
      }
      lease.handedMs = nowMs;
      this.wake();
      return lease;
    }
    return undefined;
  }

  /** The message is finished, so the next of its message group is ready. */
  finish(lease: Lease): void {
    if (!this.#remove(lease)) return;
    const lane = this.#laneOf(lease);
    lane?.shift();
    if (lane?.length === 0) this.#lanes.delete(laneKey(lease));
    else if (lane !== undefined) this.offer(lane[0]);
  }

  /** Forgets a message that the broker will deliver again, and gives back those that must not overtake it. */
  lose(lease: Lease, reason: string): void {
    if (!this.#all.has(lease)) return;
    const later = this.#withLater(lease).slice(1);
    lease.lose(reason);
    this.#remove(lease);
    void this.#release(later);
  }

  /** Gives back the messages behind one that is given back, because they must not overtake it. */
  releaseLater(lease: Lease): void {
    const lane = this.#laneOf(lease);
    if (lane?.[0] === lease) void this.#release(lane.splice(1));
  }

  /** Gives back what the application has not got, at no attempt. Never rejects. */
  releaseWaiting(): Promise<void> {
    const waiting = [...this.#all].filter(({ handedMs, isEnding }) => handedMs === undefined && !isEnding);
    return this.#release(waiting.flatMap((lease) => this.#withLater(lease)));
  }

  /** Empties it: waits for decisions, and gives back the rest. A message without a decision has used an attempt. */
  async drain(): Promise<void> {
    const givenBack: Promise<void>[] = [];
    while (this.#all.size > 0) {
      givenBack.push(this.releaseWaiting());
      for (const lease of [...this.#all].filter(({ isDecided }) => !isDecided)) {
        this.lose(lease, "the consumer has stopped");
        givenBack.push(lease.giveBack(0, true).catch(() => {}));
      }
      if (this.#all.size > 0) await this.changed();
    }
    await Promise.all(givenBack);
  }

  /** Forgets all messages without telling the broker. They come again when their leases end. */
  loseAll(reason: string): void {
    for (const lease of this.#all) lease.lose(reason);
    this.#all.clear();
    this.#ready.clear();
    this.#lanes.clear();
    this.wake();
  }

  async #release(leases: readonly Lease[]): Promise<void> {
    const released = leases.filter((lease) => this.#remove(lease));
    // A lease that is not released ends by itself.
    await Promise.allSettled(released.map((lease) => {
      lease.isEnding = true;
      return lease.giveBack(0, false);
    }));
  }

  /** Call several times in each lease. */
  renew(): void {
    const { leaseMs, maxHandlingMs } = this.#settings;
    const nowMs = performance.now();
    for (const lease of this.#all) {
      if (lease.isEnding) continue;
      if (nowMs - (lease.handedMs ?? nowMs) > maxHandlingMs) {
        this.lose(lease, `neither ack() nor retry() was called within ${maxHandlingMs} ms`);
        this.#report("a message was given up", lease.loss);
      } else if (lease.endMs - nowMs < leaseMs * 2 / 3) {
        lease.renew(() => this.lose(lease, "its lease has ended"));
      }
    }
  }

  /** Takes a message and the later ones of its message group out of their lane. */
  #withLater(lease: Lease): Lease[] {
    const lane = this.#laneOf(lease);
    const at = lane?.indexOf(lease) ?? -1;
    if (at === 0) this.#lanes.delete(laneKey(lease));
    return at < 0 ? [lease] : lane!.splice(at);
  }

  #remove(lease: Lease): boolean {
    this.#ready.delete(lease);
    this.wake();
    return this.#all.delete(lease);
  }

  #laneOf(lease: Lease): Lease[] | undefined {
    return this.#settings.orderly ? this.#lanes.get(laneKey(lease)) : undefined;
  }
}

/** As at the broker, the messages of a queue that have no message group count as one. */
function laneKey({ source, message }: Lease): string {
  return `${source.name} ${message.queueId} ${message.properties.get(Property.SHARDING_KEY) ?? ""}`;
}
