// SPDX-License-Identifier: Apache-2.0
import {
  NO_DETAILS,
  parseTrace,
  type TraceEvent,
  type TraceEventList,
  traceEventsRequest,
} from "../../protocol/message/trace_data.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { tryJson } from "../../requests/ask.ts";
import { ALL_TIME, findMessages } from "../../requests/messages.ts";
import { type BrokerChoice, Cluster } from "../cluster.ts";
import { plainBody } from "./message_body.ts";
import { brokersWith, MAX_FOUND, type SearchLimits } from "./message_search.ts";
import { UnknownTopicError } from "../topics/topic_facts.ts";

export const TRACE_TOPIC = "RMQ_SYS_TRACE_TOPIC";

export class NoTraceTopicError extends Error {
  override name = "NoTraceTopicError";
}

/** The events that clients recorded for a message, oldest first. @throws NoTraceTopicError */
export async function traceOf(
  cluster: Cluster,
  id: string,
  options: BrokerChoice & SearchLimits & { traceTopic?: string | undefined },
): Promise<TraceEvent[]> {
  const topic = options.traceTopic ?? TRACE_TOPIC;
  const events = await eventsIn(cluster, topic, id, options).catch((error) => {
    if (!(error instanceof UnknownTopicError)) throw error;
    throw new NoTraceTopicError(
      cluster.nothing(
        `trace topic ${topic} does not exist. Set traceTopicEnable=true on the brokers.`,
        `${id} has a trace`,
      ),
    );
  });
  return joinConsumptions(events).sort((a, b) => a.timeMs - b.timeMs);
}

async function eventsIn(
  cluster: Cluster,
  topic: string,
  messageId: string,
  options: BrokerChoice & SearchLimits,
): Promise<TraceEvent[]> {
  const { maxCount = MAX_FOUND, fromMs = ALL_TIME.fromMs, toMs = ALL_TIME.toMs } = options;
  const fields = traceEventsRequest.encode({ messageId, maxCount, fromMs, toMs });
  const answers = await cluster.each(await brokersWith(cluster, topic, options), async (broker) => {
    // Apache lacks the request, and a trace topic of a team's own is read like any other.
    const list = topic === TRACE_TOPIC
      ? await tryJson<TraceEventList>(broker, RequestCode.FIND_TRACE_EVENTS, fields)
      : undefined;
    cluster.isPartial ||= list?.isPartial ?? false;
    if (list !== undefined) return list.events.map((event) => ({ ...NO_DETAILS, ...event }));
    const query = { topic, key: messageId, isUniqueKey: false, maxCount, fromMs, toMs };
    return (await findMessages(broker, query))
      .flatMap((message) => parseTrace(new TextDecoder().decode(plainBody(message))))
      .filter((event) => event.messageId === messageId);
  });
  return answers.flatMap(([, events]) => events);
}

/** Merges the records that a consumer writes before and after handling a message. */
function joinConsumptions(events: readonly TraceEvent[]): TraceEvent[] {
  const joined: TraceEvent[] = [];
  const started = new Map<string, TraceEvent>();
  for (const event of events) {
    if (event.event === "consuming" && event.requestId !== null) started.set(event.requestId, event);
    else if (event.event !== "consumed") joined.push(event);
  }
  for (const event of events) {
    if (event.event !== "consumed") continue;
    const before = event.requestId === null ? undefined : started.get(event.requestId);
    if (before !== undefined) started.delete(event.requestId!);
    joined.push({
      ...event,
      timeMs: before?.timeMs ?? event.timeMs,
      group: before?.group ?? event.group,
      retryTimes: before?.retryTimes ?? null,
      clientHost: before?.clientHost ?? event.clientHost,
    });
  }
  return [...joined, ...started.values()];
}
