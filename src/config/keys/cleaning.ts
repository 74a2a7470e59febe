// SPDX-License-Identifier: Apache-2.0
import { area, clamp, ignored, ignoredKey, key } from "../key.ts";
import { count, decimal, flag, hours, hoursOfDay, int, long, ms, percent } from "../kinds.ts";

export const cleaningArea = area("Old files", {
  fileReservedTime: key(hours(), 72, { important: true, live: true }).as("fileReservedHours")
    .doc("Retention: a commit log file expires this long after its last write."),
  deleteWhen: key(hoursOfDay(), "04", { important: true, live: true }).as("deleteAtHours")
    .doc("Hours of the day, local time, at which expired files are deleted."),
  diskMaxUsedSpaceRatio: key(percent(), 75, { live: true }).as("diskMaxUsedPercent", clamp(10, 95))
    .doc("Above this disk usage, expired files are deleted at any hour. Clamped to 10–95."),
  diskSpaceCleanForciblyRatio: key(percent(), 85, { live: true })
    .as("diskCleanForciblyPercent", clamp(30, 85))
    .doc("Above this disk usage, the oldest files are deleted before they expire. Clamped to 30–85."),
  diskSpaceWarningLevelRatio: key(percent(), 90, { live: true }).as("diskWarningPercent", clamp(35, 90))
    .doc("Above this disk usage, new messages are rejected. Clamped to 35–90."),
  cleanFileForciblyEnable: key(flag(), true, { important: true, live: true }).as("cleanForcibly")
    .doc("Whether files may be deleted before they expire."),
  keepUntilConsumed: key(flag(), false, { live: true }).as("keepUntilConsumed")
    .doc("Whether a message outlasts its log file until all groups of its topic have consumed it."),
  cleanResourceInterval: key(ms(1), 10000).as("cleanIntervalMs")
    .doc("How often to check for files to delete."),
  deleteCommitLogFilesInterval: key(ms(), 100).as("commitLogDeletePauseMs")
    .doc("Pause between two deletions of commit log files."),
  deleteFileBatchMax: key(count(1), 10, { important: true }).as("deleteBatchMaxFiles")
    .doc("Maximum commit log files deleted per round."),
  ...ignored(`
    deleteConsumeQueueFilesInterval:ms=100  maxBatchDeleteFilesNum=50
    destroyMapedFileIntervalForcibly:ms=120000  redeleteHangedFileInterval:ms=120000
  `),
  logicalDiskSpaceCleanForciblyThreshold: ignoredKey(decimal("share"), 0.8),
  ...ignored(`
    *enableCleanExpiredOffset=false  mappedFileSwapEnable=true  commitLogSwapMapInterval:ms64=3600000
    commitLogForceSwapMapInterval:ms64=43200000  commitLogSwapMapReserveFileNum=100
    logicQueueSwapMapInterval:ms64=3600000  logicQueueForceSwapMapInterval:ms64=43200000
    logicQueueSwapMapReserveFileNum=20  cleanSwapedMapInterval:ms64=300000
  `),
}, "Message retention, and what happens when the disk fills.");

export const coldDataArea = area("Cold data", {
  coldDataFlowControlEnable: key(flag(), false, { live: true }).as("limitsColdReads")
    .doc("Limit how fast groups pull old messages."),
  accessMessageInMemoryHotRatio: key(int("percent"), 26, { live: true }).as("hotPercent")
    .doc("A message is old if more log follows it than this share of the machine's memory."),
  cgColdReadThreshold: key(long("bytes"), 3145728, { live: true }).as("groupColdReadBytes", clamp(1))
    .doc("Bytes of old messages that a group may pull in five seconds."),
  globalColdReadThreshold: key(long("bytes"), 104857600, { live: true }).as("globalColdReadBytes", clamp(1))
    .doc("Bytes of old messages that all groups together may pull in five seconds."),
  ...ignored(`
    coldDataScanEnable=false  dataReadAheadEnable=true  timerColdDataCheckIntervalMs:ms=60000
    coldCtrStrategyEnable=false  usePIDColdCtrStrategy=true
  `),
}, "See [limits on old messages](../operate/cold-reads.md).");
