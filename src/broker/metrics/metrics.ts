// SPDX-License-Identifier: Apache-2.0
/** All metrics of a broker, under the names and labels of Apache RocketMQ 5, and the port that shows them. */
import { httpApp } from "../../http/app.ts";
import { listenProblem } from "../../base/listen_problem.ts";
import { listenHttp } from "../../http/listen.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { type MetricsPage, metricsPage } from "./page.ts";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/clock.ts";
import { eachSliced } from "../../base/each_sliced.ts";
import process from "node:process";
import type { Dispatch } from "../../remoting/dispatch.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Clients } from "../clients/clients.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Groups } from "../groups/groups.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { Timers } from "../schedule/timers.ts";
import { isOfBroker } from "../../protocol/topic_name.ts";
import type { Topics } from "../topics/topics.ts";
import { brokerMetrics, connectionMetrics, storeMetrics } from "./broker.ts";
import { exporterMetrics } from "./exporter.ts";
import type { Family } from "../stats/family.ts";
import { lagMetrics } from "./lag.ts";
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
  statistics: Statistics;
  timers: Timers;
  transactions: MeteredTransactions;
  pop: MeteredPop;
  dispatch: Dispatch;
  /** `host:port` that clients are given. */
  address: () => string;
  runtimeInfo: () => ReadonlyMap<string, string>;
  /** Masters of this broker's name beside this one. */
  otherMasterCount: () => number;
  /** Whether a master tells the same of topics and groups: dashboards add up what all brokers tell. */
  isCopy: () => boolean;
}

export interface ShownMetrics {
  /** Where there is one. */
  readonly port?: number;
  stop(): Promise<void> | void;
}

/** @returns undefined where nobody wants metrics */
export async function startMetrics(
  options: MetricsOptions,
): Promise<ShownMetrics | undefined> {
  const { settings, store, topics, groups, offsets, clients, statistics, dispatch } = options;
  const { metrics: place, clusterName, brokerName } = settings();
  if (place === undefined) return undefined;
  const nowMs = () => options.clock.nowMs();
  const readQueueCount = (topic: string) => topics.get(topic)?.readQueueNums;
  const requests = requestMetrics();
  const families = [
    ...brokerMetrics({
      isReady: () => store.trouble === undefined,
      memoryBytes: () => process.memoryUsage.rss(),
      permission: () => settings().brokerPermission,
      topicCount: () => topics.table.size,
      groupCount: () => groups.table.groups.size,
      otherMasterCount: options.otherMasterCount,
    }),
    ...trafficMetrics(statistics, (topic) => topics.isSystemTopic(topic)),
    ...connectionMetrics(clients, isOfBroker),
    ...lagMetrics({
      ...{ store, offsets, nowMs },
      readQueueCount,
      groups: () => options.isCopy() ? [] : clients.consumerGroups(),
      isSystem: isOfBroker,
    }),
    ...requests.families,
    ...storeMetrics(store, nowMs),
    ...settings().timersEnabled ? timerMetrics(options.timers) : [],
    ...place.ofTransactions ? transactionMetrics(options.transactions) : [],
    ...place.ofPop ? popMetrics(options.pop) : [],
    ...place.ofExporter ? exporterFamilies(options, readQueueCount, nowMs) : [],
  ];
  const ofThisBroker = {
    otel_scope_name: "broker-meter",
    cluster: clusterName,
    node_type: "broker",
    node_id: brokerName,
  };
  const labels = { ...ofThisBroker, ...place.labels };
  const metrics = await metricsPage({
    ...{ families, labels, clock: options.clock },
    maxSamples: place.maxSamples,
  });
  const shown = place.logIntervalMs === undefined
    ? await serveMetrics({ place, metrics, unreadiness: () => store.trouble })
    : writeMetrics(metrics, options.clock, place.logIntervalMs);
  dispatch.observe(requests.observe);
  return shown;
}

function exporterFamilies(
  options: MetricsOptions,
  readQueueCount: (topic: string) => number | undefined,
  nowMs: () => number,
): Family[] {
  const { clusterName, brokerName } = options.settings();
  return exporterMetrics({
    ...options,
    ...{ clusterName, brokerName, readQueueCount, nowMs },
    topics: () => options.topics.table.values(),
  });
}

const logger = getLogger(["rmq", "metrics"]);

/**
 * Writes all metrics into the log every `intervalMs`, a line for each sample as Prometheus would read it. [RMQ
 * BrokerMetricsManager, LOG]
 */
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
    logger.error("the metrics can't be written, it is tried again: {error}", { error });
  }
}

export interface MetricsServerOptions {
  place: Pick<NonNullable<BrokerSettings["metrics"]>, "host" | "port">;
  metrics: MetricsPage;
  /** Why the broker takes no messages now. */
  unreadiness: () => string | undefined;
}

/** Opens the port that Prometheus and health checks ask. @throws Error with a sentence for the operator */
export async function serveMetrics(
  { place: { host, port }, metrics, unreadiness }: MetricsServerOptions,
): Promise<{ readonly port: number; stop(): Promise<void> }> {
  try {
    return await listenHttp(httpApp({ metrics, unreadiness }), host, port);
  } catch (error) {
    throw new Error(
      `metrics can't be served on ${host}:${port} (metricsPromExporterPort): ${listenProblem(error)}`,
      { cause: error },
    );
  }
}
