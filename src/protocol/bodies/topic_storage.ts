// SPDX-License-Identifier: Apache-2.0
/** GET_TOPIC_STORAGE, PURGE_TOPIC, DELETE_CONSUMER_OFFSETS and SET_MIRROR_OFFSETS, only in rmq. They answer in JSON. */
import { bool, header, type HeaderOf, long, optional, text, withDefault } from "../header.ts";

export const topicStorageRequest = header({ topic: text });

/** Some messages of a topic. Their size is estimated from samples. */
export interface Amount {
  readonly count: number;
  readonly bytes: number;
}

export interface TopicStorage extends Amount {
  /** The topic's own, or else the broker's. Absent if messages are kept forever. */
  readonly retentionMs?: number | undefined;
  /** Whether unconsumed messages outlast that time. */
  readonly isKeptUntilConsumed: boolean;
}

/** The response to GET_TOPIC_STORAGE. */
export interface BrokerTopicStorage extends TopicStorage {
  /** The backlogs that are in no group's lag: of mirrors, and of groups whose members have dropped the topic. */
  readonly unlisted: readonly { readonly reader: string; readonly count: number }[];
}

export const purgeRequest = header({
  topic: text,
  /** Messages that were stored before this time go; by default, and at most, all that are there. */
  beforeMs: optional(long),
  /** Only report what would happen. */
  dryRun: withDefault(bool, false),
});
export type PurgeRequest = HeaderOf<typeof purgeRequest>;

export interface PurgeResult extends Amount {
  /** The time that applies, by the broker's clock. */
  readonly beforeMs: number;
  /** The unfinished messages that each group loses. */
  readonly losses: readonly { readonly group: string; readonly count: number }[];
  /** Whether groups that the user may not see lose messages too. */
  readonly hidesGroups: boolean;
  /** The purge is in effect, but the disk has no room to save it yet. */
  readonly isUnsaved?: boolean;
}

export const deleteOffsetsRequest = header({ consumerGroup: text, topic: text });

export const mirrorOffsetsRequest = header({
  /** The name of the cluster that the mirror copies to. */
  target: text,
  topic: text,
  /** Pairs of `queueId:offset`, separated by commas. Without them, the mirror needs the topic no more. */
  offsets: optional(text),
});
export type MirrorOffsetsRequest = HeaderOf<typeof mirrorOffsetsRequest>;

export interface MirrorOffsetsResult {
  /** False if the broker has no use for the offsets. */
  readonly isKept: boolean;
}

export interface DeletedOffsets {
  readonly hadOffsets: boolean;
}
