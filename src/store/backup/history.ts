// SPDX-License-Identifier: Apache-2.0
/** Decides whether a store may become the latest backup, so that all members of a set write one history. */
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { findLockHolder } from "../../base/runtime/file_lock.ts";
import { OwnFiles, ownPath } from "../files/own_files.ts";
import type { StoreReader } from "../inspect/reader.ts";
import type { Manifest } from "./manifest.ts";
import { type MemberPosition, readStanding, STANDING_RENEW_MS } from "./standing.ts";

/** Longer than a set needs to drop a stuck slave. */
const CONFIRM_WAIT_MS = 15_000;
const CONFIRM_POLL_MS = 100;
const FROZEN_MS = 6 * STANDING_RENEW_MS;
const AS_IT_IS = "To back up this store as it is, pass --offline";

/** A broker that is `dead` did not stop properly. */
export type BrokerState = "running" | "stopped" | "dead";

export async function brokerStateOf(reader: StoreReader, directory: string): Promise<BrokerState> {
  const openedMs = () => reader.stat(join(directory, "abort"))?.modifiedMs;
  const before = openedMs();
  if (await findLockHolder(join(directory, "lock")) !== undefined) return "running";
  return before !== undefined && before === openedMs() ? "dead" : "stopped";
}

export function deadBrokerError(directory: string): Error {
  return new Error(
    `the broker of ${directory} is not running and did not stop properly, so backups of it go stale. ` +
      `Start it, or back up the broker that has taken over. ${AS_IT_IS}`,
  );
}

/**
 * Waits until no failover can remove the log before `logEnd`.
 * @param onWait may throw to cancel
 */
export async function confirmedStanding(
  reader: StoreReader,
  directory: string,
  logEnd: number,
  onWait: () => void,
): Promise<MemberPosition> {
  const deadlineMs = performance.now() + CONFIRM_WAIT_MS;
  for (;;) {
    const standing = readStanding(reader, directory);
    const doubt = standing === undefined ? "is starting" : doubtAbout(standing, logEnd);
    if (doubt === undefined) return standing!;
    if (performance.now() > deadlineMs) {
      throw new Error(`the broker of ${directory} ${doubt}; back up the set's master. ${AS_IT_IS}`);
    }
    onWait();
    await delay(CONFIRM_POLL_MS);
  }
}

function doubtAbout({ role, confirmedOffset, timeMs }: MemberPosition, logEnd: number): string | undefined {
  if (Date.now() - timeMs > FROZEN_MS) return "seems to hang";
  if (role === "adrift") return "has no master";
  return confirmedOffset < logEnd
    ? `has a log that its set confirms only up to offset ${confirmedOffset}`
    : undefined;
}

export interface Candidate {
  readonly source: string;
  readonly logEnd: number;
  /** Undefined outside a controlled set. */
  readonly standing: MemberPosition | undefined;
  /** Whether its log has the last message of the latest backup, or begins after that. */
  readonly continues: boolean;
}

/** Why `candidate` must not follow the latest backup, if so. */
export function whyBehind(
  { source, logEnd, standing, continues }: Candidate,
  latest: Manifest,
): string | undefined {
  const isShorter = logEnd < latest.logEnd;
  const lacks = continues ? undefined : "its log lacks messages of that backup";
  if (standing === undefined || latest.epoch === undefined) {
    // After a power cut, a broker's own log may be shorter than its backup.
    return source !== latest.source && (isShorter || latest.epoch !== undefined) ? lacks : undefined;
  }
  if (standing.epoch < latest.epoch) {
    return `it is at epoch ${standing.epoch}, and that backup at ${latest.epoch}`;
  }
  // An unclean election may cut confirmed messages. A slave with a shorter log may only be lagging.
  const isSuccessor = standing.epoch > latest.epoch && (standing.role === "master" || !isShorter);
  return isSuccessor ? undefined : lacks;
}

/** Whether the store was restored after the history of `latest` began. It then starts a new one. */
export function isRestoredSince(reader: StoreReader, directory: string, latest: Manifest): boolean {
  const path = ownPath(directory, OwnFiles.restored);
  return reader.stat(path) !== undefined &&
    Number(Buffer.from(reader.read(path)).toString()) > (latest.historyMs ?? 0);
}
