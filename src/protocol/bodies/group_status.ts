// SPDX-License-Identifier: Apache-2.0
/** GET_GROUP_STATUS, only in rmq: what consumer groups have left to do on one broker. The response is JSON. */
import { header, optional, text } from "../header.ts";

export const groupStatusRequest = header({
  /** Without it, all groups that have offsets or dead letters. */
  consumerGroup: optional(text),
  /** Includes its retry topics and lite topics. Dead letters and delayed retries are counted for all topics. */
  topic: optional(text),
  /** With `mqtt`, only the notable groups of MQTT, which avoids scanning the queues of all others. */
  protocol: optional(text),
});

/** A queue that has had lag for this long without moving stands still. Clients commit every five seconds. */
export const STALL_MS = 15_000;

/** Each message that a group has not finished is in exactly one of these counts. */
export interface GroupCounts {
  /** Not delivered yet. */
  ready: number;
  /** With a consumer. In a group that pulls: fetched, and not covered by a committed offset. */
  unacknowledged: number;
  /** Failed, and waiting for the next attempt. */
  retrying: number;
  /** Dead letters that were neither resent nor dropped. */
  dead: number;
}

/** The first message of a queue that a group has not finished. */
export interface HeadMessage {
  /** The topic that holds it, which may be a retry topic. */
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
  readonly messageId?: string | undefined;
  readonly storedMs: number;
  readonly state: "ready" | "unacknowledged" | "retrying";
  /** Since when it has been the first, at least. */
  readonly sinceMs: number;
  /** The message's deliveries so far; absent if only the consumer counts them. */
  readonly attempts?: number | undefined;
  /** The client that has it: its id, or else its address. */
  readonly client?: string | undefined;
  /** In a broadcasting group, the client id of the member that has not finished it. */
  readonly member?: string | undefined;
  /** When its invisible time ends. */
  readonly untilMs?: number | undefined;
  /** Whether later messages wait for it. */
  readonly isOrdered: boolean;
  /** The later messages of its queue that are not finished. */
  readonly laterCount: number;
}

/** What one member of a broadcasting group has left to do. */
export interface MemberStatus extends Readonly<Omit<GroupCounts, "dead">> {
  readonly clientId: string;
  /** Only if it has left: when it is forgotten. */
  readonly keptUntilMs?: number | undefined;
}

export interface BrokerGroupStatus extends Readonly<GroupCounts> {
  readonly group: string;
  /** Absent if the broker can't tell. */
  readonly mode?: "pull" | "pop" | "broadcast" | "mqtt" | undefined;
  /** Every member pops every message. The counts and the head are those of each queue's slowest member. */
  readonly isBroadcast?: boolean | undefined;
  /** The members of a broadcasting group, if it was asked for by name. */
  readonly members?: readonly MemberStatus[] | undefined;
  readonly isOrdered: boolean;
  readonly isPaused: boolean;
  /** A limit on unacknowledged messages keeps it from new ones. */
  readonly isAtLimit: boolean;
  /** The messages in queues beyond a topic's read queues, and one such topic. They count as ready too. */
  readonly stranded?: { readonly topic: string; readonly count: number } | undefined;
  /** The quota that has lately delayed its reads. */
  readonly quota?: string | undefined;
  readonly memberCount: number;
  /** The store time of the oldest unacknowledged message. */
  readonly oldestUnacknowledgedMs?: number | undefined;
  /** The first message of the queue that is most likely to hold the group up. */
  readonly head?: HeadMessage | undefined;
}

export interface GroupStatusList {
  readonly groups: readonly BrokerGroupStatus[];
}

/** How likely a queue's first message is to hold its group up, in rising order. */
export const Suspicion = { NONE: 0, HELD: 1, FAILS: 2, NOT_FETCHED: 3, HELD_LONG: 4, BLOCKS: 5 } as const;

export function suspicionOf(
  { state, sinceMs, attempts = 0, isOrdered }: Pick<
    HeadMessage,
    "state" | "sinceMs" | "attempts" | "isOrdered"
  >,
  nowMs: number,
): number {
  const isFailing = state === "retrying" || attempts > 1;
  if (isOrdered && isFailing) return Suspicion.BLOCKS;
  if (nowMs - sinceMs >= STALL_MS) {
    if (state === "unacknowledged") return Suspicion.HELD_LONG;
    if (state === "ready") return Suspicion.NOT_FETCHED;
  }
  if (isFailing) return Suspicion.FAILS;
  return state === "ready" ? Suspicion.NONE : Suspicion.HELD;
}
