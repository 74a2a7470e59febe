// SPDX-License-Identifier: Apache-2.0
/** Checks controllers and their broker sets, for `rmq doctor` and the console. */
import { isElectable, type ReplicasInfo } from "../../protocol/bodies/replicas_info.ts";
import { printable } from "../../base/text/printable.ts";
import { metadataOf } from "../../requests/controllers.ts";
import {
  absenceOf,
  allSets,
  controllerApi,
  findControllers,
  livingMaster,
  requesterOf,
} from "../brokers/broker_sets.ts";
import type { Cluster } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { describeError } from "./sentences.ts";

export interface ControlledSets {
  /** About the controllers themselves. */
  readonly findings: readonly ClusterFinding[];
  readonly sets: ReadonlyMap<string, ReplicasInfo>;
  readonly controllerCount: number;
}

/** Empty for a cluster without controllers. */
export async function controllerChecks(cluster: Cluster): Promise<ControlledSets> {
  const addresses = await findControllers(cluster);
  const checks = await Promise.all(addresses.map((address) => controllerChecksAt(cluster, address)));
  const usable = checks.map(({ own }) => own).filter(({ state }) => state !== "problem");
  // All controllers use the same etcd.
  const findings = [...checks.map(({ own }) => own), ...checks.flatMap(({ etcd }) => etcd ?? []).slice(0, 1)];
  const controllerCount = Math.max(0, ...usable.map(({ values }) => Number(values.count)));
  try {
    const sets = usable.length === 0 ? [] : await allSets(cluster, controllerApi(cluster, addresses));
    return { findings, sets: new Map(sets), controllerCount };
  } catch (error) {
    const values = { address: addresses.join(";"), error: describeError(error) };
    return { findings: [clusterFinding("controllerUnusable", values)], sets: new Map(), controllerCount };
  }
}

async function controllerChecksAt(
  cluster: Cluster,
  address: string,
): Promise<{ own: ClusterFinding; etcd?: ClusterFinding }> {
  try {
    const metadata = await metadataOf(requesterOf(cluster), address, cluster.at(address).timeoutMs);
    if (!metadata.controllerLeaderAddress) {
      throw new Error(printable(metadata.problem ?? "it knows no leader"));
    }
    const count = (metadata.peers ?? "").split(";").filter(Boolean).length;
    const own = clusterFinding(count > 1 ? "controllerOk" : "controllerAlone", { address, count });
    const { silentEtcdEndpoints, spareEtcdCount = 0 } = metadata;
    if (silentEtcdEndpoints === undefined) return { own };
    const endpoints = printable(silentEtcdEndpoints);
    return {
      own,
      etcd: clusterFinding(spareEtcdCount > 0 ? "etcdMemberSilent" : "etcdWithoutSpare", { endpoints }),
    };
  } catch (error) {
    return { own: clusterFinding("controllerUnusable", { address, error: describeError(error) }) };
  }
}

/**
 * @param count of controllers
 * @param explained the addresses of members that have a finding of their own
 */
export function controlledSetChecks(
  broker: string,
  set: ReplicasInfo,
  count: number,
  explained: readonly string[],
): ClusterFinding[] {
  const { replicas, masterEpoch: epoch } = set;
  const names = (members: typeof replicas) =>
    members.map(({ brokerId, brokerAddress }) => `${brokerId} (${printable(brokerAddress)})`).join(", ") ||
    "-";
  const master = livingMaster(set);
  if (master === undefined) {
    if (!replicas.some(isElectable)) return [clusterFinding("setWaitsForAll", { broker })];
    return [clusterFinding("setWaits", { broker, members: names(replicas.filter(isElectable)) })];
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
    const others = absent.filter(({ brokerAddress }) => !explained.includes(brokerAddress));
    return others.length === 0
      ? checks
      : [clusterFinding("setIncomplete", { broker, members: names(others) }), ...checks];
  }
  return [
    clusterFinding("setOk", { broker, master: names([master]), epoch, count: replicas.length }),
    ...checks,
  ];
}

/** Warns if the loss of one more member would leave fewer in sync than sends need. */
export function spareChecks(broker: string, set: ReplicasInfo, neededCount: number): ClusterFinding[] {
  const count = set.replicas.filter((replica) => absenceOf(set, replica) === undefined).length;
  // A master that is alone has a finding of its own.
  return count > 1 && count === neededCount ? [clusterFinding("setWithoutSpare", { broker, count })] : [];
}
