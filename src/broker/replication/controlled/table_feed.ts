// SPDX-License-Identifier: Apache-2.0
/**
 * A master confirms a change to topics, groups, users, settings or locks only when its in-sync slaves have copied it. Each slave
 * keeps one request waiting here, which states the version that it has and is answered at the next change.
 * Apache slaves take no part: they copy every ten seconds.
 */
import { atMost } from "../../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { HAND_OVER_FIELD, tablesCopied, tablesOffered } from "../../../protocol/headers/member.ts";
import { handOverOffset, IS_RESET_FIELD } from "../../../protocol/headers/offset.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { codesWith, isPreview } from "../../../protocol/request_traits.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Response } from "../../../remoting/command.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import { LATER, type Request } from "../../../remoting/request.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { QueueLocks } from "../../clients/queue_locks.ts";
import { asResponseError } from "../../durability/put_outcome.ts";
import { HeldRequests } from "../tables/held_requests.ts";
import type { InSyncSet } from "./in_sync_set.ts";
import { encodeLocks, RENEWAL_MS } from "./lock_copy.ts";
import { QuietWatch } from "./quiet_watch.ts";

const HOLD_MS = 2000;
/** Gathers the topics that clients create by sending. */
const SOON_MS = 100;
/** Lets the set remove a slave that hangs. */
const CONFIRM_MARGIN_MS = 2000;
const HAND_OVER_MS = 2000;
/** After a handover, a master expects to be replaced for this long. */
const LEAVING_MS = 10_000;

export interface TableFeedOptions {
  clock: Clock;
  set: InSyncSet;
  store: Pick<MessageStore, "maxPhysicalOffset">;
  locks: Pick<QueueLocks, "held" | "changeCount">;
  epoch: number;
  slaveTimeoutMs: number;
  /** The versions of the tables and offsets, which also change without an announcement; see `QuietWatch`. */
  versions: () => readonly unknown[];
}

export class TableFeed {
  readonly #options: TableFeedOptions;
  /** The waiting requests, by member id. */
  readonly #held: HeldRequests<number>;
  readonly #quiet: QuietWatch;
  #offsetsVersion = 0;
  /** The last version that changed locks. */
  #locks: { readonly version: number; readonly changeCount: number; body?: Uint8Array };
  /** The version that the answers to lock requests wait for. */
  #renewal = { version: 0, sinceMs: -Infinity };
  #soon: Timer | undefined;
  #leavingUntilMs = -Infinity;
  #isStopped = false;

  constructor(options: TableFeedOptions) {
    this.#options = options;
    const { clock, store, set, versions } = options;
    this.#held = new HeldRequests(clock, HOLD_MS);
    this.#quiet = new QuietWatch(clock, () => [store.maxPhysicalOffset, set.tableVersion, ...versions()]);
    this.#locks = { version: 0, changeCount: options.locks.changeCount };
  }

  serve(dispatch: Dispatch): void {
    dispatch.wrap(
      [RequestCode.EXCHANGE_BROKER_HA_INFO],
      (handler) => (request) => {
        if (request.fields?.[HAND_OVER_FIELD] !== undefined) return this.#answerHandOver();
        return request.fields?.memberId === undefined ? handler(request) : this.#hold(request);
      },
    );
    dispatch.wrap([RequestCode.UPDATE_CONSUMER_OFFSET], (handler) => (request) => {
      const outcome = handler(request);
      const isAwaited = request.fields?.[IS_RESET_FIELD] !== undefined ||
        this.#options.clock.monotonicMs() < this.#leavingUntilMs;
      if (outcome === LATER || !isAwaited) return outcome;
      // A slave passes its own commits on in the middle of a copy, and would wait for itself.
      const isFromSlave = handOverOffset.decode(request.fields).knownVersion !== undefined;
      return isFromSlave ? outcome : this.whenCopied(outcome, true);
    });
    for (const changes of ["tables", "offsets", "queues"] as const) {
      dispatch.wrap(codesWith("changes", changes), (handler) => (request) => {
        const outcome = handler(request);
        if (isPreview(request.command.code, request.fields?.dryRun)) return outcome;
        return outcome === LATER ? outcome : this.whenCopied(outcome, changes !== "tables");
      });
    }
    // The next master's tables undo any other change, but deleted queues would have to be rebuilt.
    dispatch.wrap(codesWith("changes", "queues"), (handler) => async (request) => {
      // A slave recognizes the consumers of the former topic by the offsets that it loses (`FormerOffsets`).
      await this.#requireCopied(true, "nothing is deleted, because not every in-sync slave answered");
      return await handler(request) as Response;
    });
    dispatch.wrap([RequestCode.LOCK_BATCH_MQ], (handler) => (request) => {
      const outcome = handler(request);
      return outcome === LATER ? outcome : this.#whenLocksCopied(outcome);
    });
    dispatch.wrap([RequestCode.UNLOCK_BATCH_MQ], (handler) => (request) => {
      this.changeSoon();
      return handler(request);
    });
  }

