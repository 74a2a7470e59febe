// SPDX-License-Identifier: Apache-2.0
/** Finds the master of the catalog's home, and asks it. */
import { messageOf } from "../base/message_of.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { RemotingClient } from "../remoting/client.ts";
import { ConnectError, RemotingIoError } from "../remoting/errors.ts";
import { successful } from "../requests/answer.ts";
import { type Ask, type Question, sealedAsk } from "./sealed.ts";

/** One for each name server of a usual cluster, of which some may still name a former master. */
const ATTEMPTS = 3;

export interface HomeLinkOptions {
  /** The name of the set. */
  readonly home: string;
  /** Signs as the server's own user. The link closes it. */
  readonly client: RemotingClient;
  readonly secret: string;
  readonly timeoutMs: number;
  /** The address of the home's master, if it has one. */
  find(): string | undefined | Promise<string | undefined>;
}

export class HomeLink {
  readonly #options: HomeLinkOptions;
  #address: string | undefined;

  constructor(options: HomeLinkOptions) {
    this.#options = options;
  }

  /** Asks the server at `address`, which need not be the home. */
  at(address: string): Ask {
    const { client, secret, timeoutMs } = this.#options;
    return sealedAsk(
      async (code, fields, body) =>
        successful(await client.request(address, { code, fields, body }, timeoutMs)).body,
      secret,
    );
  }

  /** Asks the home's master once. Rejects with ResponseError or RemotingIoError. */
  async ask<Answer>(question: Question): Promise<Answer> {
    const { home, find } = this.#options;
    this.#address ??= await find();
    const address = this.#address;
    if (address === undefined) throw unavailable(`${home}, the home of the catalog, has no master`);
    try {
      return await this.at(address)<Answer>(question);
    } catch (error) {
      if (this.#address === address) this.#address = undefined;
      throw error;
    }
  }

  /** Like `ask`, for a client's change: follows a failover, and rejects with an error for that client. */
  async change<Answer>(question: Question): Promise<Answer> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.ask<Answer>(question);
      } catch (error) {
        const isElsewhere = error instanceof ConnectError ||
          (error instanceof ResponseError && error.code === ResponseCode.SERVICE_NOT_AVAILABLE);
        if (isElsewhere && attempt < ATTEMPTS) continue;
        if (!(error instanceof RemotingIoError)) throw error;
        throw unavailable(
          `${this.#options.home}, the home of the catalog, did not answer: ${messageOf(error)}`,
        );
      }
    }
  }

  close(): void {
    this.#options.client.close();
  }
}

export function unavailable(remark: string): ResponseError {
  return new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
}
