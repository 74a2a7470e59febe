// SPDX-License-Identifier: Apache-2.0
/** The one check in front of a remoting server's handlers and fast paths. */
import type { Clock } from "../../base/loop/clock.ts";
import { coalesced } from "../../base/loop/coalesced.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { QUOTA_USER_FIELD } from "../../protocol/bodies/quotas.ts";
import type { Action } from "../../protocol/bodies/users.ts";
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { PARTIAL_FIELD } from "../../protocol/visibility.ts";
import type { Response } from "../../remoting/command.ts";
import type { Connection } from "../../remoting/connection.ts";
import { errorResponse, type Guard } from "../../remoting/dispatch.ts";
import type { FastRequest } from "../../remoting/fast_path.ts";
import type { Request } from "../../remoting/request.ts";
import { isSignedWith } from "../../remoting/signature.ts";
import { type Admitted, ALWAYS_SUPER_USER, type Caller, type Need, onTopic } from "../access.ts";
import { auditChange } from "../audit.ts";
import type { AccessControl } from "../control.ts";
import { type ConsumesTopic, onRecords } from "../copies.ts";
import type { Quotas } from "../quotas/quotas.ts";
import type { NeedsTable } from "./needs.ts";
import { visibilityOf } from "./visibility.ts";
import { SignedPulls } from "./signed_pulls.ts";
import { SignedSends } from "./signed_sends.ts";

const CONFIG_CHANGES: readonly number[] = [
  RequestCode.UPDATE_BROKER_CONFIG,
  RequestCode.UPDATE_NAMESRV_CONFIG,
  RequestCode.UPDATE_CONTROLLER_CONFIG,
];

/** Requests that are answered with messages or wait for them, with the rights that show a message to each. */
const READS = new Map<number, Action[]>([
  [RequestCode.PULL_MESSAGE, ["Sub"]],
  [RequestCode.LITE_PULL_MESSAGE, ["Sub"]],
  [RequestCode.POP_MESSAGE, ["Sub"]],
  [RequestCode.POP_LITE_MESSAGE, ["Sub"]],
  [RequestCode.PEEK_MESSAGE, ["Sub"]],
  [RequestCode.NOTIFICATION, ["Sub"]],
  [RequestCode.QUERY_MESSAGE, ["Sub", "Get"]],
]);

/** What an admitted request was granted. */
interface Grant {
  readonly caller: Admitted;
  needs(): readonly Need[];
}

/** What a connection goes on using after the check of a request. */
interface Peer {
  /** The user that the last admitted request named. */
  username: string | undefined;
  /** The last heartbeat, which keeps the client in its consumer groups. */
  membership: Grant | undefined;
  readonly unansweredReads: Map<Request, Grant>;
}

