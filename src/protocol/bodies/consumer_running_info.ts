// SPDX-License-Identifier: Apache-2.0
/** A consumer's response to GET_CONSUMER_RUNNING_INFO. [RMQ ConsumerRunningInfo] */
import { parseJsonObject } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asNumber, asObject, asText, asTextMap } from "./json_fields.ts";
import { type MessageQueue, queueKeyedEntries } from "./message_queue.ts";

export interface ConsumerRunningInfo {
  /** Settings and state under the client's own keys, such as `PROP_CLIENT_VERSION`. */
  readonly properties: ReadonlyMap<string, string>;
  /** The assigned queues and their progress. */
  readonly queues: readonly (readonly [MessageQueue, ProcessQueueInfo])[];
  /** The statuses, by topic. */
  readonly statuses: ReadonlyMap<string, ConsumeStatus>;
  /** The filter expression by topic. */
  readonly subscriptions: ReadonlyMap<string, string>;
  /** Thread dumps, if requested. */
  readonly jstack: string | undefined;
}

export interface ProcessQueueInfo {
  readonly commitOffset: number;
  /** Messages that it has fetched and not yet consumed. */
  readonly cachedMessages: number;
  readonly isLocked: boolean;
  readonly isDropped: boolean;
  readonly lastPullMs: number;
  readonly lastConsumeMs: number;
}

export interface ConsumeStatus {
  /** Pull and consume latency. */
  readonly pullMs: number;
  readonly consumeMs: number;
  readonly pulledPerSecond: number;
  readonly consumedPerSecond: number;
  readonly failedPerSecond: number;
  /** The failures within the last hour. */
  readonly failed: number;
}

/** @throws MalformedError if it is not a JSON object */
export function decodeConsumerRunningInfo(body: Uint8Array | null): ConsumerRunningInfo {
  const object = parseJsonObject(body);
  const queues = queueKeyedEntries(object.mqTable).map(([queue, value]) => {
    const info = asObject(value);
    return [queue, {
      commitOffset: asInteger(info.commitOffset, 0),
      cachedMessages: asInteger(info.cachedMsgCount, 0),
      isLocked: asBoolean(info.locked, false),
      isDropped: asBoolean(info.droped, false),
      lastPullMs: asInteger(info.lastPullTimestamp, 0),
      lastConsumeMs: asInteger(info.lastConsumeTimestamp, 0),
    }] as const;
  });
  const statuses = Object.entries(asObject(object.statusTable)).map(([topic, value]) => {
    const status = asObject(value);
    return [topic, {
      pullMs: asNumber(status.pullRT, 0),
      consumeMs: asNumber(status.consumeRT, 0),
      pulledPerSecond: asNumber(status.pullTPS, 0),
      consumedPerSecond: asNumber(status.consumeOKTPS, 0),
      failedPerSecond: asNumber(status.consumeFailedTPS, 0),
      failed: asInteger(status.consumeFailedMsgs, 0),
    }] as const;
  });
  return {
    properties: asTextMap(object.properties),
    queues,
    statuses: new Map(statuses),
    subscriptions: new Map(
      asArray(object.subscriptionSet).map(asObject).map((
        one,
      ) => [asText(one.topic, ""), asText(one.subString, "*")]),
    ),
    jstack: asText(object.jstack) || undefined,
  };
}
