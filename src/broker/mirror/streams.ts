// SPDX-License-Identifier: Apache-2.0
/** Gives each queue of a source a queue of its own here, and appends each of its messages once. */
import {
  appendMirroredRequest,
  type Opened,
  type Stream,
  type StreamRequest,
} from "../../protocol/bodies/mirror.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { MAX_MIRRORED_OFFSET, mirrorMark, sourceOffsetOf } from "../../protocol/message/mirror_mark.ts";
import { Property, PropertyText, removeProperty } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { refused } from "../../protocol/response_error.ts";
import { topicNameProblem } from "../../protocol/topic_name.ts";
import { isDelayTopic, isUserTopic } from "../../protocol/topic_rules.ts";
import { draftOfRecord } from "../../store/record_draft.ts";
import type { MessageDraft } from "../../store/types.ts";
import { type MirrorParts, recordsOf } from "./parts.ts";
import { type LinkState, streamKey } from "./rows.ts";
import { holdWaiting } from "./waiting.ts";

/** These describe the record at its source, and would be wrong here. */
const OF_THE_SOURCE = [Property.CRC32, Property.INNER_MULTI_DISPATCH, Property.INNER_MULTI_QUEUE_OFFSET];

const MAX_STREAMS_PER_TOPIC = 1024;

export function openStreams(
  parts: MirrorParts,
  state: LinkState,
  requests: readonly StreamRequest[],
): Opened {
  const streams: Stream[] = [];
  const refusals: [string, string][] = [];
  const others = Map.groupBy(
    parts.rows.all().flatMap((owner) => Array.from(owner.streams.values(), (stream) => ({ owner, stream }))),
    ({ stream }) => stream.topic,
  );
  for (const [topic, some] of Map.groupBy(requests, ({ topic }) => topic)) {
    const known = others.get(topic) ?? [];
    const queueIds = new Set([...known.map(({ stream }) => stream), ...some].map(({ queueId }) => queueId));
    if (queueIds.size > MAX_STREAMS_PER_TOPIC) {
      refusals.push([topic, `it has more than ${MAX_STREAMS_PER_TOPIC} queues on one broker`]);
      continue;
    }
    const reason = isDelayTopic(topic) ? undefined : refusalOf(parts, state, topic, known);
    if (reason !== undefined) {
      refusals.push([topic, reason]);
      continue;
    }
    const taken = new Set(
      known.filter(({ owner }) => isActiveBeside(state, owner)).map(({ stream }) => stream.targetQueueId),
    );
    for (const request of some) streams.push(openStream(parts, state, request, taken));
  }
  return { streams, refused: refusals };
}

/** Whether the other link's queues are not free for `state`. */
function isActiveBeside({ link }: LinkState, { link: other }: LinkState): boolean {
  return other.source === link.source ? other.generation === link.generation : other.cutOverMs === undefined;
}

function refusalOf(
  { store }: MirrorParts,
  state: LinkState,
  topic: string,
  known: readonly { owner: LinkState; stream: Stream }[],
): string | undefined {
  const { source, generation } = state.link;
  if (topicNameProblem(topic) !== undefined || !(isUserTopic(topic) || isRetryTopic(topic))) {
    return "only the topics of applications are mirrored";
  }
  if (isRetryTopic(topic) || known.some(({ owner }) => owner === state)) return undefined;
  const rival = known.find(({ owner }) => owner.link.source !== source && isActiveBeside(state, owner));
  if (rival !== undefined) return `the target mirrors it from ${rival.owner.link.source}`;
  const isReturning = generation > 1;
  const own = new Set(
    known.filter(({ owner }) => owner.link.source === source).map(({ stream }) => stream.targetQueueId),
  );
  const isUsed = store.queueIdsOf(topic).some((id) => !own.has(id) && store.nextOffset(topic, id) > 0);
  return isUsed && !isReturning ? "it has other messages on the target; delete it there first" : undefined;
}

function openStream(
  { store, rows }: MirrorParts,
  state: LinkState,
  { topic, queueId, from, homeQueueId }: StreamRequest,
  taken: Set<number>,
): Stream {
  const known = state.streams.get(streamKey(topic, queueId));
  // A shorter queue belongs to a topic that was deleted here, which is copied anew.
  if (known && (isDelayTopic(topic) || store.nextOffset(topic, known.targetQueueId) >= known.targetNext)) {
    return known;
  }
  let targetQueueId = isDelayTopic(topic) ? -1 : known?.targetQueueId;
  if (homeQueueId !== undefined && !taken.has(homeQueueId)) targetQueueId ??= homeQueueId;
  if (targetQueueId === undefined) {
    const isFree = (id: number) => !taken.has(id) && store.nextOffset(topic, id) === 0;
    targetQueueId = 0;
    while (!isFree(targetQueueId)) targetQueueId++;
  }
  taken.add(targetQueueId);
  const end = targetQueueId < 0 ? 0 : store.nextOffset(topic, targetQueueId);
  const stream = {
    topic,
    queueId,
    targetQueueId,
    next: from,
    targetNext: end,
    sourceStart: from,
    targetStart: end,
    missedCount: 0,
    rewindCount: 0,
  };
  rows.put(state, { stream });
  return stream;
}

