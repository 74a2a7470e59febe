// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, key } from "../key.ts";
import { flag, long, name, nameList, oneOf, text } from "../kinds.ts";
import { NO_ROCKSDB } from "./rocksdb.ts";

export const identityArea = area("Identity", {
  brokerClusterName: key(name(), "DefaultCluster", { important: true }).as("clusterName")
    .doc("The cluster this broker belongs to."),
  brokerName: key(name(), { words: "the host name", of: (machine) => machine.hostName }, { important: true })
    .as("brokerName")
    .doc("Name of the broker; a master and its slaves share it, and clients address queues by it."),
  brokerId: key(long("id", -1), 0, { important: true }).as("brokerId")
    .doc("0 is the master of a brokerName; slaves have higher numbers."),
  brokerRole: key(oneOf("ASYNC_MASTER", "SYNC_MASTER", "SLAVE"), "ASYNC_MASTER", { important: true })
    .as("brokerRole")
    .doc("A master accepts messages and a slave replicates it. A SYNC_MASTER waits for a slave."),
  regionId: key(text(), "DefaultRegion", { live: true }).as("regionId")
    .doc("Region name, added to stored messages and to send responses."),
  traceOn: key(flag(), true, { live: true }).as("traceOn")
    .doc("Tell clients that they may trace this broker's messages."),
  rocketmqHome: key(text("path"), {
    words: "$ROCKETMQ_HOME",
    of: (machine) => machine.environment.ROCKETMQ_HOME ?? "",
  }).as("homeDirectory").doc("Installation directory; ACL 1.0 reads its files there."),
  brokerConfigPath: key(text("path"), undefined)
    .doc("The configuration file; set by -c, or the file that changed keys are written to."),
  configBlackList: key(nameList(), "configBlackList;brokerConfigPath")
    .doc("Keys that can't be changed over the network, in addition to the defaults and rocketmqHome."),
  configManagerVersion: fixed(oneOf("v1", "v2"), "v1", NO_ROCKSDB)
    .doc("Storage for topics, groups and offsets: JSON files (v1) or RocksDB (v2)."),
  useSingleRocksDBForAllConfigs: fixed(flag(), false, NO_ROCKSDB)
    .doc("Keep topics, groups and offsets in one RocksDB."),
  messageStorePlugIn: fixed(
    text("class names"),
    "",
    "rmq can't run Java classes; without them messages would be stored differently than asked",
  ).doc("Java classes that wrap the message store."),
  ...ignored(`isolateLogEnable=false`),
  inBrokerContainer: fixed(flag(), false, "there is no broker container; start one process per broker")
    .doc("The broker is one of several in a broker container."),
  ...ignored(`isInBrokerContainer=false  isBrokerContainer=false`),
});

/** Checks that `brokerRole` and `brokerId` agree. */
export function roleContradiction(
  { brokerRole, brokerId, enableControllerMode }: {
    brokerRole: string;
    brokerId: number;
    enableControllerMode: boolean;
  },
): { key: "brokerRole" | "brokerId"; reason: string } | undefined {
  if (enableControllerMode) return undefined;
  if (brokerId < 0) return { key: "brokerId", reason: "only with enableControllerMode=true is no id needed" };
  if (brokerRole === "SLAVE" && brokerId === 0) {
    return { key: "brokerRole", reason: "a slave needs a brokerId above 0, 1 for the first one" };
  }
  if (brokerRole !== "SLAVE" && brokerId !== 0) {
    return { key: "brokerId", reason: `only slaves have an id above 0, and brokerRole is ${brokerRole}` };
  }
  return undefined;
}
