// SPDX-License-Identifier: Apache-2.0
/** Keeps the copy of a name server, or of a master outside the home, equal to the catalog. */
import { type Clock, sleep } from "../base/loop/clock.ts";
import { serially } from "../base/loop/serially.ts";
import { CATALOG_COUNTER_FIELD, CONFIRMED_FOLLOWERS_FIELD, type Stamp } from "../protocol/bodies/catalog.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";
import type { Response } from "../remoting/command.ts";
import type { Request } from "../remoting/request.ts";
import { type History, includes, isSameStamp, stampOf, supersedes } from "./history.ts";
import { type HomeLink, unavailable } from "./home_link.ts";
import {
  type AccessChange,
  type ChangeAnswer,
  HOLD_MS,
  signedRequestOf,
  type Watch,
  type WatchAnswer,
} from "./questions.ts";
import type { AskPart, Replica } from "./replica.ts";
import type { RowChanges } from "./rows.ts";
import { isUnsupported, type Question } from "./sealed.ts";

const RETRY_MS = 250;

export interface FollowerOptions {
  readonly clock: Clock;
  /** See `CatalogStatus.follower`. */
  readonly name: string;
  readonly link: Pick<HomeLink, "ask" | "change">;
  readonly replica: Replica;
  /** Gives the copied rows their effect. Without `changes`, any row may lack it. */
  apply?(changes?: RowChanges): void;
  /** Resolves once slaves and name servers have what `apply` has changed. */
  passOn?(): Promise<void>;
}

export class Follower {
  readonly #options: FollowerOptions;
  readonly #serially = serially();
  readonly #firstAnswer = Promise.withResolvers<void>();
  /** False until the tables have been compared and applied as a whole, and again after a failure in between. */
  #isApplied = false;
  /** The last stamp that `passOn` has completed. */
  #passedOn: Stamp | undefined;
  #isStopped = false;

  constructor(options: FollowerOptions) {
    this.#options = options;
  }

  /** @returns a promise that resolves when the server has the catalog, or knows that it stays apart */
  start(): Promise<void> {
    void this.#run();
    return this.#firstAnswer.promise;
  }

  /** Close the link too, which ends the requests in flight. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Has the home make a change, and resolves when this server has it too. */
  async change(question: Question): Promise<ChangeAnswer> {
    const answer = await this.#options.link.change<ChangeAnswer>(question);
    await this.#copy(answer.history);
    return answer;
  }

  /** Gives up the server's own tables for the catalog. */
  async join(): Promise<void> {
    const { history } = await this.#options.link.change<WatchAnswer>(this.#watch(true));
    if (history === undefined) throw refused("the home has no catalog yet");
    await this.#copy(history);
  }

  async #run(): Promise<void> {
    const { clock, replica } = this.#options;
    while (!this.#isStopped) {
      try {
        await this.#round();
        replica.noteProblem(undefined);
      } catch (error) {
        if (this.#isStopped) return;
        replica.noteProblem(error);
        await sleep(clock, replica.isApart ? HOLD_MS : RETRY_MS);
      }
    }
  }

  async #round(): Promise<void> {
    const { link, replica, passOn } = this.#options;
    const isFirst = !this.#isApplied || this.#passedOn === undefined || replica.problem !== undefined;
    const answer = replica.hasOwnTables
      ? undefined
      : await link.ask<WatchAnswer>(this.#watch(isFirst)).catch((error) => {
        // In a rolling restart, the home may get its key after this server.
        if (isUnsupported(error) && !replica.state.isMember) return undefined;
        throw error;
      });
    // A server that is apart may have got tables of its own while it asked.
    if (answer === undefined || answer.hasNoCatalog || replica.hasOwnTables) {
      replica.stayApart();
      this.#firstAnswer.resolve();
      throw new Error("the catalog has not been adopted; run rmq catalog adopt");
    }
    if (answer.history !== undefined) await this.#copy(answer.history);
    // The next watch confirms the stamp for the whole set.
    while (!isSameStamp(replica.stamp!, this.#passedOn)) {
      const { stamp } = replica;
      await passOn?.();
      this.#passedOn = stamp;
    }
  }

  #watch(isFirst: boolean): Watch {
    const { name, replica } = this.#options;
    const stamp = isFirst ? replica.stamp : this.#passedOn;
    const { history } = replica.state;
    const lineage = history && { id: history.id, recoveredAtMs: history.recoveredAtMs };
    return { kind: "watch", follower: name, stamp, lineage, isFirst };
  }

  #copy(history: History): Promise<void> {
    const { link, replica, apply } = this.#options;
    const offered = stampOf(history);
    return this.#serially(async () => {
      const { stamp } = replica;
      if (this.#isApplied && includes(replica.state.history, offered)) return;
      if (stamp !== undefined && !includes(history, stamp) && !supersedes(history, replica.state.history)) {
        throw unavailable("the home offers a catalog that lacks changes which this server has");
      }
      const ask: AskPart = (part) => link.ask({ kind: "confirmedPart", term: offered.term, part });
      await replica.noteLostChanges(history, ask);
      const wasApplied = this.#isApplied;
      this.#isApplied = false;
      const changes = await replica.copy(ask);
      if (this.#isStopped) throw unavailable("this server is stopping");
      apply?.(wasApplied ? changes : undefined);
      replica.save({ history, frozen: undefined });
      this.#isApplied = true;
      replica.isCurrent = true;
      this.#firstAnswer.resolve();
    });
  }
}

/** Has the home serve a request that changes users, rules or quotas. */
export async function forwardAccessChange(
  change: (question: AccessChange) => Promise<ChangeAnswer>,
  request: Request,
): Promise<Response> {
  return responseTo(await change({ kind: "accessChange", request: signedRequestOf(request) }));
}

export function responseTo({ history, confirmed }: ChangeAnswer): Response {
  return {
    code: ResponseCode.SUCCESS,
    fields: {
      [CATALOG_COUNTER_FIELD]: String(stampOf(history).counter),
      [CONFIRMED_FOLLOWERS_FIELD]: confirmed.join(";"),
    },
  };
}
