// SPDX-License-Identifier: Apache-2.0
/** Checks controllers and their broker sets, for `rmq doctor` and the console. */
import type { ReplicasInfo } from "../../protocol/bodies/replicas_info.ts";
import { printable } from "../../base/printable.ts";
import { metadataOf } from "../controllers.ts";
import {
  absenceOf,
  allSets,
  controllerApi,
  findControllers,
  livingMaster,
  requesterOf,
} from "./broker_sets.ts";
import type { Cluster } from "./cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { describeError } from "./sentences.ts";

/** Empty for a cluster without controllers. */
export async function setChecks(cluster: Cluster): Promise<ClusterFinding[]> {
  const addresses = await findControllers(cluster);
  const controllers = await Promise.all(addresses.map((address) => controllerCheck(cluster, address)));
  const usable = controllers.filter(({ state }) => state !== "problem");
  if (usable.length === 0) return controllers;
  const controllerCount = Math.max(...usable.map(({ values }) => Number(values.count)));
  try {
    const sets = await allSets(cluster, controllerApi(cluster, addresses));
    return [
      ...controllers,
      ...sets.flatMap(([name, set]) => checksOf(printable(name), set, controllerCount)),
    ];
  } catch (error) {
    return [
      clusterFinding("controllerUnusable", { address: addresses.join(";"), error: describeError(error) }),
    ];
  }
}

async function controllerCheck(cluster: Cluster, address: string): Promise<ClusterFinding> {
  try {
    const metadata = await metadataOf(requesterOf(cluster), address, cluster.at(address).timeoutMs);
    if (!metadata.controllerLeaderAddress) {
      throw new Error(printable(metadata.problem ?? "it knows no leader"));
    }
    const count = (metadata.peers ?? "").split(";").filter(Boolean).length;
    return clusterFinding(count > 1 ? "controllerOk" : "controllerAlone", { address, count });
  } catch (error) {
    return clusterFinding("controllerUnusable", { address, error: describeError(error) });
  }
}

function checksOf(broker: string, set: ReplicasInfo, count: number): ClusterFinding[] {
  const { replicas, masterEpoch: epoch } = set;
  const names = (members: typeof replicas) =>
    members.map(({ brokerId, brokerAddress }) => `${brokerId} (${printable(brokerAddress)})`).join(", ") ||
    "-";
  const master = livingMaster(set);
  if (master === undefined) {
    return [clusterFinding("setWaits", { broker, members: names(replicas.filter(({ inSync }) => inSync)) })];
  }
  const absent = replicas.filter((replica) => absenceOf(set, replica) !== undefined);
  const checks = replicas.flatMap(({ alive, heardBy, brokerAddress }): ClusterFinding[] => {
    if (!alive || heardBy === undefined || heardBy.length >= count) return [];
    const address = printable(brokerAddress);
    return [clusterFinding("memberPartlyHeard", { broker, address, heard: heardBy.length, count })];
  });
  if (absent.length === replicas.length - 1) {
    return [clusterFinding("setWithoutStandby", { broker }), ...checks];
  }
  if (absent.length > 0) {
    return [clusterFinding("setIncomplete", { broker, members: names(absent) }), ...checks];
  }
  return [
    clusterFinding("setOk", { broker, master: names([master]), epoch, count: replicas.length }),
    ...checks,
  ];
}
