// SPDX-License-Identifier: Apache-2.0
/** Stand-ins for what surrounds a member of a controlled set. */

export const MEMBER_SETTINGS = {
  clusterName: "C",
  brokerName: "a",
  controllerAddresses: ["controller"],
  storeDirectory: "/store",
  identityPath: "/identity",
  epochFilePath: "/epochs",
  memberTimeoutMs: 3000,
  memberPollMs: 5000,
  waitsForWholeSet: true,
  minInSyncReplicas: 1,
  slaveTimeoutMs: 3000,
  flushMode: "SYNC",
  haMaxGapBytes: 1000,
  haMaxBehindMs: 15_000,
  haHeartbeatIntervalMs: 5000,
  haHousekeepingIntervalMs: 20_000,
};

/** Its flush never ends, so a slave never connects to its master. */
export const newStore = () => ({
  directory: { path: "/store", wasLeftCleanly: true },
  minPhysicalOffset: 0,
  maxPhysicalOffset: 100,
  writtenOffset: 100,
  flushedOffset: 100,
  confirmedOffset: 80,
  flush: () => new Promise(() => {}),
  becomeCopy() {},
  dropUnfinished() {},
  onWatermark() {},
  confirm() {},
  fence() {},
});
