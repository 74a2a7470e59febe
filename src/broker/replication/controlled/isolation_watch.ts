// SPDX-License-Identifier: Apache-2.0
/**
 * Has a master replaced that runs, but that no slave reaches, as when its replication port is blocked. It can then
 * follow its successor, because slaves open the connection. Only an eligible member can take over, so the master
 * confirms nothing while one may.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import type { Replica } from "../../../protocol/bodies/replicas_info.ts";
import type { Peers } from "./disk_watch.ts";

const logger = getLogger(["rmq", "member"]);

/** A slave that can reconnect does so sooner. */
const ISOLATED_MS = 5000;
const LOOK_MS = 500;
/** If the ports of all members are blocked, one of them must stay master and serve consumers. */
const HANDOVER_PAUSE_MS = 600_000;

export interface Successors extends Pick<Peers, "resignTo"> {
  otherMembers(): Promise<Replica[]>;
}

interface Isolation {
  readonly epoch: number;
  nextLookMs: number;
  /** Since when an eligible member has been alive. */
  sinceMs: number | undefined;
  mayHandOver: boolean;
}

export class IsolationWatch {
  readonly #clock: Clock;
  readonly #successors: Successors;
  #isolation: Isolation | undefined;
  #handedOverMs = -Infinity;
  #handedOverEpoch: number | undefined;

  constructor(clock: Clock, successors: Successors) {
    this.#clock = clock;
    this.#successors = successors;
  }

  /** The last epoch that this member ended because no slave reached it. */
  get handedOverEpoch(): number | undefined {
    return this.#handedOverEpoch;
  }

  /**
   * A master calls this often.
   * @param isIsolated it has eligible members, and no slave follows it
   * @returns whether a handover may be near
   */
  review(epoch: number, isIsolated: boolean): boolean {
    if (!isIsolated || this.#isolation?.epoch !== epoch) this.#isolation = undefined;
    if (!isIsolated) return false;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#handedOverMs < HANDOVER_PAUSE_MS) return false;
    this.#isolation ??= { epoch, nextLookMs: nowMs, sinceMs: undefined, mayHandOver: true };
    if (nowMs >= this.#isolation.nextLookMs) void this.#look(this.#isolation);
    return this.#isolation.mayHandOver;
  }

  async #look(isolation: Isolation): Promise<void> {
    isolation.nextLookMs = Infinity;
    isolation.mayHandOver = await this.#handOverIfDue(isolation).catch((error) => {
      logger.debug("no member takes over: {error}", { error: messageOf(error) });
      return false;
    });
    isolation.nextLookMs = this.#clock.monotonicMs() + LOOK_MS;
  }

  async #handOverIfDue(isolation: Isolation): Promise<boolean> {
    const living = (await this.#successors.otherMembers()).filter(({ alive, isEligible }) =>
      alive && isEligible
    );
    const nowMs = this.#clock.monotonicMs();
    isolation.sinceMs = living.length === 0 ? undefined : isolation.sinceMs ?? nowMs;
    if (isolation.sinceMs === undefined || isolation !== this.#isolation) return false;
    if (nowMs - isolation.sinceMs < ISOLATED_MS) return true;
    // A slave that hears this master and reports nothing has a problem of its own.
    const successor = living.find(({ lacksMaster }) => lacksMaster);
    if (successor === undefined) return false;
    await this.#successors.resignTo(successor.brokerId, isolation.epoch);
    this.#handedOverMs = nowMs;
    this.#handedOverEpoch = isolation.epoch;
    logger.error(
      "no slave reaches this master's replication port (haListenPort at brokerIP2), so member {id} takes over",
      { id: successor.brokerId },
    );
    return true;
  }
}
