// SPDX-License-Identifier: Apache-2.0
/**
 * Limits how many bytes of old messages each group, and all groups together, may pull in five seconds, so that
 * a group that catches up does not take the disk from producers. Pulls over the limit wait; bytes over the limit
 * count towards the next periods. [RMQ ColdDataCgCtrService]
 */
import type { Clock, Timer } from "../../base/loop/clock.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { asInteger, asObject } from "../../protocol/bodies/json_fields.ts";
import { refused } from "../../protocol/response_error.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { JsonFile } from "../state/json_file.ts";

const PERIOD_MS = 5000;
/** A group is listed for this long after its last cold read. */
const IDLE_MS = 60_000;
const MAX_WAITING = 100_000;
const MAX_LIMITS = 10_000;

export type ColdReadSettings = Pick<
  BrokerSettings,
  "limitsColdReads" | "hotPercent" | "groupColdReadBytes" | "globalColdReadBytes"
>;

export interface ColdReadsOptions {
  clock: Clock;
  settings: () => ColdReadSettings;
  store: Pick<MessageStore, "queueEntry" | "minOffset" | "maxOffset" | "writtenOffset">;
  /** Holds the limits of single groups. */
  file: Pick<JsonFile, "load" | "write">;
  memoryBytes: number;
}

/** Named as in the response to GET_COLD_DATA_FLOW_CTR_INFO. */
interface Usage {
  coldAcc: number;
  readonly createTimeMills: number;
  lastColdReadTimeMills: number;
}

export class ColdReads {
  readonly #options: ColdReadsOptions;
  #limits: ReadonlyMap<string, number>;
  readonly #usage = new Map<string, Usage>();
  #globalBytes = 0;
  #waiting: { wake(): void }[] = [];
  /** Runs only while there is usage. */
  #timer: Timer | undefined;
  #isStopped = false;

  /** @throws ConfigFileError */
  constructor(options: ColdReadsOptions) {
    this.#options = options;
    const limits = options.file.load((object) => Object.entries(asObject(object.limits))) ?? [];
    this.#limits = new Map(
      limits.map(([group, bytes]) => [group, asInteger(bytes, 0)] as const).filter(([, bytes]) => bytes > 0),
    );
  }

  /** Whether a pull at this offset counts; false while the limits are off. */
  isCold(group: string, topic: string, queueId: number, queueOffset: number): boolean {
    const { settings, store, memoryBytes } = this.#options;
    const { limitsColdReads, hotPercent } = settings();
    if (!limitsColdReads || isSystemGroup(group) || queueOffset >= store.maxOffset(topic, queueId)) {
      return false;
    }
    const entry = store.queueEntry(topic, queueId, queueOffset);
    // A compacted topic has messages that the log no longer has.
    if (entry === undefined) return queueOffset >= store.minOffset(topic, queueId);
    return store.writtenOffset - entry.physicalOffset > memoryBytes * hotPercent / 100;
  }

  /** The global limit stops only groups that have had their turn in this period, so none starves. */
  isOverLimit(group: string): boolean {
    const bytes = this.#usage.get(group)?.coldAcc ?? 0;
    return bytes >= this.#limitOf(group) ||
      (bytes > 0 && this.#globalBytes >= this.#options.settings().globalColdReadBytes);
  }

  /** Wakes a pull at the start of the next period. @returns false if too many wait */
  wait(pull: { wake(): void }): boolean {
    if (this.#isStopped || this.#waiting.length >= MAX_WAITING) return false;
    this.#waiting.push(pull);
    return true;
  }

  onRead(group: string, bytes: number): void {
    if (bytes === 0 || this.#isStopped) return;
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    const usage = this.#usage.get(group) ?? { coldAcc: 0, createTimeMills: nowMs, lastColdReadTimeMills: 0 };
    usage.coldAcc += bytes;
    usage.lastColdReadTimeMills = nowMs;
    this.#usage.set(group, usage);
    this.#globalBytes += bytes;
    this.#timer ??= clock.every(PERIOD_MS, () => this.#nextPeriod());
  }

  /** Durable on return. @param changes undefined removes a group's own limit @throws ResponseError */
  setLimits(changes: ReadonlyMap<string, number | undefined>): void {
    const limits = new Map(this.#limits);
    for (const [group, bytes] of changes) {
      if (bytes === undefined) limits.delete(group);
      else limits.set(group, bytes);
    }
    if (limits.size > MAX_LIMITS) throw refused(`at most ${MAX_LIMITS} groups can have their own limit`);
    this.#options.file.write({ limits });
    this.#limits = limits;
  }

  /** The value for `stringifyJson`. */
  toJson(): Record<string, unknown> {
    const { groupColdReadBytes, globalColdReadBytes } = this.#options.settings();
    return {
      runtimeTable: this.#usage,
      configTable: this.#limits,
      cgColdReadThreshold: groupColdReadBytes,
      globalColdReadThreshold: globalColdReadBytes,
      globalAcc: this.#globalBytes,
    };
  }

  /** Waiting pulls end with their connections. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#waiting = [];
  }

  #limitOf(group: string): number {
    return this.#limits.get(group) ?? this.#options.settings().groupColdReadBytes;
  }

  #nextPeriod(): void {
    const { clock, settings } = this.#options;
    this.#globalBytes = Math.max(0, this.#globalBytes - settings().globalColdReadBytes);
    for (const [group, usage] of this.#usage) {
      usage.coldAcc = Math.max(0, usage.coldAcc - this.#limitOf(group));
      if (usage.coldAcc === 0 && clock.nowMs() - usage.lastColdReadTimeMills >= IDLE_MS) {
        this.#usage.delete(group);
      }
    }
    if (this.#usage.size === 0) {
      this.#timer?.cancel();
      this.#timer = undefined;
      this.#globalBytes = 0;
    }
    for (const pull of this.#waiting.splice(0)) pull.wake();
  }
}
