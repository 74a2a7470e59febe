// SPDX-License-Identifier: Apache-2.0
/** The stored format of sessions and retained messages: JSON lists of changes, and how they add up. */
import type { RetainedRow } from "../messages/retained.ts";
import { PackedRow, type RecordReader } from "./records.ts";

export type SubscriptionRow = [
  filter: string,
  position: number,
  qos: number,
  id: number,
  noLocal: boolean,
  retainAsPublished: boolean,
];

export interface WillRow {
  readonly topic: string;
  readonly properties: string;
  readonly payloadBase64: string;
  readonly retain: boolean;
  readonly delaySeconds: number;
  /** The client's IP address, for the rules of access control. */
  readonly host: string;
}

export interface SessionRow {
  readonly clientId: string;
  readonly username?: string | undefined;
  readonly expirySeconds: number;
  readonly keepAliveSeconds: number;
  /** Absent while it is connected. */
  readonly offlineSinceMs?: number | undefined;
  readonly will?: WillRow | undefined;
  subscriptions: SubscriptionRow[];
  /** The QoS 2 messages that are stored but not released. */
  received?: [packetId: number, checksum: number][] | undefined;
}

export type Change =
  | readonly ["session", SessionRow]
  /** Stands for the "session" changes in the other lines of its record. */
  | readonly ["packed", clientIds: readonly string[], firstPosition: number]
  | readonly ["end", clientId: string]
  | readonly ["subscribe", clientId: string, SubscriptionRow]
  | readonly ["unsubscribe", clientId: string, filter: string]
  | readonly ["position", clientId: string, filter: string, position: number]
  /** Directly precedes its message in the log, and counts only if that message is there. */
  | readonly ["received", clientId: string, packetId: number, checksum: number]
  | readonly ["released", clientId: string, packetId: number]
  | readonly ["retain", RetainedRow];

/**
 * The state after a sequence of changes. A change of an unknown session is ignored: in a snapshot, which is
 * written while sessions change, its whole row follows.
 */
export class Replay {
  readonly sessions = new Map<string, SessionRow | PackedRow>();
  readonly retained = new Map<string, RetainedRow>();
  /** The furthest position of each shared subscription, whichever member it was saved with. */
  readonly sharedPositions = new Map<string, number>();
  /** By client id and packet id: each "received" that no row has confirmed. */
  readonly unverified = new Map<string, Map<number, { checksum: number; endOffset: number }>>();

  /** No subscription needs the log before this offset. */
  firstPosition = Infinity;

  /** @throws Error if a change is invalid */
  apply(record: RecordReader): void {
    for (const change of record.changes()) this.#apply(change, record);
  }

  rowOf(clientId: string): SessionRow | undefined {
    let row = this.sessions.get(clientId);
    if (row instanceof PackedRow) this.sessions.set(clientId, row = row.unpack(clientId));
    return row;
  }

  #apply(change: Change, record: RecordReader): void {
    if (change[0] === "retain") {
      if (change[1][2] === "") this.retained.delete(change[1][0]);
      else this.retained.set(change[1][0], change[1]);
    } else if (change[0] === "session") {
      for (const subscription of change[1].subscriptions) this.#onPosition(subscription[0], subscription[1]);
      this.sessions.set(change[1].clientId, change[1]);
      this.unverified.delete(change[1].clientId);
    } else if (change[0] === "packed") {
      this.firstPosition = Math.min(this.firstPosition, change[2]);
      change[1].forEach((clientId, index) => {
        this.sessions.set(clientId, new PackedRow(record, index));
        if (this.unverified.size > 0) this.unverified.delete(clientId);
      });
    } else {
      const row = this.rowOf(change[1]);
      if (row !== undefined) this.#change(row, change, record.endOffset);
    }
  }

  #change(row: SessionRow, change: Change, endOffset: number): void {
    const { clientId } = row;
    switch (change[0]) {
      case "end":
        this.unverified.delete(clientId);
        return void this.sessions.delete(clientId);
      case "subscribe":
        row.subscriptions = [...row.subscriptions.filter(([filter]) => filter !== change[2][0]), change[2]];
        return this.#onPosition(change[2][0], change[2][1]);
      case "unsubscribe":
        row.subscriptions = row.subscriptions.filter(([filter]) => filter !== change[2]);
        return;
      case "position": {
        const subscription = row.subscriptions.find(([filter]) => filter === change[2]);
        if (subscription !== undefined) subscription[1] = change[3];
        return this.#onPosition(change[2], change[3]);
      }
      case "received":
        return void this.unverified.set(
          clientId,
          (this.unverified.get(clientId) ?? new Map()).set(change[2], { checksum: change[3], endOffset }),
        );
      case "released":
        row.received = row.received?.filter(([packetId]) => packetId !== change[2]);
        return void this.unverified.get(clientId)?.delete(change[2]);
      default:
        throw new Error(`unknown change ${JSON.stringify(change[0])}`);
    }
  }

  #onPosition(filter: string, position: number): void {
    this.firstPosition = Math.min(this.firstPosition, position);
    if (filter.startsWith("$share/")) {
      this.sharedPositions.set(filter, Math.max(position, this.sharedPositions.get(filter) ?? 0));
    }
  }
}
