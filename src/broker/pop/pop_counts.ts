// SPDX-License-Identifier: Apache-2.0
/** Counts checkpoints, acks and revived messages since startup. [RMQ PopMetricsManager] */
import { groupOfName } from "../../protocol/broadcast.ts";
import { MessageIllegalError } from "../../store/types.ts";

export type PopRecordKind = "CK" | "ACK";

/** The result of a write, as Apache names it. [RMQ PutMessageStatus] */
export type PutStatus = "PUT_OK" | "MESSAGE_ILLEGAL" | "SERVICE_NOT_AVAILABLE";

export function putStatusOf(error: unknown): PutStatus {
  return error instanceof MessageIllegalError ? "MESSAGE_ILLEGAL" : "SERVICE_NOT_AVAILABLE";
}

interface Counter {
  count: number;
}

/** Counts for one group and topic. */
interface GroupCounts {
  /** The counters, by `kind@status`. */
  readonly put: Map<string, Counter>;
  /** The counters, by `kind@queueId`. */
  readonly got: Map<string, Counter>;
  /** The counters, by status. */
  readonly revived: Map<string, Counter>;
}

/** Bounds memory, since clients choose the names. */
const MAX_GROUPS = 20_000;

export class PopCounts {
  readonly #topics = new Map<string, Map<string, GroupCounts>>();
  #groupCount = 0;
  #lastAcks: { topic: string; group: string; counter: Counter } | undefined;

  /** Counts an attempt to write a checkpoint or ack. The leases of one pop in one queue count as a checkpoint. */
  onPut(topic: string, group: string, kind: PopRecordKind, status: PutStatus): void {
    increment(this.#of(topic, group)?.put, `${kind}@${status}`);
  }

  /** Like `onPut` for a stored ack, which happens once per message. */
  onAcknowledged(topic: string, group: string): void {
    if (this.#lastAcks?.topic !== topic || this.#lastAcks.group !== group) {
      this.#lastAcks = { topic, group, counter: counterOf(this.#of(topic, group)?.put, "ACK@PUT_OK") };
    }
    this.#lastAcks.counter.count++;
  }

  /** Counts a checkpoint or ack read from the revive topic. */
  onGot(topic: string, group: string, kind: PopRecordKind, reviveQueueId: number): void {
    increment(this.#of(topic, group)?.got, `${kind}@${reviveQueueId}`);
  }

  /** Counts an attempt to write a message to the retry topic. */
  onRevived(topic: string, group: string, status: PutStatus): void {
    increment(this.#of(topic, group)?.revived, status);
  }

  /** @returns the counts of one table, each with its topic, group and key */
  *entries(
    of: keyof GroupCounts,
  ): Generator<{ topic: string; group: string; key: string; count: number }> {
    for (const [topic, groups] of this.#topics) {
      for (const [group, counts] of groups) {
        for (const [key, { count }] of counts[of]) yield { topic, group, key, count };
      }
    }
  }

  forgetTopic(topic: string): void {
    this.#lastAcks = undefined;
    this.#groupCount -= this.#topics.get(topic)?.size ?? 0;
    this.#topics.delete(topic);
  }

  forgetGroup(group: string): void {
    this.#lastAcks = undefined;
    for (const [topic, groups] of this.#topics) {
      if (!groups.delete(group)) continue;
      this.#groupCount--;
      if (groups.size === 0) this.#topics.delete(topic);
    }
  }

  #of(topic: string, name: string): GroupCounts | undefined {
    const group = groupOfName(name);
    return this.#topics.get(topic)?.get(group) ?? this.#add(topic, group);
  }

  #add(topic: string, group: string): GroupCounts | undefined {
    if (this.#groupCount >= MAX_GROUPS) return undefined;
    this.#groupCount++;
    const counts: GroupCounts = { put: new Map(), got: new Map(), revived: new Map() };
    const groups = this.#topics.get(topic);
    if (groups === undefined) this.#topics.set(topic, new Map([[group, counts]]));
    else groups.set(group, counts);
    return counts;
  }
}

function increment(counts: Map<string, Counter> | undefined, key: string): void {
  counterOf(counts, key).count++;
}

function counterOf(counts: Map<string, Counter> | undefined, key: string): Counter {
  const counter = counts?.get(key) ?? { count: 0 };
  counts?.set(key, counter);
  return counter;
}
