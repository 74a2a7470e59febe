// SPDX-License-Identifier: Apache-2.0
/**
 * Writes and replays the journal entries of cursors. This is a stored format.
 *
 *     STATE   id, topic, group, queue id, then as LEASES: a new cursor, or one in a snapshot
 *     LEASES  id, next, whether ordered, leases
 *     FINISH  id, offset
 *     RAISE   id, floor
 *     DROP    id
 *     START   topic, group, time + 1, or 0 to forget it
 *
 * Leases are a list in offset order that ends with 0. An item is 1 + twice the distance from the offset before,
 * plus 1 if a lease follows; otherwise the message shares the lease before. A deadline is stored as the time
 * that was left, so that a clock that is set back can't lengthen it.
 */
import { MalformedError } from "../../../protocol/header.ts";
import type { EntryReader, EntryWriter } from "../../state/journal_entries.ts";
import type { BatchPlace } from "../../state/state_journal.ts";
import type { Cursor } from "./cursor.ts";
import { UNREAD_EXPIRY } from "./expiries.ts";
import { dueMsOf, type Lease, type Leased, NO_TOKEN, waitingLease } from "./lease.ts";
import type { CursorTable } from "./cursor_table.ts";

const Kind = { STATE: 1, LEASES: 2, FINISH: 3, RAISE: 4, DROP: 5, START: 6 } as const;
/** 0.2.0 knows the first three, and ignores the others. A new flag must therefore have no payload. */
const LeaseFlag = {
  SUSPENDED: 1,
  NEW_ATTEMPT_ID: 2,
  SAME_ATTEMPT_ID: 4,
  AWAITS_REPORT: 8,
  LAST: 16,
  EXPIRES: 32,
} as const;
const END_OF_LEASES = 0;

/** @param nowMs by the monotonic clock */
export function writeState(writer: EntryWriter, cursor: Cursor, nowMs: number): void {
  writer.integer(Kind.STATE).integer(cursor.id).text(cursor.topic).text(cursor.group).integer(cursor.queueId);
  writeProgress(writer, cursor, cursor.pending, nowMs);
}

/** @param leases in offset order */
export function writeLeases(writer: EntryWriter, cursor: Cursor, leases: readonly Leased[], nowMs: number) {
  writeProgress(writer.integer(Kind.LEASES).integer(cursor.id), cursor, leases, nowMs);
}

/** Like `writeLeases`, for messages that share a lease, from `from` to the cursor's `next`. */
export function writeWaiting(writer: EntryWriter, cursor: Cursor, from: number, lease: Lease): void {
  writer.integer(Kind.LEASES).integer(cursor.id).integer(cursor.next).integer(cursor.isOrdered ? 1 : 0);
  writeLease(writer.integer(itemOf(from, true)), lease, undefined, 0);
  writer.repeat(itemOf(1, false), cursor.next - from - 1).integer(END_OF_LEASES);
}

export function writeFinish(writer: EntryWriter, cursor: Cursor, offset: number): void {
  writer.integer(Kind.FINISH).integer(cursor.id).integer(offset);
}

export function writeRaise(writer: EntryWriter, cursor: Cursor, floor: number): void {
  writer.integer(Kind.RAISE).integer(cursor.id).integer(floor);
}

export function writeDrop(writer: EntryWriter, cursor: Cursor): void {
  writer.integer(Kind.DROP).integer(cursor.id);
}

export function writeStart(writer: EntryWriter, topic: string, group: string, startMs: number | undefined) {
  writer.integer(Kind.START).text(topic).text(group).integer(startMs === undefined ? 0 : startMs + 1);
}

function writeProgress(writer: EntryWriter, cursor: Cursor, leases: Iterable<Leased>, nowMs: number): void {
  writer.integer(cursor.next).integer(cursor.isOrdered ? 1 : 0);
  let lastOffset = 0;
  let last: Lease | undefined;
  for (const [offset, lease] of leases) {
    writer.integer(itemOf(offset - lastOffset, lease !== last));
    if (lease !== last) writeLease(writer, lease, last, nowMs);
    lastOffset = offset;
    last = lease;
  }
  writer.integer(END_OF_LEASES);
}

function itemOf(distance: number, hasLease: boolean): number {
  return 1 + 2 * distance + (hasLease ? 1 : 0);
}

function writeLease(writer: EntryWriter, lease: Lease, last: Lease | undefined, nowMs: number): void {
  const { token, attempts, key, renewalMs, attemptId } = lease;
  let flags = lease.isSuspended ? LeaseFlag.SUSPENDED : 0;
  if (lease.awaitsReport) flags |= LeaseFlag.AWAITS_REPORT;
  if (lease.isLast) flags |= LeaseFlag.LAST;
  if (lease.expiryMs !== undefined) flags |= LeaseFlag.EXPIRES;
  if (attemptId !== undefined) {
    flags |= attemptId === last?.attemptId ? LeaseFlag.SAME_ATTEMPT_ID : LeaseFlag.NEW_ATTEMPT_ID;
  }
  const leftMs = Math.max(0, Math.ceil(dueMsOf(lease) - nowMs));
  writer.integer(flags).integer(token).integer(leftMs).integer(attempts).integer(key).integer(renewalMs);
  if ((flags & LeaseFlag.NEW_ATTEMPT_ID) !== 0) writer.text(attemptId!);
}

