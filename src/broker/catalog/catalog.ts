// SPDX-License-Identifier: Apache-2.0
/** A broker's part in the catalog: as the home, as a following master or as a slave. It serves the catalog's requests. */
import { Buffer } from "node:buffer";
import type { Admission } from "../../access/admission.ts";
import { auditChange } from "../../access/audit.ts";
import type { OpenedAccess } from "../../access/open.ts";
import { COPY_FIELD } from "../../access/users/copy_parts.ts";
import type { Users } from "../../access/users/users.ts";
import { atMost } from "../../base/loop/at_most.ts";
import { sleep } from "../../base/loop/clock.ts";
import { Follower, forwardAccessChange, responseTo } from "../../catalog/follower.ts";
import { HomeLink, unavailable } from "../../catalog/home_link.ts";
import { lossHandlers } from "../../catalog/loss_handlers.ts";
import {
  ACCESS_CHANGES,
  type AccessChange,
  type ConfirmedPart,
  type HandOver,
  HOLD_MS,
  type PeerQuestion,
  type SetLookup,
  type SetRemoval,
  type SignedRequest,
  type Watch,
} from "../../catalog/questions.ts";
import { answerSealed } from "../../catalog/sealed.ts";
import { adoptionFromJson, type CatalogStatus, WITH_TOPICS_FIELD } from "../../protocol/bodies/catalog.ts";
import { topicRequest } from "../../protocol/headers/admin_topic.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import { RemotingClient } from "../../remoting/client.ts";
import type { Response } from "../../remoting/command.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import { hostAddress } from "../../remoting/host_address.ts";
import { type Handler, Request } from "../../remoting/request.ts";
import type { BrokerContext } from "../context.ts";
import type { DefinitionChange, Origin } from "./decisions.ts";
import { FirstSends } from "./first_sends.ts";
import { Home } from "./home.ts";
import { homeFinder, type Registry, setsAt } from "./lookups.ts";
import type { SetReplica } from "./set_replica.ts";
import { SharedDefinitions } from "./shared_definitions.ts";

/** How long a master without access control waits at its start, so that it serves no topic that was deleted. */
const START_WAIT_MS = 10_000;
const RETRY_MS = 500;
const SUCCESS: Response = { code: ResponseCode.SUCCESS };

export interface CatalogParts
  extends Registry, Pick<OpenedAccess, "secretOfSuperUser" | "requireSuperUser" | "checkForwarded"> {
  readonly users: Users;
  readonly admission: Admission;
  readonly access: { readonly isEnabled: boolean };
  /** Why access control refuses clients for the catalog's sake, if it does. */
  catalogObstacle(): string | undefined;
  /** Closes the connections of clients that are no longer admitted. */
  onLapse(): void;
  /** Resolves once the in-sync slaves have the current tables. */
  confirmTables(): Promise<void>;
  published(): Promise<void>;
}

type AnyQuestion =
  | PeerQuestion
  | Watch
  | ConfirmedPart
  | AccessChange
  | DefinitionChange
  | HandOver
  | SetLookup
  | SetRemoval;

export class Catalog {
  readonly shared: SharedDefinitions;
  readonly firstSends: FirstSends;
  readonly #context: BrokerContext;
  readonly #copy: SetReplica;
  readonly #parts: CatalogParts;
  readonly #link: HomeLink;
  /** A master has one of these two. */
  readonly #home: Home | undefined;
  readonly #follower: Follower | undefined;
  /** The handlers of `ACCESS_CHANGES` that change this broker's own tables. */
  readonly #ownHandlers = new Map<number, Handler>();
  #isStopped = false;

