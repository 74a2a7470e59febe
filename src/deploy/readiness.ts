// SPDX-License-Identifier: Apache-2.0
/** A described cluster that runs, or is about to: waits for it, and moves its masters. */
import { setTimeout } from "node:timers/promises";
import { electMember, livingMaster, steppedDownAgoMs } from "../admin/brokers/broker_sets.ts";
import { describeError } from "../admin/checks/sentences.ts";
import type { Cluster } from "../admin/cluster.ts";
import { forgetBroker } from "../admin/missing_brokers.ts";
import { printable } from "../base/text/printable.ts";
import { isElectable, type Replica, type ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import type { Operator } from "./operator.ts";
import {
  controllersOf,
  isAt,
  masterHostOf,
  problemsOf,
  type Scope,
  type ServerProblem,
  WHOLE_CLUSTER,
} from "./server_problems.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import { nameServerAt } from "./config_bundles.ts";
import { titleOf } from "./servers.ts";
import { addressAt, type Site } from "./site.ts";

const POLL_MS = 500;
const ATTEMPTS = 5;
const RETRY_MS = 2000;

/** Called after each failed readiness check. @returns true if it has acted, which restarts the wait */
export type OnWait = (reason: string) => Promise<boolean> | void;

/** Shows the reason for a wait on one line, for as long as the wait lasts. @param act see `OnWait` */
export async function showWait(
  { showProgress }: Pick<Operator, "showProgress">,
  wait: (onWait: OnWait) => Promise<void>,
  act?: () => Promise<boolean>,
): Promise<void> {
  try {
    await wait((reason) => {
      showProgress?.(`Waiting: ${printable(reason)}`.slice(0, 78));
      return act?.();
    });
  } finally {
    showProgress?.("");
  }
}

export class RunningCluster {
  /** @param stop ends every wait with its reason */
  constructor(
    readonly site: Site,
    readonly cluster: Cluster,
    readonly patienceMs: number,
    readonly stop: AbortSignal,
    readonly scope: Scope = WHOLE_CLUSTER,
  ) {}

  problems(): Promise<ServerProblem[]> {
    return problemsOf(this.site, this.cluster, this.scope);
  }

  /** Waits until every server answers, and every slave is in sync. @throws Error that names what is missing */
  untilWhole(onWait?: OnWait): Promise<void> {
    return this.until(async () => {
      const [first] = await this.problems();
      if (first !== undefined) throw new Error(`${titleOf(first.server)}: ${first.reason}`);
    }, onWait);
  }

  /** @throws Error that names what is missing */
  untilMaster(set: BrokerSet, onWait?: OnWait): Promise<void> {
    return this.until(async () => {
      if (await this.masterOf(set) === undefined) throw new Error(`${set.name} has no master on its hosts`);
    }, onWait);
  }

  /**
   * Waits until a name server lists a slave of a classic set, where its master looks for it. Any name server will do:
   * a slave registers with a new one only once it has restarted.
   */
  untilSlave(set: BrokerSet, hosts: readonly string[], onWait?: OnWait): Promise<void> {
    const { site, cluster } = this;
    const { nameServers, ports } = site.description;
    const listedAt = (host: string) =>
      nameServerAt(cluster, addressAt(site, host, ports.nameServer)).clusterInfo()
        .then(
          ({ brokerAddrTable }) => [...brokerAddrTable.get(set.name)?.brokerAddrs.values() ?? []],
          () => [],
        );
    return this.until(async () => {
      const listed = (await Promise.all(this.presentHosts({ hosts: nameServers }).map(listedAt))).flat();
      const missing = hosts.find((host) => !listed.some((address) => isAt(site, set, host, address)));
      if (missing !== undefined) throw new Error(`${set.name} on ${missing} has not registered`);
    }, onWait);
  }

  /** Repeats `attempt` until it succeeds. */
  async until(attempt: () => Promise<void>, onWait?: OnWait): Promise<void> {
    let endMs = performance.now() + this.patienceMs;
    while (true) {
      this.stop.throwIfAborted();
      try {
        return await attempt();
      } catch (error) {
        const reason = describeError(error);
        if (await onWait?.(reason)) endMs = performance.now() + this.patienceMs;
        if (performance.now() > endMs) {
          throw new Error(`the cluster is not whole after ${this.patienceMs / 1000} s: ${reason}`);
        }
      }
      await setTimeout(POLL_MS);
    }
  }

  /** The hosts of a set that are not down, the preferred master's first. */
  presentHosts({ hosts }: Pick<BrokerSet, "hosts">): string[] {
    return hosts.filter((host) => !this.scope.absent.includes(host));
  }

  /** The host of a set's master; undefined if the description does not have it. */
  async masterOf(set: BrokerSet): Promise<string | undefined> {
    const info = hasFailover(this.site.description) ? await this.#replicasOf(set) : undefined;
    return masterHostOf(this.site, set, info);
  }

  /**
   * The host of the member that has every message of a stopped set with failover.
   * @returns undefined if the controllers know of none
   */
  async lastMasterOf(set: BrokerSet): Promise<string | undefined> {
    const info = (await controllersOf(this.site, this.cluster).replicas([set.name])).get(set.name);
    const member = info?.replicas.find(({ brokerId }) => brokerId === info.masterBrokerId) ??
      info?.replicas.find(({ inSync }) => inSync);
    return member && set.hosts.find((host) => isAt(this.site, set, host, member.brokerAddress));
  }

  /** How long ago the member on `host` stopped being master, if it says so. */
  async steppedDownAgoMs(set: BrokerSet, host: string): Promise<number | undefined> {
    if (!hasFailover(this.site.description)) return undefined;
    return await steppedDownAgoMs(this.cluster.at(addressAt(this.site, host, set.port)));
  }

  /** Makes the member on `host` master, and waits until the others follow it. */
  async moveMaster(set: BrokerSet, host: string): Promise<void> {
    // Controllers refuse a member that has just missed a heartbeat.
    await this.withRetries(async () => {
      const info = await this.#replicasOf(set);
      const member = this.#livingAt(set, info, host);
      if (member === undefined) throw new Error(`${set.name} on ${host} sends no heartbeats.`);
      await this.#elect(set, info, member, false);
    });
    await this.untilWhole();
  }

  /**
   * Elects the member with the longest log, if no member that is known to have every message is left.
   * @param hosts those with a log, which must all be heard
   * @returns the host of the elected member; undefined if there is no need, or it is too early
   */
  async electSurvivor(set: BrokerSet, hosts: readonly string[]): Promise<string | undefined> {
    const info = await this.#replicasOf(set);
    if (
      livingMaster(info) !== undefined || info.replicas.some((member) => member.alive && isElectable(member))
    ) {
      return;
    }
    const candidates = hosts.flatMap((host) => {
      const member = this.#livingAt(set, info, host);
      return member?.log ? { host, member, log: member.log } : [];
    });
    if (candidates.length === 0 || candidates.length < hosts.length) return;
    const [best] = candidates.sort((a, b) => b.log.epoch - a.log.epoch || b.log.maxOffset - a.log.maxOffset);
    await this.#elect(set, info, best.member, true);
    return best.host;
  }

  /** Makes controllers and name servers stop expecting a set's members on `hosts`, and the former ids of the others. */
  async forgetMembers(set: BrokerSet, hosts: readonly string[]): Promise<void> {
    const { site, cluster } = this;
    const brokerName = set.name;
    const controllers = controllersOf(site, cluster);
    const info = hasFailover(site.description)
      ? (await controllers.replicas([brokerName])).get(brokerName)
      : undefined;
    const gone =
      info?.replicas.filter(({ alive, inSync, brokerAddress }) =>
        hosts.some((host) => isAt(site, set, host, brokerAddress)) ||
        (!alive && !inSync &&
          info.replicas.some((other) => other.alive && other.brokerAddress === brokerAddress))
      ) ?? [];
    if (gone.length > 0) {
      const brokerControllerIdsToClean = gone.map(({ brokerId }) => brokerId).join(";");
      const clusterName = site.description.name;
      await controllers.clean({
        clusterName,
        brokerName,
        brokerControllerIdsToClean,
        isCleanLivingBroker: false,
      });
    }
    for (const host of hosts) {
      await forgetBroker(cluster.asking(), { name: brokerName, address: addressAt(site, host, set.port) });
    }
  }

  /** Repeats a failed step a few times, each once the cluster is whole again. */
  async withRetries<T>(step: () => Promise<T>): Promise<T> {
    for (let attempt = 1;; attempt++) {
      try {
        return await step();
      } catch (error) {
        if (attempt === ATTEMPTS) throw error;
      }
      await setTimeout(RETRY_MS);
      await this.untilWhole();
    }
  }

  async #elect(
    { name }: BrokerSet,
    info: ReplicasInfo,
    { brokerId }: Replica,
    unclean: boolean,
  ): Promise<void> {
    const request = { clusterName: this.site.description.name, brokerName: name, brokerId, unclean };
    await electMember(this.cluster, controllersOf(this.site, this.cluster), info, request);
  }

  #livingAt(set: BrokerSet, { replicas }: ReplicasInfo, host: string): Replica | undefined {
    return replicas.find(({ brokerAddress, alive }) => alive && isAt(this.site, set, host, brokerAddress));
  }

  async #replicasOf({ name }: BrokerSet): Promise<ReplicasInfo> {
    const info = (await controllersOf(this.site, this.cluster).replicas([name])).get(name);
    if (info === undefined) throw new Error(`${name} has not registered with the controllers`);
    return info;
  }
}
