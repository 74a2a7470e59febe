// SPDX-License-Identifier: Apache-2.0
/** Other masters: their gRPC addresses, which name servers don't know, and calls that belong to them. */
import { connect } from "node:net";
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { Refreshed, strictPolicy } from "../../base/loop/refreshed.ts";
import { GRPC_ADDRESS, type Operations } from "../../broker/operations.ts";
import { decodeKvTable } from "../../protocol/bodies/kv_table.ts";
import { encodeLiteChanges, type LiteSubscriptionChange } from "../../protocol/bodies/lite_subscription.ts";
import { onBehalfOf } from "../../protocol/bodies/quotas.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import type { QueueData } from "../../protocol/bodies/topic_route.ts";
import type { HeaderOf } from "../../protocol/header.ts";
import { viewForClient } from "../../protocol/headers/query.ts";
import { recallMessageRequest } from "../../protocol/headers/recall.ts";
import {
  type EndTransactionRequest,
  endTransactionRequest,
  endTransactionResponse,
} from "../../protocol/headers/transaction.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { NAMESPACE_FIELD } from "../../protocol/namespace.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Command, OutgoingRequest } from "../../remoting/command.ts";
import { parseAddress } from "../../remoting/host_address.ts";
import type { Backend } from "../backend.ts";
import type { RoutedTopic } from "../../requests/topic_routes.ts";
import { NewTopics } from "./new_topics.ts";
import { topicNotFound } from "./resources.ts";
import { OK, OUTCOMES, type Status } from "./status.ts";

const logger = getLogger(["rmq", "grpc"]);

const ADDRESS_FRESH_MS = 5000;
/** Clients wait 3 s for a route; a silent broker costs two of these. */
const LOOKUP_TIMEOUT_MS = 1000;
const FORWARD_TIMEOUT_MS = 5000;
const NAMESPACE_REPORT_MS = 60_000;

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export interface Master extends QueueData {
  readonly endpoint: Endpoint;
}

export class GrpcEndpoints {
  readonly newTopics: NewTopics;
  readonly #broker: Backend;
  /** By remoting address; also for brokers that have none. */
  readonly #endpoints: Refreshed<{ endpoint: Endpoint | undefined }>;
  /** By topic and namespace. */
  readonly #reports: Refreshed<object>;

  constructor(broker: Backend) {
    this.#reports = new Refreshed(broker.clock, strictPolicy(NAMESPACE_REPORT_MS));
    this.newTopics = new NewTopics(broker);
    this.#broker = broker;
    this.#endpoints = new Refreshed(broker.clock, strictPolicy(ADDRESS_FRESH_MS));
  }

  /**
   * Sorted by name: clients choose the broker of a message group by its position in the route.
   * @param relays lists a master without a gRPC port at the endpoint of another, which forwards its receives
   */
  async mastersOf(topic: string, { relays = false } = {}): Promise<Master[]> {
    const masters = await Promise.all(
      (await this.#routeOrFirst(topic)).map(async ({ address, ...queues }) => {
        const { local } = this.#broker;
        const endpoint = local === undefined || address === local.address()
          ? this.#own
          : (await this.#endpoints.read(address, () => this.#lookUp(address)))?.endpoint;
        return { ...queues, endpoint };
      }),
    );
    const served = masters.flatMap(({ endpoint, ...queues }) => endpoint ? [{ ...queues, endpoint }] : []);
    if (served.length === 0) throw refused(`no master of ${topic} serves gRPC (grpcServerPort)`);
    if (!relays) return served;
    const relay = served.find(({ brokerName }) => this.ownMaster(brokerName)) ?? served[0];
    return masters.map((master) => ({ ...master, endpoint: master.endpoint ?? relay.endpoint }));
  }

  /** From this broker, or else from the first master to respond. Undefined if none does. */
  async configOf(topic: string): Promise<TopicConfig | undefined> {
    const own = this.#broker.topics.get(topic);
    if (own !== undefined) return own;
    await this.#broker.routes.load(topic);
    const { config, masters = [] } = this.#broker.routes.get(topic) ?? {};
    return config ?? await this.#broker.routes.askConfig(topic, masters).catch(() => undefined);
  }

  /** Tells the masters of a loaded topic that a namespace uses it. Clients ask for their routes every 30 s. */
  noteNamespace(topic: string, namespace: string): void {
    const { local, routes } = this.#broker;
    local?.noteNamespace(topic, namespace);
    const request = { code: RequestCode.GET_TOPIC_CONFIG, fields: { topic, [NAMESPACE_FIELD]: namespace } };
    const others = routes.get(topic)?.masters.filter(({ address }) => address !== local?.address()) ?? [];
    const tell = () =>
      Promise.allSettled(others.map(({ address }) => routes.ask(address, request, LOOKUP_TIMEOUT_MS)));
    if (others.length > 0) void this.#reports.read(`${topic} ${namespace}`, tell);
  }

