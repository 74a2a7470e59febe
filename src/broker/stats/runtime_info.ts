// SPDX-License-Identifier: Apache-2.0
import process from "node:process";
import { OWN_BUILD } from "../../base/own_build.ts";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { CURRENT_VERSION, versionName } from "../../protocol/version.ts";
import type { PutTimes } from "./put_times.ts";
import type { Rates, WindowRates } from "./rates.ts";
import type { Statistics } from "./statistics.ts";

const logger = getLogger(["rmq", "broker"]);

export interface RuntimeStore {
  readonly minPhysicalOffset: number;
  readonly maxPhysicalOffset: number;
  readonly flushedOffset: number;
  readonly dispatchedOffset: number;
  /** Store time of the oldest message; -1 in an empty log. */
  earliestTimestamp(): number;
  readonly tiers?: { status(): { state: string; storedBytes: number; backlogBytes: number } } | undefined;
  diskUse(): {
    commitLogPercent: number;
    consumeQueuePercent: number;
    logPercents?: ReadonlyMap<string, number>;
  };
}

export interface RuntimeInfoOptions {
  /** True if the broker runs a master's services, such as delayed delivery and transaction checks. */
  isActive: boolean;
  clock: Clock;
  statistics: Statistics;
  rates: { rates(): Rates };
  putTimes: PutTimes;
  store: RuntimeStore;
  storeDirectory: string;
  commitLogDirectory: string;
  /** Capacity of the file system that holds `path`. */
  space: (path: string) => { totalBytes: number; usableBytes: number };
  acceptSendsFromMs: () => number;
  /** The delivery offset and maximum offset of each delay level. */
  delayProgress: () => Iterable<{ level: number; offset: number; maxOffset: number }>;
  timerStatus: () => {
    readBehindMs: number;
    offsetBehind: number;
    pendingCount: number;
    enqueueTps: number;
    dequeueTps: number;
  };
}

/** Thread pools that tools expect. rmq does not queue requests, so they are always empty. */
const POOLS = ["send", "pull", "litePull", "query", "ack"];
const NO_TRANSIENT_POOL = "2147483647";

/**
 * The response to GET_BROKER_RUNTIME_INFO. It includes every key that any version of Apache's tools or the
 * exporter reads, even old spellings, because most of them fail on a missing key.
 * [RMQ AdminBrokerProcessor.prepareRuntimeInfo, StoreStatsService, DefaultMessageStore]
 */
export function runtimeInfo(options: RuntimeInfoOptions): Map<string, string> {
  const { store, statistics } = options;
  const info = new Map<string, string>();
  const set = (key: string, value: string | number) => info.set(key, String(value));

  set("brokerActive", String(options.isActive));
  set("brokerVersion", CURRENT_VERSION);
  set("brokerVersionDesc", versionName(CURRENT_VERSION));
  set("rmqVersion", OWN_BUILD.version);
  if (OWN_BUILD.commit !== undefined) set("rmqCommit", OWN_BUILD.commit);
  const { user, system } = process.cpuUsage();
  set("processCpuTimeUs", user + system);
  set("residentMemoryBytes", process.memoryUsage.rss());
  set("bootTimestamp", statistics.startedAtMs);
  set("runtime", durationText(options.clock.nowMs() - statistics.startedAtMs));
  set("startAcceptSendRequestTimeStamp", options.acceptSendsFromMs());

  addPuts(set, options);
  addRates(set, options.rates.rates());
  addTotals(set, statistics);
  addDisks(set, options);

  set("commitLogMinOffset", store.minPhysicalOffset);
  set("commitLogMaxOffset", store.maxPhysicalOffset);
  set("earliestMessageTimeStamp", store.earliestTimestamp());
  set("dispatchBehindBytes", store.maxPhysicalOffset - store.dispatchedOffset);
  const tiers = store.tiers?.status();
  if (tiers !== undefined) {
    set("tieredStorage", tiers.state);
    set("tieredStoredBytes", tiers.storedBytes);
    set("tieredBacklogBytes", tiers.backlogBytes);
  }
  set("dispatchMaxBuffer", 0);
  set("remainHowManyDataToFlush", bytesText(store.maxPhysicalOffset - store.flushedOffset));
  set("remainTransientStoreBufferNumbs", NO_TRANSIENT_POOL);
  set("pageCacheLockTimeMills", 0);

  for (const { level, offset, maxOffset } of options.delayProgress()) {
    if (maxOffset > 0) set(`scheduleMessageOffset_${level}`, `${offset},${maxOffset}`);
  }
  const timers = options.timerStatus();
  set("timerReadBehind", Math.floor(timers.readBehindMs / 1000));
  set("timerOffsetBehind", timers.offsetBehind);
  set("timerCongestNum", timers.pendingCount);
  set("timerEnqueueTps", decimal(timers.enqueueTps));
  set("timerDequeueTps", decimal(timers.dequeueTps));

  for (const pool of POOLS) {
    set(`${pool}ThreadPoolQueueSize`, 0);
    set(`${pool}ThreadPoolQueueCapacity`, 0);
    set(`${pool}ThreadPoolQueueHeadWaitTimeMills`, 0);
  }
  set("EndTransactionQueueSize", 0);
  set("EndTransactionThreadPoolQueueCapacity", 0);
  return info;
}