  constructor(context: BrokerContext, copy: SetReplica, parts: CatalogParts) {
    this.#context = context;
    this.#copy = copy;
    this.#parts = parts;
    const { clock, settings, isSlave } = context;
    const { catalogSet, brokerName, slaveTimeoutMs, tls, innerCredentials: credentials } = settings();
    const { replica, rows, tables, secret } = copy;
    const { users, admission, confirmTables, published, onLapse } = parts;
    // By default 2 s, so that a client is answered within the 3 s that it waits.
    const waitMs = slaveTimeoutMs * 2 / 3;
    const client = new RemotingClient({ clock, tls: tls.client, credentials });
    const link = new HomeLink({
      home: catalogSet!,
      client,
      secret,
      timeoutMs: HOLD_MS + 2 * slaveTimeoutMs,
      find: homeFinder(client, settings, parts),
    });
    this.#link = link;
    if (!isSlave && brokerName === catalogSet) {
      this.#home = new Home({
        clock,
        replica,
        users,
        rows,
        tables,
        sets: setsAt(parts, settings().clusterName),
        waitMs,
        obstacle: () => admission.obstacle,
        confirmTables,
        published,
        onFrozen: onLapse,
      });
    } else if (!isSlave) {
      this.#follower = new Follower({
        clock,
        name: brokerName,
        link,
        replica,
        apply: (changes) => tables.apply(changes ?? tables.allRows()),
        passOn: () => confirmTables().then(published),
      });
    }
    this.shared = new SharedDefinitions({
      tables,
      isApart: () => replica.isApart || isSlave,
      change: (change) => this.#home?.changeDefinitions(change) ?? this.#follower!.change(change),
      reapply: (changes) => this.#home ? this.#home.reapply(changes) : tables.apply(changes),
      checksClients: () => context.lending.lender?.mayLend("any") ?? false,
      published,
    });
    tables.topics.mayCreateForSend = (topic) => !this.shared.decidesTopic(topic);
    const brokerPermission = () => settings().brokerPermission;
    const { topics } = tables;
    this.firstSends = new FirstSends({
      clock,
      topics,
      shared: this.shared,
      waitMs,
      brokerPermission,
      published,
    });
  }

  /** Call before the ports open. With access control, `Admission` keeps clients out instead of a wait. */
  async start(): Promise<void> {
    const { state, isCurrent } = this.#copy.replica;
    this.#home?.start();
    if (this.#context.isSlave && state.isMember && !this.#context.settings().controllerMode) {
      void this.#catchUpWithoutMaster();
    }
    const first = this.#follower?.start();
    if (first !== undefined && state.isMember && !isCurrent && this.#parts.catalogObstacle() === undefined) {
      await atMost(this.#context.clock, START_WAIT_MS, first);
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.firstSends.stop();
    this.#home?.stop();
    this.#follower?.stop();
    this.#link.close();
  }

  /** Call after access control has added its handlers, and before replication wraps them. */
  serve(dispatch: Dispatch): void {
    const { replica } = this.#copy;
    for (const code of ACCESS_CHANGES) {
      dispatch.wrap([code], (handler) => {
        this.#ownHandlers.set(code, handler);
        return (request) => replica.isApart ? handler(request) : this.#changeAccess(handler, request);
      });
    }
    // A proxy copies from any master, and must not get users that this one would not go by.
    dispatch.wrap([RequestCode.AUTH_LIST_USERS], (handler) => (request) => {
      const { obstacle } = replica;
      if (obstacle !== undefined && request.fields?.[COPY_FIELD] !== undefined) throw unavailable(obstacle);
      return handler(request);
    });
    dispatch.override([
      ...lossHandlers(replica, this.#link, this.#parts),
      [RequestCode.ASK_CATALOG, (request) => {
        const secret = this.#parts.secretOfSuperUser(request);
        return answerSealed(
          request.body,
          secret,
          (one) => this.#answer(one as AnyQuestion, request, secret!),
        );
      }],
      [
        RequestCode.GET_CATALOG_STATUS,
        (request) => ({ ...SUCCESS, body: encodeJson(this.#status(request)) }),
      ],
      [RequestCode.ADOPT_CATALOG, (request) => this.#adopt(request)],
      [RequestCode.REOPEN_TOPIC, async (request) => {
        this.#requireMaster();
        await this.shared.reopenTopic(request, topicRequest.decode(request.fields).topic);
        return SUCCESS;
      }],
    ]);
  }

  async #catchUpWithoutMaster(): Promise<void> {
    const { replica } = this.#copy;
    while (!this.#isStopped && !replica.isCurrent) {
      // The status tells that the slave waits.
      await this.#copy.copyUsersOfHome((question) => this.#link.ask(question)).catch(() => {});
      if (!this.#isStopped && !replica.isCurrent) await sleep(this.#context.clock, RETRY_MS);
    }
  }

  #changeAccess(handler: Handler, request: Request): Promise<Response> {
    if (this.#home !== undefined) return this.#home.changeAccess(() => handler(request)).then(responseTo);
    return forwardAccessChange((change) => (this.#follower ?? this.#link).change(change), request);
  }

  #answer(question: AnyQuestion, request: Request, secret: string): object | Promise<object> {
    if (question.kind === "state") return this.#copy.state;
    if (question.kind === "part") return this.#copy.replica.partOf(question.part, secret);
    const home = this.#home;
    if (home === undefined) {
      throw unavailable(`${this.#context.address()} is not the master of the catalog's home`);
    }
    switch (question.kind) {
      case "watch":
        return home.watch(question, request);
      case "confirmedPart":
        return home.part(question, secret);
      case "accessChange": {
        // The handler checks the signature of a super user.
        const forwarded = requestOf(question.request, request);
        return home.changeAccess(() => this.#ownHandlers.get(forwarded.code)!(forwarded));
      }
      case "definitionChange":
        this.#requireRights(question.origin, request);
        return home.changeDefinitions(question);
      case "handOver":
        return home.handOver(question.successor);
      case "setLookup":
        return home.lookUpSet(question.set);
      case "setRemoval":
        return home.changeDefinitions({ set: question.set, decision: { action: "dropSet" } });
      default:
        throw refused("this version does not know that question about the catalog");
    }
  }

  /** The follower's users may be outdated, so the home decides by its own. @throws ResponseError */
  #requireRights(origin: Origin, carrier: Request): void {
    if (typeof origin === "object") {
      this.#parts.checkForwarded(requestOf(origin, carrier).command, hostAddress(origin.host, 0));
    } else if (
      origin === "unchecked" && this.#parts.access.isEnabled && !this.#context.settings().accessDryRun
    ) {
      const remark = "the home of the catalog creates no topic for a broker that does not check its clients";
      throw new ResponseError(ResponseCode.NO_PERMISSION, remark);
    }
  }

  #status(request: Request): CatalogStatus {
    const { fields, visibility } = request;
    const { catalogSet, brokerName } = this.#context.settings();
    const { replica, tables } = this.#copy;
    const closedTopics = fields?.[WITH_TOPICS_FIELD]
      ? tables.closedTopics().filter(visibility.showsTopic)
      : [];
    const status = replica.status(this.#parts.secretOfSuperUser(request) !== undefined);
    return { home: catalogSet!, follower: brokerName, ...status, closedTopics };
  }

  async #adopt(request: Request): Promise<Response> {
    this.#parts.requireSuperUser(request, "the catalog");
    this.#requireMaster();
    const adoption = adoptionFromJson(parseJsonObject(request.body));
    const { source } = adoption;
    await this.#home?.adopt(source === undefined ? undefined : this.#link.at(source), adoption);
    await this.#follower?.join();
    await this.shared.enlist();
    auditChange(request, "adopted the catalog");
    return SUCCESS;
  }

  #requireMaster(): void {
    if (this.#context.isSlave) {
      throw unavailable("this broker is a slave: only its master changes the catalog");
    }
  }
}

/** @param carrier the request that has brought it */
function requestOf({ code, fields, body }: SignedRequest, carrier: Request): Request {
  const bytes = body === undefined ? null : Buffer.from(body, "base64");
  return new Request({ ...carrier.command, code, fields, body: bytes }, carrier.connection);
}
