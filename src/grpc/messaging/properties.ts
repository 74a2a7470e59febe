// SPDX-License-Identifier: Apache-2.0
/** Stored properties that are not a user's own. [RMQ MessageConst] */
import { Property } from "../../protocol/message/properties.ts";

export const BORN_HOST = "__BORNHOST";
export const TRACE_CONTEXT = "TRACE_CONTEXT";

/** Rejected in a send, and hidden from consumers. */
export const RESERVED_PROPERTIES: ReadonlySet<string> = new Set(
  `KEYS TAGS WAIT DELAY RETRY_TOPIC ORIGIN_GROUP REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET
  BUYER_ID ORIGIN_MESSAGE_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MSG_REGION TRACE_ON
  UNIQ_KEY EXTEND_UNIQ_INFO MAX_RECONSUME_TIMES CONSUME_START_TIME TRAN_PREPARED_QUEUE_OFFSET DUP_INFO
  INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL ARRIVE_TIME PUSH_REPLY_TIME CLUSTER MSG_TYPE POP_CK
  POP_CK_OFFSET 1ST_POP_TIME INNER_MULTI_QUEUE_OFFSET TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS
  TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL
  __BORNHOST BORN_TIMESTAMP DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32# _SYS_MSG_PRIORITY_
  INNER_MULTI_DISPATCH INNER_NUM INNER_BASE __LITE_TOPIC`.split(/\s+/),
);

/**
 * Dropped from a send. As in Apache, consumers see these as user properties, so applications copy them to new
 * messages, where an inherited check count would make the broker give up a transaction unchecked.
 */
export const INHERITED_PROPERTIES: ReadonlySet<string> = new Set([
  Property.TRANSACTION_CHECK_TIMES,
  Property.TRANSACTION_ID,
  Property.SHARDING_KEY,
]);
