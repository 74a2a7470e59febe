// SPDX-License-Identifier: Apache-2.0
/**
 * One client connection, with a connection of its own to each broker set that it uses. Its requests go there
 * unchanged and with its own signature, so brokers see the client itself: its groups, locks, rights and quotas.
 */
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { OutgoingRequest, Response } from "../../remoting/command.ts";
import { type Connection, isCongested } from "../../remoting/connection.ts";
import { Dispatch } from "../../remoting/dispatch.ts";
import type { Request } from "../../remoting/request.ts";
import { withoutCredentials } from "../../remoting/signature.ts";
import type { Dialer } from "./dialer.ts";
import type { Directory } from "./directory.ts";
import { Link, type RelayedRequest, RelayError, responseOf } from "./link.ts";
import { Membership } from "./membership.ts";
import { KeyQueryRouter } from "./key_query_router.ts";
import type { RelayRights } from "./rights.ts";
import { UnnamedBrokers } from "./unnamed_brokers.ts";

/** What brokers send to clients. */
const TO_CLIENTS = [
  RequestCode.CHECK_TRANSACTION_STATE,
  RequestCode.NOTIFY_CONSUMER_IDS_CHANGED,
  RequestCode.RESET_CONSUMER_CLIENT_OFFSET,
  RequestCode.GET_CONSUMER_STATUS_FROM_CLIENT,
  RequestCode.GET_CONSUMER_RUNNING_INFO,
  RequestCode.CONSUME_MESSAGE_DIRECTLY,
  RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT,
];
/** Longer than brokers wait for a client. */
const CLIENT_TIMEOUT_MS = 15_000;
/** How long the requests of a client that has left may keep it in its groups. */
const LEAVING_MS = 5000;
const CONGESTED_LOOK_MS = 20;

export interface SessionOptions {
  readonly clock: Clock;
  readonly directory: Directory;
  readonly dialer: Pick<Dialer, "dial">;
  /** Undefined if the proxy checks nobody. */
  readonly rights: RelayRights | undefined;
}

export class Session {
  readonly membership: Membership;
  readonly queryTurns: KeyQueryRouter;
  readonly unnamedBrokers: UnnamedBrokers;
  readonly #options: SessionOptions;
  readonly #links = new Map<string, Link>();
  /** The connections to brokers. */
  readonly #brokers = new Set<Connection>();
  /** Requests that are still to be passed on when the client leaves, as one-way senders do at once. */
  #dueCount = 0;
  #heardMs = -Infinity;
  #leaving: Timer | undefined;
  #hasEnded = false;
  #isPaused = false;

  constructor(readonly client: Connection, options: SessionOptions) {
    this.#options = options;
    this.membership = new Membership(options.clock, options.directory, this);
    this.queryTurns = new KeyQueryRouter(options.clock);
    this.unnamedBrokers = new UnnamedBrokers(options.directory);
    client.onClose(() => this.#onLeft());
  }

  /** The sets that the client has used, the longest connected first. */
  get linkedNames(): string[] {
    const links = [...this.#links].map(([name, { connectedMs }]) => ({ name, connectedMs }));
    return links.sort((a, b) => a.connectedMs - b.connectedMs || 0).map(({ name }) => name);
  }

  /** The connections to brokers stay open until the returned function is called, once. */
  onRequest(): () => void {
    this.#heardMs = this.#options.clock.monotonicMs();
    this.#dueCount++;
    return () => {
      if (--this.#dueCount === 0 && this.client.closed) this.#end();
    };
  }

  /** Rejects with RelayError. */
  async ask(brokerName: string, relayed: RelayedRequest): Promise<Response> {
    const link = this.#links.get(brokerName) ?? this.#addLink(brokerName) ?? await this.#findSet(brokerName);
    const response = await link.ask(relayed);
    if (response.body !== undefined) this.#pauseIfCongested();
    return response;
  }

  /** Called after the directory has been refreshed. */
  follow(): void {
    for (const [name, link] of this.#links) {
      if (this.#options.directory.get(name) !== undefined) link.follow(this.membership.isLive, this.#heardMs);
      else if (!link.isConnected) {
        link.close();
        this.#links.delete(name);
      }
    }
  }

  async #findSet(name: string): Promise<Link> {
    await this.#options.directory.refresh();
    const link = this.#links.get(name) ?? this.#addLink(name);
    if (link !== undefined) return link;
    throw new RelayError(
      ResponseCode.SERVICE_NOT_AVAILABLE,
      `the proxy knows no broker ${name.slice(0, 127)}`,
    );
  }

  /** Undefined if there is no such set. */
  #addLink(name: string): Link | undefined {
    const { clock, directory } = this.#options;
    if (directory.get(name) === undefined || this.#hasEnded) return undefined;
    const dispatch = new Dispatch(
      new Map(TO_CLIENTS.map((code) => [code, (request: Request) => this.#askClient(name, request)])),
    );
    const link = new Link(name, {
      clock,
      directory,
      dial: (address) => this.#dial(address, dispatch),
      greet: (broker) => this.membership.greet(broker),
    });
    this.#links.set(name, link);
    return link;
  }

  async #dial(address: string, dispatch: Dispatch): Promise<Connection> {
    const broker = await this.#options.dialer.dial(address, this.client, dispatch);
    this.#brokers.add(broker);
    broker.onClose(() => this.#brokers.delete(broker));
    return broker;
  }

  async #askClient(brokerName: string, request: Request): Promise<Response> {
    const { code, body } = request;
    const isCheck = code === RequestCode.CHECK_TRANSACTION_STATE;
    // The client names this broker in its decision. Apache 4.9 leaves the name out.
    const fields = { ...withoutCredentials(request.fields), ...isCheck && { bname: brokerName } };
    const passed: OutgoingRequest = { code, fields, body: body ?? undefined };
    if (isCheck && this.#options.rights?.mayBeChecked(this.client, request) === false) {
      return { code: ResponseCode.NO_PERMISSION };
    }
    this.#pauseIfCongested();
    if (!request.isOneway) {
      return await this.client.request(passed, CLIENT_TIMEOUT_MS).then(responseOf, () => ({
        code: ResponseCode.SYSTEM_ERROR,
        remark: "the client behind the proxy does not respond",
      }));
    }
    this.client.notify(passed);
    return { code: ResponseCode.SUCCESS };
  }

  /** Brokers then see a client that does not read, and give it no more messages. */
  #pauseIfCongested(): void {
    if (this.#isPaused || !isCongested(this.client)) return;
    this.#isPaused = true;
    const resumes = [...this.#brokers].map((broker) => broker.pause!());
    const timer = this.#options.clock.every(CONGESTED_LOOK_MS, () => {
      if (!this.client.closed && this.client.unsentBytes > 0 && isCongested(this.client)) return;
      timer.cancel();
      this.#isPaused = false;
      for (const resume of resumes) resume();
    });
  }

  #onLeft(): void {
    if (this.#dueCount === 0) this.#end();
    else this.#leaving = this.#options.clock.after(LEAVING_MS, () => this.#end());
  }

  #end(): void {
    this.#hasEnded = true;
    this.#leaving?.cancel();
    for (const link of this.#links.values()) link.close();
    for (const broker of this.#brokers) broker.close();
  }
}
