// SPDX-License-Identifier: Apache-2.0
/** Stores a copy where one group gets it. It keeps its message id, its attempts and its expiry. */
import { encodeProperties, parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import { ensureTopic } from "../send/send_back.ts";
import type { CopyParts } from "./parts.ts";

type StoringParts = Pick<CopyParts, "clock" | "store" | "storeHost" | "topics" | "statistics" | "pop">;

/** @param topic the original's @throws NoRetryTopicError, StoreRefusedError, MessageIllegalError */
export function storeForPops(
  { pop, clock }: StoringParts,
  group: string,
  topic: string,
  copy: MessageRecord,
): void {
  const propertyMap = parseProperties(copy.properties);
  propertyMap.delete(Property.RETRY_TOPIC);
  pop.retries.store(
    { topic, group, queueId: copy.queueId, popTimeMs: clock.nowMs(), attempts: 0, isLocal: false },
    { ...copy, properties: encodeProperties(propertyMap) },
  );
}

/**
 * @param topic the original's, if it is known
 * @throws ResponseError, StoreRefusedError, MessageIllegalError
 */
export function storeForPulls(
  parts: StoringParts,
  group: string,
  topic: string | undefined,
  copy: MessageRecord,
): void {
  const retryTopic = retryTopicOf(group);
  ensureTopic(parts, retryTopic, 1, false);
  const propertyMap = parseProperties(copy.properties);
  for (const name of [Property.ORIGIN_GROUP, Property.FIRST_POP_TIME, Property.DELAY]) {
    propertyMap.delete(name);
  }
  if (topic !== undefined) propertyMap.set(Property.RETRY_TOPIC, topic);
  appendCopy(parts, copy, retryTopic, propertyMap);
}

/** @param countedIn the topic whose statistics count it @throws StoreRefusedError, MessageIllegalError */
export function appendCopy(
  { store, statistics, storeHost }: StoringParts,
  record: MessageRecord,
  topic: string,
  propertyMap: ReadonlyMap<string, string>,
  countedIn = topic,
): void {
  const draft = draftOfRecord(record, { topic, queueId: 0 }, propertyMap);
  const { physicalOffset, endOffset } = store.append({ ...draft, storeHost });
  statistics.onStored(countedIn, 1, endOffset - physicalOffset);
}
