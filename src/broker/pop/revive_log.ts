// SPDX-License-Identifier: Apache-2.0
/**
 * Writes checkpoints and acks as timed messages to the revive topic. A checkpoint is delivered one second
 * before its invisible time ends, and its acks when it ends. The topic is therefore sorted by revive time,
 * and acks closely follow their checkpoint. [RMQ PopMessageProcessor.buildCkMsg, AckMessageProcessor]
 */
import type { Clock } from "../../base/clock.ts";
import {
  type CheckPoint,
  encodeAck,
  encodeBatchAck,
  encodeCheckPoint,
  type PoppedBatch,
  ReviveTag,
  reviveTimeMs,
} from "../../protocol/bodies/check_point.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import type { Appended, MessageDraft, StoredHost } from "../../store/types.ts";
import { type PopCounts, putStatusOf } from "./pop_counts.ts";

export const REVIVE_GROUP = "CID_RMQ_SYS_REVIVE_GROUP";
/** How long before its revive time a checkpoint is delivered. [RMQ PopAckConstants.ackTimeInterval] */
const CHECK_POINT_LEAD_MS = 1000;

export interface ReviveLogOptions {
  store: { append(draft: MessageDraft): Appended };
  clock: Clock;
  storeHost: StoredHost;
  reviveTopic: string;
  counts: Pick<PopCounts, "onPut">;
  /**
   * Converts a draft into a timed message that is delivered at its TIMER_DELIVER_MS.
   * @throws ResponseError if that time is too far ahead
   */
  timed: (draft: MessageDraft) => MessageDraft;
}

/**
 * The highest offset a group can have committed: the queue's max offset, or one less for the revive group,
 * which commits the last settled entry instead of the next.
 */
export function highestOffsetOf(
  store: { maxOffset(topic: string, queueId: number): number },
  topic: string,
  queueId: number,
  group: string,
): number {
  return store.maxOffset(topic, queueId) - (group === REVIVE_GROUP ? 1 : 0);
}

export class ReviveLog {
  #options: ReviveLogOptions;

  constructor(options: ReviveLogOptions) {
    this.#options = options;
  }

  /** @throws StoreRefusedError, MessageIllegalError */
  appendCheckPoint(checkPoint: CheckPoint, reviveQueueId: number): Appended {
    const dueMs = reviveTimeMs(checkPoint) - CHECK_POINT_LEAD_MS;
    const uniqueKey = keyOf(checkPoint, checkPoint.startOffset, ReviveTag.CHECK_POINT);
    const body = encodeCheckPoint(checkPoint);
    return this.#append(checkPoint, ReviveTag.CHECK_POINT, body, reviveQueueId, dueMs, uniqueKey);
  }

  /** Acknowledges one message. @throws StoreRefusedError, MessageIllegalError */
  appendAck(batch: PoppedBatch, invisibleMs: number, offset: number, reviveQueueId: number): Appended {
    const uniqueKey = keyOf(batch, offset, ReviveTag.ACK);
    const dueMs = batch.popTimeMs + invisibleMs;
    const body = encodeAck(batch, offset);
    return this.#append(batch, ReviveTag.ACK, body, reviveQueueId, dueMs, uniqueKey);
  }

  /** Acknowledges messages of one checkpoint. @throws StoreRefusedError, MessageIllegalError */
  appendBatchAck(
    batch: PoppedBatch,
    invisibleMs: number,
    offsets: readonly number[],
    reviveQueueId: number,
  ): Appended {
    const uniqueKey = keyOf(batch, -1, ReviveTag.ACK);
    const dueMs = batch.popTimeMs + invisibleMs;
    const body = encodeBatchAck(batch, offsets);
    return this.#append(batch, ReviveTag.BATCH_ACK, body, reviveQueueId, dueMs, uniqueKey);
  }

  #append(
    { topic, group }: PoppedBatch,
    tag: string,
    body: Uint8Array,
    queueId: number,
    dueMs: number,
    uniqueKey: string,
  ): Appended {
    const { store, clock, storeHost, reviveTopic, timed, counts } = this.#options;
    const kind = tag === ReviveTag.CHECK_POINT ? "CK" : "ACK";
    const propertyMap = new Map<string, string>()
      .set(Property.TIMER_DELIVER_MS, String(dueMs))
      .set(Property.TAGS, tag)
      .set(Property.UNIQ_KEY, uniqueKey);
    try {
      const appended = store.append(timed({
        topic: reviveTopic,
        queueId,
        flag: 0,
        sysFlag: 0,
        bornTimestampMs: clock.nowMs(),
        bornHost: storeHost,
        storeHost,
        reconsumeTimes: 0,
        preparedTransactionOffset: 0,
        body,
        properties: encodeProperties(propertyMap),
        propertyMap,
        wasStored: true,
      }));
      counts.onPut(topic, group, kind, "PUT_OK");
      return appended;
    } catch (error) {
      counts.onPut(topic, group, kind, putStatusOf(error));
      throw error;
    }
  }
}

function keyOf(batch: PoppedBatch, offset: number, tag: string): string {
  const { topic, queueId, group, popTimeMs, brokerName } = batch;
  return `${topic}@${queueId}@${offset}@${group}@${popTimeMs}@${brokerName}@${tag}`;
}
