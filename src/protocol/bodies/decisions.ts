// SPDX-License-Identifier: Apache-2.0
/**
 * SKIP_MESSAGE, SETTLE_DEAD_LETTERS and LIST_SETTLED_LETTERS, only in rmq: an operator's decisions about single
 * messages. The responses are JSON.
 */
import { crc32 } from "node:zlib";
import { bool, header, type HeaderOf, int, long, optional, text, withDefault } from "../header.ts";

export const skipRequest = header({
  consumerGroup: text,
  /** The topic that holds the message, which may be a retry topic. */
  topic: text,
  queueId: int,
  offset: long,
  /** Keep the message as a dead letter. */
  deadLetter: withDefault(bool, false),
  /** Only check whether it can be skipped. */
  dryRun: withDefault(bool, false),
});
export type SkipRequest = HeaderOf<typeof skipRequest>;

export interface SkipResult {
  /** The later messages that a pulling consumer has fetched, and gets again. */
  readonly repeatedCount: number;
  /** An MQTT client that has the message. It is disconnected, because it could otherwise get no others. */
  readonly disconnectedClient?: string | undefined;
  /** A push consumer that has the message, and retries it by itself before it takes the next in order. */
  readonly retryingClient?: string | undefined;
}

export const MAX_LETTERS_SETTLED = 128;

export const settleRequest = header({
  consumerGroup: text,
  /** `resend` to the group, `mark` as resent by the caller, or `drop`. */
  action: text,
  /** Where the letters come from; empty if they don't say. Not needed for `drop`. */
  topic: withDefault(text, ""),
  queueId: int,
  /** In the dead-letter topic, separated by commas. */
  offsets: text,
  /** Also resend letters that are settled. */
  repeat: withDefault(bool, false),
  /** Only report what would happen. */
  dryRun: withDefault(bool, false),
});
export type SettleRequest = HeaderOf<typeof settleRequest>;

export interface SettleResult {
  /** `topic` is where a copy went. A letter with an `error` is unchanged. */
  readonly letters: readonly { offset: number; topic?: string | undefined; error?: string }[];
}

export const MAX_LETTER_IDS = 128;

export const settledLettersRequest = header({
  consumerGroup: text,
  /** Values of `letterIdHashOf`, separated by commas. With them, the response is `LetterPlaces`. */
  idHashes: optional(text),
});
export type SettledLettersRequest = HeaderOf<typeof settledLettersRequest>;

export function letterIdHashOf(id: string): number {
  return crc32(id);
}

/** The letters, settled or not, that may have the ids. */
export interface LetterPlaces {
  readonly places: readonly { queueId: number; queueOffset: number }[];
  /** The broker is still reading its letters; ask again. */
  readonly isUnfinished: boolean;
}

/** Consecutive dead letters that were settled together. */
export interface SettledLetters {
  readonly queueId: number;
  readonly startOffset: number;
  /** Exclusive. */
  endOffset: number;
  readonly action: "resent" | "dropped";
  readonly timeMs: number;
}

export interface SettledLetterList {
  /** The ranges in the order of their queues and offsets. */
  readonly ranges: readonly SettledLetters[];
}
