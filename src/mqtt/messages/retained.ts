// SPDX-License-Identifier: Apache-2.0
/**
 * The last retained message of each topic, in memory. The journal makes them durable, and announces them to the other
 * masters. Each master has all of the cluster's; of two for one topic, the later one counts.
 */
import { Buffer } from "node:buffer";
import { Slices } from "../../base/loop/slices.ts";
import { expiryOf } from "../../protocol/message/bridged_fields.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { type Broker, isDeleted, maxRowBytes } from "../broker_view.ts";
import type { Counts } from "../counts.ts";
import { quotaError } from "../rights.ts";
import { MqttError } from "../wire/reasons.ts";
import { Message } from "./message.ts";
import { RetainedRemovals } from "./removals.ts";
import { LEVEL_BYTES, TopicTree } from "./topic_tree.ts";
import type { TopicMapping } from "./topics.ts";

/** An empty payload removes the topic's message. */
export type RetainedRow = readonly [
  topic: string,
  properties: string,
  payloadBase64: string,
  storedMs: number,
  /** The end of the log before its message was appended. */
  logOffset: number,
  /** The user whose quota it counts against. */
  user?: string,
];

const STORED_MS = 3;
const USER = 5;
/** The least by which a message is later than the one that it replaces. */
const TICK_MS = 1 / 1024;
const ANNOUNCED_BYTES_PER_RECORD = 32 << 10;

export interface RetainedContext
  extends Pick<Broker, "settings" | "clock" | "store" | "deletedTopics" | "quotas"> {
  readonly mapping: TopicMapping;
  readonly counts: Counts;
  readonly journal: {
    writeAll(changes: readonly (readonly ["retain", RetainedRow])[]): Error | undefined;
    announce(rows: readonly RetainedRow[]): Error | undefined;
  };
}

export class Retained {
  readonly #context: RetainedContext;
  readonly #tree = new TopicTree<RetainedRow>();
  readonly #removals = new RetainedRemovals();
  /** For each running `fetchRetained`, the rows that it has adopted. Subscriptions get them when it ends. */
  readonly #arriving = new Set<WeakSet<RetainedRow>>();

  constructor(context: RetainedContext) {
    this.#context = context;
  }

  /** The refusal, if the message would exceed a limit. */
  refusalOf(row: RetainedRow): MqttError | undefined {
    const { mqttMaxRetainedMessages: maxCount, mqttMaxRetainedBytes: maxBytes } = this.#context.settings();
    const maxEach = maxRowBytes(this.#context);
    if (bytesOf(row) > maxEach) {
      return new MqttError("quota_exceeded", `a retained message may use ${maxEach} bytes, in base64`);
    }
    const old = this.#tree.get(row[0]);
    const exceeded = this.#quotaRefusal(row, old);
    if (exceeded !== undefined) return exceeded;
    const moreBytes = bytesOf(row) - bytesOf(old);
    if (moreBytes <= 0) return undefined;
    if (old === undefined && this.#tree.size >= maxCount) {
      return new MqttError(
        "quota_exceeded",
        `${maxCount} messages are retained already (mqttMaxRetainedMessages)`,
      );
    }
    if (this.#context.counts.retainedBytes + moreBytes <= maxBytes) return undefined;
    return new MqttError(
      "quota_exceeded",
      `retained messages may use ${maxBytes} bytes (mqttMaxRetainedBytes, maxMemoryBytes)`,
    );
  }

  #quotaRefusal(row: RetainedRow, old: RetainedRow | undefined): MqttError | undefined {
    const { quotas } = this.#context;
    const user = row[USER];
    const own = old?.[USER] === user ? old : undefined;
    return quotaError(
      quotas.refusal(user, "retainedMessages", Math.sign(bytesOf(row)) - Math.sign(bytesOf(own))) ??
        quotas.refusal(user, "retainedBytes", bytesOf(row) - bytesOf(own)),
    );
  }

  /** @param sign 1 for a row that is added, -1 for one that is removed */
  #count(row: RetainedRow | undefined, sign: number): void {
    const { counts, quotas } = this.#context;
    const bytes = bytesOf(row);
    counts.retainedBytes += sign * bytes;
    quotas.hold(row?.[USER], "retainedMessages", sign * Math.sign(bytes));
    quotas.hold(row?.[USER], "retainedBytes", sign * bytes);
  }

