// SPDX-License-Identifier: Apache-2.0
/**
 * A slave's side of `table_feed.ts`: it copies the master's tables at each change, and its progress periodically.
 * Once it has copied everything from a quiet master, it rests for up to `QUIET_MS`. After any change the master is
 * not quiet for that long, so the slave can't miss one.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { successful } from "../../../requests/answer.ts";
import { MasterApi } from "../../../requests/master_api.ts";
import { QUIET_MS, tablesCopied, tablesOffered } from "../../../protocol/headers/member.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import type { HeldLock } from "../../clients/queue_locks.ts";
import type { CopyStep } from "../../state/copy_step.ts";
import { MetadataCopy, OFFSETS_STEP } from "../tables/metadata_copy.ts";
import type { FollowedMaster, LogFollower } from "./log_follower.ts";
import { decodeLocks } from "./lock_copy.ts";

const logger = getLogger(["rmq", "member"]);

/** A failover delivers again what was consumed since the last copy. */
const PROGRESS_MS = 3000;
/** For an Apache master, which announces no changes, and while the log is catching up. */
const POLL_MS = 2000;
const RETRY_MS = 500;
const LOOK_MS = 50;
const TIMEOUT_MS = 10_000;

export interface TableCopyOptions {
  clock: Clock;
  memberId: number;
  following: LogFollower;
  /** Called for each master. */
  steps: () => readonly CopyStep[];
  /** The `steps` that also run during a rest, because they renew the access lease. */
  accessSteps: readonly CopyStep[];
  /** Whether consumers have committed offsets here that the master lacks. */
  hasOwnCommits: () => boolean;
  /** Whether compacted or retained messages that are older than the log have yet to be copied. */
  lacksKeys: (master: MasterApi) => Promise<boolean>;
  /** Makes the copied tables durable. */
  flush: () => unknown;
}

export class TableCopy {
  /** The master's queue locks; undefined before the first copy. */
  locks: readonly HeldLock[] | undefined;
  readonly #options: TableCopyOptions;
  #running: Promise<void> | undefined;
  #isStopped = false;
  #endPause = () => {};

  constructor(options: TableCopyOptions) {
    this.#options = options;
  }

  start(): void {
    this.#running = this.#run();
  }

  /** Close `following` first, which ends the requests in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#endPause();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { following } = this.#options;
    while (!this.#isStopped) {
      if (following.isFollowing) await this.#copyFrom(following.master!);
      else if (following.state.lacksRoom) await this.#copyWhileFull(following.master!);
      else await this.#pause(LOOK_MS);
    }
  }

  /** Reports no version, because the log is behind. */
  async #copyWhileFull(master: FollowedMaster): Promise<void> {
    const { clock, following, steps } = this.#options;
    const isOver = () => this.#isStopped || following.master !== master || !following.state.lacksRoom;
    const api = MasterApi.at(master.client, master.address);
    const masterWhileFull = () => isOver() ? undefined : api;
    const tables = new MetadataCopy({ clock, master: () => undefined, masterWhileFull, steps: steps() });
    while (!isOver()) {
      await tables.copy();
      await this.#pause(POLL_MS, isOver);
    }
  }

  /** No version is reported before the first copy of everything, so a new member is not elected without it. */
  async #copyFrom(master: FollowedMaster): Promise<void> {
    const { clock, following, flush, lacksKeys, accessSteps, hasOwnCommits } = this.#options;
    const isCurrent = () => !this.#isStopped && following.master === master && following.isFollowing;
    const api = MasterApi.at(master.client, master.address);
    const steps = this.#options.steps();
    const copyOf = (steps: readonly CopyStep[]) =>
      new MetadataCopy({ clock, master: () => isCurrent() ? api : undefined, steps });
    const tables = copyOf(steps.filter(({ kind }) => kind === "table"));
    const bulk = copyOf(steps.filter(({ kind }) => kind === "bulk"));
    const progressSteps = steps.filter(({ kind }) => kind === "progress");
    const progress = copyOf(progressSteps);
    const access = copyOf(accessSteps);
    let copied = { tablesEpoch: -1, tablesVersion: -1 };
    let restUntilMs = -Infinity;
    let isResting = false;
    // Users need credentials, and Apache 4.9 has no request modes: without them, a slave still joins the set.
    // A table that could be copied once has only failed for the moment.
    const required = new Set(steps.filter((step) => step.isRequired).map((step) => step.what));
    const prepareRest = async (askedMs: number) => {
      if ((await progress.copyAnew()).size === progressSteps.length) restUntilMs = askedMs + QUIET_MS;
    };
    bulk.start();
    const timer = clock.every(PROGRESS_MS, () => {
      if (!isResting) void progress.copy();
    });
    while (isCurrent()) {
      try {
        const askedMs = clock.monotonicMs();
        const offer = await this.#report(master, copied);
        const { tablesEpoch, tablesVersion = -1, offsetsVersion = -1, isQuiet = false } = offer;
        const wasResting = isResting;
        isResting = isQuiet && clock.monotonicMs() < restUntilMs && !hasOwnCommits();
        if (isResting) {
          await access.copy();
          continue;
        }
        if (wasResting && !isQuiet) void progress.copy();
        const { hasCaughtUp } = following;
        const done = await tables.copy();
        for (const what of done) required.add(what);
        if (done.size < required.size) throw new Error("a table is missing");
        const needsOffsets = offsetsVersion > copied.tablesVersion && hasCaughtUp;
        if (needsOffsets && !(await progress.copyAnew()).has(OFFSETS_STEP)) {
          throw new Error("offsets are missing");
        }
        if (tablesVersion !== copied.tablesVersion) await flush();
        const isWhole = hasCaughtUp && (copied.tablesVersion >= 0 || !await lacksKeys(api));
        if (hasCaughtUp && !isWhole) void bulk.copy();
        if (tablesEpoch !== undefined && isWhole) {
          copied = { tablesEpoch, tablesVersion };
          if (isQuiet) void prepareRest(askedMs);
        } else await this.#pause(POLL_MS, () => !isCurrent() || following.hasCaughtUp !== hasCaughtUp);
      } catch (error) {
        isResting = false;
        logger.debug("the master's tables can't be copied now: {error}", { error });
        await this.#pause(RETRY_MS, () => !isCurrent());
      }
    }
    timer.cancel();
    await Promise.all([bulk.stop(), progress.stop()]);
  }

  /** The master answers when it has a newer version, or after a while. */
  async #report({ client, address }: FollowedMaster, copied: { tablesEpoch: number; tablesVersion: number }) {
    const fields = tablesCopied.encode({ memberId: this.#options.memberId, ...copied });
    const request = { code: RequestCode.EXCHANGE_BROKER_HA_INFO, fields };
    const offer = successful(await client.request(address, request, TIMEOUT_MS));
    if (offer.body?.length) this.locks = decodeLocks(offer.body);
    return tablesOffered.decode(offer.fields);
  }

  async #pause(ms: number, isOver = () => this.#isStopped): Promise<void> {
    for (let waitedMs = 0; waitedMs < ms && !isOver(); waitedMs += LOOK_MS) {
      await new Promise<void>((resolve) => {
        const timer = this.#options.clock.after(LOOK_MS, resolve);
        this.#endPause = () => {
          timer.cancel();
          resolve();
        };
      });
    }
  }
}
