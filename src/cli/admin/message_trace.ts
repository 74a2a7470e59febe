// SPDX-License-Identifier: Apache-2.0
import { adminCommand } from "./command.ts";
import { formatMoment } from "../command/text.ts";
import { limitsOf, searchOptions } from "./message_find.ts";
import { TRACE_TOPIC, traceOf } from "../../client/admin/message_trace.ts";

export const messageTraceCommand = adminCommand({
  name: "trace",
  summary: "Show the trace that clients recorded for a message",
  help: "Requires tracing in the clients, and either traceTopicEnable=true on the broker or a custom " +
    "trace topic.",
  operands: [{ name: "ID" }],
  options: {
    ...searchOptions,
    "trace-topic": { value: "TOPIC", help: `Trace topic (default ${TRACE_TOPIC})` },
  },
  examples: [["message trace AC11000200012A139A5C8E3B7F8C0000", "Show who sent and consumed it, and when"]],
  json:
    `{"messageId", "events": [{"event": sent|consumed|consuming|transaction ended, "timeMs", "group", "topic",
  "clientHost", "durationMs", "isSuccess", "retryTimes", "outcome"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [id] = operands;
    const topic = given["trace-topic"] ?? TRACE_TOPIC;
    const trace = await traceOf(cluster, id, { ...given, ...limitsOf(given), traceTopic: topic });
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
