// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, key } from "../key.ts";
import { count, flag, int, long } from "../kinds.ts";
import { NO_ROCKSDB } from "./rocksdb.ts";

export const popArea = area(
  "POP consumption",
  {
    popPollingSize: key(count(), 1024, { live: true }).as("maxHeldPopsPerQueue")
      .doc("Maximum held POP requests per group and queue."),
    popPollingMapSize: key(count(), 100000, { live: true }).as("maxHeldPopQueues")
      .doc("Maximum group and queue pairs with held POP requests."),
    ...ignored(`popPollingMapExpireTimeSeconds:s=600`),
    maxPopPollingSize: key(long("count"), 100000, { live: true }).as("maxHeldPops")
      .doc("Maximum held POP requests in total."),
    popLongPollingForceNotifyInterval: key(long("count"), 800, { live: true }).as("popForcedWakeOffsets")
      .doc("A message whose offset is a multiple of this wakes a held request regardless of its filter."),
    reviveQueueNum: key(count(1, 998), 8).as("reviveQueueCount")
      .doc("Number of queues in the revive topic, which holds the checkpoints of other brokers."),
    reviveInterval: key(long("ms", 1), 1000).as("reviveIntervalMs").doc("How often checkpoints are scanned."),
    ...ignored(`reviveMaxSlow:count64=3`),
    reviveScanTime: key(long("ms"), 10000, { live: true }).as("reviveScanMs")
      .doc("Time limit for one checkpoint scan."),
    ...ignored(`
    reviveAckWaitMs:ms64=180000  enableSkipLongAwaitingAck=false  popReviveMaxReturnSizePerRead:bytes=16384
    popReviveMaxAttemptTimes=16  popReviveConcurrency=32  enablePopLog=false
  `),
    ...ignored(`
    enablePopBufferMerge=false  popCkStayBufferTime:ms=10000  popCkStayBufferTimeOut:ms=3000
    popCkMaxBufferSize=200000  popCkOffsetMaxQueueSize=20000
  `),
    ...ignored(`enablePopBatchAck=false  appendAckAsync=false  appendCkAsync=false`),
    skipWhenCKRePutReachMaxTimes: key(flag(), false, { live: true }).as("popSkipsAfterReputs")
      .doc("Drop a message after 17 failures to schedule its redelivery; otherwise retry every two hours."),
    ...ignored(`enableNotifyBeforePopCalculateLag=true`),
    enableNotifyAfterPopOrderLockRelease: key(flag(), true, { live: true }).as("popWakesWhenOrderFree")
      .doc("Wake ordered requests when the invisible time of a queue's last batch ends."),
    initPopOffsetByCheckMsgInMem: key(flag(), true, { live: true }).as("popStartsInMemory")
      .doc("A new group that asks for the latest offset starts at the first if that is still in memory."),
    retrieveMessageFromPopRetryTopicV1: key(flag(), true, { live: true }).as("popReadsRetryTopicV1")
      .doc("With enableRetryTopicV2, also read retry topics with V1 names."),
    enableRetryTopicV2: key(flag(), false, { live: true }).as("popRetryTopicV2")
      .doc("Name new retry topics %RETRY%group+topic instead of %RETRY%group_topic."),
    useSeparateRetryQueue: key(flag(), false, { live: true }).as("popKeepsRetryQueueId")
      .doc(
        "Give a retry topic as many queues as its topic, so that a retry keeps its queue id and its priority.",
      ),
    popFromRetryProbability: key(int("percent"), 20, { live: true }).as("popFromRetryPercent")
      .doc("Share of POP requests that read the retry topic first."),
    popFromRetryProbabilityForPriority: key(int("percent"), 0, { live: true })
      .as("popFromRetryPercentByPriority")
      .doc("Like popFromRetryProbability, for requests served by priority."),
    priorityOrderAsc: key(flag(), true, { live: true }).as("popsLastQueueFirst")
      .doc("Pop the highest queue id of a PRIORITY topic first; otherwise the lowest."),
    popResponseReturnActualRetryTopic: key(flag(), false, { live: true }).as("popShowsRetryTopic")
      .doc("Redelivered messages carry the retry topic's name instead of the original one."),
    popInflightMessageThreshold: key(long("count"), 10000, { live: true })
      .doc("With enablePopMessageThreshold, maximum unacknowledged messages per group and queue."),
    enablePopMessageThreshold: key(flag(), false, { live: true }).doc("Enforce popInflightMessageThreshold."),
    maxPendingMessages: key(count(1, 16_000_000), 5_000_000, { live: true })
      .doc(
        "With this many unacknowledged messages in all groups, a queue that has 32 gives no new ones. At most 262,144 for each GiB of `maxMemoryBytes`.",
      ),
    popConsumerFSServiceInit: fixed(flag(), true, NO_ROCKSDB).doc("Keep POP state in topics."),
    popConsumerKVServiceInit: fixed(flag(), false, NO_ROCKSDB).doc("Open a RocksDB for POP state."),
    popConsumerKVServiceEnable: fixed(flag(), false, NO_ROCKSDB).doc("Keep POP state in RocksDB."),
    ...ignored(`popConsumerKVServiceLog=false`),
    popReviveSkipIfGroupAbsent: key(flag(), true, { live: true }).as("popSkipsDeletedGroups")
      .doc("Drop the unacknowledged messages of a deleted group instead of creating the group again."),
    useMessageFilterForNotification: key(flag(), true, { live: true }).as("notificationsFilter")
      .doc("A notification request reports only messages that may match its filter."),
    maxMessageFilterNumForNotification: key(count(), 64, { live: true }).as("notificationMaxFiltered")
      .doc("A backlog of this many messages in a queue is reported without filtering."),
  },
  "[POP](../develop/pop.md) needs `timerWheelEnable`: the checkpoints of Apache and of older versions are timed messages.",
);
