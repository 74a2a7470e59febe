// SPDX-License-Identifier: Apache-2.0
/** Chooses where a store keeps messages beyond its log. The code of tiers is loaded only by stores that have one. */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../base/message_of.ts";
import { rejectTiered, RETAINED_DIRECTORY, tiersNotePath } from "./checkpoint/store_contents.ts";
import { makeDurableDirectory } from "./files/make_directory.ts";
import { OwnFiles, ownPath } from "./files/own_files.ts";
import type { StoreOptions } from "./store_options.ts";
import { FORMAT_FOLDER } from "./tiers/format.ts";
import type { TiersFactory } from "./tiers/open.ts";

const logger = getLogger(["rmq", "store"]);

const HOUR_MS = 3_600_000;
const DEFAULT_CACHE_BYTES = 64 << 20;

export function logRetentionMsOf({ fileReservedHours }: StoreOptions): number {
  return Math.max(0, fileReservedHours * HOUR_MS);
}

/** The tier that a store opens with. @throws StoreCorruptError if it would lose sight of messages in another */
export async function chooseTier(options: StoreOptions): Promise<TiersFactory | undefined> {
  const { files, storeDirectory, tiers } = options;
  const retained = join(storeDirectory, RETAINED_DIRECTORY);
  if (tiers === undefined) {
    rejectTiered(files, storeDirectory);
    return files.stat(retained) && await localTierOf(options);
  }
  return (await import("./tiers/open.ts")).prepareTiers(tiers);
}

/** At the first start with tiered storage, once the store is locked. @throws an error for the operator */
export async function moveLocalTier({ files, clock, storeDirectory, tiers }: StoreOptions): Promise<void> {
  const retained = join(storeDirectory, RETAINED_DIRECTORY);
  if (tiers === undefined || files.list(join(retained, FORMAT_FOLDER, "segments")).length === 0) return;
  logger.info("uploading {retained} to tiered storage; the broker starts afterwards", { retained });
  const { uploadLocalTier } = await import("./tiers/open.ts");
  const { newestName, conflictCount } = await uploadLocalTier(retained, tiers).catch((cause) => {
    throw new Error(
      `the messages in ${retained} can't be uploaded to tiered storage: ${messageOf(cause)}. ` +
        "Restart when it is reachable, or without tieredStoreUrl",
      { cause },
    );
  });
  const deleted = ownPath(storeDirectory, OwnFiles.deleted);
  const aside = join(conflictCount === 0 ? deleted : storeDirectory, `retained-${clock.nowMs()}`);
  makeDurableDirectory(files, deleted);
  if (newestName !== undefined) files.replace(tiersNotePath(storeDirectory), Buffer.from(`${newestName}\n`));
  files.rename(retained, aside);
  if (conflictCount === 0) return;
  logger.warn(
    "another member has uploaded {conflictCount} log files with other topics; this one's are in {aside}",
    { conflictCount, aside },
  );
}

/** Creates the directory if it is missing. */
export async function localTierOf(options: StoreOptions): Promise<TiersFactory> {
  const { files, storeDirectory, tierCacheBytes = DEFAULT_CACHE_BYTES } = options;
  const directory = join(storeDirectory, RETAINED_DIRECTORY);
  if (files.stat(directory) === undefined) makeDurableDirectory(files, directory);
  const { prepareLocalTier } = await import("./tiers/open.ts");
  return prepareLocalTier(directory, tierCacheBytes, () => logRetentionMsOf(options));
}
