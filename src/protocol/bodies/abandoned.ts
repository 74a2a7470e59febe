// SPDX-License-Identifier: Apache-2.0
/**
 * DECIDE_ABANDONED, only in rmq: an operator decides the abandoned transactions of a topic, a page at a time. The
 * body is a JSON object whose `ids` selects messages; without that key, all are selected. The response is JSON.
 */
import { bool, header, long, optional, text, withDefault } from "../header.ts";

export const ABANDONED_ACTIONS = ["check", "commit", "drop"] as const;
export type AbandonedAction = typeof ABANDONED_ACTIONS[number];

export const decideAbandonedRequest = header({
  topic: text,
  action: text,
  /** Only the transactions of this group. */
  producerGroup: optional(text),
  /** A range of queue offsets in TRANS_CHECK_MAX_TIME_TOPIC. */
  fromOffset: withDefault(long, 0),
  endOffset: withDefault(long, Number.MAX_SAFE_INTEGER),
  /** Only report what is selected. */
  dryRun: withDefault(bool, false),
});

export interface DecidedPage {
  /** A transaction with an `error` may still be abandoned. */
  readonly messages: readonly { readonly messageId: string; readonly error?: string | undefined }[];
  /** The range of the next request, which is empty after the last page. */
  readonly fromOffset: number;
  readonly endOffset: number;
}
