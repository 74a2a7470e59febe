// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import type { Connection } from "../../remoting/connection.ts";

const logger = getLogger(["rmq", "broker"]);

/**
 * Requests to a name server. A returned string is the reason for a rejection; after an error, the name
 * server's state is unknown.
 */
export interface NameServerRequests {
  /** After a rejection, the next attempt waits for the next period. */
  registerAll(connection: Connection): Promise<string | undefined>;
  /** A rejection triggers a full registration. */
  registerSome(connection: Connection, topics: ReadonlySet<string>): Promise<string | undefined>;
  /** Whether the name server's data differs from this broker's. */
  isOutdated(connection: Connection): Promise<boolean>;
  unregister(connection: Connection): Promise<void>;
}

export interface NameServerLinkOptions {
  clock: Clock;
  connect: (address: string) => Promise<Connection>;
  requests: NameServerRequests;
}

/** Delay between connection attempts: a restarted name server has this broker's routes within a second. */
const RETRY_MS = 1000;
/** Delay after losing a registered connection. */
const RECONNECT_MS = 100;
/** Limits each wait during shutdown. */
const STOP_TIMEOUT_MS = 3000;

/**
 * Keeps this broker registered with one name server, one request at a time. Each new connection starts with a
 * full registration: a restarted name server would treat a partial one as complete and ignore the rest (4.9),
 * or reject it (5.x).
 *
 * Failures are retried forever, and logged when they begin and end.
 */
export class NameServerLink {
  #connection: Connection | undefined;
  #steadySinceMs = 0;
  #needsAll = true;
  #needsCheck = false;
  #changedTopics = new Set<string>();
  #registered = false;
  #stopped = false;
  #working: Promise<void> | undefined;
  #retry: Timer | undefined;
  #isFailing = false;
  #triedOnce: () => void = () => {};
  /** Resolves when the first registration attempt has succeeded or failed. */
  readonly firstTry: Promise<void> = new Promise((resolve) => {
    this.#triedOnce = resolve;
  });
  readonly #options: NameServerLinkOptions;

  constructor(readonly address: string, options: NameServerLinkOptions) {
    this.#options = options;
  }

  get isRegistered(): boolean {
    return this.#registered;
  }

  /** Undefined unless registered. */
  get connection(): Connection | undefined {
    return this.#registered ? this.#connection : undefined;
  }

  /** When the connection was opened, or else last left a query unanswered, on the monotonic clock. */
  get steadySinceMs(): number {
    return this.#steadySinceMs;
  }

  /** A query on `connection` got no response. */
  noteSilence(): void {
    this.#steadySinceMs = this.#options.clock.monotonicMs();
  }

  /** Schedules a full registration. */
  registerAll(): void {
    this.#needsAll = true;
    this.#work();
  }

  /** Schedules a full registration if the name server's data differs. */
  check(): void {
    this.#needsCheck = true;
    this.#work();
  }

  /** Schedules a registration of these topics, or a full one if none has succeeded yet. */
  registerSome(topics: Iterable<string>): void {
    for (const topic of topics) this.#changedTopics.add(topic);
    this.#work();
  }

  /** Resolves when no request is in flight. */
  async idle(): Promise<void> {
    while (this.#working !== undefined) await this.#working;
  }

  /** Disconnects without unregistering: older name servers would remove the broker that now has this id. */
  leave(): void {
    this.#stopped = true;
    this.#retry?.cancel();
    this.#triedOnce();
    this.#connection?.close();
    this.#connection = undefined;
  }

  /** Unregisters if connected. Never rejects, and takes a bounded time. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#retry?.cancel();
    this.#triedOnce();
    if (this.#working !== undefined) await atMost(this.#options.clock, STOP_TIMEOUT_MS, this.#working);
    const connection = this.#connection;
    this.#connection = undefined;
    if (connection === undefined) return;
    const { clock, requests } = this.#options;
    await atMost(clock, STOP_TIMEOUT_MS, requests.unregister(connection)).catch((error) => {
      const details = { address: this.address, error: messageOf(error) };
      logger.info("can't unregister from name server {address}: {error}", details);
    });
    connection.close();
  }

  #work(): void {
    if (this.#stopped || this.#working !== undefined || this.#retry !== undefined) return;
    this.#working = this.#sendPending().catch((error) => this.#fail(error)).finally(() => {
      this.#working = undefined;
      this.#triedOnce();
      if (this.#stopped || this.#retry !== undefined) return;
      if (this.#connection === undefined) this.#fail(new Error("the connection was closed"));
      else if (this.#registered && this.#hasPending()) this.#work();
    });
  }

  #hasPending(): boolean {
    return this.#needsAll || this.#needsCheck || this.#changedTopics.size > 0;
  }

  async #sendPending(): Promise<void> {
    const { requests } = this.#options;
    const connection = this.#connection ?? await this.#connect();
    if (this.#needsCheck && !this.#needsAll && this.#registered) {
      this.#needsCheck = false;
      // Never assign false: the flag may have been set during the request.
      if (await requests.isOutdated(connection)) this.#needsAll = true;
    }
    this.#needsCheck = false;
    if (!this.#needsAll && this.#registered) {
      const topics = this.#changedTopics;
      if (topics.size === 0) return;
      this.#changedTopics = new Set();
      if (await requests.registerSome(connection, topics) === undefined) return;
    }
    this.#needsAll = false;
    this.#changedTopics.clear();
    const refusal = await requests.registerAll(connection);
    this.#registered = refusal === undefined;
    if (refusal !== undefined) return this.#logProblem(refusal);
    if (this.#isFailing) {
      logger.info("registered with name server {address} again", { address: this.address });
    }
    this.#isFailing = false;
  }

  async #connect(): Promise<Connection> {
    const connection = await this.#options.connect(this.address);
    if (this.#stopped) {
      connection.close();
      throw new Error("stopped");
    }
    this.#connection = connection;
    this.#steadySinceMs = this.#options.clock.monotonicMs();
    this.#needsAll = true;
    connection.onClose(() => this.#onClosed(connection));
    return connection;
  }

  #onClosed(connection: Connection): void {
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    if (this.#stopped) return;
    if (this.#working === undefined) this.#fail(new Error("the connection was closed"));
  }

  /** After an error the name server's state is unknown, so start over on a new connection. */
  #fail(error: unknown): void {
    if (this.#stopped) return;
    const wasRegistered = this.#registered;
    this.#registered = false;
    this.#needsAll = true;
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.close();
    this.#logProblem(messageOf(error));
    this.#retry?.cancel();
    this.#retry = this.#options.clock.after(wasRegistered ? RECONNECT_MS : RETRY_MS, () => {
      this.#retry = undefined;
      this.#work();
    });
  }

  /** Logs once per outage. */
  #logProblem(text: string): void {
    if (this.#isFailing) return;
    this.#isFailing = true;
    logger.warn(
      "not registered with name server {address} (namesrvAddr), so clients do not find this broker there; " +
        "retrying: {text}",
      { address: this.address, text },
    );
  }
}
