// SPDX-License-Identifier: Apache-2.0
/** Restarts the servers of a running cluster one at a time, each only while all others serve. */
import { setTimeout } from "node:timers/promises";
import { messageOf } from "../base/message_of.ts";
import type { Cluster } from "../admin/cluster.ts";
import { type Scope, WHOLE_CLUSTER } from "./server_problems.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import type { Fleet } from "./fleet.ts";
import { type OnWait, RunningCluster, showWait } from "./readiness.ts";
import { type Server, titleOf } from "./servers.ts";
import type { Site } from "./site.ts";

/** What restarts give to servers. */
export interface Change {
  /** Runs just before the restart. */
  apply(server: Server): Promise<void>;
  /** Takes the change back after a server has failed with it. @returns the servers that must start again */
  undo(server: Server): Promise<readonly Server[]>;
}

type RolloutFleet = Pick<Fleet, "host" | "operator" | "pauseMs">;

export function rolloutOn(fleet: Fleet, site: Site, cluster: Cluster, scope: Partial<Scope>): Rollout {
  const running = new RunningCluster(site, cluster, fleet.waitMs, fleet.stop, { ...WHOLE_CLUSTER, ...scope });
  return new Rollout(running, fleet);
}

export class Rollout {
  readonly #fleet: RolloutFleet;
  /** When this command last moved or restarted a master. */
  #lastChangeMs = -Infinity;

  constructor(readonly running: RunningCluster, fleet: RolloutFleet) {
    this.#fleet = fleet;
  }

  untilWhole(): Promise<void> {
    return this.wait((onWait) => this.running.untilWhole(onWait));
  }

  /** Shows the progress of a wait. @param act see `OnWait` */
  async wait(wait: (onWait: OnWait) => Promise<void>, act?: () => Promise<boolean>): Promise<void> {
    try {
      await showWait(this.#fleet.operator, wait, act);
    } catch (cause) {
      this.running.stop.throwIfAborted();
      const units = `rmq-${this.running.site.description.name}.*`;
      throw new Error(`${messageOf(cause)}\nSee \`journalctl -u '${units}'\` on that host.`, { cause });
    }
  }

  /** Takes etcd first, then the name servers, then each set with its master last, then the mirrors. */
  async restart(servers: readonly Server[], change?: Change): Promise<void> {
    await this.untilWhole();
    for (const kind of ["etcd", "namesrv"]) {
      for (const server of servers.filter((one) => one.kind === kind)) await this.#restartOne(server, change);
    }
    for (const set of this.running.site.description.sets) {
      const pending = servers.filter(({ name }) => name === set.name);
      while (pending.length > 0) {
        // Asked each time, because an election may come between.
        const master = await this.running.masterOf(set);
        const [next] = pending.splice(Math.max(0, pending.findIndex(({ host }) => host !== master)), 1);
        await this.#freeOfClients(set, next.host);
        await this.#restartOne(next, change);
        if (next.host === master) this.#lastChangeMs = performance.now();
      }
    }
    for (const mirror of servers.filter(({ kind }) => kind === "mirror")) {
      await this.#restartOne(mirror, change);
    }
  }

  /** Moves all masters off a host, and waits until clients have learned of that. */
  async vacate(host: string): Promise<void> {
    await this.untilWhole();
    if (!hasFailover(this.running.site.description)) return;
    const sets = this.running.site.description.sets.filter(({ hosts }) => hosts.includes(host));
    for (const set of sets) if (await this.running.masterOf(set) === host) await this.#handOver(set, host);
    for (const set of sets) await this.#freeOfClients(set, host);
  }

  /** Leaves every master on the first of its set's hosts that is up. */
  async returnMasters(): Promise<void> {
    if (!hasFailover(this.running.site.description)) return;
    for (const set of this.running.site.description.sets) {
      const [first] = this.running.presentHosts(set);
      if (await this.running.masterOf(set) !== first) await this.#moveMaster(set, first);
    }
  }

  /**
   * A former master forwards the sends of clients with an old route. Without that, as in classic sets and older
   * versions, clients retry on another set, whose master they must know by then.
   */
  async #freeOfClients(set: BrokerSet, host: string): Promise<void> {
    const { running } = this;
    const { pauseMs, operator } = this.#fleet;
    while (true) {
      const isMaster = await running.masterOf(set) === host;
      const changedAgoMs = isMaster
        ? performance.now() - this.#lastChangeMs
        : await running.steppedDownAgoMs(set, host) ?? Infinity;
      if (changedAgoMs < pauseMs) {
        await operator.line(
          `Waiting ${Math.ceil((pauseMs - changedAgoMs) / 1000)} s for clients to poll their routes`,
        );
        // `untilWhole` reports an interruption.
        await setTimeout(pauseMs - changedAgoMs, undefined, { signal: running.stop }).catch(() => {});
        await this.untilWhole();
      } else if (isMaster && hasFailover(running.site.description)) await this.#handOver(set, host);
      else return;
    }
  }

  #handOver(set: BrokerSet, from: string): Promise<void> {
    return this.#moveMaster(set, this.running.presentHosts(set).find((host) => host !== from)!);
  }

  async #moveMaster(set: BrokerSet, host: string): Promise<void> {
    await this.#fleet.operator.line(`Moving the master of ${set.name} to ${host}`);
    await this.running.moveMaster(set, host);
    this.#lastChangeMs = performance.now();
  }

  async #restartOne(server: Server, change?: Change): Promise<void> {
    const { operator } = this.#fleet;
    await operator.line(`Restarting ${titleOf(server)}`);
    await change?.apply(server);
    try {
      await this.#hostOf(server).restart(server);
      await this.untilWhole();
    } catch (cause) {
      if (change === undefined || this.running.stop.aborted) throw cause;
      await operator.line(`Going back on ${server.host}`);
      const outcome = await this.#undo(server, change).then(
        () => `${server.host} has gone back, and the cluster is whole.`,
        (error) => `Going back has not helped: ${messageOf(error)}`,
      );
      throw new Error(`${messageOf(cause)}\n${outcome}`, { cause });
    }
  }

  async #undo(server: Server, change: Change): Promise<void> {
    await this.#hostOf(server).start(await change.undo(server));
    await this.untilWhole();
  }

  #hostOf({ host }: Server) {
    return this.#fleet.host(this.running.site, host);
  }
}
