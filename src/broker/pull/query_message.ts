// SPDX-License-Identifier: Apache-2.0
/** QUERY_MESSAGE (12) and VIEW_MESSAGE_BY_ID (33). [RMQ QueryMessageProcessor] */
import { UnreachableError } from "../../base/unreachable_error.ts";
import {
  queryMessageRequest,
  queryMessageResponse,
  viewMessageRequest,
} from "../../protocol/headers/query.ts";
import { LEASED_TOPIC } from "../../protocol/message/private_topics.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
import type { Handler, Request } from "../../remoting/request.ts";

type Query = [topic: string, key: string, maxCount: number, beginMs: number, endMs: number];

interface Found {
  readonly records: readonly Uint8Array[];
  readonly lastUpdateTimestampMs: number;
  readonly lastUpdatePhysicalOffset: number;
}

export interface QueryMessageOptions {
  store: {
    readWrittenRecord(physicalOffset: number): Uint8Array | undefined;
    readCarried?(physicalOffset: number): Uint8Array | undefined;
    isQueued(record: MessageRecord): boolean;
    queryByKey(...query: Query): Found | Promise<Found>;
    queryByTags(...query: Query): Promise<Found>;
    readonly retention?: { hidesRecord(record: Uint8Array): boolean };
    readonly tiers?: {
      fetchRecord(physicalOffset: number): Promise<Uint8Array | undefined>;
      readRecord(physicalOffset: number): Uint8Array | undefined;
    } | undefined;
  };
  /** Repeats the access check, which sees only messages in memory or on the disk. @throws if it fails */
  readmit?: (request: Request) => void;
  /** The result limit of queries by unique key. */
  queryMaxCount: number;
  /** The result limit of all queries. */
  indexQueryMaxCount: number;
}

/** The messages of a response must fit into one frame together with its header. */
const MAX_ANSWER_BYTES = MAX_FRAME_BYTES - 4096;

export function queryMessageHandlers(options: QueryMessageOptions): [number, Handler][] {
  return [
    [RequestCode.QUERY_MESSAGE, (request) => handleQuery(options, request)],
    [RequestCode.VIEW_MESSAGE_BY_ID, (request) => handleView(options, request)],
  ];
}

/** The `indexType` of a query by tags. [RMQ MessageConst.INDEX_TAG_TYPE] */
const BY_TAGS = "T";

function handleQuery(options: QueryMessageOptions, request: Request): Response | Promise<Response> {
  const { store, queryMaxCount, indexQueryMaxCount } = options;
  const { topic, key, maxNum, beginTimestamp, endTimestamp, indexType, _UNIQUE_KEY_QUERY } =
    queryMessageRequest.decode(request.fields);
  // These copies have the keys of all topics' messages.
  if (topic === LEASED_TOPIC) throw new ResponseError(ResponseCode.NO_PERMISSION, `${topic} is private`);
  const isUniqueKey = _UNIQUE_KEY_QUERY?.toLowerCase() === "true";
  const maxCount = Math.min(Math.max(isUniqueKey ? queryMaxCount : maxNum, 0), indexQueryMaxCount);
  const query: Query = [topic, key, maxCount, beginTimestamp, endTimestamp];
  if (!isUniqueKey && indexType === BY_TAGS) return store.queryByTags(...query).then(answer);
  const found = store.queryByKey(...query);
  return found instanceof Promise ? found.then(answer) : answer(found);
}

function answer(found: Found): Response {
  const fields = queryMessageResponse.encode({
    indexLastUpdateTimestamp: found.lastUpdateTimestampMs,
    indexLastUpdatePhyoffset: found.lastUpdatePhysicalOffset,
  });
  const body = fitting(found.records);
  if (body.length > 0) return { code: ResponseCode.SUCCESS, fields, body };
  return {
    code: ResponseCode.QUERY_NOT_FOUND,
    fields,
    remark: "can not find message, maybe time range not correct",
  };
}

/** The leading records that fit into one response. */
function fitting(records: readonly Uint8Array[]): readonly Uint8Array[] {
  let bytes = 0;
  for (const [index, record] of records.entries()) {
    bytes += record.length;
    if (bytes > MAX_ANSWER_BYTES) return records.slice(0, index);
  }
  return records;
}

function handleView(options: QueryMessageOptions, request: Request): Response | Promise<Response> {
  const { offset, evenIfExpired, onlyIfQueued } = viewMessageRequest.decode(request.fields);
  const missing = () =>
    new ResponseError(ResponseCode.SYSTEM_ERROR, `can not find message by the offset, ${offset}`);
  const answerWith = (body: Uint8Array): Response => {
    if (!evenIfExpired && options.store.retention?.hidesRecord(body)) throw missing();
    if (onlyIfQueued && !options.store.isQueued(requireRecord(body, 0, false))) throw missing();
    return { code: ResponseCode.SUCCESS, body };
  };
  // A slave compares its log with its master's by this request, so unflushed records must be found too.
  const record = options.store.readWrittenRecord(offset) ?? options.store.readCarried?.(offset) ??
    options.store.tiers?.readRecord(offset);
  if (record !== undefined) return answerWith(record);
  const { tiers } = options.store;
  if (tiers === undefined) throw missing();
  return tiers.fetchRecord(offset).then((fetched) => {
    if (fetched === undefined) throw missing();
    options.readmit?.(request);
    // Only a record that is still in memory was seen by the check.
    const body = tiers.readRecord(offset);
    if (body === undefined) throw new UnreachableError("its cache is too small; try again");
    return answerWith(body);
  });
}