  /** The time for a new message of a topic: after the last one, whatever the clock of that one's master said. */
  nextTimeMs(topic: string, publishedMs = this.#context.clock.nowMs()): number {
    return Math.max(publishedMs, this.#timeMsOf(topic) + TICK_MS);
  }

  #timeMsOf(topic: string): number {
    return this.#tree.get(topic)?.[STORED_MS] ?? this.#removals.timeMsOf(topic) ?? 0;
  }

  /** Retains what was published here. @returns the error if the journal rejects it */
  set(row: RetainedRow): Error | undefined {
    this.put(row);
    return this.#context.journal.announce([row]);
  }

  /** Retains what another master has announced, unless a later message is known. @returns the new rows */
  adopt(rows: readonly RetainedRow[]): RetainedRow[] {
    const { store, journal, counts } = this.#context;
    const adopted: RetainedRow[] = [];
    for (const announced of rows) {
      if (!this.#isLater(announced)) continue;
      let row = announced.with(4, store.maxPhysicalOffset) as unknown as RetainedRow;
      const refusal = this.refusalOf(row);
      if (refusal !== undefined) {
        counts.refuse(`the message of another master for ${row[0]} is not retained`, refusal);
        // The removal is dated just before the message, or it would remove that from the masters that have room.
        row = removalOf(row[0], row[STORED_MS] - TICK_MS / 2);
      }
      this.put(row);
      adopted.push(row);
    }
    journal.writeAll(adopted.map((row) => ["retain", row]));
    return adopted;
  }

  /** `messagesOf` leaves out the rows that the caller adds to the result. */
  beginArrivals(): WeakSet<RetainedRow> {
    const arrivals = new WeakSet<RetainedRow>();
    this.#arriving.add(arrivals);
    return arrivals;
  }

  endArrivals(arrivals: WeakSet<RetainedRow>): void {
    this.#arriving.delete(arrivals);
  }

  get hasArrivals(): boolean {
    return this.#arriving.size > 0;
  }

  /** At the same time, all masters prefer the same one: a removal, or else by the content. */
  #isLater([topic, properties, payload, storedMs]: RetainedRow): boolean {
    const knownMs = this.#timeMsOf(topic);
    if (storedMs !== knownMs) return storedMs > knownMs;
    const known = this.#tree.get(topic);
    return known !== undefined && (payload === "" || properties + payload > known[1] + known[2]);
  }

  /** Writes all to the log again, for a master of 0.2.0 that lacks them. @throws Error if the journal rejects them */
  async announceAll(): Promise<void> {
    const { clock, journal } = this.#context;
    const slices = new Slices(clock);
    let [rows, bytes] = [[] as RetainedRow[], 0];
    const flush = () => {
      const error = rows.length === 0 ? undefined : journal.announce(rows);
      if (error !== undefined) throw error;
      [rows, bytes] = [[], 0];
    };
    for (const row of this.rowsAndRemovals()) {
      rows.push(row);
      bytes += bytesOf(row) || row[0].length + LEVEL_BYTES;
      if (bytes < ANNOUNCED_BYTES_PER_RECORD) continue;
      // Nothing is held back across the pause, where it could become stale.
      flush();
      if (slices.isOver) await slices.pause();
    }
    flush();
  }

  /** The current messages and removals, for another master. */
  *rowsAndRemovals(): Generator<RetainedRow> {
    for (const row of this.rows()) if (!this.removeIfGone(row)) yield row;
    yield* this.removals();
  }