  /** The broker's own operations, if it is the master of that name. */
  ownMaster(name: string): Operations | undefined {
    const { brokerName, brokerRole } = this.#broker.settings();
    return name === brokerName && brokerRole !== "SLAVE" ? this.#broker.local : undefined;
  }

  async recall(brokerName: string, recall: HeaderOf<typeof recallMessageRequest>): Promise<void> {
    const fields = recallMessageRequest.encode(recall);
    await this.#forward(brokerName, recall.topic, { code: RequestCode.RECALL_MESSAGE, fields });
  }

  /** Apache brokers don't report a slow disk or slave. */
  async endTransaction(brokerName: string, topic: string, end: EndTransactionRequest): Promise<Status> {
    const request = { code: RequestCode.END_TRANSACTION, fields: endTransactionRequest.encode(end) };
    const { outcome } = endTransactionResponse.decode(
      (await this.#forward(brokerName, topic, request)).fields,
    );
    return Object.entries(OUTCOMES).find(([name]) => name === outcome)?.[1] ?? OK;
  }

  /** Tells every master of the topic. @param isAppliedHere skips this broker, and needs no name server */
  async forwardLiteChange(
    change: LiteSubscriptionChange,
    isAppliedHere: boolean,
    user: string | undefined,
  ): Promise<void> {
    const route = await this.#route(change.topic).catch((error) =>
      isAppliedHere ? undefined : Promise.reject(error)
    );
    const request = {
      code: RequestCode.LITE_SUBSCRIPTION_CTL,
      fields: onBehalfOf(user, {}),
      body: encodeLiteChanges([change]),
    };
    const others = route?.masters.filter(({ brokerName }) => !(isAppliedHere && this.ownMaster(brokerName)));
    await Promise.all(
      (others ?? []).map(({ address }) => this.#broker.routes.ask(address, request, FORWARD_TIMEOUT_MS)),
    );
  }

  /** @param topic only locates the broker; the message may belong to any topic */
  async messageAt(brokerName: string, topic: string, physicalOffset: number): Promise<MessageRecord> {
    const fields = viewForClient(physicalOffset);
    const { body } = await this.#forward(brokerName, topic, { code: RequestCode.VIEW_MESSAGE_BY_ID, fields });
    return requireRecord(body!, 0, false);
  }

  async #forward(brokerName: string, topic: string, request: OutgoingRequest): Promise<Command> {
    const address = (await this.#route(topic)).masters.find((one) => one.brokerName === brokerName)?.address;
    if (address === undefined) throw refused("the broker of the message has no master");
    return await this.#broker.routes.ask(address, request, FORWARD_TIMEOUT_MS);
  }

  get #own(): Endpoint {
    return parseAddress(this.#broker.grpc.address!);
  }

  async #routeOrFirst(topic: string): Promise<RoutedTopic["masters"]> {
    await this.newTopics.creationOf(topic);
    const creators = await this.newTopics.creatorsOf(topic);
    if (creators.length > 0) return creators;
    const { masters } = await this.#route(topic);
    // A broker gives out no old route: clients then keep their last one, and with it the order of message groups.
    if (this.#broker.local !== undefined) this.#broker.routes.requireCurrent(topic);
    return masters;
  }

  async #route(topic: string): Promise<RoutedTopic> {
    const { routes } = this.#broker;
    await routes.load(topic);
    const route = routes.get(topic);
    if (route === undefined) throw topicNotFound(topic);
    return route;
  }

  async #lookUp(address: string): Promise<{ endpoint: Endpoint | undefined }> {
    const before = this.#endpoints.get(address);
    let endpoint: Endpoint | undefined;
    let reason = "it has no grpcServerPort";
    try {
      const { body } = await this.#broker.routes.ask(
        address,
        { code: RequestCode.GET_BROKER_RUNTIME_INFO },
        LOOKUP_TIMEOUT_MS,
      );
      const reported = decodeKvTable(body).get(GRPC_ADDRESS);
      if (reported !== undefined) endpoint = parseAddress(reported);
    } catch (error) {
      // Whether a silent broker leaves the route is the name servers' decision.
      endpoint = before?.endpoint;
      reason = messageOf(error);
    }
    endpoint ??= await this.#onSamePort(parseAddress(address).host);
    if (endpoint === undefined && (before === undefined || before.endpoint !== undefined)) {
      logger.warn("gRPC clients send nothing to the broker at {address}: {reason}", {
        address,
        reason,
      });
    }
    return { endpoint };
  }

  /** Apache brokers don't report the port of their proxy; they expect the same one on every host. */
  async #onSamePort(host: string): Promise<Endpoint | undefined> {
    if (host === this.#broker.settings().advertisedHost) return undefined;
    const endpoint = { host, port: this.#own.port };
    const { promise, resolve } = Promise.withResolvers<Endpoint | undefined>();
    const socket = connect(endpoint, () => resolve(endpoint)).on("error", () => resolve(undefined));
    const timer = this.#broker.clock.after(LOOKUP_TIMEOUT_MS, () => resolve(undefined));
    await promise;
    timer.cancel();
    socket.destroy();
    return promise;
  }
}
