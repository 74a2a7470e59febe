// SPDX-License-Identifier: Apache-2.0
import { area, ignored, ignoredKey, key } from "../key.ts";
import { bytes, count, flag, int, long, ms, oneOf, percent } from "../kinds.ts";

export const sendArea = area("Sending", {
  maxMessageSize: key(bytes(1), 4194304, { live: true }).as("maxMessageBytes")
    .doc("Maximum size of a message body."),
  startAcceptSendRequestTimeStamp: key(long("ms since 1970"), 0, { live: true }).as("acceptSendsFromMs")
    .doc("Reject sends before this time, so that a restarted broker can wait for consumers."),
  ...ignored(`asyncSendEnable=true  enableNetWorkFlowControl=false`),
});

export const pullArea = area("Pulling", {
  longPollingEnable: key(flag(), true, { live: true }).as("longPolling")
    .doc("Hold an empty pull for as long as the client asks."),
  shortPollingTimeMills: key(long("ms"), 1000, { live: true }).as("shortPollingMs")
    .doc("How long an empty pull is held when longPollingEnable is false."),
  maxTransferBytesOnMessageInMemory: key(bytes(1), 262144, { important: true }).as("pullMaxBytesInMemory")
    .doc("Maximum bytes per pull of recent messages."),
  maxTransferCountOnMessageInMemory: key(count(1), 32, { important: true }).as("pullMaxCountInMemory")
    .doc("Maximum messages per pull of recent messages."),
  maxTransferBytesOnMessageInDisk: key(bytes(1), 65536, { important: true }).as("pullMaxBytesOnDisk")
    .doc("Maximum bytes per pull of older messages."),
  maxTransferCountOnMessageInDisk: key(count(1), 8, { important: true }).as("pullMaxCountOnDisk")
    .doc("Maximum messages per pull of older messages."),
  accessMessageInMemoryMaxRatio: key(percent(), 40, { important: true }).as("inMemoryPercent")
    .doc("Size of the commit log tail that counts as recent, as a share of the machine's memory."),
  litePullMessageEnable: key(flag(), true, { live: true }).as("litePull")
    .doc("Serve consumers that pull with LITE_PULL_MESSAGE."),
  rejectPullConsumerEnable: key(flag(), false, { live: true }).as("rejectPullConsumers")
    .doc("Reject pull consumers; push consumers are still served."),
  pullBatchMaxMessageCount: ignoredKey(count(1), 160),
  ...ignored(`maxFilterMessageSize:bytes=16000  transferMsgByHeap=true`),
  slaveReadEnable: key(flag(), false, { live: true }).as("slaveReads")
    .doc("Masters redirect lagging consumers to a slave, and slaves serve them while the master is up."),
  offsetCheckInSlave: key(flag(), false, { live: true }).as("slaveChecksOffsets")
    .doc("A slave corrects out-of-range offsets as a master does; otherwise the consumer retries."),
  disableConsumeIfConsumerReadSlowly: key(flag(), false, { live: true }).as("disablesSlowGroups")
    .doc(
      "Every three minutes, disable the online groups that are further behind than consumerFallbehindThreshold.",
    ),
  consumerFallbehindThreshold: key(long("bytes"), 17179869184, { live: true }).as("maxFallBehindBytes")
    .doc("Bytes of commit log that may follow a group's next message before it is disabled."),
  readUnCommitted: ignoredKey(flag(), false)
    .doc("Consumers of a controlled set never see messages that a failover may remove."),
  ...ignored(`
    diskFallRecorded=true  maxConsumeQueueScan=20000
    sampleCountThreshold=5000  sampleSteps=32  estimateAccumulation=true
  `),
}, "A pull can always return one message, whatever its size.");

export const filterArea = area("Filters", {
  enablePropertyFilter: key(flag(), false, { live: true }).as("propertyFilter")
    .doc("Let consumers filter with SQL92 expressions over properties."),
  enableCalcFilterBitMap: key(flag(), false).as("filterBitMaps")
    .doc("Evaluate all groups' filters when a message is stored. Needs enableConsumeQueueExt."),
  filterSupportRetry: key(flag(), false, { live: true }).as("filterRetries")
    .doc("Apply SQL92 filters to retried messages, too."),
  expectConsumerNumUseFilter: key(int("count", 1, 100_000), 32).as("bloomGroupCount")
    .doc("Expected number of filtering groups per topic; sizes the Bloom filter."),
  maxErrorRateOfBloomFilter: key(int("percent", 1, 99), 20).as("bloomErrorPercent")
    .doc("False positive rate of the Bloom filter."),
  filterDataCleanTimeSpan: key(long("ms"), 86400000, { live: true }).as("filterExpiryMs")
    .doc("How long the filter of an offline group is kept."),
}, "Tag filters are always enabled.");

export const clientArea = area("Clients", {
  channelExpiredTimeout: key(long("ms", 1), 120000, { live: true }).as("clientExpiryMs")
    .doc("A client is unregistered after this long without a heartbeat."),
  notifyConsumerIdsChangedEnable: key(flag(), true, { live: true }).as("notifyConsumerIdsChanged")
    .doc("Notify a group's members when one joins or leaves, so that they rebalance immediately."),
  enableRegisterProducer: key(flag(), true, { live: true }).as("registersProducers")
    .doc(
      "If false, and rejectTransactionMessage is true, producers are not listed and get no reply messages.",
    ),
  lockInStrictMode: key(flag(), false, { live: true }).as("locksNeedMajority")
    .doc("An orderly consumer gets a queue only if most of totalReplicas brokers grant the lock."),
  ...ignored(`
    realTimeNotifyConsumerChange=true  subscriptionExpiredTimeout:ms64=600000
    enableFastChannelEventProcess=false  printChannelGroups=false  printChannelGroupsMinNum=5
  `),
  serverLoadBalancerEnable: key(flag(), true, { live: true }).as("sharesOutQueues")
    .doc("Balance queues among clients that ask for an assignment; otherwise each gets every queue."),
  defaultMessageRequestMode: key(oneOf("PULL", "POP"), "PULL", { live: true }).as("defaultRequestMode")
    .doc("Mode of broker-assigned consumers, unless `mqadmin setConsumeMode` sets one for the group."),
  defaultPopShareQueueNum: key(count(-1), -1, { live: true }).as("defaultPopShareCount")
    .doc("Number of other members a POP consumer shares its queues with; -1 or 0: all."),
  ...ignored(`loadBalancePollNameServerInterval:ms64=30000  cleanOfflineBrokerInterval:ms=30000`),
});

export const offsetArea = area("Consumer offsets", {
  flushConsumerOffsetInterval: key(ms(1), 5000).as("consumerOffsetFlushIntervalMs")
    .doc("How often consumer offsets are written to disk."),
  useServerSideResetOffset: key(flag(), true, { live: true }).as("serverSideResetOffset")
    .doc("Apply an offset reset at the group's next pull; otherwise send it to the clients."),
  enableBroadcastOffsetStore: ignoredKey(flag(), true)
    .doc(
      "Broadcasting consumers always keep their own offsets; no Apache client or proxy asks the broker for them.",
    ),
  ...ignored(`
    flushConsumerOffsetHistoryInterval:ms=60000  consumerOffsetUpdateVersionStep:count64=500
    delayOffsetUpdateVersionStep:count64=200
    broadcastOffsetExpireSecond:s64=120  broadcastOffsetExpireMaxSecond:s64=300  forwardTimeout:ms64=3000
  `),
});
