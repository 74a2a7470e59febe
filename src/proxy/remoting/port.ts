// SPDX-License-Identifier: Apache-2.0
/** A proxy's port for remoting clients (`remotingListenPort`): their name server and all their brokers at once. */
import { getLogger } from "@logtape/logtape";
import type { Access } from "../../access/access.ts";
import { AccessControl } from "../../access/control.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { listenProblem } from "../../base/net/listen_problem.ts";
import { coalesced } from "../../base/loop/coalesced.ts";
import type { AcceptCounts } from "../../base/tls/accept_counts.ts";
import type { MeteredClients } from "../../broker/metrics/broker.ts";
import type { Backend } from "../../grpc/backend.ts";
import type { Routes } from "../../requests/routes.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import type { RemotingPortSettings } from "../../config/proxy_settings.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { Version } from "../../protocol/version.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import type { Connection } from "../../remoting/connection.ts";
import { Dispatch, errorResponse } from "../../remoting/dispatch.ts";
import { type Handler, LATER, type Request, type RequestObserver } from "../../remoting/request.ts";
import { RemotingServer } from "../../remoting/server.ts";
import { Dialer } from "./dialer.ts";
import { Directory } from "./directory.ts";
import { RelayError } from "./link.ts";
import { PendingRequests } from "./pending.ts";
import { type Relay, relays } from "./relays.ts";
import { RelayRights } from "./rights.ts";
import { routeRelays } from "./routes.ts";
import { Session, type SessionOptions } from "./session.ts";

const logger = getLogger(["rmq", "remoting"]);

/** How often the port looks for new masters, and for its port if that was taken. */
const LOOK_MS = 1000;

export interface RemotingPortOptions extends RemotingPortSettings {
  readonly settings: BrokerSettings;
  readonly clock: Clock;
  readonly access: Access;
  readonly quotas: Quotas;
  /** Reads messages as the proxy, to check rights. No request of a client goes through it. */
  readonly lookupClient: RemotingClient;
  readonly nameServers: Pick<Routes, "ask">;
  readonly acceptCounts: AcceptCounts;
  readonly onSendRefused: Backend["onSendRefused"];
}

export class RemotingPort implements MeteredClients {
  readonly #options: RemotingPortOptions;
  readonly #parts: SessionOptions & { readonly dialer: Dialer };
  readonly #dispatch = new Dispatch();
  readonly #sessions = new Map<Connection, Session>();
  readonly #pending = new PendingRequests();
  /** The long polls that brokers have been given. */
  readonly #held = new Set<Request>();
  #server: RemotingServer | undefined;
  #listening: Promise<void> | undefined;
  #timer: Timer | undefined;
  /** Why the port is closed, so that it is logged once. */
  #problem: string | undefined;

