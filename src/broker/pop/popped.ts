// SPDX-License-Identifier: Apache-2.0
/** What a pop asks of each queue, and what it has collected. */
import type { PoppedQueue } from "../../protocol/pop_receipt.ts";
import type { GetResult, MessageFilter } from "../../store/types.ts";
import type { Holder } from "./cursors/lease.ts";
import type { PopOrder } from "./cursors/selection.ts";
import type { GrowthFence } from "./growth_fence.ts";
import type { MixedPop } from "./mixed_pop.ts";

/** No further message is read beyond this size: clients reject frames over 16 MiB. */
export const MAX_POP_BYTES = 4 << 20;

/** The parameters of a pop that apply to all queues. */
export interface PopQuery {
  /** The requested topic, even while one of its retry topics or lite topics is read. */
  readonly topic: string;
  /** Or the name of a member of a broadcasting group. */
  readonly group: string;
  readonly maxCount: number;
  /** The result of `leaseMsOf`. */
  readonly invisibleMs: number;
  readonly order: PopOrder;
  readonly attemptId: string | undefined;
  /** A server renews the leases on behalf of the client. */
  readonly isRenewed: boolean;
  readonly filter: MessageFilter | undefined;
  /** If it is set, `filter` also passes the messages of other members. */
  readonly mixed?: MixedPop | undefined;
  readonly fence?: GrowthFence | undefined;
  /** From `Cursors.newToken`. */
  readonly popTimeMs: number;
  readonly holder?: Holder;
  /** See `PopExtras`. */
  readonly maxAttempts?: number | undefined;
  /** A pop in order by key gets the messages of one key only. */
  readonly isOneKey?: boolean;
}

/** Accumulates the result of one pop. */
export class Popped {
  readonly records: Uint8Array[] = [];
  /** The reads that `records` came from. */
  readonly reads: GetResult[] = [];
  messageCount = 0;
  byteCount = 0;
  /** Messages left in the queues. */
  restCount = 0;
  readonly queues: PoppedQueue[] = [];
  /** Like `queues`, with the topic in which each message is stored. */
  readonly leased: { topic: string; queueId: number; offsets: readonly number[] }[] = [];
  /** For each message of an ordered pop: how often it was delivered before. */
  readonly attempts: number[] = [];
  /** Messages were skipped, and later ones have not been examined yet. */
  hasMore = false;
  /** A queue was skipped because it was being read, blocked or at its in-flight limit. It may be free now. */
  sawBusy = false;
  /** Another pop's disk read for which a queue was skipped. */
  otherRead: Promise<void> | undefined;
  /** No lease can be stored now, so an immediate retry is pointless. */
  isRefused = false;
  /** Like `hasMore`, for a scan past busy keys or expired messages, which goes on even in a short poll. */
  isLookingAhead = false;
  /** The response may take nothing more. */
  isComplete = false;
  /** The response consists of a suspect; see `protocol/attempts.ts`. */
  hasSuspect = false;

  /** How many more messages the response can take. */
  roomFor({ maxCount }: PopQuery): number {
    return this.isComplete || this.byteCount >= MAX_POP_BYTES ? 0 : maxCount - this.messageCount;
  }
}
