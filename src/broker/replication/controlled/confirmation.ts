// SPDX-License-Identifier: Apache-2.0
/** A master's *confirmed* watermark, and the policy by which sends wait for it. */
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { StoreRefusedError } from "../../../store/types.ts";
import { WaiterQueue } from "../../durability/durability.ts";
import type { ReplicaPolicy, Replicas } from "../../durability/replica_policy.ts";

export type ConfirmationSettings = Pick<
  BrokerSettings,
  "waitsForWholeSet" | "inSyncReplicas" | "minInSyncReplicas" | "slaveTimeoutMs"
>;

/** A number that only grows, and promises that wait for it. */
export class Watermark {
  #value: number;
  #failure: Error | undefined;
  readonly #waiters = new WaiterQueue<Error | undefined>();

  constructor(value: number) {
    this.#value = value;
  }

  get value(): number {
    return this.#value;
  }

  raise(value: number): void {
    if (value <= this.#value) return;
    this.#value = value;
    if (!this.#waiters.isEmpty) this.#waiters.releaseUpTo(value, undefined);
  }

  /** Call with rising values. Rejects after `fail`. */
  reach(value: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const settle = (error: Error | undefined) => error === undefined ? resolve() : reject(error);
      if (value <= this.#value) resolve();
      else if (this.#failure !== undefined) reject(this.#failure);
      else this.#waiters.push({ endOffset: value, dueMs: 0, settle });
    });
  }

  fail(error: Error): void {
    this.#failure = error;
    this.#waiters.releaseUpTo(Infinity, error);
  }
}

export class Confirmation implements Replicas {
  /** Every electable member has the log up to here. */
  readonly log: Watermark;
  /** Every electable member has the tables up to this version. */
  readonly tables = new Watermark(0);
  readonly policy: ReplicaPolicy;
  readonly #settings: ConfirmationSettings;
  readonly #reports: () => readonly number[];
  readonly #listeners: (() => void)[] = [];
  readonly #lossListeners: ((error: StoreRefusedError) => void)[] = [];
  #memberCount = 1;
  #eligibleCount = 0;
  #isOver = false;

  /** @param reports how far each electable slave has the log */
  constructor(settings: ConfirmationSettings, endOffset: number, reports: () => readonly number[]) {
    this.#settings = settings;
    this.#reports = reports;
    this.log = new Watermark(endOffset);
    const slaveCount = settings.waitsForWholeSet ? 1 : (settings.inSyncReplicas ?? 1) - 1;
    this.policy = {
      timeoutMs: settings.slaveTimeoutMs,
      failsFast: true,
      slaveCount: () => slaveCount,
      requireMembers: () => {
        if (!this.hasEnough) {
          throw new ResponseError(ResponseCode.SYSTEM_ERROR, "in-sync replicas not enough");
        }
      },
    };
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  get hasEnough(): boolean {
    return this.#memberCount >= this.#settings.minInSyncReplicas;
  }

  /** Whether all that is confirmed has enough copies. If an eligible member makes up the number, writes wait. */
  get #hasEnoughCopies(): boolean {
    return this.#memberCount + this.#eligibleCount >= this.#settings.minInSyncReplicas && !this.#isOver;
  }

  /** The whole set counts as one slave. A message is not acknowledged if the set has shrunk below its minimum. */
  ackedBy(count: number): number {
    if (!this.#hasEnoughCopies) return -1;
    return this.#settings.waitsForWholeSet
      ? this.log.value
      : this.#reports().toSorted((a, b) => b - a)[count - 1] ?? -1;
  }

  inSyncCount(): number {
    if (!this.#hasEnoughCopies) return 0;
    return this.#settings.waitsForWholeSet ? 1 : this.#memberCount - 1;
  }

  onAcked(listener: () => void): void {
    this.#listeners.push(listener);
  }

  onDeposed(listener: (error: StoreRefusedError) => void): void {
    this.#lossListeners.push(listener);
  }

  /** Answers the sends that the current state allows. */
  notify(memberCount: number, eligibleCount = 0): void {
    this.#eligibleCount = eligibleCount;
    this.#memberCount = memberCount;
    for (const listener of this.#listeners) listener();
  }

  /** Fails whatever waits, with an error that makes producers send again: the next master may lack the rest. */
  end(reason: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    const error = new StoreRefusedError("REPLACED", reason);
    this.log.fail(error);
    this.tables.fail(error);
    for (const listener of this.#lossListeners) listener(error);
    this.notify(this.#memberCount);
  }
}