type Setter = (key: string, value: string | number) => void;

function addPuts(set: Setter, options: RuntimeInfoOptions): void {
  const { statistics, putTimes } = options;
  // Tools divide by this.
  const putTimesTotal = Math.max(1, statistics.put.messages);
  set("putMessageTimesTotal", putTimesTotal);
  set("putMessageSizeTotal", statistics.put.bytes);
  set("putMessageAverageSize", statistics.put.bytes / putTimesTotal);
  set("putMessageFailedTimes", statistics.putFailedTimes);
  set("putMessageEntireTimeMax", Math.floor(putTimes.maxMs));
  set("putMessageDistributeTime", putTimes.distribution());
  set("putLatency99", putTimes.percentile99Ms.toFixed(2));
  set("putLatency999", putTimes.percentile999Ms.toFixed(2));
  set("getMessageEntireTimeMax", Math.floor(statistics.getTimeMaxMs));
}

function addRates(set: Setter, rates: Rates): void {
  set("putTps", triple(rates.put));
  set("getFoundTps", triple(rates.found));
  set("getMissTps", triple(rates.missed));
  set("getTotalTps", triple(rates.total));
  // Renamed in 5.x; the tools of 4.9 and the exporter fail without the old name.
  set("getTransferredTps", triple(rates.transferred));
  set("getTransferedTps", triple(rates.transferred));
}

function addTotals(set: Setter, statistics: Statistics): void {
  const { yesterdayMorning, todayMorning, now } = statistics.totals();
  set("msgPutTotalYesterdayMorning", yesterdayMorning.put);
  set("msgPutTotalTodayMorning", todayMorning.put);
  set("msgPutTotalTodayNow", now.put);
  set("msgGetTotalYesterdayMorning", yesterdayMorning.got);
  set("msgGetTotalTodayMorning", todayMorning.got);
  set("msgGetTotalTodayNow", now.got);
}

/** Ratios are fractions. If disk usage is unavailable, they are -1 and the capacity is 0 B. */
function addDisks(set: Setter, options: RuntimeInfoOptions): void {
  let commitLogRatio = -1;
  let consumeQueueRatio = -1;
  let byDirectory: ReadonlyMap<string, number> | undefined;
  let space = { totalBytes: 0, usableBytes: 0 };
  try {
    const use = options.store.diskUse();
    commitLogRatio = Math.ceil(use.commitLogPercent) / 100;
    consumeQueueRatio = Math.ceil(use.consumeQueuePercent) / 100;
    byDirectory = use.logPercents;
    space = options.space(options.storeDirectory);
  } catch (error) {
    logger.warn("can't read the disk usage: {error}", { error });
  }
  const { totalBytes, usableBytes } = space;
  set("commitLogDirCapacity", `Total : ${bytesText(totalBytes)}, Free : ${bytesText(usableBytes)}.`);
  for (const [directory, percent] of byDirectory ?? []) set(`commitLogDiskRatio_${directory}`, percent / 100);
  if (byDirectory === undefined) set(`commitLogDiskRatio_${options.commitLogDirectory}`, commitLogRatio);
  set("commitLogDiskRatio", commitLogRatio);
  set("consumeQueueDiskRatio", consumeQueueRatio);
}

function triple(rates: WindowRates): string {
  return rates.map(decimal).join(" ");
}

/** Avoids exponents, which some tools can't parse. */
function decimal(value: number): string {
  return Number.isInteger(value) ? `${value}.0` : value.toFixed(4);
}

/** `[ 0 days, 1 hours, 2 minutes, 3 seconds ]` */
function durationText(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  const parts = [
    `${Math.floor(seconds / 86_400).toLocaleString("en-US")} days`,
    `${Math.floor(seconds / 3600) % 24} hours`,
    `${Math.floor(seconds / 60) % 60} minutes`,
    `${seconds % 60} seconds`,
  ];
  return `[ ${parts.join(", ")} ]`;
}

/** `0 B`, `1.5 KiB`, `78.9 GiB`. [RMQ MixAll.humanReadableByteCount] */
function bytesText(bytes: number): string {
  let value = bytes;
  let unit = "";
  for (const prefix of ["Ki", "Mi", "Gi", "Ti", "Pi"]) {
    if (value < 1024) break;
    value /= 1024;
    unit = prefix;
  }
  return unit === "" ? `${bytes} B` : `${value.toFixed(1)} ${unit}B`;
}