  constructor(options: RemotingPortOptions) {
    const { clock, settings: { tls, clusterName }, access, nameServers } = options;
    const directory = new Directory(clock, nameServers);
    const rights = access instanceof AccessControl
      ? new RelayRights({ ...options, control: access, clusterName, directory })
      : undefined;
    this.#options = options;
    this.#parts = {
      clock,
      directory,
      rights,
      dialer: new Dialer(clock, tls.client, options.sendsProxyHeader),
    };
    const served = [...relays(this.#parts), ...routeRelays(directory, options.advertised)];
    this.#dispatch.override(served.map(([code, relay]) => [code, this.#handlerOf(relay)]));
    if (rights !== undefined) this.#dispatch.guard(rights.gate);
  }

  /** Undefined while it is closed. */
  get port(): number | undefined {
    return this.#server?.port;
  }

  get linkCount(): number {
    return this.#parts.dialer.count;
  }

  /** Never rejects: a port that is taken must not keep the proxy's other clients out. It is tried again. */
  async open(): Promise<void> {
    const follow = coalesced(() => this.#follow());
    follow();
    await this.#listen();
    this.#timer = this.#options.clock.every(LOOK_MS, () => {
      if (this.#server === undefined) void this.#listen();
      else follow();
    });
  }

  /** Ends the long polls and completes the other requests in flight. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    await this.#listening;
    const stopping = { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark: "the proxy is stopping" };
    for (const request of this.#held) request.respond(stopping);
    const server = this.#server;
    this.#server = undefined;
    await server?.close();
  }

  observe(observer: RequestObserver): void {
    this.#dispatch.observe(observer);
  }

  *producerGroups() {
    for (const client of this.#clients()) {
      for (const group of client.producerGroups) yield [group, [client]] as [string, [typeof client]];
    }
  }

  *consumerGroups() {
    const all = this.#clients().flatMap((client) =>
      [...client.consumers].map(([name, { consumeType }]) => ({ name, consumeType, client }))
    );
    for (const [name, same] of Map.groupBy(all, ({ name }) => name)) {
      yield { name, consumeType: same[0].consumeType, members: same.map(({ client }) => client) };
    }
  }

  #clients() {
    return [...this.#sessions].flatMap(([connection, { membership: { introduced } }]) =>
      introduced === undefined ? [] : [{ ...introduced, connection }]
    );
  }

  #listen(): Promise<void> {
    const { settings: { bindAddress: host, tls }, listenPort: port, clock, acceptCounts } = this.#options;
    const options = { host, port, clock, tls, acceptCounts, dispatch: this.#dispatch };
    this.#listening ??= RemotingServer.listen(options).then((server) => {
      this.#server = server;
      logger.info("the proxy serves remoting clients at port {port}", { port: server.port });
    }, (error) => {
      const problem = `${host}:${port} (remotingListenPort): ${listenProblem(error)}`;
      if (problem !== this.#problem) {
        logger.error("remoting clients are not served until the proxy can listen on {problem}", { problem });
      }
      this.#problem = problem;
    }).finally(() => {
      this.#listening = undefined;
    });
    return this.#listening;
  }

  async #follow(): Promise<void> {
    const { directory, rights } = this.#parts;
    void rights?.refresh();
    await directory.refresh();
    await eachSliced(this.#options.clock, [...this.#sessions.values()], (session) => session.follow());
  }

  #handlerOf(relay: Relay): Handler {
    return (request) => {
      void this.#serve(relay, request);
      return LATER;
    };
  }

  async #serve(relay: Relay, request: Request): Promise<void> {
    const session = this.#sessionOf(request.connection);
    const letClose = session.onRequest();
    const onHeld = () => {
      this.#held.add(request);
      request.release();
      letClose();
    };
    let endPending: (() => void) | undefined;
    try {
      this.#parts.rights?.requireOwnQuotas(request);
      endPending = this.#pending.add(request);
      request.respond(await relay(session, request, onHeld));
    } catch (error) {
      const topic = sentTopicOf(request);
      if (topic !== undefined) this.#options.onSendRefused(topic, request.user, error);
      if (error instanceof RelayError && misreadsErrors(request)) request.release();
      else request.respond(errorResponse(error, request));
    } finally {
      endPending?.();
      if (!this.#held.delete(request)) letClose();
    }
  }

  #sessionOf(connection: Connection): Session {
    let session = this.#sessions.get(connection);
    if (session === undefined) {
      session = new Session(connection, this.#parts);
      this.#sessions.set(connection, session);
      connection.onClose(() => this.#sessions.delete(connection));
    }
    return session;
  }
}

/** Undefined for a request that is no send. */
function sentTopicOf({ code, fields }: Request): string | undefined {
  if (code === RequestCode.SEND_MESSAGE) return fields?.topic;
  return code === RequestCode.SEND_MESSAGE_V2 || code === RequestCode.SEND_BATCH_MESSAGE
    ? fields?.b
    : undefined;
}

/**
 * Java 4.x takes any error for "the group has no offset", and would skip to the queue's end. Without a response it
 * asks again. [RMQ 4.9 RemoteBrokerOffsetStore.readOffset]
 */
function misreadsErrors({ code, command }: Request): boolean {
  return code === RequestCode.QUERY_CONSUMER_OFFSET && command.version < Version.V5_0_0;
}