/** Applies batches to a table. */
export class Replay {
  /** Where the last applied batch is in the log. */
  lastBatchOffset = 0;
  readonly #table: CursorTable;
  readonly #wallMs: number;
  readonly #nowMs: number;
  /** By group. */
  readonly #inherited = new Map<string, { untilMs: number }>();
  /** By key. */
  readonly #waitingLeases = new Map<number, Lease>();

  /** @param nowMs by the monotonic clock */
  constructor(table: CursorTable, wallMs: number, nowMs: number) {
    this.#table = table;
    this.#wallMs = wallMs;
    this.#nowMs = nowMs;
  }

  /** Ignores changes to cursors that the snapshot has not reached yet. @throws MalformedError */
  readonly apply = (reader: EntryReader, place: BatchPlace): void => {
    this.lastBatchOffset = place.physicalOffset;
    while (!reader.isAtEnd) {
      const kind = reader.integer();
      if (kind === Kind.START) this.#applyStart(reader);
      else this.#applyToCursor(kind, reader, place);
    }
  };

  #applyStart(reader: EntryReader): void {
    const topic = reader.text();
    const group = reader.text();
    const time = reader.integer();
    this.#table.setStart(topic, group, time === 0 ? undefined : time - 1);
  }

  #applyToCursor(kind: number, reader: EntryReader, place: BatchPlace): void {
    const id = reader.integer();
    const cursor = this.#table.byId(id);
    switch (kind) {
      case Kind.STATE: {
        const queue = { topic: reader.text(), group: reader.text(), queueId: reader.integer() };
        if (cursor !== undefined) this.#table.drop(cursor);
        return this.#applyProgress(reader, this.#table.add(queue, 0, id), place);
      }
      case Kind.LEASES:
        return this.#applyProgress(reader, cursor, place);
      case Kind.FINISH: {
        const offset = reader.integer();
        return cursor?.finish(offset);
      }
      case Kind.RAISE: {
        const floor = reader.integer();
        if (cursor !== undefined && floor > cursor.next) cursor.loggedAt = place.physicalOffset;
        return cursor?.raise(floor);
      }
      case Kind.DROP:
        return cursor && this.#table.drop(cursor);
      default:
        throw new MalformedError(`an entry is of the unknown kind ${kind}`);
    }
  }

  #applyProgress(reader: EntryReader, cursor: Cursor | undefined, place: BatchPlace): void {
    const next = reader.integer();
    const isOrdered = reader.integer() === 1;
    let offset = 0;
    let lease: Lease | undefined;
    for (let item = reader.integer(); item !== END_OF_LEASES; item = reader.integer()) {
      offset += Math.floor((item - 1) / 2);
      if (item % 2 === 0) lease = this.#readLease(reader, lease, cursor?.group ?? "", place);
      if (lease === undefined || offset >= next) throw new MalformedError("a list of leases is invalid");
      cursor?.hold(offset, lease);
    }
    if (cursor === undefined) return;
    cursor.next = next;
    cursor.isOrdered = isOrdered;
    cursor.loggedAt = place.physicalOffset;
  }

  #readLease(reader: EntryReader, last: Lease | undefined, group: string, place: BatchPlace): Lease {
    const flags = reader.integer();
    const token = reader.integer();
    const leftMs = reader.integer() - Math.max(0, this.#wallMs - place.timeMs);
    const attempts = reader.integer();
    const key = reader.integer();
    const renewalMs = reader.integer();
    if (token === NO_TOKEN && attempts === 0 && flags === 0) return this.#waitingLeaseOf(key);
    const sameId = (flags & LeaseFlag.SAME_ATTEMPT_ID) !== 0 ? last?.attemptId : undefined;
    return {
      token,
      // Renewals are not written, and the last one may have been a moment ago.
      dueMs: this.#nowMs + Math.max(leftMs, renewalMs),
      attempts,
      isSuspended: (flags & LeaseFlag.SUSPENDED) !== 0,
      awaitsReport: (flags & LeaseFlag.AWAITS_REPORT) !== 0,
      isLast: (flags & LeaseFlag.LAST) !== 0,
      expiryMs: (flags & LeaseFlag.EXPIRES) === 0 ? undefined : UNREAD_EXPIRY,
      key,
      attemptId: (flags & LeaseFlag.NEW_ATTEMPT_ID) !== 0 ? reader.text() : sameId,
      renewalMs,
      inherited: renewalMs === 0 ? undefined : this.#inheritedOf(group),
    };
  }

  #waitingLeaseOf(key: number): Lease {
    const lease = this.#waitingLeases.get(key) ?? waitingLease(key);
    this.#waitingLeases.set(key, lease);
    return lease;
  }

  #inheritedOf(group: string): { untilMs: number } {
    const inherited = this.#inherited.get(group) ?? { untilMs: this.#nowMs };
    this.#inherited.set(group, inherited);
    return inherited;
  }
}
