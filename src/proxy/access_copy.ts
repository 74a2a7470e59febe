// SPDX-License-Identifier: Apache-2.0
/** Copies the users and quotas of the first master, by name, that responds. */
import { getLogger } from "@logtape/logtape";
import { fetchQuotas } from "../access/quotas/copy.ts";
import type { Quotas } from "../access/quotas/quotas.ts";
import { copyUsers } from "../access/users/copy.ts";
import type { Users } from "../access/users/users.ts";
import type { Clock } from "../base/loop/clock.ts";
import { messageOf } from "../base/message_of.ts";
import { MasterApi } from "../requests/master_api.ts";
import type { Routes } from "../requests/routes.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { RemotingClient } from "../remoting/client.ts";

const logger = getLogger(["rmq", "access"]);

const COPY_TIMEOUT_MS = 3000;
/** A broker without quotas may log each request for them. */
const NO_QUOTAS_PAUSE_MS = 60_000;

export interface AccessCopyOptions {
  readonly settings: BrokerSettings;
  readonly clock: Clock;
  readonly client: RemotingClient;
  readonly nameServers: Pick<Routes, "ask">;
  /** Undefined with ACL 1.0, whose accounts are in files. */
  readonly users: Users | undefined;
  readonly quotas: Quotas;
}

export class AccessCopy {
  /** Whether a copy of the users has been completed. */
  hasCopied = false;
  readonly #options: AccessCopyOptions;
  #refreshing: Promise<void> | undefined;
  /** The last failure, so that it is logged once. */
  #problem: string | undefined;
  #asksQuotasFromMs = -Infinity;

  constructor(options: AccessCopyOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  refresh(): Promise<void> {
    const what = this.#options.users === undefined ? "quotas" : "users";
    this.#refreshing ??= this.#copy().then(() => {
      if (this.#problem !== undefined) logger.info("the proxy has the cluster's {what} again", { what });
      this.#problem = undefined;
    }, (error) => {
      const problem = messageOf(error);
      if (problem !== this.#problem) {
        logger.warn("can't copy the cluster's {what}, retrying: {problem}", { what, problem });
      }
      this.#problem = problem;
    }).finally(() => {
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  async #copy(): Promise<void> {
    const { settings: { clusterName }, client, nameServers } = this.#options;
    const { brokerAddrTable, clusterAddrTable } = await nameServers.ask((one) => one.clusterInfo());
    let failure: unknown = new Error(`the cluster ${clusterName} (rocketMQClusterName) has no master`);
    for (const name of [...clusterAddrTable.get(clusterName) ?? []].sort()) {
      const address = brokerAddrTable.get(name)?.brokerAddrs.get(MASTER_ID);
      if (address === undefined) continue;
      try {
        return await this.#copyFrom(MasterApi.at(client, address, COPY_TIMEOUT_MS));
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  async #copyFrom(master: MasterApi): Promise<void> {
    const { settings, clock, users, quotas } = this.#options;
    if (users !== undefined) await copyUsers(users, master, settings.innerCredentials!.secretKey);
    this.hasCopied = true;
    if (clock.monotonicMs() < this.#asksQuotasFromMs) return;
    try {
      const table = await fetchQuotas(quotas, master);
      if (table !== undefined) quotas.use(table);
    } catch (error) {
      if (!(error instanceof ResponseError) || error.code !== ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
        throw error;
      }
      this.#asksQuotasFromMs = clock.monotonicMs() + NO_QUOTAS_PAUSE_MS;
    }
  }
}