export class Gate implements Guard {
  readonly #control: AccessControl;
  readonly #needs: NeedsTable;
  readonly #clock: Clock;
  readonly #consumes: ConsumesTopic;
  readonly #sends: SignedSends;
  readonly #pulls: SignedPulls;
  readonly #quotas: Quotas | undefined;
  readonly #peers = new Map<Connection, Peer>();
  /** Admitted lookups by id. Servers in this process authorize theirs themselves, and bypass the gate. */
  readonly #lookups = new WeakSet<Request>();
  readonly #review = coalesced(async () => {
    if (!this.#control.isDryRun()) await eachSliced(this.#clock, this.#reviews(), (review) => review());
  });

  constructor(
    control: AccessControl,
    needs: NeedsTable,
    clock: Clock,
    consumes: ConsumesTopic,
    quotas?: Quotas,
  ) {
    this.#quotas = quotas;
    this.#control = control;
    this.#needs = needs;
    this.#clock = clock;
    this.#consumes = consumes;
    this.#sends = new SignedSends(control);
    this.#pulls = new SignedPulls(control, needs);
    control.onChange(() => this.#onChange());
  }

  admit(request: Request): void {
    const { code, connection, fields, body } = request;
    const caller = callerOf(request);
    let known: readonly Need[] | undefined;
    const needs = () => {
      known ??= this.#needs.get(code)?.(fields ?? {}, body) ?? [ALWAYS_SUPER_USER];
      return known;
    };
    this.#control.check(caller, needs);
    this.#account(request, this.#control.provenUser(caller));
    this.#narrow(request, caller, known ?? []);
    if (CONFIG_CHANGES.includes(code)) auditChange(request, "requested a change of the configuration");
    if (code === RequestCode.VIEW_MESSAGE_BY_ID) this.#lookups.add(request);
    // A request that needed no lease leaves nothing behind that a lapse must end.
    if (this.#control.isSuspendedFor(caller.username)) return;
    const peer = this.#peerOf(connection);
    peer.username = caller.username;
    if (code === RequestCode.HEART_BEAT) peer.membership = lastingGrant(caller, known ?? []);
    const actions = READS.get(code);
    if (actions === undefined) return;
    const grant = { caller, needs };
    peer.unansweredReads.set(request, grant);
    request.reviewResponse((response) => {
      peer.unansweredReads.delete(request);
      return this.#reviewed(request, grant, actions, response);
    });
  }

  #narrow(request: Request, caller: Admitted, needs: readonly Need[]): void {
    request.visibility = visibilityOf(this.#control, caller, needs);
    if (request.visibility.isWhole) return;
    request.reviewResponse((response) => ({
      ...response,
      fields: { ...response.fields, [PARTIAL_FIELD]: "true" },
    }));
  }

  /** @throws QuotaExceeded if the connection is one too many. It is closed after the response */
  #account(request: Request, user: string | undefined): void {
    const { connection, fields } = request;
    const isForwarded = fields?.[QUOTA_USER_FIELD] !== undefined && !!user && this.#control.isSuper(user);
    if (!isForwarded) request.signer = { user };
    const refusal = user === undefined ? undefined : this.#quotas?.connect(user, connection);
    if (refusal === undefined) return;
    request.respond(errorResponse(refusal, request));
    connection.close();
    throw refusal;
  }

  #peerOf(connection: Connection): Peer {
    let peer = this.#peers.get(connection);
    if (peer === undefined) {
      peer = { username: undefined, membership: undefined, unansweredReads: new Map() };
      this.#peers.set(connection, peer);
      connection.onClose(() => this.#peers.delete(connection));
    }
    return peer;
  }

  /** Rights count at delivery. Only then is it known whose copies a retry or dead-letter topic returns. */
  #reviewed(request: Request, { caller, needs }: Grant, actions: Action[], response: Response): Response {
    const { body } = response;
    if (body === undefined) return response;
    try {
      if (isCopyTopic(request.fields?.topic ?? "")) {
        const records = body instanceof Uint8Array ? [body] : body;
        this.#control.recheck(caller, () => [...needs(), ...onRecords(records, actions, this.#consumes)]);
      } else if (!this.#control.isDryRun()) this.#control.recheck(caller, needs);
      return response;
    } catch (error) {
      return errorResponse(error, request);
    }
  }

  /** For a lookup whose message had to be fetched, so that `admit` could not see its topic. @throws like `admit` */
  readmit(request: Request): void {
    if (this.#lookups.has(request)) this.admit(request);
  }

  admitsFast(request: FastRequest): boolean {
    if (this.#control.isSuspended) return false;
    const { pull } = request;
    return pull === undefined ? this.#sends.admits(request) : this.#pulls.admits(request, pull);
  }

  /**
   * Whether a connection's user has `Pub` on a topic, to be asked about its transactions or to store a reply.
   * Servers of other protocols authorize their producers when they register them.
   */
  mayProduce(connection: Connection, topic: string): boolean {
    const peer = this.#peers.get(connection);
    if (peer === undefined || this.#control.isDryRun()) return true;
    const { username } = peer;
    const caller = { username, source: connection.remote, request: String(RequestCode.END_TRANSACTION) };
    return this.#control.wouldAllow(caller, onTopic(topic, "Pub"));
  }

  /** For an admitted request whose response holds only what its user may see. Nothing is logged. */
  allows(request: Request, needs: readonly Need[]): boolean {
    const caller = callerOf(request);
    return this.#control.isDryRun() || needs.every((need) => this.#control.wouldAllow(caller, need));
  }

  /** Ends the long polls and group memberships of clients, while the access lease is not held. */
  onLapse(): void {
    this.#forgetRights();
    for (const [connection, { username }] of this.#peers) {
      if (this.#control.isSuspendedFor(username)) connection.close();
    }
  }

  #forgetRights(): void {
    this.#sends.clear();
    this.#pulls.clear();
  }

  #onChange(): void {
    this.#forgetRights();
    // The request that made the change is answered first.
    queueMicrotask(this.#review);
  }

  /** Closes the connections that use a revoked right. Only closing ends long polls and group memberships. */
  *#reviews(): Generator<() => void> {
    for (const [connection, { membership, unansweredReads }] of [...this.#peers]) {
      let isRevoked = this.#control.hasRevokedUser(connection.remote);
      for (const [request, grant] of [...unansweredReads]) {
        yield () => {
          const refusal = request.isAnswered ? undefined : this.#refusalOf(grant);
          if (refusal === undefined) return;
          request.respond(errorResponse(refusal, request));
          isRevoked = true;
        };
      }
      yield () => {
        if (isRevoked || (membership && this.#refusalOf(membership))) connection.close();
      };
    }
  }

  #refusalOf({ caller, needs }: Grant): unknown {
    try {
      this.#control.recheck(caller, needs);
      return undefined;
    } catch (error) {
      return error;
    }
  }
}

/** A grant that does not keep its request in memory. */
function lastingGrant({ username, source, request }: Admitted, needs: readonly Need[]): Grant {
  return { caller: { username, source, request }, needs: () => needs };
}

export function callerOf({ command, connection }: Request): Caller {
  return {
    username: command.fields?.AccessKey,
    source: connection.remote,
    request: String(command.code),
    isSignedWith: (secret) => isSignedWith(command, secret),
  };
}
