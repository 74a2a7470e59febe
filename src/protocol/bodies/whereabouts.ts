// SPDX-License-Identifier: Apache-2.0
/**
 * LOCATE_MESSAGES, LIST_WAITING_MESSAGES and GET_TOPIC_EXTRAS, only in rmq: where messages are, also those that
 * are not in their topic. The responses are JSON.
 */
import { header, type HeaderOf, int, long, optional, text, withDefault } from "../header.ts";

export const locateRequest = header({
  /** A key or a message id. */
  key: optional(text),
  /** Without it, all topics. */
  topic: optional(text),
  /** Instead of `key`: the log offset of the message or of one of its copies. */
  physicalOffset: optional(long),
  maxCount: withDefault(int, 1),
  fromMs: withDefault(long, 0),
  toMs: withDefault(long, Number.MAX_SAFE_INTEGER),
});
export type LocateRequest = HeaderOf<typeof locateRequest>;

export interface RecordPlace {
  readonly topic: string;
  readonly queueId: number;
  readonly queueOffset: number;
  readonly physicalOffset: number;
  readonly storedMs: number;
}

export type MessageState =
  | "stored"
  | "scheduled"
  | "recalled"
  /** A transaction that waits for its producer. */
  | "undecided"
  | "rolled-back"
  /** A transaction that stayed undecided through all its checks. */
  | "abandoned"
  /** The broker has only a retry or a dead letter of it. */
  | "copy";

export interface Whereabouts {
  /** Absent if its producer has set none. */
  readonly messageId?: string | undefined;
  /** The topic that it was sent to. */
  readonly topic: string;
  readonly state: MessageState;
  /** The place of the record that `state` is about. */
  readonly place: RecordPlace;
  /** The copy that the request has named, by its offset or topic. */
  readonly named?: RecordPlace | undefined;
  /** The end of its time to live. */
  readonly expiresMs?: number | undefined;
  /** When a scheduled or recalled message is due. */
  readonly dueMs?: number | undefined;
  readonly recalledMs?: number | undefined;
  /** Absent at a delay level, where no message can be recalled. */
  readonly recallHandle?: string | undefined;
  /** The producer group of a transaction. */
  readonly producerGroup?: string | undefined;
  readonly checkCount?: number | undefined;
  readonly groups: readonly DeliveryState[];
  /** There are more groups or MQTT subscribers than are listed. */
  readonly hasMoreGroups?: boolean | undefined;
}

export type DeliveryStatus =
  | "waiting"
  | "filtered"
  | "held"
  | "acknowledged"
  /** The group is past it, and may also have filtered it out or started after it. */
  | "passed"
  | "retrying"
  | "dead"
  | "resent"
  | "dropped"
  | "skipped"
  /** The message's time to live ended before the group got it. */
  | "expired"
  /** The group broadcasts. */
  | "unknown";

/** What has become of a message for one group. */
export interface DeliveryState {
  readonly group: string;
  readonly state: DeliveryStatus;
  /** While it waits: the earlier messages of its queue that no consumer has got. */
  readonly aheadCount?: number | undefined;
  /** The expression that filters it out. */
  readonly filter?: string | undefined;
  readonly client?: string | undefined;
  /** The message's deliveries so far, if the broker counts them. */
  readonly attempts?: number | undefined;
  /** The end of its invisible time, or the time of its retry. */
  readonly untilMs?: number | undefined;
  /** When it became a dead letter or expired, or an operator decided about it. */
  readonly timeMs?: number | undefined;
  /** Why it is a dead letter. */
  readonly cause?: string | undefined;
  /** When an earlier dead letter of it was resent. */
  readonly resentMs?: number | undefined;
  /** The place of the retry or dead letter that `state` is about. */
  readonly place?: RecordPlace | undefined;
  /** Set by the tools if `place` is on another broker than the original. */
  readonly broker?: string;
}

export const MAX_DELIVERY_STATES = 200;

export interface WhereaboutsList {
  readonly messages: readonly Whereabouts[];
  /** There may be more. */
  readonly isCut: boolean;
  /** The search ran out of time, so messages that belong before the listed ones may be missing. */
  readonly isUnfinished?: boolean;
}

export const MAX_WAITING_LISTED = 1000;

export type WaitingState = "scheduled" | "undecided" | "abandoned";

export const waitingRequest = header({
  topic: text,
  /** A `WaitingState`. */
  state: text,
  maxCount: int,
});

export const topicExtrasRequest = header({
  /** Without it, all topics that have any. */
  topic: optional(text),
});

/** What the offsets of a topic's queues don't tell. */
export interface TopicExtras {
  /** Delayed and timed messages that are not due yet. */
  scheduled: number;
  /** Open transactions. */
  undecided: number;
  /** Transactions that wait for an operator. Brokers before 0.4.0 omit it. */
  abandoned: number;
  /** In a dead-letter topic: the letters that were resent or dropped. */
  settled: number;
}

export interface TopicExtrasList {
  readonly topics: readonly (Readonly<TopicExtras> & { readonly topic: string })[];
}
