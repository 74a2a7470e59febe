// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { atMost } from "../../base/loop/at_most.ts";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import type { HeartbeatSettings } from "../../config/broker_settings.ts";
import { NameServerApi } from "../../requests/name_server_api.ts";
import type { KnownBroker } from "../../protocol/bodies/absent_brokers.ts";
import type { ClusterInfo } from "../../protocol/bodies/cluster_info.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { decodeKvTable } from "../../protocol/bodies/kv_table.ts";
import { registerBrokerToJson, registrationCrc32 } from "../../protocol/bodies/register_broker.ts";
import { Perm, type TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeTopicRoute, type TopicRouteData } from "../../protocol/bodies/topic_route.ts";
import { registerTopicRequest } from "../../protocol/headers/name_server.ts";
import {
  brokerIdentityRequest,
  NO_RECEIPT,
  queryDataVersionResponse,
  receiptRequest,
  receiptResponse,
  registerBrokerRequest,
  type RegisterBrokerResponse,
  registerBrokerResponse,
} from "../../protocol/headers/register_broker.ts";
import { mappingInfoOf, type TopicQueueMapping } from "../../protocol/bodies/topic_queue_mapping.ts";
import { MalformedError } from "../../protocol/header.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Command } from "../../remoting/command.ts";
import { type Connection, formatAddress } from "../../remoting/connection.ts";
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
import { RemotingIoError } from "../../remoting/errors.ts";
import { NameServerLink, type NameServerRequests } from "./name_server_link.ts";
import { slicedJson } from "../state/text_parts.ts";

/** A live view of this broker's topics. */
export interface RegisteredTopics {
  readonly dataVersion: DataVersion;
  readonly table: ReadonlyMap<string, TopicConfig>;
  /** The queue mappings of static topics. */
  readonly mappings?: { get(topic: string): TopicQueueMapping | undefined };
}

export interface RegistrationOptions {
  clock: Clock;
  clusterName: string;
  brokerName: string;
  brokerId: number;
  /** The `host:port` advertised to clients; `haAddress` is advertised to slaves. */
  brokerAddress: () => string;
  haAddress: () => string;
  nameServers: readonly string[];
  registerIntervalMs: number;
  registerTimeoutMs: number;
  /**
   * True sends all topics at every period, and false only if a name server has another version. Undefined is like
   * true, except for a name server that honors the receipt of the last full registration.
   */
  forceRegister: boolean | undefined;
  /** Set if slaves may act as master, which requires name servers to detect a failure quickly. */
  heartbeats?: HeartbeatSettings | undefined;
  /** Register each changed topic with REGISTER_TOPIC_IN_NAMESRV. */
  singleTopicRegister: () => boolean;
  topics: RegisteredTopics;
  /** Set on the master of a controlled set. */
  masterEpoch?: number | undefined;
  /** The current `Perm` bits. */
  brokerPermission: () => number;
  /** Must time out by itself. */
  connect: (address: string) => Promise<Connection>;
  /** Called with local topics that a name server lists as ordered. */
  onOrderTopics?: ((topics: readonly string[]) => void) | undefined;
  /** Called with each registration response, which gives a slave its master's addresses. */
  onAnswer?: (nameServer: string, answer: RegisterBrokerResponse) => void;
  /** Called when a connection closes, with the same `nameServer` as `onAnswer`. */
  onLost?: (nameServer: string) => void;
}

/** Decides the content of a full registration. */
interface TableState {
  readonly dataVersion: DataVersion;
  readonly permission: number;
}

/** A full registration that a name server has taken. */
interface HeldTable extends TableState {
  /** See `receiptRequest`. */
  receipt: string | undefined;
}

/** Leaves room for the header. */
const MAX_BODY_BYTES = MAX_FRAME_BYTES - 4096;
const UNREGISTER_TIMEOUT_MS = 3000;
const SINGLE_TOPIC_TIMEOUT_MS = 3000;
const QUERY_VERSION_TIMEOUT_MS = 3000;
const PUBLISH_TIMEOUT_MS = 2000;
/** Clients time out an assignment query after three seconds. */
const ROUTE_TIMEOUT_MS = 1000;

