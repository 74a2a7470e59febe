// SPDX-License-Identifier: Apache-2.0
import type { JsonFile } from "../state/json_file.ts";
import type { BrokerContext } from "../context.ts";
import { ConsumerOffsets } from "./consumer_offsets.ts";
import type { OffsetResets } from "./offset_resets.ts";

/** @param notes `ownPositions` keeps a slave's commits until its master has them */
export function openOffsets(
  context: BrokerContext,
  notes: { resets: OffsetResets; ownPositions: JsonFile | undefined },
): ConsumerOffsets {
  const offsets = ConsumerOffsets.open({
    files: context.files,
    directory: context.directory,
    clock: context.clock,
    flushIntervalMs: context.settings().consumerOffsetFlushIntervalMs,
    lightQueues: context.settings().lightQueues,
    ownFile: notes.ownPositions,
    onReset: (...moved) => notes.resets.note(...moved),
  });
  context.onStop(() => offsets.close());
  return offsets;
}
