// SPDX-License-Identifier: Apache-2.0
import { Gauge, Registry } from "prom-client";
import type { ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import type { ControllerStatus } from "./controller.ts";
import type { EngineMembers } from "./handlers.ts";

type Read<T> = readonly [name: string, help: string, read: (source: T) => number];

const OF_GROUP: readonly Read<ControllerStatus>[] = [
  [
    "engine_up",
    "1 while this controller can read and write etcd",
    ({ problem }) => Number(problem === undefined),
  ],
  ["group_size", "Controllers that hold a lease in etcd", ({ controllers }) => controllers.length],
];

const OF_ETCD: readonly Read<EngineMembers>[] = [
  ["etcd_silent", "Endpoints of etcd that do not answer", ({ silentEndpoints }) => silentEndpoints.length],
  ["etcd_spare", "How many more members of etcd may fail", ({ spareCount }) => spareCount],
];

const OF_SET: readonly Read<ReplicasInfo>[] = [
  [
    "set_has_master",
    "1 while the set has a master that sends heartbeats",
    ({ replicas, masterBrokerId }) =>
      Number(replicas.some((one) => one.alive && one.brokerId === masterBrokerId)),
  ],
  ["set_master_id", "The member id of the master; 0 for none", ({ masterBrokerId }) => masterBrokerId ?? 0],
  ["set_epoch", "The master epoch, which every election raises", ({ masterEpoch }) => masterEpoch],
  ["set_members", "Registered members", ({ replicas }) => replicas.length],
  [
    "set_members_alive",
    "Members that send heartbeats",
    ({ replicas }) => replicas.filter((one) => one.alive).length,
  ],
  [
    "set_members_in_sync",
    "Members of the in-sync set, including the master",
    ({ replicas }) => replicas.filter((one) => one.inSync).length,
  ],
];

/** The Prometheus page of a controller. Sets are left out while etcd is unreachable, rather than shown stale. */
export function controllerMetrics(
  status: () => ControllerStatus,
  etcd: EngineMembers,
  labels: Record<string, string>,
) {
  const registry = new Registry();
  registry.setDefaultLabels(labels);
  const gauge = (name: string, help: string, labelNames: string[], collect: (gauge: Gauge) => void) =>
    new Gauge({
      name: `rmq_controller_${name}`,
      help,
      labelNames,
      registers: [registry],
      collect() {
        this.reset();
        collect(this);
      },
    });
  for (const [name, help, read] of OF_GROUP) gauge(name, help, [], (gauge) => gauge.set(read(status())));
  for (const [name, help, read] of OF_ETCD) gauge(name, help, [], (gauge) => gauge.set(read(etcd)));
  for (const [name, help, read] of OF_SET) {
    gauge(name, help, ["cluster", "broker_set"], (gauge) => {
      const { problem, sets } = status();
      for (const [broker_set, set] of problem === undefined ? sets : []) {
        gauge.set({ cluster: set.clusterName ?? "", broker_set }, read(set));
      }
    });
  }
  return { contentType: registry.contentType, text: () => registry.metrics() };
}
