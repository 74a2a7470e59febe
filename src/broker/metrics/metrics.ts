// SPDX-License-Identifier: Apache-2.0
/** Assembles and exports a broker's metrics, with the names and labels of Apache RocketMQ 5. */
import { eachSliced } from "../../base/loop/slices.ts";
import { httpApp, type HttpViews } from "../../base/http/app.ts";
import { listenProblem } from "../../base/net/listen_problem.ts";
import { listenHttp } from "../../base/http/listen.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { type MetricsPage, metricsPage, type PageOptions } from "./page.ts";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import process from "node:process";
import type { Dispatch } from "../../remoting/dispatch.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { GrpcReport, ProtocolReport } from "../context.ts";
import type { Groups } from "../groups/groups.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Timers } from "../schedule/timers.ts";
import { isBrokerGroup } from "../../protocol/topic_name.ts";
import type { Topics } from "../topics/topics.ts";
import type { AcceptCounts } from "../../base/tls/accept_counts.ts";
import { acceptMetrics } from "./accepts.ts";
import { brokerMetrics, connectionMetrics, storeMetrics } from "./broker.ts";
import { budgetMetrics } from "./budgets.ts";
import { retentionMetrics, tierMetrics } from "./tiers.ts";
import { exporterMetrics } from "./exporter.ts";
import type { Family } from "../../base/metric_family.ts";
import { configuredGroups, lagMetrics } from "./lag.ts";
import { type MeteredPop, popMetrics } from "./pop.ts";
import { requestMetrics } from "./requests.ts";
import { timerMetrics } from "./timers.ts";
import { trafficMetrics } from "./traffic.ts";
import { type MeteredTransactions, transactionMetrics } from "./transactions.ts";

export interface MetricsOptions {
  settings: () => BrokerSettings;
  clock: Clock;
  store: MessageStore;
  topics: Topics;
  groups: Groups;
  offsets: ConsumerOffsets;
  clients: Clients;
  acceptCounts: AcceptCounts;
  statistics: Statistics;
  timers: Timers;
  transactions: MeteredTransactions;
  pop: MeteredPop;
  dispatch: Dispatch;
  accessMetrics?: readonly Family[];
  healthMetrics: readonly Family[];
  /** Why the broker is not ready. */
  unreadiness: () => string | undefined;
  grpc: GrpcReport;
  protocols?: ReadonlyMap<string, ProtocolReport>;
  /** The advertised `host:port`. */
  address: () => string;
  runtimeInfo: () => ReadonlyMap<string, string>;
  /** Other masters with this broker's name. */
  otherMasterCount: () => number;
  /**
   * True if a master reports the same topics and groups. Dashboards sum over brokers and would count twice.
   */
  isCopy: () => boolean;
}

export interface ShownMetrics {
  /** Only the Prometheus exporter has a port. */
  readonly port?: number;
  stop(): Promise<void> | void;
}

