// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../../base/loop/in_parallel.ts";
import { adminCommand } from "../command.ts";
import { formatMoment } from "../../command/text.ts";
import { limitsOf, searchOptions } from "./find.ts";
import { MESSAGE_JSON } from "./text.ts";
import { locatedJson, showWhereabouts, WHEREABOUTS_JSON } from "./whereabouts_text.ts";
import { locateMessages, preferringId } from "../../../admin/messages/message_locating.ts";
import { NoTraceTopicError, TRACE_TOPIC, traceOf } from "../../../admin/messages/message_trace.ts";

export const messageTraceCommand = adminCommand({
  name: "trace",
  summary: "Show what has become of a message, and the trace that clients recorded",
  help:
    "ID is a message ID or a key. The brokers tell the message's state. Events with their times require " +
    "traceTopicEnable=true on the broker or a custom trace topic, and tracing in remoting clients.",
  operands: [{ name: "ID" }],
  options: {
    ...searchOptions,
    "trace-topic": { value: "TOPIC", help: `Trace topic (default ${TRACE_TOPIC})` },
  },
  examples: [["message trace AC11000200012A139A5C8E3B7F8C0000", "Show who sent and consumed it, and when"]],
  json:
    `{"messageId", "events": [{"event": sent|consumed|consuming|transaction ended, "timeMs", "group", "topic",
  "clientHost", "durationMs", "isSuccess", "retryTimes", "outcome"}],
 "messages": [${MESSAGE_JSON}],
 "failures"}
${WHEREABOUTS_JSON}`,
  isListing: true,
  async run({ cluster, given, operands, out }) {
    const [id] = operands;
    const topic = given["trace-topic"] ?? TRACE_TOPIC;
    const limits = limitsOf(given);
    const located = await locateMessages(cluster, { key: id, ...limits }, given);
    const messages = preferringId(located.messages, id).filter(({ message }) => message.topic !== topic);
    const ids = new Set(messages.length > 0 ? messages.map(({ message }) => message.messageId) : [id]);
    const traces = await inParallel(
      [...ids],
      (one) => traceOf(cluster, one, { ...given, ...limits, traceTopic: topic }),
    )
      .catch((error) => {
        if (error instanceof NoTraceTopicError && messages.length > 0) return [];
        throw error;
      });
    const trace = traces.flat().sort((a, b) => a.timeMs - b.timeMs);
    if (out.isJson) {
      const events = trace.map(({ messageId: _, requestId: __, ...event }) => event);
      return await out.json({
        messageId: id,
        events,
        messages: messages.map(locatedJson),
        failures: cluster.failures,
      });
    }
    if (trace.length + messages.length === 0) {
      throw new Error(
        cluster.nothing(
          `no message ${id}, and no trace of it in ${topic}: it was never stored, or has expired.`,
          `there is a message ${id}`,
        ),
      );
    }
    for (const one of messages) {
      await showWhereabouts(out, one);
      await out.line();
    }
    if (trace.length === 0) {
      return await out.line(cluster.nothing(`No client has recorded a trace in ${topic}.`, "it has a trace"));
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
