// SPDX-License-Identifier: Apache-2.0
/**
 * Registers a proxy with brokers in place of its clients: as one member of each of their groups. Brokers then
 * show the groups as online and ask about open transactions, and the proxy passes such requests on.
 */
import type { Clock, Timer } from "../base/loop/clock.ts";
import { checkHeartbeatSize } from "../broker/clients/heartbeat.ts";
import type { Backend } from "../grpc/backend.ts";
import { TOPICLESS_PRODUCERS } from "../grpc/messaging/session.ts";
import type { Heartbeat } from "../protocol/bodies/heartbeat.ts";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { broadcasts } from "../protocol/broadcast.ts";
import { requireRecord } from "../protocol/message/records.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";
import { SystemTopic } from "../protocol/topic_name.ts";
import type { OutgoingRequest, Response } from "../remoting/command.ts";
import type { Connection } from "../remoting/connection.ts";
import type { Handler, Request } from "../remoting/request.ts";
import type { ClusterMetadata } from "./cluster_metadata.ts";
import { MergedSubscriptions } from "./merged_subscriptions.ts";
import { Groups, type Registrations } from "./registrations.ts";

const HEARTBEAT_MS = 5000;
/** Gathers the changes of clients that connect together. The first is told at once: it may bring a new filter. */
const CHANGE_DELAY_MS = 100;
/** As brokers do, drop a client that has sent no heartbeat for this long. */
const EXPIRY_MS = 120_000;
const TIMEOUT_MS = 5000;

type Identity = Parameters<Backend["heartbeat"]>[0];

interface Client extends Identity, Pick<Heartbeat, "producerGroups" | "consumers"> {
  readonly heardMs: number;
}

export class Presence {
  readonly #clock: Clock;
  readonly #registrations: Registrations;
  readonly #metadata: ClusterMetadata;
  readonly #clients = new Map<Connection, Client>();
  readonly #merged: MergedSubscriptions;
  #timer: Timer | undefined;
  #isChanged = false;
  /** When brokers were last told of a change. */
  #toldMs = -Infinity;
  #isStopped = false;

  constructor(clock: Clock, registrations: Registrations, metadata: ClusterMetadata) {
    this.#clock = clock;
    this.#merged = new MergedSubscriptions(clock);
    this.#registrations = registrations;
    this.#metadata = metadata;
    this.#schedule(HEARTBEAT_MS);
  }

