// SPDX-License-Identifier: Apache-2.0
/**
 * The proxy's own check of remoting clients, by a broker's rules. Brokers with access control check each request
 * again. This one protects brokers without it, and sees the client's real address.
 */
import { getLogger } from "@logtape/logtape";
import { AccessDenied } from "../../access/access.ts";
import type { AccessControl } from "../../access/control.ts";
import type { ConsumesTopic } from "../../access/copies.ts";
import { brokerNeeds, storedMessageNeeds } from "../../access/gate/broker_needs.ts";
import { callerOf, Gate } from "../../access/gate/gate.ts";
import { anyUser, needsTable } from "../../access/gate/needs.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { successful } from "../../requests/answer.ts";
import type { Routes } from "../../requests/routes.ts";
import { QUOTA_USER_FIELD } from "../../protocol/bodies/quotas.ts";
import { long } from "../../protocol/header.ts";
import { viewForClient } from "../../protocol/headers/query.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { RemotingClient } from "../../remoting/client.ts";
import type { Connection } from "../../remoting/connection.ts";
import type { Request } from "../../remoting/request.ts";
import type { Directory } from "./directory.ts";
import { RelayError } from "./link.ts";

const logger = getLogger(["rmq", "access"]);

const LOOKUP_TIMEOUT_MS = 3000;
const TOPICS_PERIOD_MS = 10_000;
/** A restarted name server lists an Apache broker's topics again within 30 s. */
const KEEPS_UNLISTED_MS = 60_000;

/** The requests that name a place in the log, with the field that does. */
const OFFSET_FIELDS = new Map<number, string>([
  [RequestCode.VIEW_MESSAGE_BY_ID, "offset"],
  [RequestCode.CONSUMER_SEND_MSG_BACK, "offset"],
  [RequestCode.END_TRANSACTION, "commitLogOffset"],
]);

export interface RightsOptions {
  readonly clock: Clock;
  readonly control: AccessControl;
  readonly quotas: Quotas;
  readonly clusterName: string;
  readonly directory: Directory;
  /** Signs as the proxy. Its responses decide about a request, and never reach the client. */
  readonly lookupClient: RemotingClient;
  readonly nameServers: Pick<Routes, "ask">;
}

export class RelayRights {
  readonly gate: Gate;
  readonly #options: RightsOptions;
  /** When the name servers last listed each topic. Undefined until they have responded. */
  #listedMs: Map<string, number> | undefined;
  #nextListingMs = -Infinity;
  /** The proxy does not know what groups consume, so any group may consume any topic that exists. */
  readonly #consumes: ConsumesTopic = (_group, topic) => this.#listedMs?.has(topic) ?? true;

  constructor(options: RightsOptions) {
    const { clock, control, quotas, clusterName } = options;
    this.#options = options;
    const needs = new Map([
      ...brokerNeeds(clusterName, () => undefined, this.#consumes),
      ...needsTable({ GET_ROUTEINFO_BY_TOPIC: anyUser, GET_BROKER_CLUSTER_INFO: anyUser }),
    ]);
    this.gate = new Gate(control, needs, clock, this.#consumes, quotas);
  }

  /** Lists the topics, if that is due. Never rejects. */
  async refresh(): Promise<void> {
    const { clock, nameServers } = this.#options;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#nextListingMs) return;
    this.#nextListingMs = nowMs + TOPICS_PERIOD_MS;
    try {
      const topics = await nameServers.ask((nameServer) => nameServer.topics());
      this.#listedMs ??= new Map();
      const listedMs = this.#listedMs;
      for (const topic of topics) listedMs.set(topic, nowMs);
      for (const [topic, atMs] of listedMs) if (nowMs - atMs > KEEPS_UNLISTED_MS) listedMs.delete(topic);
    } catch (error) {
      logger.debug("can't list the topics: {error}", { error });
    }
  }

  /**
   * The gate can't see the topic of a message that a request names by its offset, so this reads the message.
   * @returns what to wait for, if anything; it rejects with a ResponseError
   */
  checkMessage(request: Request, brokerName: string): Promise<void> | undefined {
    const field = OFFSET_FIELDS.get(request.code);
    if (field === undefined) return undefined;
    const { control } = this.#options;
    const user = control.provenUser(callerOf(request));
    if (user !== undefined && control.isSuper(user)) return undefined;
    return this.#checkMessageAt(request, brokerName, long.read(request.fields?.[field], field));
  }

  /** A broker without access control would believe the field, and charge another user. @throws AccessDenied */
  requireOwnQuotas({ fields, isForwarded }: Request): void {
    if (fields?.[QUOTA_USER_FIELD] === undefined || isForwarded) return;
    throw new AccessDenied("authorization", `only a super user may set ${QUOTA_USER_FIELD}`);
  }

  /** Whether a client may see, and decide, the transaction that a broker asks about. */
  mayBeChecked(client: Connection, check: Request): boolean {
    return this.gate.mayProduce(client, requireRecord(check.body!, 0, false).topic);
  }

  async #checkMessageAt(request: Request, brokerName: string, offset: number): Promise<void> {
    const record = await this.#recordAt(brokerName, offset).catch((error) => {
      const remark = `the proxy can't read the message at ${brokerName}: ${messageOf(error)}`;
      throw new RelayError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
    });
    if (record === undefined) throw refused(`the proxy finds no message at the offset ${offset}`);
    const message = requireRecord(record, 0, false);
    const needsOf = needsTable(storedMessageNeeds(() => message, this.#consumes)).get(request.code)!;
    this.#options.control.recheck(callerOf(request), () => needsOf(request.fields ?? {}, request.body));
  }

  async #recordAt(brokerName: string, offset: number): Promise<Uint8Array | undefined> {
    const { directory, lookupClient } = this.#options;
    if (directory.get(brokerName) === undefined) await directory.refresh();
    const { master, slave } = directory.get(brokerName) ?? {};
    const address = master ?? slave;
    if (address === undefined) throw new Error("the name servers don't list it");
    const request = { code: RequestCode.VIEW_MESSAGE_BY_ID, fields: viewForClient(offset) };
    const response = await lookupClient.request(address, request, LOOKUP_TIMEOUT_MS);
    return response.code === ResponseCode.SYSTEM_ERROR ? undefined : successful(response).body!;
  }
}
