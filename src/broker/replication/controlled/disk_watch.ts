// SPDX-License-Identifier: Apache-2.0
/**
 * Watches a member's disk. A master that can't write, or would have to delete messages before they expire, has
 * an in-sync member elected whose disk is better. Equal disks fill together: without such a member the master
 * stays, and only then deletes. The request is that of `rmq broker elect`, which every controller knows.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { Fitness } from "../../../protocol/headers/controller.ts";
import type { MemberRole } from "./member_role.ts";

const logger = getLogger(["rmq", "member"]);

/** Just under a second, because the calls of `look` come twice a second and are not exact. */
const LOOK_MS = 900;

export interface Peer {
  readonly id: number;
  readonly fitness: number;
  readonly hasRoom: boolean;
}

/** The other in-sync members that are alive. One that changes its role is silent for a moment. */
export interface InSyncPeers {
  readonly answering: Peer[];
  readonly silentIds: number[];
}

const NO_PEERS: InSyncPeers = { answering: [], silentIds: [] };

export interface Peers {
  /** Rejects if no controller says who they are. */
  inSyncPeers(): Promise<InSyncPeers>;
  /** Has an in-sync member elected, unless the set has left this epoch. */
  resignTo(id: number, epoch: number): Promise<unknown>;
}

export class DiskWatch {
  fitness: number = Fitness.FIT;
  /** Whether it can keep new messages. A member that once deleted some early is less fit, but may have room again. */
  hasRoom = true;
  /** What is wrong with the disk, and what the member does about it. */
  problem: string | undefined;
  /** False until the member knows that no in-sync member has the room to keep what it would delete. */
  hasNoRelief = false;
  /** Whether the other in-sync members have said that they take no new messages either. */
  isSetFull = false;
  readonly #clock: Clock;
  readonly #peers: Peers;
  #lookedMs = -Infinity;
  #isLooking = false;
  #hadTrouble = false;
  #lacksMessages = false;

  constructor(clock: Clock, peers: Peers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  /** Call often, while the store is open. @param beforeElection gives the slaves what only the master has */
  async look(role: MemberRole, beforeElection: () => unknown): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isLooking || nowMs - this.#lookedMs < LOOK_MS) return;
    this.#lookedMs = nowMs;
    this.#isLooking = true;
    try {
      this.#report(await this.#review(role, beforeElection));
    } catch (error) {
      this.#report(`the state of the disk is unknown: ${messageOf(error)}`);
    } finally {
      this.#isLooking = false;
    }
  }

  /** @returns the problem */
  async #review(role: MemberRole, beforeElection: () => unknown): Promise<string | undefined> {
    const trouble = this.#measure(role);
    // One failed write is no reason for an election.
    const isLasting = this.#hadTrouble;
    this.#hadTrouble = trouble !== undefined;
    if (trouble === undefined) {
      this.hasNoRelief = false;
      this.isSetFull = false;
    }
    if (trouble === undefined || !isLasting) return undefined;
    try {
      const isAlone = role.inSync?.known.members.length === 1;
      const { answering, silentIds } = isAlone ? NO_PEERS : await this.#peers.inSyncPeers();
      const [best] = answering.toSorted((a, b) => a.fitness - b.fitness);
      this.isSetFull = best?.fitness === Fitness.CANNOT_WRITE;
      const keeper = answering.find(({ hasRoom }) => hasRoom);
      const isMaster = role.inSync?.confirmation.isOver === false;
      const hasSuccessor = isMaster && best !== undefined && best.fitness < this.fitness;
      if (!hasSuccessor && keeper === undefined && silentIds.length > 0) {
        return `${trouble}; member ${silentIds[0]} has not said whether it has room`;
      }
      this.hasNoRelief = !hasSuccessor && keeper === undefined;
      if (!hasSuccessor) {
        if (keeper === undefined) return undefined;
        return `${trouble}; unconsumed messages are not deleted, because member ${keeper.id} has room for them`;
      }
      if (this.problem === undefined) {
        logger.warn("{trouble}; member {id} takes over as master", { trouble, id: best.id });
      }
      await beforeElection();
      await this.#peers.resignTo(best.id, role.masterEpoch!);
      return undefined;
    } catch (error) {
      // A set that relies on early deletion must not fill up while its controllers are down.
      if (this.#lacksMessages) this.hasNoRelief = true;
      return `${trouble}; a controller is needed to find a member with a better disk: ${messageOf(error)}`;
    }
  }

  /** Updates `fitness`. @returns why another member may be the better master */
  #measure({ store, note }: MemberRole): string | undefined {
    const { problem, isCrowded, wouldLoseMessages, lacksUntilMs } = store.diskHealth();
    this.#lacksMessages = Math.max(lacksUntilMs, note.lacksUntilMs) > this.#clock.nowMs();
    this.hasRoom = problem === undefined && !isCrowded;
    if (problem !== undefined) this.fitness = Fitness.CANNOT_WRITE;
    else this.fitness = isCrowded || this.#lacksMessages ? Fitness.SHORT_OF_SPACE : Fitness.FIT;
    try {
      if (lacksUntilMs > note.lacksUntilMs) note.noteEarlyDeletion(lacksUntilMs);
    } catch {
      // The disk is full. The next check tries again.
    }
    return problem ?? (wouldLoseMessages ? "a disk is fuller than diskSpaceCleanForciblyRatio" : undefined);
  }

  #report(problem: string | undefined): void {
    if (problem !== undefined && this.problem === undefined) logger.error("{problem}", { problem });
    this.problem = problem;
  }
}
