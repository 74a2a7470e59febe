// SPDX-License-Identifier: Apache-2.0
import { join, resolve } from "node:path";
import { area, fixed, ignored, ignoredKey, key } from "../key.ts";
import { bytes, count, flag, int, long, oneOf, path, text } from "../kinds.ts";
import { NO_ROCKSDB } from "./rocksdb.ts";

export const storePathArea = area("Directories", {
  storePathRootDir: key(path(), { words: "~/store", of: (machine) => join(machine.homeDirectory, "store") }, {
    important: true,
  }).as("storeDirectory", resolve).doc("Directory for all of the broker's data. Brokers can't share one."),
  storePathCommitLog: key(path(), {
    words: "commitlog in storePathRootDir",
    of: (_, textOf) => commitLogUnder(textOf("storePathRootDir")),
  }, { important: true }).doc(
    "Commit log directory, or [several](../operate/log-directories.md) separated by commas.",
  ),
  readOnlyCommitLogStorePaths: key(text("paths"), "")
    .doc("Commit log directories that get no new files, separated by commas."),
  storeType: fixed(oneOf("default", "defaultRocksDB"), "default", NO_ROCKSDB, { important: true })
    .doc("Storage for consume queues: files or RocksDB."),
});

interface LogPathValues {
  readonly storePathCommitLog: string;
  readonly readOnlyCommitLogStorePaths: string;
}

/** The absolute paths of a comma-separated list, each once. */
export function splitPaths(list: string): string[] {
  return [...new Set(list.split(",").map((one) => one.trim()).filter(Boolean).map((one) => resolve(one)))];
}

/** A directory in both lists is read-only, as in Apache. */
export function logPathSettings(values: LogPathValues) {
  const readOnly = splitPaths(values.readOnlyCommitLogStorePaths);
  const writable = splitPaths(values.storePathCommitLog).filter((one) => !readOnly.includes(one));
  const isSpread = writable.length + readOnly.length > 1;
  return { commitLogDirectory: writable[0], logSpread: isSpread ? { writable, readOnly } : undefined };
}

export function logPathContradiction(values: LogPathValues): { key: string; reason: string } | undefined {
  if (logPathSettings(values).commitLogDirectory !== undefined) return undefined;
  return {
    key: "storePathCommitLog",
    reason: "no directory is left for new files (readOnlyCommitLogStorePaths)",
  };
}

function commitLogUnder(storeDirectory: string | undefined): string | undefined {
  return storeDirectory === undefined ? undefined : join(storeDirectory.trim(), "commitlog");
}

export const logArea = area("Commit log", {
  mappedFileSizeCommitLog: key(bytes(4096), 1073741824).as("commitLogFileBytes")
    .doc("Size of a commit log file; must fit the largest message. Don't change it for an existing store."),
  checkCRCOnRecover: key(flag(), true).as("checkCrcOnRecover").doc("Verify body checksums during recovery."),
  scrubBytesPerSecond: key(bytes(), 4194304, { live: true }).as("scrubBytesPerSecond")
    .doc(
      "How fast the broker reads its log to [find damage](../on-call/damaged-store.md). 0 turns that off.",
    ),
  scrubIntervalMs: key(long("ms", 1), 86400000).as("scrubIntervalMs")
    .doc("The pause between two scrubs of the whole log."),
  ...ignored(`checkCommitLogOffsetOnRecover=false`),
  ...ignored(`
    maxRecoveryCommitlogFiles=30  commitLogRecoverMaxNum=10  enableAcceleratedRecovery=false
    *transientStorePoolEnable=false  transientStorePoolSize=5  fastFailIfNoBufferInStorePool=false
    *writeWithoutMmap=false  warmMapedFileEnable=false  flushLeastPagesWhenWarmMapedFile=4096
    putMsgIndexHightWater=600000  putMessageTimeout:ms=8000  maxAsyncPutMessageRequests=5000
    osPageCacheBusyTimeOutMills:ms64=1000  useReentrantLockWhenPutMessage=true  useABSLock=false
    spinLockCollisionRetreatOptimalDegree=1000  topicQueueLockNum=32  debugLockEnable=false
    maxTopicLength=127  autoMessageVersionOnTopicLen=true
  `),
  enabledAppendPropCRC: key(flag(), false).as("appendRecordCrc")
    .doc("Add a checksum over the whole record to each message's properties: 20 bytes."),
  forceVerifyPropCRC: key(flag(), false).as("requireRecordCrc")
    .doc(
      "Recovery treats a missing or wrong record checksum as damage. All records since the last " +
        "checkpoint must have been stored with enabledAppendPropCRC.",
    ),
  ...ignored(`sharedByteBufferNum=16  replicasPerDiskPartition=1`),
  disappearTimeAfterStart: ignoredKey(int("ms", -1), -1, { important: true }),
});

