// SPDX-License-Identifier: Apache-2.0
import type { Cursor } from "../../../../../src/broker/pop/cursors/cursor.ts";
import { CursorTable } from "../../../../../src/broker/pop/cursors/cursor_table.ts";
import { type Lease, waitingLease } from "../../../../../src/broker/pop/cursors/lease.ts";

export const QUEUE = { topic: "T", group: "G", queueId: 0 };

/** A first delivery that is due at 1000, unless `more` says otherwise. */
export function lease(more: Partial<Lease> = {}): Lease {
  return { ...waitingLease(0), token: 7, dueMs: 1000, ...more };
}

/** A cursor with these pending messages, which has examined all up to the last of them. */
export function cursorWith(pending: Record<number, Lease>, table = new CursorTable(), queue = QUEUE): Cursor {
  const cursor = table.add(queue, 0);
  for (const [offset, one] of Object.entries(pending)) {
    cursor.hold(Number(offset), one);
    cursor.next = Number(offset) + 1;
  }
  return cursor;
}