/**
 * Keeps this broker and its topics registered with all name servers. A full registration is sent at startup,
 * periodically and on each new connection; changed topics are sent at the end of the turn. An unreachable
 * name server does not delay the others. [RMQ BrokerController.registerBrokerAll, BrokerOuterAPI]
 */
export class Registration {
  readonly #options: RegistrationOptions;
  readonly #links = new Map<string, NameServerLink>();
  readonly #requests: NameServerRequests;
  readonly #changedTopics = new Set<string>();
  /** The cached body of the last full registration. */
  #fullBody: TableState & { encoding: Promise<Uint8Array> } | undefined;
  readonly #held = new WeakMap<Connection, HeldTable>();
  #endOfTurn: Timer | undefined;
  #period: Timer | undefined;
  #heartbeat: Timer | undefined;
  #running = false;

  constructor(options: RegistrationOptions) {
    this.#options = options;
    this.#requests = {
      registerAll: (connection) => this.#registerAll(connection),
      registerSome: (connection, topics) => this.#registerSome(connection, topics),
      isOutdated: (connection) => this.#isOutdated(connection),
      unregister: (connection) => this.#unregister(connection),
    };
  }

  get nameServers(): { address: string; isRegistered: boolean }[] {
    return [...this.#links.values()].map(({ address, isRegistered }) => ({ address, isRegistered }));
  }

  /** Resolves after one attempt per name server; failures are retried in the background. */
  async start(): Promise<void> {
    this.#running = true;
    this.#changedTopics.clear();
    this.setNameServers(this.#options.nameServers);
    this.#period = this.#options.clock.every(this.#options.registerIntervalMs, () => this.#onPeriod());
    const { heartbeats, clock } = this.#options;
    if (heartbeats !== undefined) {
      this.#heartbeat = clock.every(heartbeats.intervalMs, () => this.#beat(heartbeats));
    }
    await Promise.all([...this.#links.values()].map((link) => link.firstTry));
  }

  /** Replaces the list, and unregisters from the name servers that were removed. */
  setNameServers(addresses: readonly string[]): void {
    if (!this.#running) return;
    for (const [address, link] of this.#links) {
      if (addresses.includes(address)) continue;
      this.#links.delete(address);
      // The address may be an alias of a remaining name server, which has then dropped this broker.
      void link.stop().then(() => this.registerAll());
    }
    for (const address of addresses) {
      if (this.#links.has(address)) continue;
      const { clock } = this.#options;
      const connect = (to: string) => this.#connect(to);
      const link = new NameServerLink(address, { clock, connect, requests: this.#requests });
      this.#links.set(address, link);
      link.registerAll();
    }
  }

  /** Registers created or changed topics at the end of this turn. */
  topicsChanged(topics: Iterable<string>): void {
    for (const topic of topics) this.#changedTopics.add(topic);
    if (!this.#running) return;
    this.#endOfTurn ??= this.#options.clock.after(0, () => this.#registerChanged());
  }

  /**
   * Resolves when name servers have all changes so far, or after `PUBLISH_TIMEOUT_MS`. Admin tools ask for a
   * topic's route right after creating it.
   */
  async published(): Promise<void> {
    if (this.#endOfTurn !== undefined) this.#registerChanged();
    const told = Promise.all([...this.#links.values()].map((link) => link.idle()));
    await atMost(this.#options.clock, PUBLISH_TIMEOUT_MS, told);
  }

  /**
   * Asks the connected name servers for a route; undefined if the topic has none. Rejects if all fail: a name
   * server that has just started may reject the query (`needWaitForService`).
   */
  route(topic: string): Promise<TopicRouteData | undefined> {
    return this.#ask((nameServer) => nameServer.topicRoute(topic));
  }

  /** Rejects if no name server responds. */
  clusterInfo(): Promise<ClusterInfo> {
    return this.#ask((nameServer) => nameServer.clusterInfo());
  }

  /** The brokers that a name server has seen leave. Rejects if none responds. */
  absentBrokers(): Promise<KnownBroker[]> {
    return this.#ask((nameServer) => nameServer.absentBrokers());
  }

  async #ask<T>(ask: (nameServer: NameServerApi) => Promise<T>): Promise<T> {
    let failure: unknown = new RemotingIoError("no name server is connected");
    // A restarted name server may not know all brokers yet, and the connection to a lost host stays open.
    const links = [...this.#links.values()].sort((a, b) => a.steadySinceMs - b.steadySinceMs);
    for (const link of links) {
      const { connection } = link;
      if (connection === undefined) continue;
      try {
        return await ask(new NameServerApi(connection, ROUTE_TIMEOUT_MS));
      } catch (error) {
        if (error instanceof RemotingIoError) link.noteSilence();
        failure = error;
      }
    }
    throw failure;
  }

  /** Sends a full registration, for a change that affects all topics. */
  registerAll(): void {
    for (const link of this.#links.values()) link.registerAll();
  }

  /** Disconnects permanently, without unregistering. */
  leave(): void {
    this.#end();
    for (const link of this.#links.values()) link.leave();
  }

  /** Unregisters permanently. Takes a few seconds at most, even if name servers hang. */
  async stop(): Promise<void> {
    this.#end();
    const links = [...this.#links.values()];
    this.#links.clear();
    await Promise.all(links.map((link) => link.stop()));
  }

  /** Between two masters, name servers keep the one with the higher state version. */
  get #dataVersion(): DataVersion {
    const { topics: { dataVersion }, masterEpoch } = this.#options;
    const { timestampMs, counter } = dataVersion;
    return masterEpoch === undefined ? dataVersion : new DataVersion(masterEpoch, timestampMs, counter);
  }

  #end(): void {
    this.#running = false;
    this.#period?.cancel();
    this.#heartbeat?.cancel();
    this.#endOfTurn?.cancel();
  }

  async #connect(address: string): Promise<Connection> {
    const connection = await this.#options.connect(address);
    const nameServer = formatAddress(connection.remote);
    connection.onClose(() => this.#options.onLost?.(nameServer));
    return connection;
  }

  #registerChanged(): void {
    this.#endOfTurn?.cancel();
    this.#endOfTurn = undefined;
    const changed = [...this.#changedTopics];
    this.#changedTopics.clear();
    for (const link of this.#links.values()) link.registerSome(changed);
  }

  #onPeriod(): void {
    for (const link of this.#links.values()) {
      if (this.#options.forceRegister === false) link.check();
      else link.registerAll();
    }
  }

  /** Sends a heartbeat on each registered connection. */
  #beat({ asVersionQuery }: HeartbeatSettings): void {
    const fields = brokerIdentityRequest.encode(this.#identity());
    const request = asVersionQuery
      ? {
        code: RequestCode.QUERY_DATA_VERSION,
        fields,
        body: encodeJson(this.#dataVersion.toJson()),
      }
      : { code: RequestCode.BROKER_HEARTBEAT, fields };
    for (const { connection } of this.#links.values()) connection?.notify(request);
  }

  /** Encoding thousands of topics is slow, so all name servers share one body. */
  async #registerAll(connection: Connection): Promise<string | undefined> {
    if (await this.#renew(connection)) return undefined;
    const dataVersion = this.#dataVersion;
    const permission = this.#options.brokerPermission();
    const configs = [...this.#options.topics.table.values()];
    if (!this.#isCurrent(this.#fullBody)) {
      this.#fullBody = { dataVersion, permission, encoding: this.#encode(configs, dataVersion) };
    }
    const receipt = this.#options.forceRegister === undefined ? NO_RECEIPT : undefined;
    const held = { dataVersion, permission, receipt };
    const refusal = await this.#register(connection, configs, dataVersion, held, this.#fullBody!.encoding);
    if (refusal === undefined) this.#held.set(connection, held);
    return refusal;
  }

  /** Repeats the last full registration without its body. False unless the name server still has exactly that. */
  async #renew(connection: Connection): Promise<boolean> {
    const held = this.#held.get(connection);
    if (held?.receipt === undefined || !this.#isCurrent(held)) return false;
    const answer = await this.#send(connection, undefined, { lastReceipt: held.receipt });
    if (answer.code !== ResponseCode.SUCCESS || receiptIn(answer) !== held.receipt) return false;
    this.#takeAnswer(connection, answer);
    return true;
  }

  #isCurrent(state: TableState | undefined): boolean {
    return state?.permission === this.#options.brokerPermission() &&
      state.dataVersion.equals(this.#dataVersion);
  }

  #registerSome(connection: Connection, topics: ReadonlySet<string>): Promise<string | undefined> {
    const configs = [...topics].map((topic) => this.#options.topics.table.get(topic))
      .filter((config) => config !== undefined);
    // A deletion can only be expressed by omission from the next full registration.
    if (configs.length === 0) return Promise.resolve(undefined);
    // Only a broker's registration can carry the mapping of a static topic.
    if (this.#options.singleTopicRegister() && this.#mappingsOf(configs).length === 0) {
      return this.#registerOneByOne(connection, configs);
    }
    return this.#register(connection, configs);
  }

  /**
   * @param held set for a full registration or a part of one, and takes its receipt
   * @param fullBody the encoded `configs` if they are all topics
   */
  async #register(
    connection: Connection,
    configs: readonly TopicConfig[],
    dataVersion: DataVersion = this.#dataVersion,
    held?: HeldTable,
    fullBody?: Promise<Uint8Array>,
  ): Promise<string | undefined> {
    const body = await (fullBody ?? this.#encode(configs, dataVersion));
    if (body.length > MAX_BODY_BYTES) {
      const half = Math.ceil(configs.length / 2);
      // Name servers ignore changes under a version they already have, so the first half gets its own.
      const partVersion = new DataVersion(dataVersion.stateVersion, half, dataVersion.counter);
      return await this.#register(connection, configs.slice(0, half), partVersion, held) ??
        await this.#register(connection, configs.slice(half), dataVersion, held);
    }
    const partial = fullBody === undefined ? true : undefined;
    const answer = await this.#send(connection, body, { partial, lastReceipt: held?.receipt });
    if (answer.code !== ResponseCode.SUCCESS) return refusalOf(answer);
    if (held !== undefined) held.receipt = receiptIn(answer);
    this.#takeAnswer(connection, answer);
    return undefined;
  }

  #send(
    connection: Connection,
    body: Uint8Array | undefined,
    { partial, lastReceipt }: { partial?: true | undefined; lastReceipt: string | undefined },
  ): Promise<Command> {
    const { haAddress, heartbeats, registerTimeoutMs } = this.#options;
    const fields = registerBrokerRequest.encode({
      ...this.#identity(),
      haServerAddr: haAddress(),
      heartbeatTimeoutMillis: heartbeats?.timeoutMs,
      enableActingMaster: heartbeats !== undefined,
      compressed: false,
      bodyCrc32: body === undefined ? 0 : registrationCrc32(body),
      __ZONE_NAME: undefined,
      partial,
    });
    return connection.request({
      code: RequestCode.REGISTER_BROKER,
      fields: { ...fields, ...receiptRequest.encode({ lastReceipt }) },
      body,
    }, registerTimeoutMs);
  }

  #takeAnswer(connection: Connection, answer: Command): void {
    this.#takeOrderTopics(answer.body);
    this.#options.onAnswer?.(formatAddress(connection.remote), registerBrokerResponse.decode(answer.fields));
  }

  async #encode(configs: readonly TopicConfig[], dataVersion: DataVersion): Promise<Uint8Array> {
    const value = registerBrokerToJson({
      dataVersion,
      topicConfigTable: configs.map((config) => [config.topicName, this.#masked(config)]),
      filterServerList: [],
      topicQueueMappingInfoMap: new Map(
        this.#mappingsOf(configs).map((one) => [one.topic, mappingInfoOf(one)]),
      ),
    });
    return Buffer.concat(await slicedJson(this.#options.clock, value));
  }

  #mappingsOf(configs: readonly TopicConfig[]): TopicQueueMapping[] {
    return configs.flatMap(({ topicName }) => this.#options.topics.mappings?.get(topicName) ?? []);
  }

  /** Name servers before 5.0 don't respond to this request. */
  async #registerOneByOne(
    connection: Connection,
    configs: readonly TopicConfig[],
  ): Promise<string | undefined> {
    for (const config of configs) {
      const { topicName, readQueueNums, writeQueueNums, perm, topicSysFlag } = this.#masked(config);
      const { brokerName } = this.#options;
      const answer = await connection.request({
        code: RequestCode.REGISTER_TOPIC_IN_NAMESRV,
        fields: registerTopicRequest.encode({ topic: topicName }),
        body: encodeTopicRoute({
          brokerDatas: [],
          filterServerTable: new Map(),
          queueDatas: [{ brokerName, readQueueNums, writeQueueNums, perm, topicSysFlag }],
        }),
      }, SINGLE_TOPIC_TIMEOUT_MS);
      if (answer.code !== ResponseCode.SUCCESS) return refusalOf(answer);
    }
    return undefined;
  }

  /** As in Apache, an error response counts as up to date. */
  async #isOutdated(connection: Connection): Promise<boolean> {
    const dataVersion = this.#dataVersion;
    const answer = await connection.request({
      code: RequestCode.QUERY_DATA_VERSION,
      fields: brokerIdentityRequest.encode(this.#identity()),
      body: encodeJson(dataVersion.toJson()),
    }, QUERY_VERSION_TIMEOUT_MS);
    if (answer.code !== ResponseCode.SUCCESS) return false;
    if (queryDataVersionResponse.decode(answer.fields).changed) return true;
    return answer.body !== null && !DataVersion.fromJson(parseJsonObject(answer.body)).equals(dataVersion);
  }

  async #unregister(connection: Connection): Promise<void> {
    await connection.request({
      code: RequestCode.UNREGISTER_BROKER,
      fields: brokerIdentityRequest.encode(this.#identity()),
    }, UNREGISTER_TIMEOUT_MS);
  }

  #identity(): { brokerName: string; brokerAddr: string; clusterName: string; brokerId: number } {
    const { brokerName, brokerAddress, clusterName, brokerId } = this.#options;
    return { brokerName, brokerAddr: brokerAddress(), clusterName, brokerId };
  }

  /** Limits a topic's permission to the broker's. */
  #masked(config: TopicConfig): TopicConfig {
    const permission = this.#options.brokerPermission();
    const whole = Perm.READ | Perm.WRITE;
    return (permission & whole) === whole ? config : { ...config, perm: config.perm & permission };
  }

  /** The response body lists the ordered topics if the name server tracks them. */
  #takeOrderTopics(body: Uint8Array | null): void {
    if (body === null || this.#options.onOrderTopics === undefined) return;
    const named = orderTopicsOf(body).filter((topic) =>
      this.#options.topics.table.get(topic)?.order === false
    );
    if (named.length > 0) this.#options.onOrderTopics(named);
  }
}

/** Ignores a malformed table, since the registration itself succeeded. */
function orderTopicsOf(body: Uint8Array): string[] {
  try {
    return [...decodeKvTable(body).keys()];
  } catch (error) {
    if (error instanceof MalformedError) return [];
    throw error;
  }
}

function receiptIn(answer: Command): string | undefined {
  return receiptResponse.decode(answer.fields).receipt;
}

function refusalOf(answer: Command): string {
  return `rejected with code ${answer.code} ${answer.remark ?? ""}`.trim();
}