  /** The removals within the time for which logs are kept. */
  *removals(): Generator<RetainedRow> {
    const { clock, settings } = this.#context;
    const sinceMs = clock.nowMs() - settings().fileReservedHours * 3_600_000;
    for (const [topic, timeMs] of this.#removals.since(sinceMs)) yield removalOf(topic, timeMs);
  }

  /** Sets or removes a message without writing to the journal. */
  put(row: RetainedRow): void {
    const [topic, , payload, storedMs] = row;
    const { counts } = this.#context;
    this.#count(this.#tree.get(topic), -1);
    this.#count(row, 1);
    if (payload === "") {
      this.#tree.delete(topic);
      this.#removals.add(topic, storedMs);
    } else {
      this.#tree.set(topic, row);
      this.#removals.delete(topic);
    }
    counts.retainedMessages = this.#tree.size;
  }

  /** False if a filter matches nothing, which is cheaper to find out than with `messagesOf`. */
  mayMatch(filter: string): boolean {
    return this.#tree.hasPrefixOf(filter);
  }

  /** Each message is looked up when its turn comes. Undefined is a step of the search that found none. */
  messagesOf(filter: string): Generator<Message | undefined> {
    const arriving = [...this.#arriving];
    return this.#messagesOf(filter, (row) => !arriving.some((arrivals) => arrivals.has(row)));
  }

  /** Like `messagesOf`, for the rows that have arrived from another master since. */
  arrivalsOf(filter: string, arrivals: WeakSet<RetainedRow>): Generator<Message | undefined> {
    return this.#messagesOf(filter, (row) => arrivals.has(row));
  }

  *#messagesOf(filter: string, isWanted: (row: RetainedRow) => boolean): Generator<Message | undefined> {
    for (const row of this.#tree.topicsOf(filter)) {
      yield row && isWanted(row) ? this.#messageOf(row) : undefined;
    }
  }

  get(topic: string): Message | undefined {
    return this.#messageOf(this.#tree.get(topic));
  }

  #messageOf(row: RetainedRow | undefined): Message | undefined {
    if (row === undefined || this.removeIfGone(row)) return undefined;
    const [topic, properties, payload, storeTimestampMs] = row;
    const place = { topic: storedTopicOf(this.#context.mapping, row), physicalOffset: -1, totalBytes: 0 };
    return new Message({
      ...place,
      properties,
      sysFlag: 0,
      storeTimestampMs,
      retainedRow: row,
      get body() {
        return Buffer.from(payload, "base64");
      },
    }, topic);
  }

  rows(): Generator<RetainedRow> {
    return this.#tree.values();
  }

  /** Removes a message that has expired, or whose topic was deleted. @param row must be the topic's current one */
  removeIfGone(row: RetainedRow): boolean {
    const [topic, properties, , storedMs, logOffset] = row;
    const { clock } = this.#context;
    if (isDeleted(this.#context, storedTopicOf(this.#context.mapping, row), logOffset)) {
      // A master that did not have the topic learns of its deletion in no other way.
      this.set(removalOf(topic, storedMs));
      return true;
    }
    const hasExpired = expiryOf(new PropertyText(properties), storedMs) < clock.nowMs();
    if (hasExpired) this.put(removalOf(topic, storedMs));
    return hasExpired;
  }
}

export function storedTopicOf(mapping: TopicMapping, [topic, properties]: RetainedRow): string {
  const isRedirected = new PropertyText(properties).has(Property.INNER_MQTT_TOPIC);
  return isRedirected ? mapping.defaultTopic : mapping.namedTopicOf(topic);
}

function removalOf(topic: string, timeMs: number): RetainedRow {
  return [topic, "", "", timeMs, 0];
}

function bytesOf(row: RetainedRow | undefined): number {
  if (row === undefined || row[2] === "") return 0;
  const [topic, properties, payload] = row;
  return topic.length + properties.length + payload.length + topic.split("/").length * LEVEL_BYTES;
}
