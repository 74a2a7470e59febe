// SPDX-License-Identifier: Apache-2.0
/** Admin requests that read and search messages. */
import { TAG_EXPRESSION } from "../protocol/bodies/subscription_data.ts";
import { pullRequest, pullResponse } from "../protocol/headers/pull.ts";
import { queryMessageRequest, viewMessageRequest } from "../protocol/headers/query.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { PullSysFlag } from "../protocol/message/sys_flag.ts";
import { TOOLS_GROUP } from "../protocol/topic_name.ts";
import { refusal } from "./answer.ts";
import { expandBatches } from "./inner_batch.ts";
import { messagesOf, type ReceivedMessage } from "./received_message.ts";
import { isWanted, subscriptionOf } from "./subscription.ts";
import { type AdminPeer, answerTo, askFor } from "./ask.ts";

/** Added to the suspend time of a long poll to get its timeout. Apache ends polls up to 5 s late. */
const AFTER_SUSPEND_MS = 10_000;

export interface Pulled {
  /** SUCCESS, or one of the `PULL_…` codes. */
  readonly code: number;
  readonly messages: ReceivedMessage[];
  readonly nextOffset: number;
  readonly minOffset: number;
  readonly maxOffset: number;
}

export interface PullFrom {
  /** By default the group of tools, which every broker has. */
  readonly group?: string;
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
  readonly maxCount: number;
  /** `*`, or tags separated by `||`. */
  readonly tags?: string | undefined;
  /** An SQL92 filter instead of tags; requires `enablePropertyFilter`. */
  readonly sql?: string | undefined;
  /** Long-poll time; by default the broker responds immediately. */
  readonly suspendMs?: number | undefined;
  /** See `PullSysFlag.BULK`. */
  readonly isBulk?: boolean;
}

/** Filters again here: within a batch stored as one record, the broker applies neither offset nor tags. */
function wantedOf(body: Uint8Array, { topic, offset, tags = "*", sql }: PullFrom): ReceivedMessage[] {
  const subscription = subscriptionOf(topic, sql === undefined ? tags : { sql }, 0);
  return expandBatches(messagesOf(body), offset).filter((message) => isWanted(message, subscription));
}

/** Reads from a queue without committing an offset. */
export async function pull(broker: AdminPeer, from: PullFrom): Promise<Pulled> {
  const { records, ...range } = await pullRecords(broker, from);
  return { messages: records === null ? [] : wantedOf(records, from), ...range };
}

/** Like `pull`, with the records as they are stored. */
export async function pullRecords(
  broker: AdminPeer,
  from: PullFrom,
): Promise<Omit<Pulled, "messages"> & { readonly records: Uint8Array | null }> {
  const { suspendMs = 0 } = from;
  const fields = pullRequest.encode({
    consumerGroup: from.group ?? TOOLS_GROUP,
    topic: from.topic,
    queueId: from.queueId,
    queueOffset: from.offset,
    maxMsgNums: from.maxCount,
    sysFlag: PullSysFlag.SUBSCRIPTION | (suspendMs > 0 ? PullSysFlag.SUSPEND : 0) |
      (from.isBulk ? PullSysFlag.BULK : 0),
    commitOffset: 0,
    suspendTimeoutMillis: suspendMs,
    subscription: from.sql ?? from.tags ?? "*",
    subVersion: Date.now(),
    expressionType: from.sql === undefined ? TAG_EXPRESSION : "SQL92",
  });
  const patient = suspendMs > 0 ? { ...broker, timeoutMs: suspendMs + AFTER_SUSPEND_MS } : broker;
  const answer = await answerTo(patient, RequestCode.PULL_MESSAGE, fields);
  switch (answer.code) {
    case ResponseCode.SUCCESS:
    case ResponseCode.PULL_NOT_FOUND:
    case ResponseCode.PULL_RETRY_IMMEDIATELY:
    case ResponseCode.PULL_OFFSET_MOVED: {
      const { nextBeginOffset, minOffset, maxOffset } = pullResponse.decode(answer.fields);
      const records = answer.code === ResponseCode.SUCCESS ? answer.body : null;
      return { code: answer.code, records, nextOffset: nextBeginOffset, minOffset, maxOffset };
    }
    default:
      throw refusal(answer);
  }
}

/** The message at a commit log offset; undefined if none starts there. */
export async function viewMessage(
  broker: AdminPeer,
  topic: string | undefined,
  physicalOffset: number,
  onlyIfQueued?: true,
): Promise<ReceivedMessage | undefined> {
  const fields = viewMessageRequest.encode({
    offset: physicalOffset,
    topic,
    evenIfExpired: undefined,
    onlyIfQueued,
  });
  const answer = await askFor(broker, ResponseCode.SYSTEM_ERROR, RequestCode.VIEW_MESSAGE_BY_ID, fields);
  return answer?.body ? messagesOf(answer.body)[0] : undefined;
}

export interface MessageQuery {
  readonly topic: string;
  readonly key: string;
  /** `key` is a unique key, which clients show as the message id. */
  readonly isUniqueKey: boolean;
  readonly maxCount: number;
  readonly fromMs: number;
  readonly toMs: number;
}

export const ALL_TIME = { fromMs: 0, toMs: Number.MAX_SAFE_INTEGER } as const;

/** Finds messages by key, newest first. */
export async function findMessages(broker: AdminPeer, query: MessageQuery): Promise<ReceivedMessage[]> {
  const fields = queryMessageRequest.encode({
    topic: query.topic,
    key: query.key,
    maxNum: query.maxCount,
    beginTimestamp: query.fromMs,
    endTimestamp: query.toMs,
    _UNIQUE_KEY_QUERY: query.isUniqueKey ? "true" : undefined,
    indexType: undefined,
  });
  const answer = await askFor(broker, ResponseCode.QUERY_NOT_FOUND, RequestCode.QUERY_MESSAGE, fields);
  if (!answer?.body) return [];
  // The index holds only hashes, which can collide.
  return messagesOf(answer.body).filter((message) => message.topic === query.topic && hasKey(message, query));
}

function hasKey(message: ReceivedMessage, { key, isUniqueKey }: MessageQuery): boolean {
  if (message.messageId === key) return true;
  return !isUniqueKey && (message.properties.get("KEYS") ?? "").split(" ").includes(key);
}
