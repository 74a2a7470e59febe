// SPDX-License-Identifier: Apache-2.0
/**
 * gRPC clients acknowledge each message in a call of its own. Acks of one checkpoint that arrive in one socket
 * read are stored as one record, which saves most of their cost. None is answered before it is stored.
 */
import {
  isSameBatch,
  MAX_CHECK_POINT_MESSAGES,
  type PoppedBatch,
} from "../../protocol/bodies/check_point.ts";
import type { Call } from "../call.ts";

/** How many checkpoints may interleave and still be merged. Bounds the search. */
const SEARCH_DEPTH = 8;

/** Validated acks of one checkpoint. */
export interface Acks {
  readonly batch: PoppedBatch;
  readonly invisibleMs: number;
  readonly reviveQueueId: number;
  readonly offsets: number[];
}

export type AckCall = Pick<Call<void>, "answer" | "fail">;
/** Stores acks and then answers the call. May throw instead. */
export type AckSink = (acks: Acks, call: AckCall) => void;

class MergedCall implements AckCall {
  constructor(readonly acks: Acks, readonly calls: AckCall[]) {}

  answer(): void {
    for (const call of this.calls) call.answer();
  }

  fail(error: unknown): void {
    for (const call of this.calls) call.fail(error);
  }
}

/** Passes acks on to `store` in a microtask. */
export function mergingAcks(store: AckSink): AckSink {
  const pending: MergedCall[] = [];
  function flush(): void {
    for (const merged of pending.splice(0)) {
      try {
        store(merged.acks, merged);
      } catch (error) {
        merged.fail(error);
      }
    }
  }
  return (acks, call) => {
    for (let at = pending.length - 1; at >= Math.max(0, pending.length - SEARCH_DEPTH); at--) {
      if (!canMerge(pending[at].acks, acks)) continue;
      for (const offset of acks.offsets) pending[at].acks.offsets.push(offset);
      pending[at].calls.push(call);
      return;
    }
    if (pending.push(new MergedCall(acks, [call])) === 1) queueMicrotask(flush);
  };
}

function canMerge(one: Acks, other: Acks): boolean {
  return one.offsets.length + other.offsets.length <= MAX_CHECK_POINT_MESSAGES &&
    one.invisibleMs === other.invisibleMs && one.reviveQueueId === other.reviveQueueId &&
    isSameBatch(one.batch, other.batch);
}
