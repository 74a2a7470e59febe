// SPDX-License-Identifier: Apache-2.0
/**
 * How sessions move from one master, the giver, to another, the taker. Each step is a question "adopt".
 *
 * 1. The giver disconnects the clients, and sends the rows. The taker copies all logs to their ends and subscribes, so
 *    its subscriptions get nothing that the clients have had.
 * 2. The giver copies all logs to their ends, so its backlogs reach up to the taker's subscriptions, and sends them.
 *    The taker leaves out the messages that its subscriptions have got too.
 * 3. The taker saves the sessions. Only then does the giver end them.
 *
 * A crash leaves the giver's session, or two complete ones, of which a comparison ends one.
 */
import { sleep } from "../../base/loop/clock.ts";
import type { Broker } from "../broker_view.ts";
import type { Peers } from "../cluster/peers.ts";
import type { Confirmations } from "../confirmations.ts";
import type { Counts } from "../counts.ts";
import type { Backlog } from "../delivery/backlog.ts";
import type { SessionRow, SubscriptionRow } from "../sessions/changes.ts";
import type { Sessions } from "../sessions/sessions.ts";

export const STEP_TIMEOUT_MS = 60_000;
const POLL_MS = 2;

export interface MoveContext extends Broker {
  readonly peers: Peers;
  readonly sessions: Sessions;
  readonly backlog: Backlog;
  readonly confirmations: Confirmations;
  readonly counts: Counts;
  readonly journal: { readonly hasGaps: boolean };
  readonly router: { readonly offset: number };
  readonly restored: Promise<void>;
  readonly isClosed: boolean;
}

/** Resolves once all that is appended so far is durable, and is in the backlogs. @throws Error */
export async function untilRouted(context: MoveContext): Promise<void> {
  const { store, clock, confirmations, router } = context;
  const endOffset = store.maxPhysicalOffset;
  const endMs = clock.monotonicMs() + STEP_TIMEOUT_MS / 2;
  let isDurable = false;
  let failure: unknown;
  const waiter = {
    isWanted: true,
    confirm() {
      isDurable = true;
    },
    fail(error: unknown) {
      failure = error;
    },
  };
  confirmations.add(waiter);
  while (!isDurable || router.offset < endOffset) {
    if (failure !== undefined) throw failure;
    waiter.isWanted = !context.isClosed && clock.monotonicMs() < endMs;
    if (!waiter.isWanted) throw new Error("the disk or the slaves have not confirmed the log");
    await sleep(clock, POLL_MS);
  }
}

/** Resolves once the backlogs have all that the cluster has acknowledged. See `Peers.requireAllCopied`. */
export async function catchUp(context: MoveContext, sets: readonly string[] | undefined): Promise<void> {
  await context.peers.requireAllCopied(sets);
  await untilRouted(context);
}

/** The log offsets of a subscription's QoS 2 messages that await their PUBREC. */
export function unreceivedOffsetsOf({ sending = [] }: SessionRow, text: string): number[] {
  return sending.flatMap(([, offset = -1, , , filters]) =>
    offset >= 0 && filters!.includes(text) ? [offset] : []
  );
}

/** After a restart, the position may have passed a QoS 2 message that is in flight. */
export function firstNeededOffsetOf(row: SessionRow, [text, position]: SubscriptionRow): number {
  return Math.min(position, ...unreceivedOffsetsOf(row, text));
}
