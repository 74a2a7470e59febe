// SPDX-License-Identifier: Apache-2.0
/** Turns what a pop has read from one queue into leases, and into a part of its response. */
import type { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import type { Clock } from "../../base/loop/clock.ts";
import { isLastAttempt } from "../../protocol/attempts.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { liteAddresseeOf, parseLiteQueue } from "../../protocol/lite.ts";
import { Property, PropertyText } from "../../protocol/message/properties.ts";
import { asBuffer, emptyFrame, type MessageRecord } from "../../protocol/message/record.ts";
import { mapRecords, requireFrame, requireRecord } from "../../protocol/message/records.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { RetryFlag, retryFlagOf } from "../../protocol/pop_receipt.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import type { GetResult } from "../../store/types.ts";
import { leaseExpiryOf } from "./cursors/expiries.ts";
import { type Lease, type Leased, NO_KEY, waitingLease } from "./cursors/lease.ts";
import type { Offer, Selection } from "./cursors/selection.ts";
import type { PopQuery } from "./popped.ts";
import { queueOffsetsIn } from "../queue_records.ts";
import { withAttempts } from "./record_views.ts";
import type { Retries } from "./retries.ts";

export interface TakingOptions {
  readonly retries: Pick<Retries, "isForeign">;
  readonly clock: Pick<Clock, "monotonicMs" | "nowMs">;
}

/** The messages of one queue that a pop delivers. */
export interface Taken {
  readonly records: readonly Uint8Array[];
  readonly offsets: readonly number[];
  readonly attempts: readonly number[];
  readonly byteCount: number;
  readonly leases: readonly Leased[];
}

/** A record inside a block of a read, and its offset in its queue. */
export interface Placed {
  readonly offset: number;
  readonly block: Buffer;
  readonly at: number;
}

const FRAME = emptyFrame();

/** @param offsets those of the read's records */
export function placedRecords({ records }: GetResult, offsets: readonly number[]): Placed[] {
  let index = 0;
  return mapRecords(records, (block, at) => ({ offset: offsets[index++], block, at }));
}

/** The records of a read, by their offsets in its queue. */
export function recordsByOffset(
  topic: string,
  { records }: { records: readonly Uint8Array[] },
): Map<number, Uint8Array> {
  const offsets = queueOffsetsIn(topic, records);
  const stored = mapRecords(records, (bytes, at) => bytes.subarray(at, at + bytes.readInt32BE(at)));
  return new Map(stored.map((bytes, index) => [offsets[index], bytes]));
}

/** The key of a read's records; undefined unless they all have the same message group. */
export function commonKeyOf({ records }: GetResult): number | undefined {
  let common: string | undefined;
  for (const block of records.map(asBuffer)) {
    for (let at = 0; at < block.length; at += block.readInt32BE(at)) {
      const group = messageGroupAt(block, at);
      common ??= group;
      if (group !== common) return undefined;
    }
  }
  return common === undefined ? undefined : keyOf(common);
}

function messageGroupAt(block: Buffer, at: number): string {
  const { propertiesAt, propertiesBytes } = requireFrame(block, at, FRAME);
  const text = block.toString("utf8", propertiesAt, propertiesAt + propertiesBytes);
  return new PropertyText(text).get(Property.SHARDING_KEY) ?? "";
}

/** Messages without a message group share one key. So do groups with the same hash, which only makes them wait. */
function keyOf(messageGroup: string): number {
  return NO_KEY + 1 + (crc32(messageGroup) >>> 4);
}

/** Whether a pop looks past the messages of busy keys in this topic, and needs only their keys for that. */
export function looksAhead(query: PopQuery, topic: string): boolean {
  return query.order === "KEY" && topic === query.topic && !isLightName(topic);
}

/** Whether the pop delivers any new message of the topic as it is. */
export function takesAll({ order, mixed }: PopQuery, topic: string): boolean {
  return order === "NONE" && mixed === undefined && !isRetryTopic(topic) &&
    parseLiteQueue(topic) === undefined;
}

/** The lease of a message's first delivery from its queue. @param nowMs by the monotonic clock */
export function firstLease(query: PopQuery, nowMs: number, key = NO_KEY): Lease {
  const { popTimeMs, invisibleMs, order, attemptId, isRenewed, maxAttempts, holder } = query;
  return {
    token: popTimeMs,
    dueMs: nowMs + invisibleMs,
    attempts: 0,
    isSuspended: false,
    key,
    attemptId: order === "NONE" ? undefined : attemptId,
    renewalMs: isRenewed ? invisibleMs : 0,
    inherited: undefined,
    awaitsReport: maxAttempts !== undefined,
    isAtLimit: maxAttempts !== undefined && isLastAttempt(1, maxAttempts),
    holder,
  };
}

export class Taking {
  readonly #options: TakingOptions;
  readonly #query: PopQuery;
  /** The topic that stores the messages. */
  readonly #topic: string;
  readonly #fresh: Lease;
  #lastKey: { readonly group: string; readonly key: number } | undefined;
  readonly #taken = {
    records: [] as Uint8Array[],
    offsets: [] as number[],
    attempts: [] as number[],
    byteCount: 0,
  };

  constructor(options: TakingOptions, query: PopQuery, topic: string) {
    this.#options = options;
    this.#query = query;
    this.#topic = topic;
    this.#fresh = firstLease(query, options.clock.monotonicMs());
  }

  /**
   * @param pending the pending messages that were read @param unexamined the new ones, in order
   * @param limit the physical offset from which new ones must wait
   */
  select(
    selection: Selection,
    pending: ReadonlyMap<number, Uint8Array>,
    unexamined: readonly Placed[],
    limit = Infinity,
  ): Taken {
    const { mixed } = this.#query;
    let left: PropertyText | undefined;
    for (const offset of selection.plan) {
      const bytes = pending.get(offset);
      if (bytes === undefined) selection.omit(offset);
      else {
        const record = requireRecord(bytes, 0, false);
        const properties = new PropertyText(record.properties);
        if (mixed?.wantedBy(properties) === "others") {
          selection.omit(offset);
          left ??= properties;
        } else {this.#add(
            offset,
            bytes,
            selection.offerPending(this.#offerOf(offset, record, properties), this.#fresh),
          );}
      }
    }
    const isLookingAhead = looksAhead(this.#query, this.#topic);
    for (const { offset, block, at } of unexamined) {
      if (limit < Infinity && requireFrame(block, at, FRAME).physicalOffset >= limit) {
        selection.stopOffset = offset;
        break;
      }
      // Most messages of a backlog only wait, for which their key is enough.
      if (isLookingAhead && selection.setAsideIfBusy(offset, this.#keyOf(messageGroupAt(block, at)))) {
        continue;
      }
      const bytes = block.subarray(at, at + block.readInt32BE(at));
      const record = requireRecord(bytes, 0, false);
      const properties = new PropertyText(record.properties);
      if (this.#isOfOtherGroup(record, properties)) continue;
      const wantedBy = mixed?.wantedBy(properties) ?? "this";
      if (wantedBy === "this") {
        this.#add(offset, bytes, selection.offerNew(this.#offerOf(offset, record, properties), this.#fresh));
      } else if (wantedBy === "others") selection.leaveNew(offset, this.#released());
      if (selection.stopOffset !== offset) continue;
      if (wantedBy === "others") left ??= properties;
      break;
    }
    if (left !== undefined) mixed!.left.push(left);
    return { ...this.#taken, leases: selection.leases() };
  }

  /** A lease that has ended without an attempt. Undefined in a retry topic, where the message would go in circles. */
  #released(): Lease | undefined {
    if (isRetryTopic(this.#topic)) return undefined;
    return {
      ...waitingLease(NO_KEY),
      token: this.#fresh.token,
      dueMs: this.#options.clock.monotonicMs(),
      isSuspended: true,
    };
  }

  #keyOf(group: string): number {
    if (group !== this.#lastKey?.group) this.#lastKey = { group, key: keyOf(group) };
    return this.#lastKey.key;
  }

  #add(offset: number, bytes: Uint8Array, attempts: number | undefined): void {
    if (attempts === undefined) return;
    const taken = this.#taken;
    // Only the response to an ordered pop has a field for the attempts.
    if (this.#query.order === "NONE") taken.records.push(withAttempts(bytes, attempts));
    else {
      taken.records.push(bytes);
      taken.attempts.push(attempts);
    }
    taken.offsets.push(offset);
    taken.byteCount += bytes.length;
  }

  #isOfOtherGroup(record: MessageRecord, properties: ReadonlyMap<string, string>): boolean {
    const topic = this.#topic;
    const group = groupOfName(this.#query.group);
    if ((liteAddresseeOf(record.topic, properties) ?? group) !== group) return true;
    const mayBeShared = topic !== this.#query.topic && retryFlagOf(topic) === RetryFlag.V1;
    return mayBeShared && this.#options.retries.isForeign(record, group, properties);
  }

  #offerOf(offset: number, record: MessageRecord, properties: ReadonlyMap<string, string>): Offer {
    const { order } = this.#query;
    if (order === "NONE") {
      const wasSilent = isRetryTopic(this.#topic) && properties.has(Property.UNANSWERED);
      return { offset, key: NO_KEY, earlierCount: record.reconsumeTimes, wasSilent, expiryMs: undefined };
    }
    const expiryMs = leaseExpiryOf(record, this.#options.clock);
    const key = order === "KEY" ? this.#keyOf(properties.get(Property.SHARDING_KEY) ?? "") : NO_KEY;
    return { offset, key, earlierCount: 0, wasSilent: false, expiryMs };
  }
}
