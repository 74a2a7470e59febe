// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, key } from "../key.ts";
import { bytes, count, flag, int, isHostAndPort, long, ms, nameServers, text } from "../kinds.ts";

/** Apache treats an empty value as unset. */
const isAddress = (value: string | undefined) => !value || isHostAndPort(value);

const isOn = (text: string | undefined) => text?.trim().toLowerCase() === "true";

export const replicationArea = area("Replication", {
  haMasterAddress: key(text("address"), undefined, {
    important: true,
    reject: (address) => isAddress(address) ? undefined : "expected host:port",
  }).as("haMasterAddress", (address) => address || undefined)
    .doc("The master's replication address, host:port. If unset, a slave gets it from name servers."),
  haSendHeartbeatInterval: key(ms(1), 5000).as("haHeartbeatIntervalMs")
    .doc("Heartbeat interval between a master and its slaves."),
  haHousekeepingInterval: key(ms(1), 20000).as("haHousekeepingIntervalMs")
    .doc("Close a replication connection after this long without traffic."),
  haTransferBatchSize: key(bytes(1), 32768).as("haBatchBytes")
    .doc("Log bytes per replication frame, from 256 bytes to 4 MiB. Several frames are sent together."),
  haMaxGapNotInSync: key(bytes(), {
    words: "haSlaveFallbehindMax",
    of: (_, textOf) => textOf("haSlaveFallbehindMax") ?? "268435456",
  }).as("haMaxGapBytes").doc("A slave further behind than this doesn't count as in sync."),
  haFlowControlEnable: key(flag(), false, { important: true })
    .doc("Limit the replication rate to maxHaTransferByteInSecond."),
  maxHaTransferByteInSecond: key(long("bytes", 1), 104857600)
    .doc("With haFlowControlEnable, maximum bytes per second to each slave."),
  haMaxTimeSlaveNotCatchup: key(long("ms"), 15000).as("haMaxBehindMs")
    .doc("In controller mode, a slave that stays behind for this long leaves the in-sync set."),
  slaveTimeout: key(ms(), 3000).as("slaveTimeoutMs")
    .doc("How long a send to a SYNC_MASTER waits for slaves."),
  totalReplicas: key(count(), 1, { important: true }).as("totalReplicas")
    .doc("Brokers with this brokerName, including the master. Used only by lockInStrictMode."),
  inSyncReplicas: key(count(1), undefined, { important: true }).as("inSyncReplicas")
    .doc(
      "Replicas, including the master, that must have a message before a SYNC_MASTER responds. If unset, " +
        "one slave must have it, and with no slave the response is an immediate SLAVE_NOT_AVAILABLE.",
    ),
  minInSyncReplicas: key(count(1), 1, { important: true }).as("minInSyncReplicas")
    .doc(
      "In controller mode or with enableSlaveActingMaster, reject sends while fewer replicas are in sync.",
    ),
  allAckInSyncStateSet: key(flag(), {
    words: "enableControllerMode",
    of: (_, textOf) => String(isOn(textOf("enableControllerMode"))),
  }, { important: true }).as("waitsForWholeSet")
    .doc(
      "In controller mode, a send waits for every member of the in-sync set. If false, it waits for " +
        "inSyncReplicas of them, and a failover can lose acknowledged messages.",
    ),
  enableAutoInSyncReplicas: key(flag(), false, { important: true }).as("autoInSyncReplicas")
    .doc("With enableSlaveActingMaster, lower the quorum to the in-sync count, down to minInSyncReplicas."),
  ...ignored(`
    syncMasterFlushOffsetWhenStartup=false  maxChecksumRange:bytes64=1073741824
    maxSlaveResendLength:bytes64=268435456
  `),
  syncFromLastFile: key(flag(), false).as("syncFromLastFile")
    .doc("An empty slave starts at the master's newest log file, as in Apache, instead of the oldest."),
  asyncLearner: key(flag(), false).as("isLearner")
    .doc("In controller mode, copy the log but never join the in-sync set or become master."),
  duplicationEnable: fixed(flag(), false, "rmq does not copy the log of another cluster")
    .doc("Copy the log of another cluster."),
}, "See [replication](../internals/replication.md) and [running a cluster](../deploy/pairs.md).");

export const failoverArea = area("Failover", {
  enableSlaveActingMaster: key(flag(), false).as("slaveActingMaster")
    .doc(
      "A slave serves locks, offsets and reads for an offline master. Name servers need supportActingMaster.",
    ),
  enableRemoteEscape: key(flag(), false).as("remoteEscape")
    .doc(
      "An acting master also processes delayed, timed, transactional and popped messages, and stores the " +
        "results on other masters. Otherwise these messages wait for the master.",
    ),
  ...ignored(`skipPreOnline=false`),
  syncBrokerMemberGroupPeriod: key(ms(1), 1000).as("memberLookMs")
    .doc("With enableRemoteEscape, how often a slave checks which members of its replica set are online."),
  enableControllerMode: key(flag(), false).as("controllerMode")
    .doc("Automatic failover: a controller decides who is master, whatever brokerRole and brokerId say."),
  controllerAddr: key(nameServers(), "").as("controllerAddresses")
    .doc("All controllers as host:port, separated by ;."),
  ...ignored(`fetchControllerAddrByDnsLookup=false`),
  syncBrokerMetadataPeriod: key(long("ms"), 5000).as("memberPollMs")
    .doc("How often a member asks the controller who is master; every 250 ms while that is in doubt."),
  ...ignored(`checkSyncStateSetPeriod:ms64=5000  syncControllerMetadataPeriod:ms64=10000`),
  controllerHeartBeatTimeoutMills: key(long("ms"), {
    words: "3000 in controller mode",
    of: (_, textOf) => isOn(textOf("enableControllerMode")) ? "3000" : "10000",
  }).as("memberTimeoutMs")
    .doc("A controller replaces this broker after this long without a heartbeat."),
  shutdownForwardTime: key(ms(0), 0).as("shutdownForwardMs")
    .doc(
      "Only in rmq. If above 0, a stopping master has a slave elected, and forwards sends to it for this long.",
    ),
  accessLeaseTime: key(ms(0), {
    words: "30000 in controller mode, else 0",
    of: (_, textOf) => isOn(textOf("enableControllerMode")) ? "30000" : "0",
  }).as("accessLeaseMs")
    .doc(
      "With ACL 2.0, a member refuses clients once it has been out of touch with its set for this long; 0 never. " +
        "Allow for several copies of the users, which take place every 2 s, or 10 s in a classic set.",
    ),
  brokerElectionPriority: key(int("rank"), 2147483647).as("electionPriority")
    .doc("Of members with equally good disks and equal logs, the one with the lowest value is elected."),
  storePathEpochFile: key(text("path"), undefined, { important: true }).as(
    "epochFilePath",
    (path) => path || undefined,
  )
    .doc("The file with the epochs of the log; by default epochFileCheckpoint in the store."),
  storePathBrokerIdentity: key(text("path"), undefined, { important: true }).as(
    "identityPath",
    (path) => path || undefined,
  )
    .doc("The file with the id that the controller gave; by default brokerIdentity in the store."),
  enableDLegerCommitLog: { ...key(flag(), false), support: "fixed" as const }.doc(
    "Keep the log with DLedger (Raft).",
  ),
  ...ignored(`
    *storePathDLedgerCommitLog:path  dLegerGroup:text  dLegerPeers:text  dLegerSelfId:text
    preferredLeaderId:text  enableBatchPush=false
  `),
}, "See [automatic failover](../deploy/failover.md) and [acting master](../deploy/acting-master.md).");
