// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../base/loop/clock.ts";
import type { Response } from "../remoting/command.ts";
import { repair } from "./elections.ts";
import { ABSENT, type Engine, type Entry } from "./engine.ts";
import type { Heartbeats } from "./heartbeats.ts";
import { type ControllerPresence, CONTROLLERS, type Presence } from "./presence.ts";
import { parseRecord, type SetRecord } from "./record.ts";
import { type ClaimedEpochs, type Decision, sightingOf, type View } from "./view.ts";

const SETS = "sets/";
/** Apache's brokers look for controllers every 3 s. */
const WARM_UP_MS = 10_000;
const MAX_ATTEMPTS = 10;
/** Bounds what every controller reads up to twice a second. */
export const MAX_SETS = 1024;

export interface SetsOptions {
  readonly engine: Engine;
  readonly clock: Clock;
  /** `host:port` of this controller. */
  readonly address: string;
  /** The broker that is registered as master with the name server. It lets a lost record be rebuilt. */
  readonly registeredMaster?: (brokerName: string) => ClaimedEpochs["master"];
}

/** One consistent read of the engine. */
export interface Snapshot {
  readonly entries: readonly Entry[];
  readonly witnesses: readonly ControllerPresence[];
  /** The sets that have a record or a broker that is heard here. */
  readonly brokerNames: readonly string[];
  /** @throws Error if the record is unreadable */
  view(brokerName: string): StoredView;
}

export type StoredView = View & { readonly revision: string };

/** Reads records together with what is known of their brokers, and changes them by compare-and-swap. */
export class SetRecords {
  readonly #options: SetsOptions;
  readonly #heartbeats: Heartbeats;
  readonly #presence: Presence;
  readonly #onStored: (view: View, next: SetRecord) => void;
  #count = 0;

  constructor(
    options: SetsOptions,
    heartbeats: Heartbeats,
    presence: Presence,
    onStored: (view: View, next: SetRecord) => void,
  ) {
    this.#options = options;
    this.#heartbeats = heartbeats;
    this.#presence = presence;
    this.#onStored = onStored;
  }

  /** Reads one set, or by default all. */
  async read(only = ""): Promise<Snapshot> {
    const { engine, clock, address, registeredMaster } = this.#options;
    // Taken first: an epoch that began during the read must not make the record look outdated.
    const heard = Map.groupBy(this.#heartbeats.heard(), ({ identity }) => identity.brokerName);
    const masters = new Map([...heard.keys()].map((name) => [name, registeredMaster?.(name)]));
    const entries = await engine.read([SETS + only, CONTROLLERS]);
    const stored = new Map(
      entries.filter(({ key }) => key.startsWith(SETS)).map((entry) => [entry.key.slice(SETS.length), entry]),
    );
    if (only === "") this.#count = stored.size;
    const witnesses = this.#presence.witnesses(entries);
    const sightings = this.#presence.sightings(witnesses);
    const view = (brokerName: string): StoredView => {
      const entry = stored.get(brokerName);
      const record = entry && parseRecord(brokerName, entry.value);
      const brokers = (heard.get(brokerName) ?? []).filter(({ identity: { cluster, id } }) =>
        record === undefined || cluster === record.cluster && !record.forgotten.includes(id)
      );
      const registered = masters.get(brokerName);
      const master = brokers.some(({ identity }) => identity.address === registered?.address)
        ? registered
        : undefined;
      return {
        brokerName,
        record,
        revision: entry?.revision ?? ABSENT,
        sightings: sightings.get(brokerName) ?? [],
        claims: {
          epoch: Math.max(master?.epoch ?? 0, ...brokers.map(({ heartbeat }) => heartbeat.epoch)),
          setEpoch: Math.max(0, ...brokers.map(({ heartbeat }) => heartbeat.syncStateSetEpoch ?? 0)),
          master,
        },
        isSettled: this.#presence.isSettled,
        isWarm: this.#heartbeats.awakeMs >= WARM_UP_MS,
        controller: address,
        nowMs: clock.nowMs(),
      };
    };
    return { entries, witnesses, brokerNames: [...new Set([...stored.keys(), ...heard.keys()])], view };
  }

  /** Returns false if the record has changed since `view`, or if a new master does not answer. */
  async store(view: StoredView, next: SetRecord): Promise<boolean> {
    // A candidate may have died since its last heartbeat. Once elected, it would be the whole in-sync set.
    const isTakeover = view.record?.phase === "running" && next.master !== view.record.master;
    const candidate = isTakeover ? sightingOf({ ...view, record: next }, next.master) : undefined;
    if (candidate?.own?.isFresh && !await this.#heartbeats.answers(candidate)) return false;
    const isNew = view.record === undefined;
    if (isNew && this.#count >= MAX_SETS) {
      throw new Error(`a controller group serves at most ${MAX_SETS} broker sets`);
    }
    if (isNew) this.#count++;
    const isStored = await this.#options.engine.swap(
      SETS + view.brokerName,
      view.revision,
      JSON.stringify(next),
    );
    if (isStored) this.#onStored(view, next);
    return isStored;
  }

  /** Rejects if the outcome is unknown, so that a refusal always proves that the request changed nothing. */
  async decide(brokerName: string, decide: (view: View) => Decision): Promise<Response> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const view = (await this.read(brokerName)).view(brokerName);
      const repaired = repair(view);
      if (repaired !== undefined) {
        await this.store(view, repaired);
        continue;
      }
      const { next, response } = decide(view);
      if (next === undefined || await this.store(view, next)) return response;
    }
    throw new Error(`the record of ${brokerName} keeps changing; try again`);
  }
}
