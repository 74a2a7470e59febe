// SPDX-License-Identifier: Apache-2.0
/** Counts the retries that end with their topic (`wasDeleted`), for the preview of a deletion. */
import { Slices } from "../../base/loop/slices.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { originOfRecord, retryTopicsOf, wasDeleted } from "../../protocol/message/copies.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import type { CopyParts } from "./parts.ts";
import { carriedRetries, copiesIn, delayedMessages, recordsIn, unfinishedRetries } from "./unfinished.ts";

/** The retries of groups that pull are mixed with other messages, so each must be read. */
const MAX_READ_MS = 2000;

export interface RetryCount {
  readonly retries: number;
  /** The time for reading has ended before the last message. */
  readonly mayHaveMore: boolean;
}

/** Rejects with read errors. */
export async function countRetries(parts: CopyParts, topic: string): Promise<RetryCount> {
  const endMs = parts.clock.monotonicMs() + MAX_READ_MS;
  let retries = 0;
  for await (const origin of originsOfWaiting(parts, topic)) {
    if (origin === topic) retries++;
    if (parts.clock.monotonicMs() > endMs) return { retries, mayHaveMore: true };
  }
  return { retries, mayHaveMore: false };
}

/** For each message that may be a retry of the topic, the topic that it is a retry of, if any. */
async function* originsOfWaiting(parts: CopyParts, topic: string): AsyncGenerator<string | undefined> {
  const { offsets, clients, deletedTopics, clock } = parts;
  const groups = new Set([...offsets.groupsOf(topic).map(groupOfName), ...clients.groupsSubscribedTo(topic)]);
  for (const group of groups) {
    const due = unfinishedRetries(parts, group, retryTopicsOf(topic, group));
    for (const queue of [...due, await carriedRetries(parts, group)]) {
      for await (const { origin } of copiesIn(parts, queue)) yield origin;
    }
  }
  const slices = new Slices(clock);
  for (const queue of groups.size === 0 ? [] : delayedMessages(parts)) {
    for await (const record of recordsIn(parts, queue)) {
      if (slices.isOver) await slices.pause();
      const properties = parseProperties(record.properties);
      const isRetry = isRetryTopic(properties.get(Property.REAL_TOPIC) ?? "") &&
        !wasDeleted(record, deletedTopics.ends);
      yield isRetry ? originOfRecord(record.topic, properties).origin : undefined;
    }
  }
}
