// SPDX-License-Identifier: Apache-2.0
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import type { ClientTls } from "../../base/tls/connect.ts";
import { timeout } from "../../remoting/timeout.ts";
import { ClusterIds } from "./cluster_ids.ts";
import { type EtcdBody, EtcdError, Gateway, Status } from "./gateway.ts";

/** Below the 3 s after which brokers give up. etcd itself takes 7 s to report a lost quorum. */
const CALL_TIMEOUT_MS = 2500;
/**
 * After this long the next member is asked too. The earlier calls go on, since all members may be slow. After the last
 * member comes the first again: what a follower has forwarded to a frozen leader hangs, also once there is a new one.
 */
const HEDGE_MS = 400;
/** How often every member is asked whether it runs, whether it leads, and which cluster it belongs to. */
const SURVEY_MS = 10_000;

export interface EtcdOptions {
  /** Origins such as `https://10.0.0.1:2379`. */
  readonly endpoints: readonly string[];
  readonly tls: ClientTls;
  readonly user?: { readonly name: string; readonly password: string } | undefined;
}

export interface Answer {
  readonly body: EtcdBody;
  /** More than one member was asked, so an earlier copy of the call may have taken effect. */
  readonly wasRepeated: boolean;
}

/**
 * Sends each call to one member, and to the others if it fails or is slow. That member is the leader, or the one
 * that answered in its place: a follower opens a new TLS connection to the leader for each renewal of a lease.
 */
export class EtcdCluster {
  readonly #gateways: readonly Gateway[];
  readonly #user: EtcdOptions["user"];
  readonly #clock: Clock;
  readonly #calls = new Set<AbortController>();
  readonly #clusterIds = new ClusterIds();
  #silentEndpoints: readonly string[] = [];
  /** A member that restarts misses one survey, which is no reason for an alarm. */
  #lastMissed: readonly Gateway[] = [];
  #surveyedMs = -Infinity;
  #preferred = 0;
  #token: Promise<string | undefined> | undefined;
  #isClosed = false;

  /** @throws Error if a TLS file is unusable */
  constructor({ endpoints, tls, user }: EtcdOptions, clock: Clock) {
    this.#gateways = endpoints.map((origin) => new Gateway(origin, tls));
    this.#user = user;
    this.#clock = clock;
  }

  /** The endpoints that did not answer the last two surveys. Calls succeed without them, so nothing else shows them. */
  get silentEndpoints(): readonly string[] {
    return this.#silentEndpoints;
  }

  /** How many more endpoints may fail while a majority is left, if each is one member. */
  get spareCount(): number {
    const count = this.#gateways.length;
    return count - this.#silentEndpoints.length - (Math.floor(count / 2) + 1);
  }

  /** Only for calls that may safely take effect twice. */
  async call(path: string, body: unknown): Promise<Answer> {
    const answer = await this.#callWithToken(path, body);
    this.#clusterIds.requireOne();
    return answer;
  }

  async #callWithToken(path: string, body: unknown): Promise<Answer> {
    this.#token ??= this.#authenticate();
    const token = this.#token;
    try {
      await this.#surveyIfDue(await token);
      this.#clusterIds.requireOne();
      return await this.#race(path, body, await token);
    } catch (error) {
      // Versions of etcd report an expired token in different ways, some by closing the connection.
      if (this.#token === token) this.#token = undefined;
      if (!(error instanceof EtcdError) || error.status !== Status.UNAUTHENTICATED) throw error;
      this.#token ??= this.#authenticate();
      return {
        ...await this.#race(path, body, await this.#token),
        wasRepeated: true,
      };
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const call of this.#calls) call.abort(new Error("the controller has stopped"));
    for (const gateway of this.#gateways) gateway.close();
  }

  /** Only the first survey is waited for, and only briefly, since a member may be down. */
  async #surveyIfDue(token: string | undefined): Promise<void> {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isClosed || this.#gateways.length === 1 || nowMs - this.#surveyedMs < SURVEY_MS) return;
    const isFirst = this.#surveyedMs === -Infinity;
    this.#surveyedMs = nowMs;
    const survey = new AbortController();
    this.#calls.add(survey);
    const deadline = this.#clock.after(CALL_TIMEOUT_MS, () => survey.abort());
    const answers = this.#gateways.map(async (gateway, index) => {
      if (await this.#askIfLeader(gateway, token, survey.signal)) this.#preferred = index;
    });
    const done = Promise.allSettled(answers).then((outcomes) => {
      const missed = this.#gateways.filter((_, index) => outcomes[index].status === "rejected");
      this.#silentEndpoints = missed.filter((one) => this.#lastMissed.includes(one)).map(({ origin }) =>
        origin
      );
      this.#lastMissed = missed;
      deadline.cancel();
      this.#calls.delete(survey);
    });
    if (isFirst) await atMost(this.#clock, HEDGE_MS, done);
  }

