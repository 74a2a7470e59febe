// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, ignoredKey, key } from "../key.ts";
import { bytes, count, flag, int, isHostAndPort, long, ms, text } from "../kinds.ts";

const NO_CONTROLLER = "failover by a controller is not supported";
const NO_DLEDGER = "DLedger keeps another kind of log, which rmq neither reads nor writes";

/** Apache treats an empty value as unset. */
const isAddress = (value: string | undefined) => !value || isHostAndPort(value);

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
  ...ignored(`haMaxTimeSlaveNotCatchup:ms64=15000`),
  slaveTimeout: key(ms(), 3000).as("slaveTimeoutMs")
    .doc("How long a send to a SYNC_MASTER waits for slaves."),
  ...ignored(`*totalReplicas=1`),
  inSyncReplicas: key(count(1), undefined, { important: true }).as("inSyncReplicas")
    .doc(
      "Replicas, including the master, that must have a message before a SYNC_MASTER responds. If unset, " +
        "one slave must have it, and with no slave the response is an immediate SLAVE_NOT_AVAILABLE.",
    ),
  minInSyncReplicas: key(count(1), 1, { important: true }).as("minInSyncReplicas")
    .doc("With enableSlaveActingMaster, reject sends while fewer replicas are in sync."),
  allAckInSyncStateSet: fixed(flag(), false, "it needs a controller, which rmq lacks; use inSyncReplicas", {
    important: true,
  }).doc("Wait for all in-sync replicas."),
  enableAutoInSyncReplicas: key(flag(), false, { important: true }).as("autoInSyncReplicas")
    .doc("With enableSlaveActingMaster, lower the quorum to the in-sync count, down to minInSyncReplicas."),
  ...ignored(`
    syncMasterFlushOffsetWhenStartup=false  maxChecksumRange:bytes64=1073741824
    maxSlaveResendLength:bytes64=268435456
  `),
  syncFromLastFile: key(flag(), false).as("syncFromLastFile")
    .doc("An empty slave starts at the master's newest log file, as in Apache, instead of the oldest."),
  ...ignored(`asyncLearner=false`),
  duplicationEnable: fixed(flag(), false, "rmq does not copy the log of another cluster")
    .doc("Copy the log of another cluster."),
}, "See [replication](replication.md) and [running a cluster](cluster.md).");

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
  enableControllerMode: fixed(flag(), false, NO_CONTROLLER).doc("A controller decides who is master."),
  ...ignored(`
    controllerAddr:text=  fetchControllerAddrByDnsLookup=false  syncBrokerMetadataPeriod:ms64=5000
    checkSyncStateSetPeriod:ms64=5000  syncControllerMetadataPeriod:ms64=10000
    controllerHeartBeatTimeoutMills:ms64=10000
  `),
  brokerElectionPriority: ignoredKey(int("rank"), 2147483647),
  ...ignored(`*storePathEpochFile:path  *storePathBrokerIdentity:path`),
  enableDLegerCommitLog: fixed(flag(), false, NO_DLEDGER).doc("Keep the log with DLedger (Raft)."),
  ...ignored(`
    *storePathDLedgerCommitLog:path  dLegerGroup:text  dLegerPeers:text  dLegerSelfId:text
    preferredLeaderId:text  enableBatchPush=false
  `),
}, "See [acting master](acting-master.md). rmq has no controller or DLedger.");
