// SPDX-License-Identifier: Apache-2.0
/**
 * When a message has used up its attempts. Every delivery counts, but silence, which is an expired lease or a lost
 * connection, makes a dead letter only of a message that came alone. Otherwise a message that crashes its consumer
 * would take all that were fetched with it. Attempts count from 1.
 */
import { isDlqTopic } from "./message/retry_topic.ts";

/** In a pop, this stands for the limit of the consumer's group. */
export const GROUP_LIMIT = 0;

/** False for dead letters, which have used up their attempts already and must still be readable. */
export function limitsDeliveries(topic: string): boolean {
  return !isDlqTopic(topic);
}

export function maxAttemptsOf({ retryMaxTimes }: { readonly retryMaxTimes: number }): number {
  return Math.max(0, retryMaxTimes) + 1;
}

/** Whether the message becomes a dead letter if its consumer reports a failure, or has it alone and is silent. */
export function isLastAttempt(attempt: number, maxAttempts: number): boolean {
  return attempt >= maxAttempts;
}

/**
 * Whether a message that arrives must become a dead letter instead of being processed. Apache's brokers and older
 * ones deliver beyond the limit, and so does a broker that has not stored the dead letter yet.
 */
export function isBeyondLimit(attempt: number, maxAttempts: number): boolean {
  return attempt > maxAttempts;
}

/** Whether a message comes alone after its attempt has ended in silence. */
export function isSuspect(attempt: number, maxAttempts: number): boolean {
  return attempt >= maxAttempts / 2;
}

/** The attempt that follows one which ended in silence and in company. The last is repeated under its number. */
export function attemptAfterSilence(attempt: number, maxAttempts: number): number {
  return Math.min(attempt + 1, maxAttempts);
}
