// SPDX-License-Identifier: Apache-2.0
/**
 * Apache's form of POP state, for receipts that no cursor has issued: checkpoints and acks as timed messages to
 * the revive topic. A checkpoint is delivered one second
 * before its invisible time ends, and its acks when it ends. The topic is therefore sorted by revive time,
 * and acks closely follow their checkpoint. [RMQ PopMessageProcessor.buildCkMsg, AckMessageProcessor]
 */
import type { Clock } from "../../../base/loop/clock.ts";
import {
  type CheckPoint,
  encodeAck,
  encodeBatchAck,
  encodeCheckPoint,
  type PoppedBatch,
  ReviveTag,
  reviveTimeMs,
} from "../../../protocol/bodies/check_point.ts";
import { Property } from "../../../protocol/message/properties.ts";
import { ownDraft } from "../../../store/record_draft.ts";
import type { Appended, MessageDraft, StoredHost } from "../../../store/types.ts";
import { type PopCounts, type PopRecordKind, putStatusOf } from "../pop_counts.ts";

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

/** A checkpoint or acks, without the body. */
interface EntryHead {
  readonly batch: PoppedBatch;
  /** One of `ReviveTag`. */
  readonly tag: string;
  /** Part of its unique key; -1 for several acks. */
  readonly offset: number;
  readonly reviveQueueId: number;
  readonly dueMs: number;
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
  appendCheckPoint(batch: CheckPoint, reviveQueueId: number): Appended {
    const dueMs = reviveTimeMs(batch) - CHECK_POINT_LEAD_MS;
    const head = { batch, tag: ReviveTag.CHECK_POINT, offset: batch.startOffset, reviveQueueId, dueMs };
    return this.#append(head, encodeCheckPoint(batch));
  }

  /** Acknowledges one message. @throws StoreRefusedError, MessageIllegalError */
  appendAck(batch: PoppedBatch, invisibleMs: number, offset: number, reviveQueueId: number): Appended {
    const head = { batch, tag: ReviveTag.ACK, offset, reviveQueueId, dueMs: batch.popTimeMs + invisibleMs };
    return this.#append(head, encodeAck(batch, offset));
  }

  /** Acknowledges messages of one checkpoint. @throws StoreRefusedError, MessageIllegalError */
  appendBatchAck(
    batch: PoppedBatch,
    invisibleMs: number,
    offsets: readonly number[],
    reviveQueueId: number,
  ): Appended {
    const dueMs = batch.popTimeMs + invisibleMs;
    const head = { batch, tag: ReviveTag.BATCH_ACK, offset: -1, reviveQueueId, dueMs };
    return this.#append(head, encodeBatchAck(batch, offsets));
  }

  #append(head: EntryHead, body: Uint8Array): Appended {
    const { store, clock, storeHost, reviveTopic, timed, counts } = this.#options;
    const { batch: { topic, group }, reviveQueueId: queueId } = head;
    const kind = kindOf(head);
    const propertyMap = new Map<string, string>()
      .set(Property.TIMER_DELIVER_MS, String(head.dueMs))
      .set(Property.TAGS, head.tag)
      .set(Property.UNIQ_KEY, keyOf(head));
    try {
      const draft = ownDraft({ topic: reviveTopic, queueId, body, propertyMap }, storeHost, clock.nowMs());
      const appended = store.append(timed(draft));
      counts.onPut(topic, group, kind, "PUT_OK");
      return appended;
    } catch (error) {
      counts.onPut(topic, group, kind, putStatusOf(error));
      throw error;
    }
  }
}

function kindOf({ tag }: EntryHead): PopRecordKind {
  return tag === ReviveTag.CHECK_POINT ? "CK" : "ACK";
}

function keyOf({ batch, offset, tag }: EntryHead): string {
  const { topic, queueId, group, popTimeMs, brokerName } = batch;
  const keyTag = tag === ReviveTag.BATCH_ACK ? ReviveTag.ACK : tag;
  return `${topic}@${queueId}@${offset}@${group}@${popTimeMs}@${brokerName}@${keyTag}`;
}