/** Returns undefined if metrics are disabled. */
export async function startMetrics(options: MetricsOptions): Promise<ShownMetrics | undefined> {
  const { settings, store, topics, groups, offsets, clients, statistics, dispatch } = options;
  const { metrics: config, clusterName, brokerName } = settings();
  if (config === undefined) return undefined;
  const nowMs = () => options.clock.nowMs();
  const readQueueCount = (topic: string) => topics.get(topic)?.readQueueNums;
  const requests = requestMetrics();
  const families = [
    ...brokerMetrics({
      isReady: () => options.unreadiness() === undefined,
      memoryBytes: () => process.memoryUsage.rss(),
      permission: () => settings().brokerPermission,
      topicCount: () => topics.table.size,
      groupCount: () => groups.table.groups.size,
      otherMasterCount: options.otherMasterCount,
    }),
    ...trafficMetrics(statistics, (topic) => topics.isSystemTopic(topic)),
    ...connectionMetrics(clients, isBrokerGroup),
    ...acceptMetrics(options.acceptCounts),
    ...budgetMetrics(settings().memory),
    ...lagMetrics({
      store,
      offsets,
      nowMs,
      readQueueCount,
      groups() {
        if (options.isCopy()) return [];
        return settings().usesStaticSubscriptions
          ? configuredGroups(groups.table.groups.values())
          : clients.consumerGroups();
      },
      popProgressOf: (...queue) => options.pop.members.progressOf(...queue),
      isSystem: isBrokerGroup,
    }),
    ...requests.families,
    ...options.accessMetrics ?? [],
    ...options.healthMetrics,
    ...storeMetrics(store, nowMs),
    ...tierMetrics(store.tiers),
    ...retentionMetrics(store),
    ...settings().timersEnabled ? timerMetrics(options.timers) : [],
    ...config.ofTransactions ? transactionMetrics(options.transactions) : [],
    ...config.ofPop ? popMetrics(options.pop) : [],
    ...config.ofExporter ? exporterFamilies(options, readQueueCount, nowMs) : [],
  ];
  const labels = { cluster: clusterName, node_type: "broker", node_id: brokerName, ...config.labels };
  const all = {
    // Servers of further protocols open later.
    *[Symbol.iterator]() {
      yield* families;
      for (const protocol of options.protocols?.values() ?? []) yield* protocol.families;
    },
  };
  const content = { families: all, labels, maxSamples: config.maxSamples };
  const shown = await showMetrics(content, config, options.clock, options.unreadiness);
  dispatch.observe(requests.observe);
  options.grpc.onCall = requests.observeGrpc;
  return shown;
}

export async function showMetrics(
  content: Omit<PageOptions, "clock">,
  config: NonNullable<BrokerSettings["metrics"]>,
  clock: Clock,
  unreadiness: () => string | undefined,
): Promise<ShownMetrics> {
  if (config.otlp !== undefined) {
    const { MetricsPush } = await import("./otlp/push.ts");
    return new MetricsPush({ ...content, ...config.otlp, clock });
  }
  const labels = { otel_scope_name: "broker-meter", ...content.labels };
  const metrics = await metricsPage({ ...content, labels, clock });
  return config.logIntervalMs === undefined
    ? await serveMetrics(config.host, config.port, { metrics, unreadiness })
    : writeMetrics(metrics, clock, config.logIntervalMs);
}

function exporterFamilies(
  options: MetricsOptions,
  readQueueCount: (topic: string) => number | undefined,
  nowMs: () => number,
): Family[] {
  const { clusterName, brokerName } = options.settings();
  const topics = () => options.topics.table.values();
  return exporterMetrics({
    address: options.address,
    clients: options.clients,
    statistics: options.statistics,
    runtimeInfo: options.runtimeInfo,
    offsets: options.offsets,
    store: options.store,
    isCopy: options.isCopy,
    clusterName,
    brokerName,
    readQueueCount,
    nowMs,
    topics,
  })
    .map((family) => ({ ...family, hasFractions: true }));
}

const logger = getLogger(["rmq", "metrics"]);

/** Logs every sample in the Prometheus format, every `intervalMs`. [RMQ BrokerMetricsManager, LOG] */
export function writeMetrics(page: MetricsPage, clock: Clock, intervalMs: number): { stop(): void } {
  const timer = clock.every(intervalMs, () => void write(page, clock));
  return { stop: () => timer.cancel() };
}

async function write(page: MetricsPage, clock: Clock): Promise<void> {
  try {
    await eachSliced(clock, (await page.text()).split("\n"), (sample) => {
      if (sample !== "" && !sample.startsWith("#")) logger.info("{sample}", { sample });
    });
  } catch (error) {
    logger.error("the metrics can't be written, will retry: {error}", { error });
  }
}

/** Opens the port for Prometheus and health checks. */
async function serveMetrics(host: string, port: number, views: HttpViews): Promise<ShownMetrics> {
  try {
    return await listenHttp(httpApp(views), host, port);
  } catch (error) {
    throw new Error(
      `metrics can't be served on ${host}:${port} (metricsPromExporterPort): ${listenProblem(error)}`,
      { cause: error },
    );
  }
}
