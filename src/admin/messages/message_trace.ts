// SPDX-License-Identifier: Apache-2.0
import { type BrokerChoice, Cluster } from "../cluster.ts";
import { plainBody } from "./message_body.ts";
import { messagesByKey, type SearchLimits } from "./message_search.ts";
import { UnknownTopicError } from "../topics/topic_facts.ts";
import { parseTrace, type TraceEvent } from "./trace_data.ts";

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
  const found = await messagesByKey(cluster, { ...options, topic, key: id }, options).catch((error) => {
    if (!(error instanceof UnknownTopicError)) throw error;
    throw new NoTraceTopicError(
      `trace topic ${topic} does not exist. Set traceTopicEnable=true on the brokers.`,
    );
  });
  const events = found.flatMap(([, message]) => parseTrace(new TextDecoder().decode(plainBody(message))))
    .filter(({ messageId }) => messageId === id);
  return joinConsumptions(events).sort((a, b) => a.timeMs - b.timeMs);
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
