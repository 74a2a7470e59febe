// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, ignoredKey, key } from "../key.ts";
import { bytes, count, decimal, delayLevels, flag, int, long, ms, seconds } from "../kinds.ts";
import { NO_ROCKSDB } from "./rocksdb.ts";

export const delayArea = area("Delay levels", {
  messageDelayLevel: key(delayLevels(), "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h")
    .as("delayLevelsMs")
    .doc("Delays of the levels 1, 2, … that a message may ask for. Retries use them from level 3 on."),
  flushDelayOffsetInterval: key(long("ms", 1), 10000).as("delayOffsetFlushIntervalMs")
    .doc("How often the offsets of the delay levels are written to disk."),
  ...ignored(`
    enableScheduleMessageStats=true  enableScheduleAsyncDeliver=false
    scheduleAsyncDeliverMaxPendingLimit=2000  scheduleAsyncDeliverMaxResendNum2Blocked=3
  `),
});

/** [RMQ MessageStoreConfig.setTimerPrecisionMs] */
const supportedPrecisionMs = (ms: number) => [1000, 500, 200].find((supported) => supported <= ms) ?? 100;

export const timerArea = area("Timed messages", {
  timerWheelEnable: key(flag(), true).as("timersEnabled").doc("Accept timed messages."),
  timerPrecisionMs: key(ms(), 1000).as("timerPrecisionMs", supportedPrecisionMs)
    .doc("Precision of the delivery time, rounded down to 100, 200, 500 or 1000."),
  timerMaxDelaySec: key(seconds(), 259200, { live: true }).as("timerMaxDelayMs", (seconds) => seconds * 1000)
    .doc("Maximum delay of a timed message."),
  timerRollWindowSlot: key(count(), 172800).as("timerRollWindowSlots")
    .doc("Slots that the wheel covers, at most two thirds of fileReservedTime. Later messages roll over."),
  timerFlushIntervalMs: key(ms(1), 1000).as("timerFlushIntervalMs")
    .doc("How often the timer wheel is written to disk."),
  ...ignored(`timerWheelSnapshotFlush=false  timerWheelSnapshotIntervalMs:ms=10000`),
  mappedFileSizeTimerLog: key(bytes(68), 104857600).as("timerLogFileBytes").doc("Size of a timer log file."),
  ...ignored(`
    timerGetMessageThreadNum=3  timerPutMessageThreadNum=3  timerReputServiceCorePoolSize=6
    timerReputServiceMaxPoolSize=6  timerReputServiceQueueCapacity=10000
  `),
  timerStopEnqueue: key(flag(), false, { live: true }).as("timerIntakeStopped")
    .doc("Pause adding messages to the timer wheel."),
  timerStopDequeue: key(flag(), false, { live: true }).as("timerDeliveryStopped")
    .doc("Pause the delivery of timed messages."),
  ...ignored(`
    timerWarmEnable=false  timerEnableDisruptor=false  timerCheckMetricsWhen:text=05
    timerEnableCheckMetrics=true  timerInterceptDelayLevel=false  timerSkipUnknownError=false
    timerEnableRetryUntilSuccess=false
  `),
  timerCongestNumEachSlot: key(count(1), 2147483647, { live: true }).as("timerSlotMaxMessages")
    .doc("Above this many messages in a slot, some sends are rejected; at twice as many, all are."),
  ...ignored(`timerMetricSmallThreshold=1000000  timerProgressLogIntervalMs:ms=10000`),
  appendTopicForTimerDeleteKey: key(flag(), false, { live: true }).as("recallKeyNamesTopic")
    .doc("Include the topic in the key that recalls a message."),
  timerRocksDBEnable: fixed(flag(), false, NO_ROCKSDB)
    .doc("Keep timed messages in RocksDB."),
  ...ignored(`timerRocksDBStopScan=false  timerRocksDBPrecisionMs:ms64=1000`),
  timerRocksDBRollMaxTps: ignoredKey(decimal("messages/s"), "8000.0"),
  timerRocksDBTimeExpiredMaxTps: ignoredKey(decimal("messages/s"), "200000.0"),
  timerRocksDBRollIntervalHours: ignoredKey(int("h"), 1),
  timerRocksDBRollRangeHours: ignoredKey(int("h"), 2),
  ...ignored(`timerRecallToTimeWheelEnable=true  timerRecallToTimelineEnable=true`),
});