  /** Announces a change that no client waits for. */
  changeSoon(): void {
    if (!this.#isStopped) this.#soon ??= this.#options.clock.after(SOON_MS, () => this.#change(false));
  }

  /** Like `changeSoon`, but from now on no member joins the in-sync set without the change. */
  changeNow(): void {
    if (!this.#isStopped) this.#change(false);
  }

  /**
   * Gives the slaves the consumer offsets. For a while, later commits are answered only once they are copied too.
   * @returns whether the in-sync slaves copied them in time
   */
  async handOver(): Promise<boolean> {
    // A change would end the eligibility of the members that have left.
    if (this.#options.set.hasEligible) return false;
    this.#leavingUntilMs = this.#options.clock.monotonicMs() + LEAVING_MS;
    return await this.#confirm(true, HAND_OVER_MS).catch(() => false);
  }

  async #answerHandOver(): Promise<Response> {
    return { code: ResponseCode.SUCCESS, fields: await this.handOver() ? { [HAND_OVER_FIELD]: "true" } : {} };
  }

  /** @returns whether the in-sync slaves copied the current tables in time. Rejects if this master is deposed */
  async #confirm(withOffsets: boolean, timeoutMs: number): Promise<boolean> {
    const { clock, store, set: { confirmation: { tables, log } } } = this.#options;
    const version = this.#change(withOffsets);
    // A change can refer to the end of a queue, as a deletion or a moved static queue does.
    const endOffset = store.maxPhysicalOffset;
    await atMost(clock, timeoutMs, Promise.all([tables.reach(version), log.reach(endOffset)]));
    return tables.value >= version && log.value >= endOffset;
  }

  stop(): void {
    this.#isStopped = true;
    this.#soon?.cancel();
    this.#held.answerAll();
  }

  /** Holds a success back until the in-sync slaves have the change. */
  async whenCopied(outcome: Response | Promise<Response>, withOffsets: boolean): Promise<Response> {
    const response = await outcome;
    if (response.code !== ResponseCode.SUCCESS) return response;
    await this.#requireCopied(
      withOffsets,
      "the change is made on the master, but a failover could undo it: not every in-sync slave has copied it",
    );
    return response;
  }

  async #requireCopied(withOffsets: boolean, problem: string): Promise<void> {
    const timeoutMs = this.#options.slaveTimeoutMs + CONFIRM_MARGIN_MS;
    if (
      await this.#confirm(withOffsets, timeoutMs).catch((error) => Promise.reject(asResponseError(error)))
    ) {
      return;
    }
    throw new ResponseError(
      ResponseCode.FLUSH_SLAVE_TIMEOUT,
      `${problem} within ${timeoutMs} ms; see rmq broker set`,
    );
  }

  async #whenLocksCopied(outcome: Response | Promise<Response>): Promise<Response> {
    const response = await outcome;
    const { clock, locks, slaveTimeoutMs, set: { confirmation: { tables } } } = this.#options;
    const nowMs = clock.monotonicMs();
    if (locks.changeCount !== this.#locks.changeCount || nowMs - this.#renewal.sinceMs >= RENEWAL_MS) {
      this.#renewal = { version: this.#change(false), sinceMs: nowMs };
    }
    const version = Math.max(this.#renewal.version, this.#locks.version);
    await atMost(clock, slaveTimeoutMs, tables.reach(version)).catch(() => {});
    if (tables.value >= version) return response;
    throw new ResponseError(
      ResponseCode.SERVICE_NOT_AVAILABLE,
      "not every in-sync slave has copied the queue locks; see rmq broker set",
    );
  }

  #change(withOffsets: boolean): number {
    this.#soon?.cancel();
    this.#soon = undefined;
    const version = this.#options.set.changeTables();
    if (withOffsets) this.#offsetsVersion = version;
    const { changeCount } = this.#options.locks;
    if (changeCount !== this.#locks.changeCount) this.#locks = { version, changeCount };
    this.#held.answerAll();
    return version;
  }

  #hold(request: Request): Response | typeof LATER {
    const { set, epoch, locks } = this.#options;
    const { memberId, tablesEpoch, tablesVersion } = tablesCopied.decode(request.fields);
    if (this.#isStopped) {
      throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, "this master is stopping");
    }
    const copied = tablesEpoch === epoch ? tablesVersion : -1;
    set.onTablesCopied(memberId, copied);
    const offer = () => {
      const versions = { tablesVersion: set.tableVersion, offsetsVersion: this.#offsetsVersion };
      const isQuiet = this.#quiet.isQuiet() || undefined;
      const lacksLocks = copied < this.#locks.version;
      if (lacksLocks) this.#locks.body ??= encodeLocks(locks);
      return {
        code: ResponseCode.SUCCESS,
        fields: tablesOffered.encode({ tablesEpoch: epoch, ...versions, isQuiet }),
        body: lacksLocks ? this.#locks.body : undefined,
      };
    };
    if (copied !== set.tableVersion) return offer();
    return this.#held.hold(memberId, request, offer);
  }
}
