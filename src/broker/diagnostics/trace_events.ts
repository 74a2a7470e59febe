// SPDX-License-Identifier: Apache-2.0
/**
 * FIND_TRACE_EVENTS. One record of the trace topic holds events of many topics and groups, so the right to read that
 * topic opens the traces of all teams. This request shows each event to the users who may see its topic or group.
 */
import { onGroup, onTopic, SUPER_USER } from "../../access/access.ts";
import { onMessagesOf } from "../../access/copies.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import {
  eventsMentioning,
  parseTrace,
  type TraceEvent,
  type TraceEventList,
  traceEventsRequest,
} from "../../protocol/message/trace_data.ts";
import { plainBodyOf } from "../../protocol/plain_body.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";
import type { Request } from "../../remoting/request.ts";
import type { Diagnostics } from "./diagnostics.ts";

/** Clients write the records, so one may repeat an event without end, or unpack to any size. */
const MAX_EVENTS = 1000;
const MAX_PARSED_BYTES = 2 << 20;
/** A real event is at most a little longer than a message's keys, which fit in 32 KiB of properties. */
const MAX_EVENT_BYTES = 64 << 10;
/** Java's clients begin a new record after 128 kB. */
const UNPACKED_LIMIT = { maxOutputLength: 4 << 20 };

export async function findTraceEvents(diagnostics: Diagnostics, request: Request): Promise<TraceEventList> {
  const { clock, store, settings, allows } = diagnostics;
  const { messageId, maxCount, fromMs, toMs } = traceEventsRequest.decode(request.fields);
  const count = Math.min(Math.max(maxCount, 1), settings().indexQueryMaxCount);
  const { records } = await store.queryByKey(SystemTopic.TRACE, messageId, count, fromMs, toMs);
  const found = await eventsIn(decodeRecords(records), messageId, new Slices(clock));
  const seesAll = allows(request, [onMessagesOf(SystemTopic.TRACE, ["Sub", "Get"])]);
  const events = found.filter((event) => seesAll || allows(request, [rightOn(event, found)]));
  return { events, isPartial: events.length < found.length };
}

async function eventsIn(
  records: readonly MessageRecord[],
  messageId: string,
  slices: Slices,
): Promise<TraceEvent[]> {
  const found: TraceEvent[] = [];
  let eventCount = 0;
  let parsedBytes = 0;
  // The index holds only hashes, so it may name a record of another topic.
  for (const record of records.filter(({ topic }) => topic === SystemTopic.TRACE)) {
    const { body = new Uint8Array() } = plainBodyOf(record, UNPACKED_LIMIT);
    for (const bytes of eventsMentioning(body, messageId)) {
      if (++eventCount > MAX_EVENTS || parsedBytes > MAX_PARSED_BYTES) return found;
      if (bytes.length > MAX_EVENT_BYTES) continue;
      parsedBytes += bytes.length;
      found.push(...parseTrace(new TextDecoder().decode(bytes)).filter((one) => one.messageId === messageId));
    }
    if (slices.isOver) await slices.pause();
  }
  return found;
}

/** Old clients name the group only in the event that begins a consumption. */
function rightOn({ topic, group, requestId }: TraceEvent, others: readonly TraceEvent[]) {
  if (topic !== null) return onTopic(topic, "Sub", "Get");
  const named = group ?? others.find((one) => one.requestId === requestId && one.group !== null)?.group;
  return named ? onGroup(named, "Sub", "Get") : SUPER_USER;
}
