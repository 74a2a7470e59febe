// SPDX-License-Identifier: Apache-2.0
/** Decides who a request comes from. */
import type { Cluster } from "../../admin/cluster.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { isDenial } from "../../requests/answer.ts";
import { shownRuntimeInfo } from "../../requests/brokers.ts";
import { readersOf } from "../observe/brokers.ts";
import type { Observer } from "../observe/observer.ts";
import { Refusal } from "../view.ts";
import { Attempts, Sessions } from "./sessions.ts";
import { type Connect, type Credentials, type Reader, Verifier } from "./verify.ts";

/** How long a session outlives its user or password. */
const VERIFY_EVERY_MS = 60_000;

interface GateOptions {
  readonly clock: Clock;
  readonly connect: Connect;
  readonly observer: Observer;
  /** The observer signs its requests, so it may know more than an anonymous client. */
  readonly hasAccount: boolean;
  readonly isLocal: boolean;
}

export class Gate {
  readonly sessions: Sessions;
  readonly #options: GateOptions;
  readonly #attempts: Attempts;
  /** This reader's requests are unsigned: the console never lends its own account to a reader. */
  readonly anonymous: Reader;
  #openness: { askedMs: number; isOpen: Promise<boolean> } | undefined;

  constructor(options: GateOptions) {
    this.#options = options;
    this.sessions = new Sessions(options.clock);
    this.#attempts = new Attempts(options.clock);
    this.anonymous = {
      credentials: undefined,
      cluster: options.connect(undefined),
      isSuper: true,
      seesCluster: true,
      verifiedMs: 0,
    };
  }

  /** Undefined if the request needs a login first. */
  async readerOf(token = ""): Promise<Reader | undefined> {
    const { hasAccount, isLocal } = this.#options;
    await this.#verifyAgain(token);
    // An account may come from a tools.yml that the cluster does not need.
    return this.sessions.peek(token) ??
      (isLocal && (!hasAccount || await this.isClusterOpen()) ? this.anonymous : undefined);
  }

  /** Whether all brokers are known to serve unsigned requests. */
  async isClusterOpen(): Promise<boolean> {
    const nowMs = this.#options.clock.monotonicMs();
    const verifiers = this.#verifiers();
    if (verifiers.length > 0 && nowMs - (this.#openness?.askedMs ?? -Infinity) > VERIFY_EVERY_MS) {
      const answers = Promise.all(verifiers.map((verifier) => verifier.isOpen().catch(() => false)));
      this.#openness = { askedMs: nowMs, isOpen: answers.then((all) => all.every(Boolean)) };
    }
    return await this.#openness?.isOpen ?? false;
  }

  /**
   * @param address failures count per name and address, so that a stranger does not lock the user out
   * @returns the session's token. @throws Refusal
   */
  async logIn(credentials: Credentials, address = ""): Promise<string> {
    const guesser = `${address} ${credentials.accessKey}`;
    const { clock, connect } = this.#options;
    const [verifier] = this.#verifiers();
    if (verifier === undefined) {
      throw new Refusal(
        "No broker can check the password: none responds, or all reject the console's own account. Run rmq doctor.",
        "没有可校验密码的 Broker：均无响应，或均拒绝了控制台自身的账号。请运行 rmq doctor。",
        503,
      );
    }
    const waitS = Math.ceil(this.#attempts.begin(guesser) / 1000);
    if (waitS > 0) {
      throw new Refusal(
        `Too many attempts. Try again in ${waitS} s.`,
        `尝试次数过多，请 ${waitS} 秒后重试。`,
        429,
      );
    }
    const verdict = credentials.accessKey && credentials.secretKey && await verifier.verify(credentials);
    if (!verdict) throw new Refusal("Wrong user or password.", "用户名或密码错误。", 401);
    this.#attempts.succeeded(guesser);
    const cluster = connect(credentials);
    return this.sessions.open({
      credentials,
      cluster,
      ...verdict,
      seesCluster: verdict.isSuper || (await this.#seesCluster(cluster) ?? false),
      verifiedMs: clock.monotonicMs(),
    });
  }

  close(): void {
    this.sessions.closeAll();
    this.anonymous.cluster.close();
  }

  /** Ends the session of a rejected or demoted user. An outage ends none: that is when people need them. */
  async #verifyAgain(token: string): Promise<void> {
    const reader = this.sessions.peek(token);
    const nowMs = this.#options.clock.monotonicMs();
    if (!reader?.credentials || nowMs - reader.verifiedMs < VERIFY_EVERY_MS) return;
    reader.verifiedMs = nowMs;
    const verifier = this.#verifiers().at(0);
    const isRejected = await verifier?.rejects(reader.credentials).catch(() => undefined);
    if (isRejected === undefined) return;
    if (isRejected || reader.isSuper && await verifier?.isNormalUser(reader.credentials)) {
      this.sessions.close(token);
    } else if (!reader.isSuper) {
      reader.seesCluster = await this.#seesCluster(reader.cluster) ?? reader.seesCluster;
    }
  }

  /** Asks one broker of each cluster. Undefined if one of them does not respond. */
  async #seesCluster(cluster: Cluster): Promise<boolean | undefined> {
    const { brokers } = this.#options.observer;
    const byCluster = Map.groupBy(readersOf(brokers), (broker) => broker.cluster);
    const answers = await Promise.all(
      Array.from(byCluster.values(), ([{ address }]) =>
        shownRuntimeInfo(cluster.at(address)).then(
          ({ isPartial }) => !isPartial,
          (error) => isDenial(error) ? false : undefined,
        )),
    );
    if (answers.includes(false)) return false;
    const isOneDown = brokers.values().some(({ broker }) => !byCluster.has(broker.cluster));
    return isOneDown || answers.length === 0 || answers.includes(undefined) ? undefined : true;
  }

  /** Asks again, because a user may have been demoted since the login. */
  async isStillSuper({ credentials }: Reader): Promise<boolean> {
    return credentials === undefined ||
      ((await this.#verifiers().at(0)?.verify(credentials))?.isSuper ?? false);
  }

  #verifiers(): Verifier[] {
    const { connect, observer } = this.#options;
    return readersOf(observer.brokers).map(({ address }) => new Verifier(connect, address));
  }
}
