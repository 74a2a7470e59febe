// SPDX-License-Identifier: Apache-2.0
import { keysOf, settingsOf, type ValuesOf } from "./key.ts";
import { cleaningArea, coldDataArea } from "./keys/cleaning.ts";
import { compactionArea, compactionSettings } from "./keys/compaction.ts";
import { clientArea, filterArea, offsetArea, pullArea, sendArea } from "./keys/delivery.ts";
import { amqpArea } from "./keys/amqp.ts";
import { flushArea } from "./keys/flushing.ts";
import { formerArea, newestArea } from "./keys/former.ts";
import { grpcArea } from "./keys/grpc.ts";
import { identityArea } from "./keys/identity.ts";
import { memoryArea } from "./keys/memory.ts";
import { mqttArea } from "./keys/mqtt.ts";
import { liteArea } from "./keys/lite.ts";
import { networkArea, portAbove } from "./keys/network.ts";
import { observationArea } from "./keys/observation.ts";
import { otlpSettings } from "./keys/otlp.ts";
import { popArea } from "./keys/pop.ts";
import { registrationArea } from "./keys/registration.ts";
import { failoverArea, replicationArea } from "./keys/replication.ts";
import { rocksdbArea, tieredArea } from "./keys/rocksdb.ts";
import { accessArea } from "./keys/security.ts";
import { indexArea, logArea, logPathSettings, queueArea, storePathArea } from "./keys/store_files.ts";
import { threadArea, waitingArea } from "./keys/threads.ts";
import { objectStoreArea, tierSettings } from "./keys/tiers.ts";
import { delayArea, timerArea } from "./keys/timers.ts";
import { consoleArea } from "./keys/console.ts";
import { haProtection, haProtectionArea, tlsArea, tlsSettings } from "./keys/tls.ts";
import { topicArea } from "./keys/topics.ts";
import { transactionArea } from "./keys/transactions.ts";

/** The areas in the order of the documentation and of `-p`. */
export const brokerAreas = [
  identityArea,
  networkArea,
  memoryArea,
  registrationArea,
  topicArea,
  storePathArea,
  logArea,
  flushArea,
  cleaningArea,
  objectStoreArea,
  queueArea,
  compactionArea,
  indexArea,
  sendArea,
  pullArea,
  filterArea,
  clientArea,
  offsetArea,
  delayArea,
  transactionArea,
  timerArea,
  popArea,
  liteArea,
  grpcArea,
  mqttArea,
  amqpArea,
  replicationArea,
  failoverArea,
  accessArea,
  tlsArea,
  haProtectionArea,
  observationArea,
  consoleArea,
  coldDataArea,
  threadArea,
  waitingArea,
  rocksdbArea,
  tieredArea,
  formerArea,
  newestArea,
] as const;

export const brokerKeys = keysOf(brokerAreas);

type BrokerValues = ValuesOf<typeof brokerKeys>;

/** A broker's validated settings, declared in `keys/`. Immutable: a live change produces a new object. */
export interface BrokerSettings extends Readonly<ReturnType<typeof brokerSettings>> {}

export type HeartbeatSettings = NonNullable<BrokerSettings["heartbeats"]>;
export type TimerSettings = Pick<
  BrokerSettings,
  Extract<keyof BrokerSettings, `${"timer" | "recall"}${string}`>
>;

/** Each dump of the metrics is a few hundred log lines. */
const MIN_LOG_INTERVAL_MS = 1000;
/** Covers an unacknowledged message that shares its lease with no other. */
const PENDING_MESSAGE_BYTES = 256;
/** Covers a message that waits behind another of its key, and shares a lease with those after it. */
const WAITING_MESSAGE_BYTES = 64;

/** The settings that keys declare with `as`, plus those computed from several keys. */
export function brokerSettings(values: BrokerValues, isSet: (name: string) => boolean) {
  const { listenPort, haListenPort } = values;
  const declared = settingsOf(brokerKeys, values);
  const { bytesFor } = declared.memory;
  return {
    ...declared,
    amqpMaxBufferedBytes: Math.min(values.amqpMaxBufferedBytes, bytesFor.jmsEachWay),
    mqttMaxRetainedBytes: Math.min(values.mqttMaxRetainedBytes, bytesFor.mqttRetained),
    maxPendingMessages: Math.min(
      values.maxPendingMessages,
      Math.floor(bytesFor.popPending / PENDING_MESSAGE_BYTES),
    ),
    maxWaitingMessages: Math.floor(bytesFor.popWaiting / WAITING_MESSAGE_BYTES),
    ...logPathSettings(values),
    /** Port for the "VIP channel" of older clients; 0 if `listenPort` is 0. */
    vipListenPort: Math.max(listenPort - 2, 0),
    haListenPort: haListenPort > 0 ? haListenPort : portAbove(listenPort),
    nameServerLookupUrl: lookupUrl(values),
    /** Undefined by default, although tools are shown Apache's `true`. */
    forceRegister: isSet("forceRegister") ? values.forceRegister : undefined,
    /** Heartbeats let name servers detect a dead master quickly. */
    heartbeats: values.enableSlaveActingMaster
      ? {
        intervalMs: values.brokerHeartbeatInterval,
        timeoutMs: values.brokerNotActiveTimeoutMillis,
        asVersionQuery: values.compatibleWithOldNameSrv,
      }
      : undefined,
    /** Topics or groups per page; undefined disables paging. */
    metadataPageCount: values.enableSplitMetadata ? values.splitMetadataSize : undefined,
    maxPopsInFlight: values.enablePopMessageThreshold ? values.popInflightMessageThreshold : Infinity,
    compaction: compactionSettings(values),
    tls: tlsSettings(values),
    tiers: tierSettings(values),
    tierCacheBytes: values.tieredStoreCacheSize,
    haProtection: haProtection(values),
    multiDispatch: values.enableMultiDispatch && values.enableLmq,
    haMaxBytesPerSecond: values.haFlowControlEnable ? values.maxHaTransferByteInSecond : Infinity,
    /** Undefined if disabled. `logIntervalMs` and `otlp` are undefined for the Prometheus exporter. */
    metrics: ["DISABLE", "0"].includes(values.metricsExporterType) ? undefined : {
      logIntervalMs: ["LOG", "3"].includes(values.metricsExporterType)
        ? Math.max(MIN_LOG_INTERVAL_MS, values.metricLoggingExporterIntervalInMills)
        : undefined,
      otlp: otlpSettings(values),
      host: values.metricsPromExporterHost || values.brokerIP1,
      port: values.metricsPromExporterPort,
      labels: values.metricsLabel,
      maxSamples: values.metricsOtelCardinalityLimit,
      ofPop: values.enablePopMetrics,
      ofTransactions: values.enableTransactionMetrics,
      ofExporter: values.exporterMetricsEnable,
    },
  };
}

/** `[RMQ MixAll.getWSAddr]` */
function lookupUrl(values: BrokerValues): string | undefined {
  if (!values.fetchNamesrvAddrByAddressServer || values.namesrvAddr.length > 0) return undefined;
  const { rmqAddressServerDomain: domain, rmqAddressServerSubGroup: subGroup } = values;
  return `http://${domain.includes(":") ? domain : `${domain}:8080`}/rocketmq/${subGroup}`;
}
