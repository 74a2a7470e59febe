// SPDX-License-Identifier: Apache-2.0
/**
 * FIND_TRACE_EVENTS. One record of the trace topic holds events of many topics and groups, so the right to read that
 * topic opens the traces of all teams. This request shows each event to those who may see its topic or group.
 */
import { onGroup, onTopic, SUPER_USER } from "../../access/access.ts";
import { onMessagesOf } from "../../access/copies.ts";
import { Slices } from "../../base/loop/slices.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import {
  parseTrace,
  type TraceEvent,
  type TraceEventList,
  traceEventsRequest,
} from "../../protocol/message/trace_data.ts";
import { plainBodyOf } from "../../protocol/plain_body.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";
import type { Request } from "../../remoting/request.ts";
import type { Diagnostics } from "./diagnostics.ts";

/** Clients write the records, so one may repeat an event without end. */
const MAX_EVENTS = 1000;

export async function findTraceEvents(diagnostics: Diagnostics, request: Request): Promise<TraceEventList> {
  const { clock, store, settings, allows } = diagnostics;
  const { messageId, maxCount, fromMs, toMs } = traceEventsRequest.decode(request.fields);
  const count = Math.min(Math.max(maxCount, 1), settings().indexQueryMaxCount);
  const { records } = await store.queryByKey(SystemTopic.TRACE, messageId, count, fromMs, toMs);
  const slices = new Slices(clock);
  const found: TraceEvent[] = [];
  // The index holds only hashes, so it may name a record of another topic.
  for (const record of decodeRecords(records).filter(({ topic }) => topic === SystemTopic.TRACE)) {
    const events = parseTrace(new TextDecoder().decode(plainBodyOf(record).body));
    found.push(
      ...events.filter((event) => event.messageId === messageId).slice(0, MAX_EVENTS - found.length),
    );
    if (slices.isOver) await slices.pause();
  }
  const seesAll = allows(request, [onMessagesOf(SystemTopic.TRACE, ["Sub", "Get"])]);
  const events = found.filter((event) => seesAll || allows(request, [rightOn(event, found)]));
  return { events, isPartial: events.length < found.length };
}

/** Old clients name the group only in the event that begins a consumption. */
function rightOn({ topic, group, requestId }: TraceEvent, others: readonly TraceEvent[]) {
  if (topic !== null) return onTopic(topic, "Sub", "Get");
  const named = group ?? others.find((one) => one.requestId === requestId && one.group !== null)?.group;
  return named ? onGroup(named, "Sub", "Get") : SUPER_USER;
}