const wholeEntries = (entryBytes: number) => (bytes: number) => Math.ceil(bytes / entryBytes) * entryBytes;

export const queueArea = area("Consume queues", {
  mappedFileSizeConsumeQueue: key(bytes(20), 6000000).as("consumeQueueFileBytes", wholeEntries(20))
    .doc(
      "Size of a queue file, rounded up to 20-byte entries. A store written with another size won't open.",
    ),
  mapperFileSizeBatchConsumeQueue: key(bytes(46), 13800000).as("batchConsumeQueueFileBytes", wholeEntries(46))
    .doc("Size of a batch consume queue file, rounded up to 46-byte entries."),
  enableConsumeQueueExt: key(flag(), false).as("consumeQueueExtension")
    .doc("Keep filter bits in files beside the queues."),
  mappedFileSizeConsumeQueueExt: key(bytes(65536), 50331648).as("consumeQueueExtensionFileBytes")
    .doc("Size of a consume queue extension file."),
  ...ignored(`
    bitMapLengthConsumeQueueExt=64  putConsumeQueueDataByFileChannel=true  searchBcqByCacheEnable=true
    travelCqFileNumWhenGetMessage=1  correctLogicMinOffsetSleepInterval:ms=1
    correctLogicMinOffsetForceInterval:ms=300000  *dispatchFromSenderThread=false  dispatchCqThreads=10
    dispatchCqCacheNum=4096  enableAsyncReput=true  recheckReputOffsetFromCq=false
    enableBuildConsumeQueueConcurrently=false  batchDispatchRequestThreadPoolNums=16
    enableLogConsumeQueueRepeatedlyBuildWhenRecover=false
  `),
  enableLmq: key(flag(), false).as("lightQueues")
    .doc("Enable light queues (%LMQ%…), which need no topic or group configuration."),
  enableMultiDispatch: key(flag(), false)
    .doc("Put messages into the light queues that they name; needs enableLmq."),
  maxLmqConsumeQueueNum: key(count(1), 20000).as("maxLightQueueCount").doc("Maximum number of light queues."),
  enableLmqQuota: key(flag(), false, { live: true }).as("reportsLightQueueQuota")
    .doc("Report that limit as LMQ_QUOTA_EXCEEDED instead of MESSAGE_ILLEGAL. It applies either way."),
});

export const indexArea = area("Key index", {
  messageIndexEnable: key(flag(), true, { important: true }).as("messageIndex")
    .doc("Index messages for queries by key."),
  maxHashSlotNum: key(count(1), 5000000).as("indexHashSlotCount")
    .doc("Hash slots per index file. After a change, older messages can't be found by key."),
  maxIndexNum: key(count(1), 20000000).as("indexEntryCount")
    .doc("Entries per index file. After a change, older messages can't be found by key."),
  maxMsgsNumBatch: key(count(1), 64).as("indexQueryMaxCount").doc("Maximum messages per query."),
  defaultQueryMaxNum: key(count(1), 32).as("queryMaxCount")
    .doc("Messages per query if the client gives no limit."),
  ...ignored(`*messageIndexSafe=false  indexFileWriteEnable=true  indexFileReadEnable=true`),
  indexRocksDBEnable: fixed(flag(), false, NO_ROCKSDB)
    .doc("Keep the index in RocksDB."),
  maxRocksDBIndexQueryDays: ignoredKey(int("days"), 7),
});
