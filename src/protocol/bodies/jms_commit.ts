// SPDX-License-Identifier: Apache-2.0
/**
 * The body of COMMIT_JMS_TRANSACTION and FIND_JMS_CONSUMED, which only rmq has: the length of a JSON object in
 * four bytes, the object, and the bodies of the sends. A response's body is a JSON array of indexes of receipts.
 *
 * A large commit has line breaks in its JSON, so that it can be written and parsed in parts:
 *
 *     {"sends":[ ⏎ rows, ⏎ rows ⏎ ],"receipts":[ ⏎ rows ⏎ ]}
 */
import { Buffer } from "node:buffer";
import { allSteps, type Steps } from "../../base/loop/steps.ts";
import { MalformedError } from "../header.ts";
import { plainSendRequest, type SendRequest } from "../headers/send.ts";
import { MAX_TABLE_VALUES, requireBoundedJson } from "../json_bounds.ts";
import { asBuffer } from "../message/record.ts";
import { groupNameProblem } from "../topic_name.ts";

/** A popped message. The store time tells it from a message that took its offset after a failover. */
export interface JmsReceipt {
  readonly group: string;
  readonly physicalOffset: number;
  readonly storeTimestampMs: number;
}

export interface JmsSend {
  readonly topic: string;
  readonly queueId: number;
  readonly bornTimestampMs: number;
  readonly properties: string;
  readonly body: Uint8Array;
}

export interface JmsCommit {
  readonly sends: readonly JmsSend[];
  readonly receipts: readonly JmsReceipt[];
}

const LENGTH_BYTES = 4;
const ROWS_PER_LINE = 500;
const [SENDS_LINE, RECEIPTS_LINE, LAST_LINE] = ['{"sends":[', '],"receipts":[', "]}"];

/** The header of the same send outside a transaction. It creates no topic. */
export function sendRequestOf({ topic, queueId, bornTimestampMs, properties }: JmsSend): SendRequest {
  return plainSendRequest({
    producerGroup: "JMS",
    topic,
    newTopicQueueCount: 0,
    queueId,
    bornTimestamp: bornTimestampMs,
    properties,
  });
}

export function encodeJmsCommit(commit: JmsCommit): Uint8Array {
  return allSteps(encodeInSteps(commit));
}

export function* encodeInSteps({ sends, receipts }: JmsCommit): Steps<Uint8Array> {
  const lines = [Buffer.from(`${SENDS_LINE}\n`)];
  yield* addRows(
    lines,
    sends,
    (one) => [one.topic, one.queueId, one.bornTimestampMs, one.properties, one.body.length],
  );
  lines.push(Buffer.from(`${RECEIPTS_LINE}\n`));
  yield* addRows(lines, receipts, (one) => [one.group, one.physicalOffset, one.storeTimestampMs]);
  lines.push(Buffer.from(LAST_LINE));
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(lines.reduce((sum, line) => sum + line.length, 0));
  return Buffer.concat([length, ...lines, ...sends.map(({ body }) => body)]);
}

function* addRows<T>(lines: Buffer[], items: readonly T[], rowOf: (item: T) => unknown[]): Steps {
  for (let from = 0; from < items.length; from += ROWS_PER_LINE) {
    if (from > 0) yield;
    const rows = JSON.stringify(items.slice(from, from + ROWS_PER_LINE).map(rowOf)).slice(1, -1);
    lines.push(Buffer.from(`${rows}${from + ROWS_PER_LINE < items.length ? "," : ""}\n`));
  }
}

/** The bodies are views. @throws MalformedError */
export function decodeJmsCommit(body: Uint8Array | null): JmsCommit {
  return allSteps(decodeInSteps(body));
}

/** The bodies are views. @throws MalformedError */
export function* decodeInSteps(body: Uint8Array | null): Steps<JmsCommit> {
  try {
    const bytes = asBuffer(body!);
    let at = LENGTH_BYTES + bytes.readUInt32BE(0);
    const [sends, receipts]: [JmsSend[], JmsReceipt[]] = [[], []];
    let rowCount = 0;
    for (const part of partsOf(bytes.subarray(LENGTH_BYTES, at))) {
      for (const [topic, queueId, bornMs, properties, bodyBytes] of part.sends) {
        const start = at;
        at += count(bodyBytes);
        sends.push({
          topic: text(topic),
          queueId: count(queueId),
          bornTimestampMs: count(bornMs, -Infinity),
          properties: text(properties),
          body: bytes.subarray(start, at),
        });
      }
      for (const [group, physicalOffset, storeMs] of part.receipts) {
        receipts.push({
          group: groupName(group),
          physicalOffset: count(physicalOffset),
          storeTimestampMs: count(storeMs),
        });
      }
      if (sends.length + receipts.length < rowCount + ROWS_PER_LINE) continue;
      rowCount = sends.length + receipts.length;
      yield;
    }
    if (at !== bytes.length) throw new Error(`it has ${bytes.length} bytes instead of ${at}`);
    return { sends, receipts };
  } catch (error) {
    throw new MalformedError(`the JMS commit is malformed: ${(error as Error).message}`);
  }
}

/** One part for each line of rows. A broker of version 0.1.0 sends a single line. */
function* partsOf(json: Buffer): Generator<Record<keyof JmsCommit, unknown[][]>> {
  let end = json.indexOf("\n");
  if (end < 0) return yield JSON.parse(boundedText(json));
  if (json.toString("utf8", 0, end) !== SENDS_LINE) throw new Error("it does not begin with its sends");
  let list: keyof JmsCommit = "sends";
  for (const lastEnd = json.lastIndexOf("\n"); end < lastEnd;) {
    const start = end + 1;
    end = json.indexOf("\n", start);
    const line = boundedText(json.subarray(start, end));
    if (line === RECEIPTS_LINE) list = "receipts";
    else {yield {
        sends: [],
        receipts: [],
        [list]: JSON.parse(`[${line.endsWith(",") ? line.slice(0, -1) : line}]`),
      };}
  }
  if (list !== "receipts") throw new Error("it has no receipts");
}

function boundedText(json: Buffer): string {
  return requireBoundedJson(json, MAX_TABLE_VALUES).toString();
}

export function encodeIndexes(indexes: readonly number[]): Uint8Array {
  return Buffer.from(JSON.stringify(indexes));
}

export function decodeIndexes(body: Uint8Array | null): number[] {
  return body?.length ? JSON.parse(asBuffer(body).toString()) : [];
}

function text(value: unknown): string {
  if (typeof value !== "string") throw new Error("a name is not a string");
  return value;
}

/** The master keeps these names in memory. */
function groupName(value: unknown): string {
  const problem = groupNameProblem(text(value));
  if (problem !== undefined) throw new Error(problem);
  return value as string;
}

function count(value: unknown, min = 0): number {
  if (!Number.isSafeInteger(value) || (value as number) < min) throw new Error("a number is out of range");
  return value as number;
}
