// SPDX-License-Identifier: Apache-2.0
/** The stored format of sessions and retained messages: JSON lists of changes. */
import type { RetainedRow } from "../messages/retained.ts";

export type PackPlace = readonly [offset: number, bytes: number];

export type SubscriptionRow = [
  filter: string,
  position: number,
  /** 0 or 1, which older versions can read. */
  qos: number,
  id: number,
  noLocal: boolean,
  retainAsPublished: boolean,
  /** Present for QoS 2; see `Feed.sentEnd`. */
  sentEnd?: number,
  /** Only for QoS 2; see `Feed.startOffset`. */
  startOffset?: number,
];

/** For `firstMaster`, see `RemoteMembership`. */
export type MembershipRow = [
  filter: string,
  qos: number,
  id: number,
  retainAsPublished: boolean,
  firstMaster?: string,
];

/** A QoS 2 delivery that awaits its PUBREC or, with the packet id alone, its PUBCOMP. A retained one has offset -1. */
export type SendingRow =
  | readonly [packetId: number, offset: number, bytes: number, topic: string, filters: readonly string[]]
  | readonly [packetId: number];

/** See `SentRetained`. */
export type SentRetainedRow = readonly [filter: string, topics: readonly string[]];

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
  /** Present with a will, `absentOwners` or `mayHaveOlder`, which are judged by when the client connected. */
  readonly connectedMs?: number | undefined;
  /** See `Session.absentOwners`. */
  readonly absentOwners?: readonly string[] | undefined;
  /** See `Session.mayHaveOlder`. */
  readonly mayHaveOlder?: true | undefined;
  /** See `Session.startedMs`. */
  readonly startedMs?: number | undefined;
  readonly subscriptions: SubscriptionRow[];
  /** The filters of the subscriptions with `owesRetained`. */
  readonly owedRetained?: readonly string[] | undefined;
  readonly sentRetained?: readonly SentRetainedRow[] | undefined;
  /** The QoS 2 messages that are stored but not released. */
  readonly received?: [packetId: number, checksum: number][] | undefined;
  readonly sending?: SendingRow[] | undefined;
  /** The subscriptions to shares on other masters. */
  readonly memberships?: MembershipRow[] | undefined;
}

/**
 * The last record that a master has read in the log of another. Before the first one, the offset is null and the time
 * is that of the read.
 */
export type LogMark = readonly [offset: number | null, storedMs: number];

/** How far the log of another master is copied; see `ReadAnswer`. */
export interface PeerRow {
  readonly name: string;
  readonly address: string;
  /** The address of the master that has written the row. */
  readonly ownAddress: string;
  readonly runMs: number;
  readonly offset: number;
  readonly mark?: LogMark | undefined;
  readonly hasPort: boolean;
  readonly unreadable: readonly string[];
  /** Set until the other master's retained messages are fetched. */
  readonly hasMoreRetained?: true | undefined;
  /** Set while the other master is absent; see `KnownClients`. */
  readonly clientHashes?: string | undefined;
  /** How many copies this log had when the position last moved back. */
  readonly copiesBeforeRewind?: number | undefined;
}

/** Stands for the "session" changes in a pack, which take effect at the pack's place in the log. */
export type PackedChange = readonly ["packed", PackPlace, hashesBase64: string, firstPosition: number];

export type Change =
  | readonly ["session", SessionRow]
  | PackedChange
  | readonly ["end", clientId: string]
  | readonly ["subscribe", clientId: string, SubscriptionRow, owesRetained?: boolean]
  | readonly ["unsubscribe", clientId: string, filter: string]
  | readonly ["position", clientId: string, filter: string, position: number]
  /** Directly precedes its message in the log, and counts only if that message is there. */
  | readonly ["received", clientId: string, packetId: number, checksum: number]
  | readonly ["released", clientId: string, packetId: number]
  | readonly ["sending", clientId: string, SendingRow]
  | readonly ["sent", clientId: string, packetId: number]
  | readonly ["retain", RetainedRow]
  /** A publish has created a topic. Older versions skip the rest of a record from here on, so these come last. */
  | readonly ["created", topic: string]
  | readonly ["peer", name: string, PeerRow | null];
