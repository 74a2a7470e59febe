// SPDX-License-Identifier: Apache-2.0
/** A group's hold on a pending message. */
import { MAX_CLIENT_ID_LENGTH } from "../../../protocol/headers/pop.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { HostAddress } from "../../../remoting/connection.ts";

/** The state of a pending message. Messages of one response share it, so it is replaced and never changed. */
export interface Lease {
  /** The pop time, which the receipt repeats. `NO_TOKEN` while the message waits behind another of its key. */
  readonly token: number;
  /** By the monotonic clock. Read it with `dueMsOf`. */
  readonly dueMs: number;
  /** Earlier deliveries from this queue that count as attempts. */
  readonly attempts: number;
  /** The next delivery does not count as an attempt. */
  readonly isSuspended: boolean;
  /** The hash of the message group, or `NO_KEY` unless it was popped in order by key. */
  readonly key: number;
  /** An ordered pop that repeats this id gets the message again at once. */
  readonly attemptId: string | undefined;
  /** The period for which a server renews the lease on behalf of its client; 0 if none does. */
  readonly renewalMs: number;
  /** Extends all of a group's renewed leases from before a restart, whose renewals may have stopped. */
  readonly inherited: { untilMs: number } | undefined;
  /** The pop has stated a limit of attempts, and its consumer has reported no failure. */
  readonly awaitsReport?: boolean;
  /** This attempt is the last that the pop's limit allows. The journal does not keep it. */
  readonly isAtLimit?: boolean;
  /** The message has come alone for its last attempt, or its consumer has reported that attempt as failed. */
  readonly isLast?: boolean;
  /** When the time to live of an ordered message ends, and the lease with it. See `expiries.ts`. */
  readonly expiryMs?: number | undefined;
  /** The journal does not keep it. */
  readonly holder?: Holder | undefined;
}

/** The client that has popped a message. */
export interface Holder {
  /** Remoting clients state none. */
  readonly clientId: string | undefined;
  readonly address: HostAddress;
  /** A server renewed the lease at first. If it has stopped, the client has reported a failure. */
  readonly isRenewed: boolean;
}

export function holderOf(address: HostAddress, clientId: string | undefined, isRenewed = false): Holder {
  const isKept = clientId !== undefined && clientId !== "" && clientId.length <= MAX_CLIENT_ID_LENGTH;
  return { clientId: isKept ? clientId : undefined, address, isRenewed };
}

export type Leased = readonly [offset: number, lease: Lease];

export const NO_TOKEN = 0;
export const NO_KEY = 0;

const MAX_LEASE_MS = 365 * 24 * 3_600_000;

/** The length of the lease that a client asks for. @throws ResponseError INVALID_PARAMETER */
export function leaseMsOf(invisibleMs: number): number {
  if (invisibleMs <= MAX_LEASE_MS) return Math.max(0, Math.ceil(invisibleMs));
  throw new ResponseError(ResponseCode.INVALID_PARAMETER, "invisibleTime is longer than a year");
}

export function dueMsOf({ dueMs, inherited, expiryMs = Infinity }: Lease): number {
  return Math.min(inherited === undefined ? dueMs : Math.max(dueMs, inherited.untilMs), expiryMs);
}

/** The attempts that a message has had once this lease has ended without an ack. */
export function attemptsAfter({ token, attempts, isSuspended }: Lease): number {
  return token === NO_TOKEN || isSuspended ? attempts : attempts + 1;
}

/** Whether the lease ends without a word from a consumer that may have crashed, and that had others too. */
export function endsInSilence({ awaitsReport, isSuspended, isLast }: Lease): boolean {
  return awaitsReport === true && !isSuspended && !isLast;
}

/** Whether the message becomes a dead letter when the lease ends. */
export function endsInDeadLetter({ isLast, isSuspended }: Lease): boolean {
  return isLast === true && !isSuspended;
}

/** The lease of a message that waits behind another of its key. */
export function waitingLease(key: number, attempts = 0): Lease {
  return {
    token: NO_TOKEN,
    dueMs: 0,
    attempts,
    isSuspended: false,
    key,
    attemptId: undefined,
    renewalMs: 0,
    inherited: undefined,
  };
}
