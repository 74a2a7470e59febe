// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { recordCleanStop } from "./checkpoint/clean_stop.ts";
import { cutLog, type LogCut } from "./recovery/log_cut.ts";
import type { StoreParts } from "./store_parts.ts";

const logger = getLogger(["rmq", "store"]);

/** See `MessageStore.close`. @param cut asked after the last flush */
export async function closeStore(
  parts: StoreParts,
  isClean: boolean,
  cut: () => LogCut | undefined,
): Promise<void> {
  parts.refusal.refuse("SHUT_DOWN", "the store is shut down", false);
  parts.repairs.stop();
  // Running tasks may be waiting for a flush.
  parts.flusher.onClosing();
  parts.holders.onClosing();
  await parts.tiers?.close();
  await Promise.all([parts.rounds.stop(), parts.compacted.stop()]);
  // The last round may have opened the local tier.
  await parts.tiers?.close();
  try {
    parts.turn.end();
    await parts.flusher.stop();
    await parts.compacted.finish();
    await parts.derived.flush(true);
    const wanted = cut();
    if (wanted !== undefined) {
      const { directory, dispatcher: { dispatchedOffset }, log: { writtenOffset: endOffset } } = parts;
      const closing = {
        ...parts.opened,
        files: parts.options.files,
        directory,
        dispatchedOffset,
        endOffset,
      };
      return await cutLog(closing, wanted);
    }
    if (parts.refusal.isFinal || !isClean) return;
    if (parts.queues.hasLeftovers) throw new Error("files of deleted topics could not be removed");
    recordCleanStop({
      files: parts.options.files,
      directory: parts.directory,
      log: parts.log,
      queues: parts.queues,
      queuesAreTrimmed: parts.expiry.queuesAreTrimmed,
      dispatcher: parts.dispatcher,
      checkpoint: parts.opened.checkpoint,
    });
  } catch (error) {
    logger.error("the store could not be closed cleanly; the next start will check it: {error}", { error });
    if (parts.flusher.hasFailed) parts.failures.noteDoubt();
  } finally {
    await parts.index?.close().catch(() => {});
    parts.opened.markFile.close();
    parts.opened.checkpoint.close();
    parts.opened.open.closeAll();
    parts.directory.release();
  }
}
