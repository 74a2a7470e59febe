// SPDX-License-Identifier: Apache-2.0
/** Asks a broker whether a name and password are valid. The console has no users of its own. */
import { randomUUID } from "node:crypto";
import { answerTo } from "../../requests/ask.ts";
import type { Cluster, ClusterOptions } from "../../admin/cluster.ts";
import { getUser } from "../../admin/users.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { Refusal } from "../view.ts";

export type Credentials = NonNullable<ClusterOptions["credentials"]>;

/** Opens new connections that sign with these credentials, or not at all. */
export type Connect = (credentials: Credentials | undefined) => Cluster;

export interface Reader {
  /** Undefined without login. */
  readonly credentials: Credentials | undefined;
  readonly cluster: Cluster;
  readonly isSuper: boolean;
  /** Whether it has `Get` on every cluster, and so may see what the console's own account collects. */
  seesCluster: boolean;
  verifiedMs: number;
}

/** How ACL 1.0 words a refusal, which it sends as SYSTEM_ERROR. */
const PLAIN_ACL_REFUSAL = /AclException/;
const EMPTY_OBJECT = new TextEncoder().encode("{}");

export class Verifier {
  readonly #connect: Connect;
  readonly #address: string;

  constructor(connect: Connect, brokerAddress: string) {
    this.#connect = connect;
    this.#address = brokerAddress;
  }

  /** Whether the broker serves unsigned requests. */
  async isOpen(): Promise<boolean> {
    return await this.#refusalOf(undefined) === undefined;
  }

  /** @returns undefined if the broker rejects the credentials. @throws Refusal if it would accept any */
  async verify(credentials: Credentials): Promise<{ isSuper: boolean } | undefined> {
    if (await this.rejects(credentials)) return undefined;
    const unsigned = await this.#refusalOf(undefined);
    const isPlainAcl = PLAIN_ACL_REFUSAL.test(unsigned ?? "");
    // ACL 1.0 skips the signature if the account has the console's address on its white list.
    if (
      unsigned === undefined || isPlainAcl && !await this.rejects({ ...credentials, secretKey: randomUUID() })
    ) {
      throw new Refusal(
        `The broker at ${this.#address} does not check passwords for this console. Enable authentication, and take the console off its white lists.`,
        `Broker ${this.#address} 不校验来自本控制台的密码。请启用认证，并将控制台移出白名单。`,
        403,
      );
    }
    return await this.#asking(credentials, async (cluster) => {
      const broker = cluster.at(this.#address);
      // ACL 1.0 cannot tell an account its type, but only admins may send a configuration, even an empty one.
      if (isPlainAcl) {
        return {
          isSuper: (await answerTo(broker, RequestCode.UPDATE_BROKER_CONFIG)).code === ResponseCode.SUCCESS,
        };
      }
      // Apache does not let a normal user read itself.
      const user = await getUser(broker, credentials.accessKey).catch(() => undefined);
      return { isSuper: user?.userType === "Super" };
    });
  }

  /** False if the broker cannot tell, as under ACL 1.0. */
  isNormalUser(credentials: Credentials): Promise<boolean> {
    return this.#asking(credentials, (cluster) => getUser(cluster.at(this.#address), credentials.accessKey))
      .then(
        (user) => user?.userType === "Normal",
        (error) => error instanceof ResponseError && error.code === ResponseCode.NO_PERMISSION,
      );
  }

  async rejects(credentials: Credentials): Promise<boolean> {
    return await this.#refusalOf(credentials) !== undefined;
  }

  /** Sends a request that needs authentication but no rights. */
  #refusalOf(credentials: Credentials | undefined): Promise<string | undefined> {
    return this.#asking(credentials, async (cluster) => {
      const answer = await answerTo(
        cluster.at(this.#address),
        RequestCode.CHECK_CLIENT_CONFIG,
        {},
        EMPTY_OBJECT,
      );
      const remark = answer.remark ?? "";
      if (answer.code === ResponseCode.SUCCESS) return undefined;
      if (answer.code === ResponseCode.NO_PERMISSION || PLAIN_ACL_REFUSAL.test(remark)) return remark;
      throw new Error(`the broker could not check the login (code ${answer.code})`);
    });
  }

  /** Uses a connection of its own, because brokers can cache a successful authentication per connection. */
  async #asking<T>(credentials: Credentials | undefined, ask: (cluster: Cluster) => Promise<T>): Promise<T> {
    const cluster = this.#connect(credentials);
    try {
      return await ask(cluster);
    } finally {
      cluster.close();
    }
  }
}
