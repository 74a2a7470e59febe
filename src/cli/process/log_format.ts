// SPDX-License-Identifier: Apache-2.0
/** Formats a log record as one line that names its broker. */
import { getJsonLinesFormatter, getTextFormatter, type TextFormatter } from "@logtape/logtape";
import { printable, printableLines } from "../../base/text/printable.ts";

const MAX_FRAMES = 8;
/** The depth limit also ends a cycle. */
const MAX_DEPTH = 4;

let brokerLabel: string | undefined;

/** Names the broker in all further lines of this thread: a machine's master and slave share their log files. */
export function logAs(label: string | undefined): void {
  brokerLabel = label;
}

export function jsonFormat(): TextFormatter {
  const format = getJsonLinesFormatter();
  return (record) =>
    printableLines(format({ ...record, properties: { ...record.properties, server: brokerLabel } }));
}

/** Warnings are expected, so only errors tell where they were thrown. */
export function textFormat(): TextFormatter {
  const [plain, traced] = [false, true].map((hasFrames) =>
    getTextFormatter({
      timestamp: "date-time",
      timeZone: null,
      category: (names) => (brokerLabel === undefined ? "" : `${brokerLabel} `) + names.join("·"),
      value: (value: unknown) => describe(value, 0) + (hasFrames ? framesOf(value) : ""),
    })
  );
  return (record) => {
    const format = record.level === "error" || record.level === "fatal" ? traced : plain;
    return `${printable(format(record).slice(0, -1))}\n`;
  };
}

function describe(value: unknown, depth: number): string {
  if (typeof value !== "object" || value === null) return String(value);
  if (depth > MAX_DEPTH) return "…";
  if (value instanceof Error) return describeError(value, depth);
  if (value instanceof Date) return value.toJSON();
  if (ArrayBuffer.isView(value)) return `${value.byteLength} bytes`;
  const inner = (one: unknown) => describe(one, depth + 1);
  const parts = Array.isArray(value) || value instanceof Set
    ? [...value].map(inner)
    : (value instanceof Map ? [...value] : Object.entries(value)).map(([key, one]) => `${key}=${inner(one)}`);
  return depth === 0 ? parts.join(", ") : `(${parts.join(", ")})`;
}

function describeError(error: Error, depth: number): string {
  const text = isSystemError(error) ? error.message : `${error.name}: ${error.message}`;
  const causes = error instanceof AggregateError ? error.errors : [error.cause];
  const untold = causes
    .filter((cause) => cause !== undefined && !(cause instanceof Error && text.includes(cause.message)))
    .map((cause) => describe(cause, depth + 1));
  return untold.length === 0 ? text : `${text} (caused by ${untold.join("; ")})`;
}

function framesOf(value: unknown): string {
  if (!(value instanceof Error) || isSystemError(value)) return "";
  const frames = value.stack?.match(/(?<=^ +at ).*/gm)?.slice(0, MAX_FRAMES) ?? [];
  return frames.length === 0 ? "" : ` [at ${frames.join(" < ")}]`;
}

/** System errors, such as a full disk, are clear without a stack trace. */
function isSystemError(error: Error): boolean {
  return "syscall" in error;
}
