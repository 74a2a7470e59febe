// SPDX-License-Identifier: Apache-2.0
/** Compares a running cluster with its description. */
import { setTimeout } from "node:timers/promises";
import {
  absenceOf,
  ABSENCES,
  controllerApi,
  electMember,
  livingMaster,
  requesterOf,
  steppedDownAgoMs,
} from "../../../admin/brokers/broker_sets.ts";
import { haRuntimeInfo, runtimeInfo } from "../../../requests/brokers.ts";
import type { Cluster } from "../../../admin/cluster.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { metadataOf } from "../../../requests/controllers.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { parseAddress } from "../../../remoting/host_address.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";

const POLL_MS = 300;
const ATTEMPTS = 5;
const RETRY_MS = 2000;

/** A described cluster that runs, or is about to. */
export class RunningCluster {
  /** @param stop ends every wait with its reason */
  constructor(
    readonly site: Site,
    readonly cluster: Cluster,
    readonly patienceMs: number,
    readonly stop: AbortSignal,
  ) {}

  /** Waits until every server answers, and every slave is in sync. @throws Error that names what is missing */
  untilWhole(onWait?: (reason: string) => void): Promise<void> {
    return this.#until(() => this.#requireWhole(), onWait);
  }

  /** @throws Error that names what is missing */
  untilMaster(set: BrokerSet, onWait: (reason: string) => void): Promise<void> {
    return this.#until(async () => {
      if (await this.masterOf(set) === undefined) throw new Error(`${set.name} has no master on its hosts`);
    }, onWait);
  }

  async #until(require: () => Promise<void>, onWait: ((reason: string) => void) | undefined): Promise<void> {
    const endMs = performance.now() + this.patienceMs;
    while (true) {
      this.stop.throwIfAborted();
      try {
        return await require();
      } catch (error) {
        const reason = describeError(error);
        if (performance.now() > endMs) {
          throw new Error(`the cluster is not whole after ${this.patienceMs / 1000} s: ${reason}`);
        }
        onWait?.(reason);
      }
      await setTimeout(POLL_MS);
    }
  }

  /** The host of a set's master; undefined if the description does not have it. */
  async masterOf(set: BrokerSet): Promise<string | undefined> {
    if (!hasFailover(this.site.description)) return set.hosts[0];
    const master = livingMaster(await this.#replicasOf(set));
    return master && set.hosts.find((host) => this.#isAt(set, host, master.brokerAddress));
  }

  /** How long ago the member on `host` stopped being master, if it says so. */
  async steppedDownAgoMs(set: BrokerSet, host: string): Promise<number | undefined> {
    if (!hasFailover(this.site.description)) return undefined;
    return await steppedDownAgoMs(this.cluster.at(addressAt(this.site, host, set.port)));
  }

  /** Makes the member on `host` master, and waits until the others follow it. */
  async moveMaster(set: BrokerSet, host: string): Promise<void> {
    // Controllers refuse a member that has just missed a heartbeat.
    await this.withRetries(() => this.#elect(set, host));
    await this.untilWhole();
  }

  /** Repeats a failed step a few times, each once the cluster is whole again. */
  async withRetries(step: () => Promise<void>): Promise<void> {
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

  async #elect(set: BrokerSet, host: string): Promise<void> {
    const info = await this.#replicasOf(set);
    const member = info.replicas.find(({ brokerAddress, alive }) =>
      alive && this.#isAt(set, host, brokerAddress)
    );
    if (member === undefined) throw new Error(`${set.name} on ${host} sends no heartbeats.`);
    await electMember(this.cluster, this.#controllers(), info, {
      clusterName: this.site.description.name,
      brokerName: set.name,
      brokerId: member.brokerId,
      unclean: false,
    });
  }

  async #requireWhole(): Promise<void> {
    const { site, cluster } = this;
    const { sets } = site.description;
    const masters = new Map<BrokerSet, string>();
    if (hasFailover(site.description)) await this.#requireControllers();
    for (const set of sets) masters.set(set, await this.#requireInSync(set));
    const view = cluster.asking();
    await view.eachNameServer(async (nameServer) => {
      const { brokerAddrTable } = await nameServer.clusterInfo();
      for (const [set, master] of masters) {
        const listed = [...brokerAddrTable.get(set.name)?.brokerAddrs ?? []];
        const missing = set.hosts.find((host) =>
          !listed.some(([id, at]) => this.#isAt(set, host, at) && (id === MASTER_ID) === (host === master))
        );
        if (missing !== undefined) throw new Error(`${set.name} on ${missing} has not registered`);
      }
    }).catch(() => {});
    const [failure] = view.failures;
    if (failure !== undefined) throw new Error(`name server ${failure.address}: ${failure.error}`);
  }

  async #requireControllers(): Promise<void> {
    for (const address of nameServerAddresses(this.site, "controller")) {
      const { timeoutMs } = this.cluster.at(address);
      const { controllerLeaderAddress, problem } = await metadataOf(
        requesterOf(this.cluster),
        address,
        timeoutMs,
      );
      if (!controllerLeaderAddress) throw new Error(`controller ${address}: ${problem ?? "not ready"}`);
    }
  }

  /** @returns the host of the master */
  async #requireInSync(set: BrokerSet): Promise<string> {
    const broker = (host: string) => this.cluster.at(addressAt(this.site, host, set.port));
    for (const host of set.hosts) {
      await runtimeInfo(broker(host)).catch((error) => {
        throw new Error(`${set.name} on ${host}: ${describeError(error)}`);
      });
    }
    if (hasFailover(this.site.description)) await this.#requireElectable(set);
    const master = await this.masterOf(set);
    if (master === undefined) throw new Error(`${set.name} has no master on its hosts`);
    if (set.hosts.length === 1) return master;
    // The controllers may not have noticed yet that a slave has restarted.
    const replication = await haRuntimeInfo(broker(master));
    const slaves = replication.isMaster ? replication.slaves : [];
    if (slaves.filter(({ inSync }) => inSync).length >= set.hosts.length - 1) return master;
    throw new Error(`a slave of ${set.name} is not in sync`);
  }

  async #requireElectable(set: BrokerSet): Promise<void> {
    const info = await this.#replicasOf(set);
    for (const host of set.hosts) {
      // A host that lost its disk is listed once for each id that it had.
      const absences = info.replicas.filter(({ brokerAddress }) => this.#isAt(set, host, brokerAddress))
        .map((member) => absenceOf(info, member));
      if (absences.includes(undefined)) continue;
      throw new Error(`${set.name} on ${host} ${ABSENCES[absences.at(-1) ?? "silent"][0]}`);
    }
  }

  async #replicasOf({ name }: BrokerSet) {
    const info = (await this.#controllers().replicas([name])).get(name);
    if (info === undefined) throw new Error(`${name} has not registered with the controllers`);
    return info;
  }

  #controllers() {
    return controllerApi(this.cluster, nameServerAddresses(this.site, "controller"));
  }

  #isAt(set: BrokerSet, host: string, address: string): boolean {
    const reported = parseAddress(address);
    return reported.host === this.site.host(host) && reported.port === this.site.port(host, set.port);
  }
}
