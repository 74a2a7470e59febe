// SPDX-License-Identifier: Apache-2.0
/** Each controller publishes which brokers it hears, in one key that ends with its lease. */
import * as v from "valibot";
import type { Clock } from "../base/loop/clock.ts";
import type { Engine, Entry } from "./engine.ts";
import { type BrokerPresence, type Heartbeats, keyOf } from "./heartbeats.ts";
import type { BrokerLiveness } from "./view.ts";

export const CONTROLLERS = "controllers/";
export const LEASE_SECONDS = 3;
/** Rounds come twice a second, so every third one renews the lease, at half of its time. */
const RENEW_AFTER_MS = 1250;
/** A round that may elect a master can take a second and a half, which the lease must outlast. */
const BUSY_RENEW_AFTER_MS = 750;

const schema = v.object({
  address: v.string(),
  brokers: v.array(v.object({
    brokerName: v.string(),
    cluster: v.string(),
    id: v.number(),
    address: v.string(),
    loss: v.optional(v.string()),
  })),
});

/** One controller and the brokers that it has met. */
export interface ControllerPresence {
  readonly address: string;
  readonly brokers: readonly BrokerPresence[];
}

export class Presence {
  readonly #engine: Engine;
  readonly #clock: Clock;
  readonly #heartbeats: Heartbeats;
  readonly #address: string;
  #lease: { id: string; grantedMs: number; renewedMs: number } | undefined;
  #published: string | undefined;

  constructor(engine: Engine, clock: Clock, heartbeats: Heartbeats, address: string) {
    this.#engine = engine;
    this.#clock = clock;
    this.#heartbeats = heartbeats;
    this.#address = address;
  }

  /** After an outage of the engine all leases may be gone; the other controllers get time to publish again. */
  get isSettled(): boolean {
    return this.#lease !== undefined &&
      this.#clock.monotonicMs() - this.#lease.grantedMs >= LEASE_SECONDS * 1000;
  }

  /** Keeps the lease and the key up to date. Calls must not overlap. */
  async publish(isHealthy: boolean): Promise<void> {
    const lease = await this.#liveLease(isHealthy ? RENEW_AFTER_MS : BUSY_RENEW_AFTER_MS);
    const value = JSON.stringify(this.#own());
    if (value === this.#published) return;
    this.#published = undefined;
    await this.#engine.put(CONTROLLERS + lease, value, lease);
    this.#published = value;
  }

  /** A write that timed out can overwrite a later one, and would keep a dead master alive. */
  verify(entries: readonly Entry[]): void {
    if (entries.find(({ key }) => this.#isOwn(key))?.value !== this.#published) this.#published = undefined;
  }

  /** All controllers, this one first and with its latest knowledge. */
  witnesses(entries: readonly Entry[]): ControllerPresence[] {
    const others = entries.filter(({ key }) => key.startsWith(CONTROLLERS) && !this.#isOwn(key));
    return [this.#own(), ...others.flatMap(({ value }) => parseWitness(value))];
  }

  /** Merges the reports of all controllers, by broker name. */
  sightings(witnesses: readonly ControllerPresence[]): Map<string, BrokerLiveness[]> {
    const merged = new Map<string, BrokerLiveness>();
    for (const witness of witnesses) {
      for (const { loss, ...identity } of witness.brokers) {
        const key = keyOf(identity);
        const sighting = merged.get(key) ??
          { ...identity, heardBy: [], losses: [], own: this.#heartbeats.last(identity) };
        merged.set(key, sighting);
        if (loss === undefined) sighting.heardBy.push(witness.address);
        else sighting.losses.push(loss);
      }
    }
    return Map.groupBy(merged.values(), ({ brokerName }) => brokerName);
  }

  /** Removes the key at once, instead of when the lease ends. */
  async withdraw(): Promise<void> {
    if (this.#lease !== undefined) await this.#engine.revoke(this.#lease.id);
  }

  async #liveLease(renewAfterMs: number): Promise<string> {
    const nowMs = this.#clock.monotonicMs();
    const lease = this.#lease;
    if (lease !== undefined) {
      if (nowMs - lease.renewedMs < renewAfterMs) return lease.id;
      if (await this.#engine.renew(lease.id)) {
        lease.renewedMs = nowMs;
        return lease.id;
      }
    }
    this.#lease = undefined;
    this.#published = undefined;
    const id = await this.#engine.grant(LEASE_SECONDS);
    this.#lease = { id, grantedMs: this.#clock.monotonicMs(), renewedMs: nowMs };
    return id;
  }

  #own(): ControllerPresence {
    return { address: this.#address, brokers: this.#heartbeats.reports() };
  }

  #isOwn(key: string): boolean {
    return key === CONTROLLERS + this.#lease?.id;
  }
}

/** An unreadable key counts as a controller that hears nothing. */
function parseWitness(value: string): ControllerPresence[] {
  try {
    return [v.parse(schema, JSON.parse(value))];
  } catch {
    return [];
  }
}
