// SPDX-License-Identifier: Apache-2.0
/** The copies that a group has not finished, queue by queue. */
import { Slices } from "../../base/loop/slices.ts";
import { originOfRecord, wasDeleted } from "../../protocol/message/copies.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { normalTopicOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import type { GroupQueue } from "../pop/cursors/cursor.ts";
import { messageAt } from "../queue_records.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import type { CopyParts } from "./parts.ts";

const READ_COUNT = 32;

/** The unfinished messages of a queue at one moment: `pending`, and all from `next` to `end`. */
export interface Unfinished extends GroupQueue {
  /** In ascending order. */
  readonly pending: readonly number[];
  readonly next: number;
  readonly end: number;
}

export interface Copy {
  readonly record: MessageRecord;
  readonly properties: ReadonlyMap<string, string>;
  /** The original's topic; undefined if the copy does not name it. */
  readonly origin: string | undefined;
}

/** A broadcasting group has the position of its slowest member. */
export function unfinishedIn({ store, pop }: CopyParts, { topic, group, queueId }: GroupQueue): Unfinished {
  const name = pop.members.slowestIn(topic, group, queueId);
  const start = Math.max(0, store.minOffset(topic, queueId));
  const end = store.maxOffset(topic, queueId);
  const held = pop.cursors.find(topic, name, queueId)?.pending.keys() ?? [];
  const pending = [...held].filter((offset) => offset >= start || pop.leased.has({ topic, queueId }, offset));
  const next = Math.min(end, Math.max(start, pop.cursors.nextOf(topic, name, queueId)));
  return { topic, group, queueId, pending, next, end };
}

/** The queues of these retry topics in which the group has anything unfinished. */
export function unfinishedRetries(
  parts: CopyParts,
  group: string,
  retryTopics: readonly string[],
): Unfinished[] {
  return retryTopics.flatMap((topic) =>
    parts.store.queueIdsOf(topic).map((queueId) => unfinishedIn(parts, { topic, group, queueId }))
  ).filter((queue) => countOf(queue) > 0);
}

/** The retries of groups that pull wait out their delay among all other messages with a delay level. */
export function delayedMessages({ delay }: CopyParts): Omit<Unfinished, "group">[] {
  return delay.progress().map(({ level, offset, maxOffset }) => (
    { topic: SCHEDULE_TOPIC, queueId: level - 1, pending: [], next: offset, end: maxOffset }
  ));
}

/** A group's delayed retries that were carried out of their log file, and wait as timers. Rejects with read errors. */
export async function carriedRetries(
  { clock, store, timers }: CopyParts,
  group: string,
): Promise<Unfinished> {
  const slices = new Slices(clock);
  const pending: number[] = [];
  for (const unit of timers.unitsInWheel(javaHashCode(retryTopicOf(group)), () => Infinity)) {
    const record = unit && await store.fetchMessage(unit.physicalOffset, unit.messageBytes);
    if (record?.topic === TIMER_TOPIC) pending.push(record.queueOffset);
    if (slices.isOver) await slices.pause();
  }
  return { topic: TIMER_TOPIC, group, queueId: 0, pending: pending.sort((a, b) => a - b), next: 0, end: 0 };
}

export function countOf({ pending, next, end }: Unfinished): number {
  return pending.length + end - next;
}

/** The group's copies in the order of their queue, without expired and deleted ones. Rejects with read errors. */
export async function* copiesIn(parts: CopyParts, queue: Unfinished): AsyncGenerator<Copy> {
  const { group } = queue;
  const slices = new Slices(parts.clock);
  for await (const record of recordsIn(parts, queue)) {
    if (slices.isOver) await slices.pause();
    if (wasDeleted(record, parts.deletedTopics.ends)) continue;
    const properties = parseProperties(record.properties);
    const origin = normalTopicOf(record.topic, group);
    if (origin === record.topic) {
      const named = originOfRecord(record.topic, properties);
      const isNamed = named.origin !== retryTopicOf(group);
      if (named.group === group) yield { record, properties, origin: isNamed ? named.origin : undefined };
    } else if (!parts.pop.retries.isForeign(record, group, properties)) {
      yield { record, properties, origin };
    }
  }
}

export async function* recordsIn(
  { store, pop }: CopyParts,
  { topic, queueId, pending, next, end }: Omit<Unfinished, "group">,
): AsyncGenerator<MessageRecord> {
  for (const offset of pending) {
    const record = await messageAt(pop.leased, topic, queueId, offset);
    if (record !== undefined) yield record;
  }
  for (let offset = next; offset < end;) {
    const maxCount = Math.min(READ_COUNT, end - offset);
    const { records, nextBeginOffset } = await store.getMessages(topic, queueId, offset, { maxCount });
    if (nextBeginOffset <= offset) throw new Error(`${topic}, queue ${queueId}: can't read at ${offset} now`);
    yield* decodeRecords(records).filter(({ queueOffset }) => queueOffset < end);
    offset = nextBeginOffset;
  }
}

/** Finishes all messages of a queue below `endOffset`, for the group and its members. */
export function pass(parts: CopyParts, { topic, group, queueId }: GroupQueue, endOffset: number): void {
  const { store, offsets, pop } = parts;
  // The topic may have been deleted since it was read.
  if (endOffset > store.maxOffset(topic, queueId)) return;
  for (const name of [group, ...pop.members.of(group, topic).map((member) => member.name)]) {
    offsets.takeReset(name, topic, queueId);
    offsets.advance(name, topic, queueId, endOffset);
  }
}
