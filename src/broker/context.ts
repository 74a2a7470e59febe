// SPDX-License-Identifier: Apache-2.0
/** What every folder of a broker is given when it opens. */
import { lookup } from "node:dns/promises";
import { join } from "node:path";
import { DelegatingClient, type Lender } from "../access/lending.ts";
import type { AcceptCounts } from "../base/tls/accept_counts.ts";
import type { Clock } from "../base/loop/clock.ts";
import type { Family } from "../base/metric_family.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import type { JmsHolder } from "../protocol/bodies/jms_holders.ts";
import type { BacklogLimits, SubscriberBacklog, SubscriberLoss } from "../protocol/mqtt_groups.ts";
import type { Visibility } from "../protocol/visibility.ts";
import { RemotingClient } from "../remoting/client.ts";
import type { Connected } from "../remoting/connected.ts";
import { formatAddress, type HostAddress } from "../remoting/connection.ts";
import { hostAddress, preferred } from "../remoting/host_address.ts";
import type { Handler } from "../remoting/request.ts";
import type { SocketConnection } from "../remoting/socket_connection.ts";
import type { Files } from "../store/files/files.ts";
import type { MessageStore } from "../store/message_store.ts";
import type { Replicas } from "../store/repair/log_repair.ts";

interface PortReport {
  connected?: () => Iterable<Connected>;
}

/** Connects the gRPC server, which opens last, with the parts that report on it. */
export interface GrpcReport extends PortReport {
  /** The `host:port` that gRPC clients are given; set once the port is open. */
  address?: string;
  /** Set if metrics are on. */
  onCall?: (method: string, outcome: string, wasHeld: boolean, ms: number) => void;
}

/** The open port of a further protocol, such as AMQP. Its server opens last and adds itself to `protocols`. */
export interface ProtocolReport extends PortReport {
  /** The `host:port` that its clients connect to. */
  readonly address: string;
  readonly families: readonly Family[];
  /** Subscriptions that get nothing, because their topic or the broker is not readable. */
  pausedSubscriptions?(): number;
  /** The backlogs of subscribers that are in no consumer group. */
  backlogs?(limits: BacklogLimits): Promise<SubscriberBacklog[]>;
  /** Called before log files are deleted. @returns a function that tells afterwards what such subscribers have lost */
  beforeDeletion?(): Promise<() => SubscriberLoss[]>;
  /** For each topic in use: the log offset of the first message that such a subscriber needs, or Infinity. */
  firstNeededOffsets?(): Promise<ReadonlyMap<string, number>>;
  /** The JMS clients that have these messages of a group. */
  holders?(group: string, places: readonly string[]): Promise<JmsHolder[]>;
  /** Answers an admin request that is meant for this server. */
  administer?(code: number, fields: Record<string, string> | null, visibility?: Visibility): Promise<object>;
}

export interface BrokerContext {
  /** The current settings; some change while the broker runs. */
  readonly settings: () => BrokerSettings;
  readonly files: Files;
  readonly clock: Clock;
  /** The store's `config` directory. */
  readonly directory: string;
  readonly isSlave: boolean;
  /** Shared by all ports. */
  readonly acceptCounts: AcceptCounts;
  /** The address that messages carry. With `listenPort=0` the port is set once the broker listens. */
  readonly storeHost: HostAddress & { port: number };
  /** The `host:port` that clients are given. */
  readonly address: () => string;
  /** Sends the broker's own requests to name servers and other brokers. */
  readonly client: RemotingClient;
  /** Sends the requests that a client has caused, or that carry its data. */
  readonly delegatingClient: DelegatingClient;
  /** Set once access control is open. */
  readonly lending: { lender?: Lender };
  /** Filled as they open. */
  readonly remotingPorts: { readonly connections?: Iterable<SocketConnection> }[];
  readonly grpc: GrpcReport;
  /** Asks and answers the MQTT servers of other masters. `answer` is also set if this master has no MQTT port. */
  readonly mqttMaster: {
    readonly client: DelegatingClient;
    answer?: Handler;
    /** Stands in for that of the MQTT server, on a master without one. Undefined if nothing is known. */
    firstNeededOffsets?(): Promise<ReadonlyMap<string, number> | undefined>;
  };
  /** The open ports, by protocol name in lower case. */
  readonly protocols: Map<string, ProtocolReport>;
  /** Lets the store and the tables be repaired from other members while they open. */
  readonly repair?: {
    readonly members: Replicas;
    readonly tables: { onStoreOpen(store: MessageStore): Promise<void> };
  };
  /** Adds a step to the broker's stop. Steps run in reverse order, also after a failed start. */
  readonly onStop: (step: () => unknown) => void;
  /** Stops a classic slave, and opens it again. */
  readonly reopen?: (() => void) | undefined;
}

export async function openContext(
  given: Pick<BrokerContext, "settings" | "files" | "clock" | "onStop" | "acceptCounts" | "reopen">,
): Promise<BrokerContext> {
  const { advertisedHost, listenPort, storeDirectory, brokerRole } = given.settings();
  const storeHost = await resolveHost(advertisedHost, listenPort);
  const { tls, innerCredentials: credentials } = given.settings();
  const clientOptions = { clock: given.clock, tls: tls.client, credentials };
  const lending: BrokerContext["lending"] = {};
  return {
    ...given,
    directory: join(storeDirectory, "config"),
    isSlave: brokerRole === "SLAVE",
    storeHost,
    remotingPorts: [],
    grpc: {},
    mqttMaster: { client: new DelegatingClient("mqtt", () => lending.lender, clientOptions) },
    protocols: new Map(),
    address: () => formatAddress({ host: advertisedHost, port: storeHost.port }),
    client: new RemotingClient(clientOptions),
    delegatingClient: new DelegatingClient("any", () => lending.lender, clientOptions),
    lending,
  };
}

/** Messages carry the address as bytes, so a host name is resolved once. */
async function resolveHost(host: string, port: number): Promise<HostAddress> {
  try {
    return hostAddress(host, port);
  } catch {
    try {
      return hostAddress(preferred(await lookup(host, { all: true })), port);
    } catch (error) {
      throw new Error(`brokerIP1=${host} is neither an address nor a name that resolves`, { cause: error });
    }
  }
}