/** A crash or a failover can cut the log between copies and their row. Such copies begin at `targetNext`. */
export async function checkStreams(parts: MirrorParts, state: LinkState): Promise<void> {
  for (const stream of state.streams.values()) {
    const { topic, targetQueueId: queueId, targetNext } = stream;
    if (queueId < 0) continue;
    const end = parts.store.nextOffset(topic, queueId);
    for await (const record of recordsOf(parts, { topic, queueId }, targetNext, end)) {
      const offset = sourceOffsetOf(record, state.link.number);
      if (offset === undefined) break;
      if (offset < stream.next) continue;
      const { bornTimestampMs: bornMs, bodyCrc } = record;
      stream.last = { offset, bornMs, bodyCrc, storeMs: stream.last?.storeMs ?? 0 };
      stream.next = offset + 1;
      stream.targetNext = record.queueOffset + 1;
    }
    if (stream.targetNext !== targetNext) parts.rows.put(state, { stream });
  }
  state.isChecked = true;
}

/** @throws ResponseError, and the errors of the store; the stream then counts the copies that were appended */
export function appendMirrored(
  parts: MirrorParts,
  state: LinkState,
  request: HeaderOf<typeof appendMirroredRequest>,
  body: Uint8Array | null,
): void {
  const { topic, queueId, from, next, isRewind, lastOffset } = request;
  const stream = state.streams.get(streamKey(topic, queueId));
  if (stream?.next !== from) {
    throw refused(`the copy of ${topic}, queue ${queueId}, is not at offset ${from}`);
  }
  const records = decodeRecords(body === null ? [] : [body]);
  const isInOrder = records.every((record, at) =>
    record.topic === topic && record.queueOffset < next &&
    record.queueOffset >= (at === 0 ? from : records[at - 1].queueOffset + 1)
  );
  const isForward = isRewind ? records.length === 0 && next >= 0 : next >= from;
  if (!isInOrder || !isForward || next > MAX_MIRRORED_OFFSET) {
    throw refused(`the records of ${topic} are not those of the offsets ${from} to ${next}`);
  }
  if (!isWritable(parts.settings().brokerPermission)) {
    throw refused("the broker is not writable (brokerPermission)");
  }
  parts.requireMembers?.();
  try {
    if (stream.targetQueueId < 0) holdWaiting(parts, state.link, records, request.delayMs);
    else appendCopies(parts, state, stream, records);
    stream.next = next;
    stream.missedCount += Math.max(0, request.missedCount);
    if (lastOffset !== undefined) {
      const { lastBornMs: bornMs, lastBodyCrc: bodyCrc, lastStoreMs: storeMs } = request;
      stream.last = { offset: lastOffset, bornMs, bodyCrc, storeMs };
    }
    if (isRewind) {
      stream.last = undefined;
      stream.sourceStart = next;
      stream.targetStart = stream.targetNext;
      stream.rewindCount++;
    }
  } finally {
    parts.rows.put(state, { stream });
  }
}

function appendCopies(
  parts: MirrorParts,
  state: LinkState,
  stream: Stream,
  records: readonly MessageRecord[],
): void {
  const { store, topics, rows, statistics } = parts;
  const { topic, targetQueueId: queueId } = stream;
  const end = store.nextOffset(topic, queueId);
  if (queueId >= (topics.get(topic)?.readQueueNums ?? 0) || end < stream.targetNext) {
    throw refused(`the topic ${topic} has no queue ${queueId} here, or was deleted`);
  }
  // After the cutover, this broker delivers the waiting messages itself.
  const wanted = state.link.cutOverMs === undefined ? records : records.filter((one) => !hasWaited(one));
  if (wanted.length === 0) return;
  if (wanted.some(({ sysFlag }) => (sysFlag & SysFlag.INNER_BATCH) !== 0)) {
    throw refused("batches that are stored as one record can't be mirrored");
  }
  if (end !== stream.targetNext) {
    // Others have written to the queue. `checkStreams` must know where the next copies begin.
    stream.targetNext = end;
    rows.put(state, { stream });
    rows.appendNow();
    rows.requireCurrent(state);
  }
  const startOffset = store.maxPhysicalOffset;
  for (const record of wanted) {
    const draft = copyOf(parts, record, queueId);
    draft.preparedTransactionOffset = mirrorMark(state.link.number, record.queueOffset);
    stream.targetNext = store.append(draft).queueOffset + 1;
    stream.next = record.queueOffset + 1;
  }
  statistics.onStored(topic, wanted.length, store.maxPhysicalOffset - startOffset);
}

function copyOf({ storeHost }: MirrorParts, record: MessageRecord, queueId: number): MessageDraft {
  const properties = OF_THE_SOURCE.reduce(removeProperty, record.properties);
  const draft = draftOfRecord(
    record,
    { topic: record.topic, queueId },
    new PropertyText(properties),
    properties,
  );
  draft.storeHost = storeHost;
  return draft;
}

/** Whether the source has delivered the record from its delay levels or its timers. */
function hasWaited({ topic, properties, sysFlag }: MessageRecord): boolean {
  const map = new PropertyText(properties);
  const isCommitted = (sysFlag & TRANSACTION_MASK) === SysFlag.TRANSACTION_COMMIT;
  return !isCommitted && (map.has(Property.TIMER_OUT_MS) || map.get(Property.REAL_TOPIC) === topic);
}
