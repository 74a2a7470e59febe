// SPDX-License-Identifier: Apache-2.0
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { ReplicationSlave, type ReplicationSlaveOptions } from "../log_shipping/mod.ts";
import type { SlaveSource } from "./master_return.ts";
import { probeOf } from "./slave.ts";

/** The fetch fails after this long without progress. */
const STALLED_MS = 30_000;
const POLL_MS = 100;

/**
 * Replicates another broker's log up to `endOffset` and flushes it. Rejects if the logs have diverged, the
 * transfer stalls or `stopping` is aborted.
 */
export async function fetchLog(
  options: ReplicationSlaveOptions,
  source: SlaveSource,
  endOffset: number,
  stopping?: AbortSignal,
): Promise<void> {
  const { store, clock } = options;
  const following = new ReplicationSlave(options);
  try {
    const arrived = reached(following, store, clock, endOffset, stopping);
    following.follow({ haAddress: source.haAddress, probe: probeOf(() => source.api) });
    await arrived;
  } finally {
    following.close();
  }
  await store.flush();
}

function reached(
  following: ReplicationSlave,
  store: ReplicationSlaveOptions["store"],
  clock: Clock,
  endOffset: number,
  stopping: AbortSignal | undefined,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let lastEnd = store.writtenOffset;
    let lastGrowthMs = clock.monotonicMs();
    const timer: Timer = clock.every(POLL_MS, () => {
      const { phase, problem } = following.state;
      const end = store.writtenOffset;
      if (end > lastEnd) lastGrowthMs = clock.monotonicMs();
      lastEnd = end;
      if (end >= endOffset) settle(resolve);
      else if (stopping?.aborted) settle(() => reject(stopping.reason));
      else if (phase === "REFUSING") settle(() => reject(new Error(problem)));
      else if (clock.monotonicMs() - lastGrowthMs > STALLED_MS) {
        settle(() => reject(new Error(problem ?? "the transfer has stalled")));
      }
    });
    const settle = (done: () => void) => {
      timer.cancel();
      done();
    };
  });
}
