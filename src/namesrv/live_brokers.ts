// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../base/loop/clock.ts";
import type { DataVersion } from "../protocol/bodies/data_version.ts";
import type { Connection } from "../remoting/connection.ts";

export interface LiveBroker {
  readonly cluster: string;
  readonly brokerName: string;
  readonly address: string;
  /** Undefined if the broker sent none. */
  readonly dataVersion: DataVersion | undefined;
  readonly haServerAddr: string | undefined;
  readonly timeoutMs: number;
  readonly connection: Connection;
}

interface Entry extends LiveBroker {
  lastSeenMs: number;
}

/**
 * Tracks broker liveness. A broker expires when its connection closes or its own heartbeat timeout passes.
 * Only its latest connection counts.
 */
export class LiveBrokers {
  readonly #entries = new Map<string, Entry>();
  /** The keys of the brokers that last registered over each connection. */
  readonly #keysByConnection = new Map<Connection, Set<string>>();
  readonly #clock: Clock;
  readonly #onGone: (broker: LiveBroker, reason: string) => void;

  /** @param onGone called after an expired broker is removed, with a reason for the log */
  constructor(clock: Clock, onGone: (broker: LiveBroker, reason: string) => void) {
    this.#clock = clock;
    this.#onGone = onGone;
  }

  get(brokerName: string, address: string): LiveBroker | undefined {
    return this.#entries.get(brokerKey(brokerName, address));
  }

  /** Adds or replaces. */
  put(broker: LiveBroker): void {
    const key = brokerKey(broker.brokerName, broker.address);
    const previous = this.#entries.get(key);
    if (previous !== undefined && previous.connection !== broker.connection) this.#release(key, previous);
    this.#entries.set(key, { ...broker, lastSeenMs: this.#clock.monotonicMs() });
    const keys = this.#keysByConnection.get(broker.connection);
    if (keys !== undefined) {
      keys.add(key);
      return;
    }
    this.#keysByConnection.set(broker.connection, new Set([key]));
    broker.connection.onClose(() => this.#onClose(broker.connection));
  }

  /** Records a heartbeat. Ignores unknown brokers. */
  touch(brokerName: string, address: string): void {
    const entry = this.#entries.get(brokerKey(brokerName, address));
    if (entry !== undefined) entry.lastSeenMs = this.#clock.monotonicMs();
  }

  /** Does not call `onGone`. */
  remove(brokerName: string, address: string): void {
    const key = brokerKey(brokerName, address);
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#release(key, entry);
  }

  /** Does not call `onGone`. */
  clear(): void {
    this.#entries.clear();
    this.#keysByConnection.clear();
  }

  /**
   * Expires silent brokers, and closes their connections unless another broker uses them.
   * @param stalledMs how long this process was stalled since the last call
   */
  expire(stalledMs = 0): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, entry] of [...this.#entries]) {
      entry.lastSeenMs = Math.min(nowMs, entry.lastSeenMs + stalledMs);
      if (entry.lastSeenMs + entry.timeoutMs >= nowMs || !this.#entries.delete(key)) continue;
      this.#release(key, entry);
      this.#onGone(entry, `no heartbeat for more than ${entry.timeoutMs} ms`);
      if (!this.#keysByConnection.get(entry.connection)?.size) entry.connection.close();
    }
  }

  /** Keeps an open connection in the map, so that it gets only one close listener. */
  #release(key: string, entry: Entry): void {
    this.#keysByConnection.get(entry.connection)?.delete(key);
  }

  #onClose(connection: Connection): void {
    const keys = this.#keysByConnection.get(connection) ?? [];
    this.#keysByConnection.delete(connection);
    for (const key of keys) {
      const entry = this.#entries.get(key);
      this.#entries.delete(key);
      if (entry !== undefined) this.#onGone(entry, "its connection ended");
    }
  }
}

/** An address alone is not unique: a new broker may reuse it before the old one expires. */
export function brokerKey(brokerName: string, address: string): string {
  return `${address}\0${brokerName}`;
}
