// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps the messages of unsettled checkpoints when their log file is deleted. A checkpoint waits as a timer, and then
 * in a revive queue, so they are searched in that order. Acks are not matched: a needless copy is never read.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import { Slices } from "../../../base/loop/slices.ts";
import { type CheckPoint, decodeCheckPoint, ReviveTag } from "../../../protocol/bodies/check_point.ts";
import { parseProperties, Property, PropertyText } from "../../../protocol/message/properties.ts";
import type { MessageRecord } from "../../../protocol/message/record.ts";
import { decodeQueueRead } from "../../../protocol/message/records.ts";
import type { LogHolder } from "../../../store/cleaning/holders.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import { draftOfRecord } from "../../../store/record_draft.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { isReviveTopic } from "../../schedule/revive_topic.ts";
import { dueTimeOf, timedMessage } from "../../schedule/timer_copy.ts";
import { TIMER_TOPIC } from "../../schedule/timer_request.ts";
import type { Timers } from "../../schedule/timers.ts";
import type { LeasedCopies } from "../leased_copies.ts";
import { REVIVE_GROUP } from "./revive_log.ts";

const READ_COUNT = 32;
/** A timer names the start of its slot, and is delivered at the end. */
const MAX_SLOT_MS = 1000;

export interface CheckPointParts {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly offsets: Pick<ConsumerOffsets, "query">;
  readonly timers: Timers;
  readonly leased: LeasedCopies;
  readonly reviveTopic: string;
}

interface QueueRest {
  readonly topic: string;
  readonly queueId: number;
  readonly from: number;
}

export function checkPointsHolder(parts: CheckPointParts): LogHolder {
  return {
    name: "the messages of POP checkpoints",
    firstNeededOffset: () => hasTimers(parts) || unsettledQueues(parts).length > 0 ? 0 : Infinity,
    async carryForward(endOffset) {
      if (hasTimers(parts)) await carryTimed(parts, endOffset);
      for (const queue of unsettledQueues(parts)) await carryDue(parts, queue, endOffset);
      await parts.leased.secure();
    },
  };
}

function hasTimers({ store, timers, reviveTopic }: CheckPointParts): boolean {
  return [reviveTopic, ...store.topics().filter(isReviveTopic)]
    .some((topic) => (timers.metrics()?.countOf(topic) ?? 0) > 0);
}

function unsettledQueues({ store, offsets }: CheckPointParts): QueueRest[] {
  return store.topics().filter(isReviveTopic).flatMap((topic) =>
    store.queueIdsOf(topic).map((queueId) => (
      { topic, queueId, from: offsets.query(REVIVE_GROUP, topic, queueId) + 1 }
    ))
  ).filter(({ topic, queueId, from }) => store.logOffsetFrom(topic, queueId, from) < Infinity);
}

async function carryTimed(parts: CheckPointParts, endOffset: number): Promise<void> {
  const { timers } = parts;
  const queue = { topic: TIMER_TOPIC, queueId: 0, from: timers.firstPendingOffset() };
  for await (const record of recordsOf(parts, queue, (offset) => timers.nextPendingFrom(offset))) {
    const message = timedMessage(record)!;
    if (!isReviveTopic(message.realTopic ?? "")) continue;
    if (dueTimeOf(message) + MAX_SLOT_MS >= timers.deliveredUpToMs()) {
      await carryMessages(parts, checkPointOf(record), endOffset);
    }
  }
}

/** The entries may be in the file themselves, if a full disk has refused their retries. */
async function carryDue(parts: CheckPointParts, queue: QueueRest, endOffset: number): Promise<void> {
  const { topic, queueId } = queue;
  // The acks before the first checkpoint are those of settled ones.
  let isUnsettled = false;
  for await (const record of recordsOf(parts, queue)) {
    const checkPoint = checkPointOf(record);
    isUnsettled ||= checkPoint !== undefined;
    await carryMessages(parts, checkPoint, endOffset);
    if (!isUnsettled || record.physicalOffset >= endOffset) continue;
    parts.store.append(
      draftOfRecord(record, { topic, queueId }, parseProperties(record.properties)),
      "carry",
    );
  }
}

async function carryMessages(
  { leased }: CheckPointParts,
  checkPoint: CheckPoint | undefined,
  endOffset: number,
): Promise<void> {
  if (checkPoint === undefined) return;
  for (const offset of checkPoint.offsets) await leased.carry(checkPoint, offset, endOffset);
}

/** Undefined for an ack, and for a malformed entry, which the revival reports. */
function checkPointOf({ properties, body }: MessageRecord): CheckPoint | undefined {
  if (new PropertyText(properties).get(Property.TAGS) !== ReviveTag.CHECK_POINT) return undefined;
  try {
    return decodeCheckPoint(body);
  } catch {
    return undefined;
  }
}

/** @param nextFrom passes over records that need not be read */
async function* recordsOf(
  { clock, store }: CheckPointParts,
  { topic, queueId, from }: QueueRest,
  nextFrom = (offset: number) => offset,
): AsyncGenerator<MessageRecord> {
  const slices = new Slices(clock);
  const end = store.maxOffset(topic, queueId);
  for (let offset = from; offset < end;) {
    const read = decodeQueueRead(await store.getMessages(topic, queueId, offset, { maxCount: READ_COUNT }));
    for (const record of read.records) {
      yield record;
      if (slices.isOver) await slices.pause();
    }
    offset = nextFrom(Math.max(offset + 1, read.nextBeginOffset));
  }
}
