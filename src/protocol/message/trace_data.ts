// SPDX-License-Identifier: Apache-2.0
/** Parses the records that clients write to the trace topic. [RMQ TraceDataEncoder] */
import { header, int, long, text } from "../header.ts";
import { asBuffer } from "./record.ts";

/** FIND_TRACE_EVENTS, only in rmq: the events of one message in the system's trace topic. */
export const traceEventsRequest = header({ messageId: text, maxCount: int, fromMs: long, toMs: long });

export interface TraceEventList {
  readonly events: readonly TraceEvent[];
  /** Whether the caller's rights hide an event. */
  readonly isPartial: boolean;
}

/** Something that happened to a message. */
export interface TraceEvent {
  readonly event: "sent" | "consuming" | "consumed" | "transaction ended";
  readonly messageId: string;
  /** 0 if not recorded: old clients omit it from SubAfter. */
  readonly timeMs: number;
  readonly group: string | null;
  readonly topic: string | null;
  readonly clientHost: string | null;
  readonly durationMs: number | null;
  readonly isSuccess: boolean | null;
  readonly retryTimes: number | null;
  /** More detail than `isSuccess`, if available. */
  readonly outcome: string | null;
  /** Pairs a SubBefore with its SubAfter. */
  readonly requestId: string | null;
}

const EVENT_END = "\u0002";
const FIELD_END = "\u0001";

/** Outcomes of consuming. [RMQ ConsumeReturnType] */
const CONSUME_OUTCOMES = ["ok", "timed out", "threw", "returned null", "failed"];

/**
 * Parses a trace body. The fields of an event are separated by \x01:
 *
 * ```
 * Pub · time · region · group · topic · messageId · tags · keys · storeHost · bodyLength · took · msgType
 *     · offsetMessageId (optional) · isSuccess · clientHost (optional)
 * SubBefore · time · region · group · requestId · messageId · retryTimes · keys · clientHost (optional)
 * SubAfter · requestId · messageId · took · isSuccess · keys · outcome · time · group (optional)
 * EndTransaction · time · region · group · topic · messageId · tags · keys · storeHost · msgType · transactionId
 *     · state · fromCheck
 * ```
 */
export function parseTrace(text: string): TraceEvent[] {
  return text.split(EVENT_END).flatMap((part) => {
    const fields = part.split(FIELD_END);
    const event = Object.hasOwn(READERS, fields[0]) ? READERS[fields[0]](fields) : undefined;
    return event === undefined ? [] : [{ ...NO_DETAILS, ...event }];
  });
}

/** Finds the events of a trace body in which an id occurs, without parsing any. */
export function* eventsMentioning(body: Uint8Array, messageId: string): Generator<Uint8Array> {
  const bytes = asBuffer(body);
  for (let from = 0; from < bytes.length;) {
    const at = bytes.indexOf(messageId, from);
    if (at < 0) return;
    const start = bytes.subarray(0, at).lastIndexOf(EVENT_END) + 1;
    const end = bytes.indexOf(EVENT_END, at);
    from = end < 0 ? bytes.length : end + 1;
    yield bytes.subarray(start, from);
  }
}

/** JSON leaves these out. */
export const NO_DETAILS = {
  group: null,
  topic: null,
  clientHost: null,
  durationMs: null,
  isSuccess: null,
  retryTimes: null,
  outcome: null,
  requestId: null,
} as const;

type Reader = (
  fields: readonly string[],
) => Partial<TraceEvent> & Pick<TraceEvent, "event" | "messageId" | "timeMs">;

const READERS: Readonly<Record<string, Reader>> = {
  Pub: (fields) => ({
    event: "sent",
    timeMs: numberAt(fields, 1),
    group: fields[3] ?? null,
    topic: fields[4] ?? null,
    messageId: fields[5] ?? "",
    durationMs: numberAt(fields, 10),
    isSuccess: fields[fields.length === 13 ? 12 : 13] === "true",
    clientHost: fields[14] || null,
  }),
  SubBefore: (fields) => ({
    event: "consuming",
    timeMs: numberAt(fields, 1),
    group: fields[3] ?? null,
    requestId: fields[4] ?? null,
    messageId: fields[5] ?? "",
    retryTimes: numberAt(fields, 6),
    clientHost: fields[8] || null,
  }),
  SubAfter: (fields) => ({
    event: "consumed",
    requestId: fields[1] ?? null,
    messageId: fields[2] ?? "",
    durationMs: numberAt(fields, 3),
    isSuccess: fields[4] === "true",
    outcome: fields[6] ? CONSUME_OUTCOMES[Number(fields[6])] ?? null : null,
    timeMs: numberAt(fields, 7),
    group: fields[8] || null,
  }),
  EndTransaction: (fields) => ({
    event: "transaction ended",
    timeMs: numberAt(fields, 1),
    group: fields[3] ?? null,
    topic: fields[4] ?? null,
    messageId: fields[5] ?? "",
    isSuccess: fields[11] === "COMMIT_MESSAGE",
    outcome: fields[11]?.toLowerCase().replaceAll("_", " ") ?? null,
  }),
};

function numberAt(fields: readonly string[], index: number): number {
  const value = Number(fields[index] ?? 0);
  return Number.isFinite(value) ? value : 0;
}
