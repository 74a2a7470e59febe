// SPDX-License-Identifier: Apache-2.0
/** Turns the records of an old log back into the messages that producers have sent. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { decodeBatch } from "../../protocol/batch_body.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { SysFlag, TRANSACTION_MASK } from "../../protocol/message/sys_flag.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";
import { isDelayTopic, isUserTopic, isWaitingTopic } from "../../protocol/topic_rules.ts";

/** Properties that the old broker has added or acted on. */
const SPENT_PROPERTIES: readonly string[] = [
  Property.REAL_TOPIC,
  Property.REAL_QUEUE_ID,
  Property.CRC32,
  Property.INNER_MULTI_QUEUE_OFFSET,
  Property.DELAY,
  Property.TIMER_DELAY_SEC,
  Property.TIMER_DELAY_MS,
  Property.TIMER_DELIVER_MS,
  Property.TIMER_OUT_MS,
  Property.TIMER_ENQUEUE_MS,
  Property.TIMER_DEQUEUE_MS,
  Property.TIMER_ROLL_TIMES,
  Property.TRANSACTION_PREPARED,
  Property.TRANSACTION_PREPARED_QUEUE_OFFSET,
  Property.TRANSACTION_CHECK_TIMES,
];
const OF_THE_RECORD = TRANSACTION_MASK | SysFlag.INNER_BATCH | SysFlag.NEED_UNWRAP;

export interface Resendable extends Pick<MessageRecord, "topic" | "queueId" | "flag" | "sysFlag" | "body"> {
  readonly properties: ReadonlyMap<string, string>;
  /** The IDs under which a broker may have indexed it: its own, and that of its batch. */
  readonly ids: readonly string[];
}

/** Empty for a broker's own records, and for retries and dead letters, whose originals are in a log too. */
export function resendablesOf(record: MessageRecord): Resendable[] {
  const stored = parseProperties(record.properties);
  const topic = destinationOf(record, stored);
  if (!isUserTopic(topic) || stored.has(Property.TIMER_DEL_UNIQKEY)) return [];
  const queueId = topic === record.topic ? record.queueId : Number(stored.get(Property.REAL_QUEUE_ID)) || 0;
  const sysFlag = record.sysFlag & ~OF_THE_RECORD |
    (isHalfTopic(record.topic) ? SysFlag.TRANSACTION_PREPARED : 0);
  const parts = record.sysFlag & SysFlag.NEED_UNWRAP ? decodeBatch(record.body) : [record];
  return parts.map(({ body, flag, properties: text }, number) => {
    const properties = parseProperties(text);
    for (const name of SPENT_PROPERTIES) properties.delete(name);
    // The broker derives a lite topic's queue again.
    if (properties.has(Property.LITE_TOPIC)) properties.delete(Property.INNER_MULTI_DISPATCH);
    const wait = waitOf(record, stored);
    if (wait !== undefined) properties.set(...wait);
    const id = properties.get(Property.UNIQ_KEY) ?? madeUpId(record, number);
    properties.set(Property.UNIQ_KEY, id).set(Property.WAIT, "true");
    const ids = [...new Set([id, stored.get(Property.UNIQ_KEY) ?? id])];
    return { topic, queueId, flag, sysFlag, body, properties, ids };
  });
}

/** Reads a log once, to tell which delayed, timed and half messages still waited at its end. */
export class StillWaiting {
  /** The last record of each waiting message, by topic and ID, then by its producer's time and body. */
  readonly #offsets = new Map<string, Map<string, number>>();
  /** The queue offsets of open half messages. */
  readonly #halves = new Set<number>();

  note(record: MessageRecord): void {
    if (record.topic === SystemTopic.TRANS_OP_HALF) {
      for (const [offset] of Buffer.from(record.body).toString().matchAll(/\d+/g)) {
        this.#halves.delete(Number(offset));
      }
      return;
    }
    if (record.topic === SystemTopic.TRANS_HALF) this.#halves.add(record.queueOffset);
    const { name, version, recalled } = identityOf(record);
    if (recalled !== undefined) this.#offsets.delete(recalled);
    else if (isWaitingTopic(record.topic)) {
      this.#offsets.set(name, (this.#offsets.get(name) ?? new Map()).set(version, record.physicalOffset));
    } else if (this.#offsets.get(name)?.delete(version) && this.#offsets.get(name)!.size === 0) {
      this.#offsets.delete(name);
    }
  }

  /** Whether a later record has delivered, replaced, recalled or rolled back this one. */
  hasEnded(record: MessageRecord): boolean {
    if (!isWaitingTopic(record.topic)) return false;
    if (record.topic === SystemTopic.TRANS_HALF && !this.#halves.has(record.queueOffset)) return true;
    const { name, version } = identityOf(record);
    return this.#offsets.get(name)?.get(version) !== record.physicalOffset;
  }
}

function identityOf(record: MessageRecord): { name: string; version: string; recalled: string | undefined } {
  const properties = parseProperties(record.properties);
  const prefix = `${destinationOf(record, properties)}+`;
  const key = properties.get(Property.TIMER_DEL_UNIQKEY);
  return {
    name: prefix + (properties.get(Property.UNIQ_KEY) ?? ""),
    version: `${record.bornTimestampMs} ${record.bodyCrc}`,
    recalled: key === undefined || key.startsWith(prefix) ? key : prefix + key,
  };
}

/** Includes abandoned transactions, which must not be delivered without a commit either. */
function isHalfTopic(topic: string): boolean {
  return isWaitingTopic(topic) && !isDelayTopic(topic);
}

function destinationOf({ topic }: MessageRecord, properties: ReadonlyMap<string, string>): string {
  return isWaitingTopic(topic) ? properties.get(Property.REAL_TOPIC) ?? topic : topic;
}

/** The property that makes a waiting message wait again. A delay level begins anew, so that it is never early. */
function waitOf(
  { topic, queueId }: MessageRecord,
  stored: ReadonlyMap<string, string>,
): [string, string] | undefined {
  if (isHalfTopic(topic)) return [Property.TRANSACTION_PREPARED, "true"];
  if (topic === SystemTopic.SCHEDULE) return [Property.DELAY, String(queueId + 1)];
  if (topic !== SystemTopic.WHEEL_TIMER) return undefined;
  // +1 ms rounds up to the same timer slot.
  return [Property.TIMER_DELIVER_MS, String(Number(stored.get(Property.TIMER_OUT_MS)) + 1)];
}

/** The same in every run, so that a second run finds the message. */
function madeUpId({ physicalOffset, storeTimestampMs, bodyCrc }: MessageRecord, number: number): string {
  return createHash("md5").update([physicalOffset, storeTimestampMs, bodyCrc, number].join()).digest("hex")
    .toUpperCase();
}
