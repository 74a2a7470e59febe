// SPDX-License-Identifier: Apache-2.0
/** One topic on one broker set, wherever its master is. */
import { setImmediate } from "node:timers/promises";
import { systemClock } from "../../base/loop/system_clock.ts";
import { GROUP_LIMIT, maxAttemptsOf } from "../../protocol/attempts.ts";
import { decodeGroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import type { SubscriptionData } from "../../protocol/bodies/subscription_data.ts";
import type { PopReceipt } from "../../protocol/pop_receipt.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import { RemotingIoError } from "../../remoting/errors.ts";
import { type AdminPeer, adminPeer, ask } from "../../requests/ask.ts";
import type { LeaseSource } from "../../requests/pop_lease.ts";
import { backOff, isUnavailable, NoMasterError } from "../reconnect_backoff.ts";
import { PopApi, type Popped, type PopQuery, type Receiver } from "../../requests/pop_api.ts";
import type { Routes } from "../../requests/routes.ts";
import type { Settings } from "./options.ts";

const TIMEOUT_MS = 5000;
const GROUP_FRESH_MS = 60_000;

/** How long a consumer that is stopping waits for a broker. Orchestrators kill a process after 10 or 30 s. */
export const STOP_TIMEOUT_MS = 5000;

export type SourceSettings = Pick<Settings, "group" | "from" | "maxAttempts" | "failoverTimeoutMs">;

/** What all sources of a consumer have in common. */
interface Shared {
  readonly client: RemotingClient;
  readonly routes: Routes;
  readonly settings: SourceSettings;
  readonly receiver: Receiver;
  /** When the consumer began to stop, by `performance.now()`; Infinity until then. */
  stoppingSinceMs(): number;
}

export class Source implements LeaseSource {
  readonly clock = systemClock;
  readonly rejectsLate = true;
  readonly api: PopApi;
  readonly #client: RemotingClient;
  readonly #routes: Routes;
  readonly #settings: SourceSettings;
  readonly #stoppingSinceMs: () => number;
  /** The acknowledgements of this turn. */
  #acks: { receipts: PopReceipt[]; late: Promise<PopReceipt[]> } | undefined;
  #groupLimit: { count: Promise<number>; askedMs: number } | undefined;

  constructor(
    { client, routes, settings, receiver, stoppingSinceMs }: Shared,
    readonly subscription: SubscriptionData,
    readonly brokerName: string,
  ) {
    this.api = new PopApi(settings.group, subscription.topic, receiver);
    this.#client = client;
    this.#routes = routes;
    this.#settings = settings;
    this.#stoppingSinceMs = stoppingSinceMs;
  }

  get name(): string {
    return `${this.subscription.topic} on ${this.brokerName}`;
  }

  /** One attempt at the master, or at a slave that may act for it. A failure makes the next one look it up again. */
  async call<T>(request: (broker: AdminPeer) => Promise<T>, client = this.#client): Promise<T> {
    const { topic } = this.subscription;
    try {
      const address = await this.#routes.readerOf(topic, this.brokerName);
      if (address === undefined) throw new NoMasterError(`the route of ${topic} lacks ${this.brokerName}`);
      return await request(adminPeer(client, address, TIMEOUT_MS));
    } catch (error) {
      this.#routes.invalidate(topic);
      throw error;
    }
  }

  /** Like `call`, through a restart or failover. The request must be safe to repeat. */
  async persist<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T> {
    const startMs = performance.now();
    for (let failures = 0;; failures++) {
      try {
        return await this.call(request);
      } catch (error) {
        const isPassing = isUnavailable(error) || error instanceof RemotingIoError;
        const endMs = Math.min(
          startMs + this.#settings.failoverTimeoutMs,
          Math.max(startMs, this.#stoppingSinceMs()) + STOP_TIMEOUT_MS,
        );
        if (!isPassing || performance.now() >= endMs || this.#client.isClosed) throw error;
        await backOff(failures);
      }
    }
  }

  /** One long poll; empty on timeout. */
  pop(
    query: Pick<PopQuery, "maxCount" | "invisibleMs" | "waitMs" | "isRenewed" | "isOrderly">,
    client = this.#client,
  ): Promise<Popped[]> {
    const { brokerName, subscription } = this;
    const { from, maxAttempts = GROUP_LIMIT } = this.#settings;
    return this.call(
      (broker) =>
        this.api.pop(broker, { ...query, brokerName, subscription, from, maxAttempts, nowMs: Date.now() }),
      client,
    );
  }

  /**
   * All acknowledgements that are made before the next pause of the program share one request.
   * @param receipt must pass `fitsBatchAck`
   * @returns false if it came too late to count
   */
  async ackTogether(receipt: PopReceipt): Promise<boolean> {
    if (this.#acks === undefined) {
      const receipts: PopReceipt[] = [];
      const late = setImmediate().then(() => {
        this.#acks = undefined;
        return this.persist((broker) => this.#ackAll(broker, receipts));
      });
      this.#acks = { receipts, late };
    }
    this.#acks.receipts.push(receipt);
    return !(await this.#acks.late).includes(receipt);
  }

  async #ackAll(broker: AdminPeer, receipts: readonly PopReceipt[]): Promise<PopReceipt[]> {
    try {
      return await this.api.ackBatch(broker, receipts, { rejectsLate: true });
    } catch (error) {
      if (!(error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED)) {
        throw error;
      }
      await Promise.all(receipts.map((receipt) => this.api.ack(broker, receipt)));
      return [];
    }
  }

  /** Never rejects. */
  async maxAttempts(): Promise<number> {
    const { maxAttempts, group } = this.#settings;
    if (maxAttempts !== undefined) return maxAttempts;
    if (this.#groupLimit === undefined || performance.now() - this.#groupLimit.askedMs > GROUP_FRESH_MS) {
      // Users who may not read their group's settings get a broker's default.
      const count = this.persist((broker) => ask(broker, RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, { group }))
        .then(({ body }) => decodeGroupConfig(body)).catch(() => groupConfig(group)).then(maxAttemptsOf);
      this.#groupLimit = { count, askedMs: performance.now() };
    }
    return await this.#groupLimit.count;
  }
}
