// SPDX-License-Identifier: Apache-2.0
/**
 * Divides a broker's memory among all that clients can make it hold. What the shares leave is the
 * reserve: for the runtime and its garbage, idle connections, the store, replication and operators.
 */
import { usableMemory } from "./memory.ts";
import { brokersInProcess } from "./process_share.ts";

/** What a broker takes before any client has come. */
const BASE_BYTES = 134_217_728;

/** The shares of the memory beyond `BASE_BYTES`. */
const SHARES = {
  /** Incomplete requests and unsent responses of all ports: `clientBuffers`. */
  buffers: 1 / 8,
  /** Counts twice: for held pulls, and for open gRPC calls. */
  heldRequests: 1 / 32,
  /** Counts twice: for the gRPC sends that a member of a controlled set passes to its master, and to any master. */
  forwardedSends: 1 / 48,
  /** Popped messages that are not acknowledged. */
  popPending: 1 / 16,
  /** Messages of orderly groups that wait behind another of their message group. */
  popWaiting: 1 / 32,
  /** Counts twice: for JMS messages that are not stored or committed yet, and for unacknowledged ones. */
  jmsEachWay: 1 / 16,
  /** Sessions, subscriptions and ordinary wills. */
  mqttSessions: 1 / 8,
  mqttRetained: 1 / 16,
  mqttWills: 1 / 64,
  mqttFilters: 1 / 64,
} as const;

export interface MemoryBudget {
  readonly totalBytes: number;
  /** Where a key or a fixed limit bounds the same thing, the lower one counts. */
  readonly bytesFor: Readonly<Record<keyof typeof SHARES, number>>;
}

let processBytes: number | undefined;

/** @param givenBytes 0 for this thread's part of the memory that the process may use */
export function memoryBudget(givenBytes = 0): MemoryBudget {
  processBytes ??= usableMemory().totalBytes;
  const totalBytes = givenBytes || Math.floor(processBytes / brokersInProcess());
  const sharedBytes = Math.max(totalBytes - BASE_BYTES, totalBytes / 2);
  const parts = Object.entries(SHARES).map(([use, share]) => [use, Math.floor(sharedBytes * share)]);
  return { totalBytes, bytesFor: Object.fromEntries(parts) };
}
