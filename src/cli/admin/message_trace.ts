// SPDX-License-Identifier: Apache-2.0
import { brokersOf } from "../../client/admin/cluster.ts";
import { ALL_TIME, findMessages } from "../../client/admin/messages.ts";
import { plainBody } from "../command/message_body.ts";
import { adminCommand, brokerOptions } from "./command.ts";
import { formatMoment } from "../command/text.ts";
import { oneTopic, UnknownTopicError } from "../../client/admin/topic_facts.ts";
import { parseTrace, type TraceEvent } from "../../client/admin/trace_data.ts";

const TRACE_TOPIC = "RMQ_SYS_TRACE_TOPIC";

export const messageTraceCommand = adminCommand({
  name: "trace",
  summary: "Show the trace that clients recorded for a message",
  help: "Requires tracing in the clients, and either traceTopicEnable=true on the broker or a custom " +
    "trace topic.",
  operands: [{ name: "ID" }],
  options: {
    ...brokerOptions,
    "trace-topic": { value: "TOPIC", help: `Trace topic (default ${TRACE_TOPIC})` },
  },
  examples: [["message trace AC11000200012A139A5C8E3B7F8C0000", "Show who sent and consumed it, and when"]],
  json:
    `{"messageId", "events": [{"event": sent|consumed|consuming|transaction ended, "timeMs", "group", "topic",
  "clientHost", "durationMs", "isSuccess", "retryTimes", "outcome"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [id] = operands;
    const topic = given["trace-topic"] ?? TRACE_TOPIC;
    const { configs } = await oneTopic(cluster, topic, given).catch((error) => {
      if (!(error instanceof UnknownTopicError)) throw error;
      throw new Error(`trace topic ${topic} does not exist. Set traceTopicEnable=true on the brokers.`);
    });
    const query = { topic, key: id, isUniqueKey: false, maxCount: 64, ...ALL_TIME };
    const answers = await cluster.each(brokersOf(configs), (broker) => findMessages(broker, query));
    const events = answers.flatMap(([, messages]) => messages)
      .flatMap((message) => parseTrace(new TextDecoder().decode(plainBody(message) ?? new Uint8Array())))
      .filter(({ messageId }) => messageId === id);
    const trace = joinConsumptions(events).sort((a, b) => a.timeMs - b.timeMs);
    if (out.isJson) {
      const json = trace.map(({ messageId: _, requestId: __, ...event }) => event);
      return await out.json({ messageId: id, events: json, failures: cluster.failures });
    }
    if (trace.length === 0) {
      throw new Error(`no trace of ${id} in ${topic}: none was recorded, or it has expired.`);
    }
    await out.table({
      columns: [
        { head: "TIME" },
        { head: "EVENT" },
        { head: "GROUP", isFlexible: true },
        { head: "TOPIC", isFlexible: true, isOptional: true },
        { head: "TOOK", isNumber: true },
        { head: "RESULT" },
        { head: "CLIENT", isFlexible: true, isOptional: true },
      ],
      rows: trace.map((event) => [
        formatMoment(event.timeMs),
        event.event,
        event.group ?? "-",
        event.topic ?? "-",
        event.durationMs === null ? "-" : `${event.durationMs}ms`,
        event.isSuccess === null ? "started" : event.isSuccess ? event.outcome ?? "ok" : {
          text: event.outcome ?? "failed",
          colour: "red",
        },
        event.clientHost ?? "-",
      ]),
    });
  },
});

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
