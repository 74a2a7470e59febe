// SPDX-License-Identifier: Apache-2.0
/** A popping consumer's place in its group: it follows the routes of its topics, and registers with their masters. */
import type { ClientTls } from "../../base/tls/connect.ts";
import { encodeCheckClientRequest } from "../../protocol/bodies/heartbeat.ts";
import { SQL_EXPRESSION, type SubscriptionData } from "../../protocol/bodies/subscription_data.ts";
import { mastersOf } from "../../protocol/bodies/topic_route.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { RemotingClient } from "../../remoting/client.ts";
import type { OutgoingRequest } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Credentials } from "../../remoting/signature.ts";
import { successful } from "../../requests/answer.ts";
import {
  consumerHeartbeat,
  HEARTBEAT_MS,
  newClientId,
  unregisterConsumerRequest,
} from "../../requests/heartbeats.ts";
import type { Receiver } from "../../requests/pop_api.ts";
import { Routes } from "../../requests/routes.ts";
import { isUnavailable } from "../reconnect_backoff.ts";
import { RememberedBrokers } from "../remembered_brokers.ts";
import { Source, type SourceSettings } from "./source.ts";

/** How often the cached routes are checked for new brokers. */
const DISCOVER_MS = 1000;
const TIMEOUT_MS = 5000;

export interface MembershipOptions {
  readonly nameServers: string;
  readonly credentials: Credentials | undefined;
  readonly tls: ClientTls | undefined;
  readonly clientId: string | undefined;
  readonly settings: SourceSettings;
  readonly subscriptions: readonly SubscriptionData[];
  readonly onConnect: (connection: Connection, address: string) => void;
  /** Called after each route update. */
  readonly onSources: (sources: Iterable<Source>) => void;
  /** Called once for each topic that does not exist yet. */
  readonly onMissing?: (topic: string) => void;
}

export class Membership {
  readonly client: RemotingClient;
  readonly #options: MembershipOptions;
  readonly #receiver: Receiver;
  readonly #routes: Routes;
  /** Polls of a broker that has left keep the route fresh, so that its return is noticed at once. */
  readonly #remembered: RememberedBrokers;
  /** The sources, by name. */
  #sources = new Map<string, Source>();
  /** The masters that are to have a heartbeat. */
  #masters = new Set<string>();
  readonly #missingTopics = new Set<string>();
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  #stoppingSinceMs = Infinity;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#receiver = { clientId: options.clientId ?? newClientId() };
    this.client = new RemotingClient({
      credentials: options.credentials,
      tls: options.tls,
      onConnect: (connection, address) => {
        options.onConnect(connection, address);
        // After a restart, the next route update sends a new heartbeat.
        connection.onClose(() => this.#masters.delete(address));
      },
    });
    this.#routes = new Routes(this.client, options.nameServers);
    this.#remembered = new RememberedBrokers(options.settings.failoverTimeoutMs);
  }

  get sources(): Iterable<Source> {
    return this.#sources.values();
  }

  /** @returns the error of a broker that refuses the consumer @throws RemotingIoError if no name server responds */
  join(): Promise<unknown> {
    this.#receiver.joinedMs = Date.now();
    return this.#discover();
  }

  /** Follows the routes and sends heartbeats from now on. */
  follow(): void {
    this.#timers.push(
      setInterval(() => void this.#discover().catch(() => {}), DISCOVER_MS),
      setInterval(() => void this.#broadcast(this.#masters, this.#heartbeat()), HEARTBEAT_MS),
    );
  }

  /** Shortens the time for which requests wait for a broker that is down. */
  beginStop(): void {
    this.#stoppingSinceMs = Math.min(this.#stoppingSinceMs, performance.now());
  }

  /** Unregisters. Never rejects. */
  async leave(): Promise<void> {
    this.#timers.forEach(clearInterval);
    await this.#broadcast(
      this.#masters,
      unregisterConsumerRequest(this.#receiver.clientId, this.#options.settings.group),
    );
  }

  close(): void {
    this.#timers.forEach(clearInterval);
    this.client.close();
  }

  async #discover(): Promise<unknown> {
    const { settings, subscriptions, onSources, onMissing } = this.#options;
    const shared = {
      client: this.client,
      routes: this.#routes,
      settings,
      receiver: this.#receiver,
      stoppingSinceMs: () => this.#stoppingSinceMs,
    };
    const sources = new Map<string, Source>();
    const masters = new Set<string>();
    for (const subscription of subscriptions) {
      const { topic } = subscription;
      const route = await this.#routes.route(topic);
      if (route === undefined && !this.#missingTopics.has(topic)) {
        this.#missingTopics.add(topic);
        onMissing?.(topic);
      }
      for (const { address } of route ? mastersOf(route) : []) masters.add(address);
      for (const { brokerName } of route ? this.#remembered.queuesOf(topic, route) : []) {
        const source = new Source(shared, subscription, brokerName);
        sources.set(source.name, this.#sources.get(source.name) ?? source);
      }
    }
    const fresh = masters.difference(this.#masters);
    this.#sources = sources;
    this.#masters = masters;
    onSources(sources.values());
    const errors = await this.#broadcast(fresh, this.#heartbeat());
    return errors.find((error) => error instanceof ResponseError && !isUnavailable(error)) ??
      await this.#invalidExpression(fresh);
  }

  /** A heartbeat succeeds whatever its expressions, but every pop with an invalid one would fail. */
  async #invalidExpression(masters: ReadonlySet<string>): Promise<unknown> {
    const { settings: { group }, subscriptions } = this.#options;
    const checks = subscriptions.filter(({ expressionType }) => expressionType === SQL_EXPRESSION).map(
      (subscription) => {
        const body = encodeCheckClientRequest({ clientId: this.#receiver.clientId, group, subscription });
        return this.#broadcast(masters, { code: RequestCode.CHECK_CLIENT_CONFIG, body });
      },
    );
    return (await Promise.all(checks)).flat().find((error) =>
      error instanceof ResponseError && error.code === ResponseCode.SUBSCRIPTION_PARSE_FAILED
    );
  }

  #heartbeat(): OutgoingRequest {
    const { settings, subscriptions } = this.#options;
    return consumerHeartbeat(this.#receiver.clientId, "CONSUME_POP", settings, subscriptions);
  }

  /** In parallel, so that an unreachable broker does not delay the others. @returns the errors */
  async #broadcast(addresses: Iterable<string>, request: OutgoingRequest): Promise<unknown[]> {
    const outcomes = await Promise.allSettled(
      [...addresses].map(async (address) =>
        successful(await this.client.request(address, request, TIMEOUT_MS))
      ),
    );
    return outcomes.flatMap((outcome) => outcome.status === "rejected" ? [outcome.reason] : []);
  }
}