  /** Rejects if the member does not answer. Some versions of etcd tell their status only to the user root. */
  async #askIfLeader(gateway: Gateway, token: string | undefined, signal: AbortSignal): Promise<boolean> {
    const ask = (path: string) => this.#post(gateway, path, {}, token, signal);
    const { leader, header } = await ask("maintenance/status").catch((error) => {
      if (!(error instanceof EtcdError)) throw error;
      return ask("cluster/member/list");
    });
    return leader !== undefined && leader === header?.member_id;
  }

  async #post(gateway: Gateway, ...request: Parameters<Gateway["post"]>): Promise<EtcdBody> {
    const body = await gateway.post(...request);
    this.#clusterIds.note(gateway.origin, body.header?.cluster_id);
    return body;
  }

  async #authenticate(): Promise<string | undefined> {
    if (this.#user === undefined) return undefined;
    try {
      return (await this.#race("auth/authenticate", this.#user, undefined)).body.token;
    } catch (error) {
      // Controllers can get their password before etcd begins to require it.
      if (error instanceof EtcdError && error.status === Status.FAILED_PRECONDITION) return undefined;
      throw error;
    }
  }

  #race(path: string, body: unknown, token: string | undefined): Promise<Answer> {
    if (this.#isClosed) return Promise.reject(new Error("the controller has stopped"));
    const count = this.#gateways.length;
    const first = this.#preferred;
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    const pending = new Set<AbortController>();
    const errors = new Map<Gateway, unknown>();
    let asked = 0;
    let hedge: Timer | undefined;
    let isOver = false;
    const fail = () => {
      const reasons = this.#gateways.map((one) =>
        `${one.origin}: ${messageOf(errors.get(one) ?? "no answer")}`
      );
      const status = [...errors.values()].find((error) => error instanceof EtcdError)?.status;
      reject(new EtcdError(status, `etcd can't be used (${reasons.join("; ")})`));
    };
    const askNext = () => {
      hedge?.cancel();
      if (isOver || this.#isClosed || (count === 1 && asked === 1)) return;
      const index = (first + asked++) % count;
      const call = new AbortController();
      for (const calls of [pending, this.#calls]) calls.add(call);
      hedge = this.#clock.after(HEDGE_MS, askNext);
      this.#post(this.#gateways[index], path, body, token, call.signal).finally(() => {
        for (const calls of [pending, this.#calls]) calls.delete(call);
      }).then((body) => {
        if (!isOver && asked > 1) this.#preferred = index;
        resolve({ body, wasRepeated: asked > 1 });
      }, (error) => {
        errors.set(this.#gateways[index], error);
        if (asked < count) askNext();
        if (pending.size === 0) fail();
      });
    };
    const deadline = timeout(this.#clock, CALL_TIMEOUT_MS, () => {
      this.#preferred = (first + asked) % count;
      fail();
    });
    askNext();
    return promise.finally(() => {
      isOver = true;
      deadline.cancel();
      hedge?.cancel();
      for (const call of pending) call.abort();
    });
  }
}