  /** @throws ResponseError if it is oversized: brokers would reject it, and the groups of other clients with it */
  heartbeat(identity: Identity, heartbeat: Heartbeat): void {
    checkHeartbeatSize(heartbeat);
    const { producerGroups, consumers } = heartbeat;
    const { connection } = identity;
    const before = this.#clients.get(connection);
    const heardMs = this.#clock.monotonicMs();
    this.#clients.set(connection, { ...identity, producerGroups, consumers, heardMs });
    for (const consumer of consumers) this.#merged.onConnected(identity.clientId, consumer);
    if (before === undefined) connection.onClose(() => this.#remove(connection));
    if (before?.producerGroups.length !== producerGroups.length || before.consumers[0] !== consumers[0]) {
      this.#onChange();
    }
  }

  #remove(connection: Connection): void {
    const client = this.#clients.get(connection);
    if (client === undefined) return;
    this.#clients.delete(connection);
    // A client that shuts down leaves before its stream closes.
    if (connection.closed) {
      client.consumers.forEach((one) => this.#merged.onDisconnected(client.clientId, one));
    }
    this.#onChange();
  }

  /** The producers behind this proxy, once for each of their topics. */
  *producerGroups(): Iterable<[group: string, members: Client[]]> {
    for (const client of this.#clients.values()) {
      for (const group of client.producerGroups) yield [group, [client]];
    }
  }

  /** The consumers behind this proxy. */
  *consumerGroups() {
    const consumers = [...this.#clients.values()].filter(({ consumers }) => consumers.length > 0);
    for (const [name, members] of Map.groupBy(consumers, ({ consumers }) => consumers[0].groupName)) {
      yield { name, consumeType: members[0].consumers[0].consumeType, members };
    }
  }

  /** The requests that brokers send to clients. */
  handlers(): [number, Handler][] {
    const toConsumer = (request: Request) => this.#askConsumer(request);
    const ignore = () => ({ code: ResponseCode.SUCCESS });
    return [
      [RequestCode.CHECK_TRANSACTION_STATE, (request) => this.#checkTransaction(request)],
      [RequestCode.GET_CONSUMER_RUNNING_INFO, toConsumer],
      [RequestCode.CONSUME_MESSAGE_DIRECTLY, toConsumer],
      [RequestCode.NOTIFY_UNSUBSCRIBE_LITE, (request) => this.#unsubscribeLite(request)],
      [RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, ignore],
      [RequestCode.RESET_CONSUMER_CLIENT_OFFSET, ignore],
    ];
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#registrations.close();
  }

  #checkTransaction(request: Request): Response {
    const group = parseProperties(requireRecord(request.body!, 0, false).properties).get(
      Property.PRODUCER_GROUP,
    );
    this.#any((client) => client.producerGroups.includes(group!))?.notify(passedOn(request));
    return { code: ResponseCode.SUCCESS };
  }

  #unsubscribeLite(request: Request): Response {
    const { clientId, consumerGroup } = request.fields ?? {};
    this.#any((client) => client.clientId === clientId && client.consumers[0]?.groupName === consumerGroup)
      ?.notify(passedOn(request));
    return { code: ResponseCode.SUCCESS };
  }

  async #askConsumer(request: Request): Promise<Response> {
    const group = request.fields?.consumerGroup;
    const consumer = this.#any((client) => client.consumers.some(({ groupName }) => groupName === group));
    if (consumer === undefined) throw refused("the proxy has no consumer of that group");
    const response = await consumer.request(passedOn(request), TIMEOUT_MS);
    return { code: response.code, body: response.body ?? undefined };
  }

  /** A random one, so that a client that does not reply is not asked every time. */
  #any(isWanted: (client: Client) => boolean): Connection | undefined {
    const wanted = [...this.#clients].filter(([, client]) => isWanted(client));
    return wanted[Math.floor(Math.random() * wanted.length)]?.[0];
  }

  #onChange(): void {
    if (!this.#isChanged) {
      this.#schedule(Math.max(0, this.#toldMs + CHANGE_DELAY_MS - this.#clock.monotonicMs()));
    }
    this.#isChanged = true;
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (!this.#isStopped) this.#timer = this.#clock.after(delayMs, () => this.#tellBrokers());
  }

  #tellBrokers(): void {
    if (this.#isChanged) this.#toldMs = this.#clock.monotonicMs();
    this.#isChanged = false;
    this.#schedule(HEARTBEAT_MS);
    void this.#registrations.update(this.#groupsByBroker(), (group) => this.#merged.awaits(group));
  }

  #groupsByBroker(): Map<string, Groups> {
    const byBroker = new Map<string, Groups>();
    const groupsAt = (topic: string, group?: string) => {
      // Also keeps the groups of idle clients up to date.
      const isKnown = this.#metadata.topics.get(topic) !== undefined;
      this.#metadata.load(topic, group)?.then(
        () => !isKnown && this.#metadata.topics.get(topic) && this.#onChange(),
        () => {},
      );
      return (this.#metadata.topics.get(topic)?.masters ?? []).map(({ address }) =>
        byBroker.get(address) ?? byBroker.set(address, new Groups()).get(address)!
      );
    };
    const receivers = this.#broadcastReceivers();
    for (const [connection, { producerGroups, heardMs }] of this.#clients) {
      if (this.#clock.monotonicMs() - heardMs > EXPIRY_MS) connection.close();
      for (const group of producerGroups) {
        // A gRPC producer's groups are its topics. Every master has the topic for self-tests.
        const topic = group === TOPICLESS_PRODUCERS ? SystemTopic.SELF_TEST : group;
        for (const { producers } of groupsAt(topic)) producers.add(group);
      }
    }
    for (
      const consumer of this.#merged.merge([...this.#clients.values()].flatMap(({ consumers }) => consumers))
    ) {
      const { groupName, subscriptionDataSet } = consumer;
      for (const groups of subscriptionDataSet.flatMap(({ topic }) => groupsAt(topic, groupName))) {
        groups.consumers.set(groupName, { ...consumer, receivers: receivers.get(groupName) });
      }
    }
    return byBroker;
  }

  /** The client ids of each broadcasting group. Brokers would forget a member that is connected and does not pop. */
  #broadcastReceivers(): Map<string, string[]> {
    const groups = this.consumerGroups().filter(({ name }) => broadcasts(this.#metadata.group(name)));
    return new Map(groups.map(({ name, members }) => [name, members.map(({ clientId }) => clientId)]));
  }
}

function passedOn({ code, fields, body }: Request): OutgoingRequest {
  return { code, fields: fields ?? undefined, body: body ?? undefined };
}
