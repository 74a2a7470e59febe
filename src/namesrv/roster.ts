// SPDX-License-Identifier: Apache-2.0
/**
 * The brokers that should be there: each one that has registered, until another takes its place, an operator
 * forgets it or it has been away for a week. Tools read this. The content of a route never depends on it.
 */
import { getLogger } from "@logtape/logtape";
import { existsSync, readFileSync } from "node:fs";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { messageOf } from "../base/message_of.ts";
import { replaceFile } from "../base/os/replace_file.ts";
import {
  type AbsentBroker,
  decodeKnownBrokers,
  type KnownBroker,
} from "../protocol/bodies/absent_brokers.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";

const logger = getLogger(["rmq", "namesrv"]);

const REMEMBER_MS = 7 * 86_400_000;
/** Apache's brokers notice a restarted name server only at their next registration, after up to 30 s. */
const RETURN_MS = 40_000;
/** Keeps the sync of the file away from a failover, and makes one write of many changes. */
const SAVE_DELAY_MS = 2000;
const MAX_ABSENT = 1000;

interface Entry extends KnownBroker {
  /** The broker was registered when the name server last ran, and may be about to return. */
  readonly isAwaited?: boolean;
}

export class Roster {
  /** The brokers, by address. */
  readonly #entries = new Map<string, Entry>();
  readonly #clock: Clock;
  readonly #path: string | undefined;
  #saving: Timer | undefined;

  /** @param path undefined keeps it in memory only */
  constructor(clock: Clock, path?: string) {
    this.#clock = clock;
    this.#path = path;
    for (const known of load(path)) {
      const entry = known.leftMs === undefined ? { ...known, leftMs: clock.nowMs(), isAwaited: true } : known;
      this.#entries.set(known.address, entry);
    }
  }

  /** Replaces the broker that had this address, and the one that had this name and id. */
  join(broker: KnownBroker): void {
    const known = this.#entries.get(broker.address);
    if (known?.name === broker.name && known.id === broker.id && known.leftMs === undefined) return;
    for (const { name, id, address } of this.#entries.values()) {
      if (name === broker.name && id === broker.id) this.#entries.delete(address);
    }
    this.#entries.set(broker.address, broker);
    this.#saveSoon();
  }

  leave(name: string, address: string): void {
    const known = this.#entries.get(address);
    if (known?.name !== name || known.leftMs !== undefined) return;
    this.#entries.set(address, { ...known, leftMs: this.#clock.nowMs() });
    this.#saveSoon();
  }

  /** Whether a master that was registered when the name server last ran has yet to return. */
  get awaitsMaster(): boolean {
    return [...this.#entries.values()].some(({ id, isAwaited }) => isAwaited && id === MASTER_ID);
  }

  absent(): AbsentBroker[] {
    this.#prune();
    const nowMs = this.#clock.nowMs();
    return this.#left().filter(({ isAwaited, leftMs }) => !isAwaited || nowMs - leftMs >= RETURN_MS)
      .map(({ isAwaited: _, ...broker }) => broker);
  }

  /** A registered broker stays. */
  forget(name: string, address: string): void {
    const known = this.#entries.get(address);
    if (known?.name !== name || known.leftMs === undefined) return;
    this.#entries.delete(address);
    this.#save();
  }

  stop(): void {
    if (this.#saving !== undefined) this.#save();
  }

  #left(): (Entry & AbsentBroker)[] {
    return [...this.#entries.values()].filter((one): one is Entry & AbsentBroker => one.leftMs !== undefined);
  }

  #prune(): void {
    const sinceMs = this.#clock.nowMs() - REMEMBER_MS;
    for (const [rank, { address, leftMs }] of this.#left().sort((a, b) => b.leftMs - a.leftMs).entries()) {
      if (rank >= MAX_ABSENT || leftMs < sinceMs) this.#entries.delete(address);
    }
  }

  #saveSoon(): void {
    this.#saving ??= this.#clock.after(SAVE_DELAY_MS, () => this.#save());
  }

  #save(): void {
    this.#saving?.cancel();
    this.#saving = undefined;
    this.#prune();
    const path = this.#path;
    if (path === undefined) return;
    try {
      replaceFile(path, JSON.stringify({ brokers: [...this.#entries.values()] }));
    } catch (error) {
      logger.warn("can't save {path}, so a restart forgets absent brokers: {problem}", {
        path,
        problem: messageOf(error),
      });
    }
  }
}

/** No route depends on the file, so an unreadable one must not prevent the start. */
function load(path: string | undefined): KnownBroker[] {
  try {
    return path !== undefined && existsSync(path) ? decodeKnownBrokers(readFileSync(path)) ?? [] : [];
  } catch (error) {
    logger.warn("can't read {path}, so absent brokers are forgotten: {problem}", {
      path,
      problem: messageOf(error),
    });
    return [];
  }
}
