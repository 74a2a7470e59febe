// SPDX-License-Identifier: Apache-2.0
/** Every name server and every set keeps its own users. Those that a deployment adds get them from an older set. */
import { describeError } from "../../../admin/checks/sentences.ts";
import { readUsers, writeUsers } from "../../../admin/user_copy.ts";
import type { Output } from "../../command/output.ts";
import type { BrokerSet } from "./description.ts";
import type { HostPlan } from "./plan.ts";
import type { Rollout } from "./rollout.ts";
import type { Server } from "./servers.ts";
import { addressAt } from "./site.ts";
import { onEach } from "./ssh.ts";

export interface UserCopy {
  readonly source: BrokerSet;
  /** Name servers, and all members of sets. */
  readonly targets: readonly Server[];
}

/** A set that comes with a store keeps its own users. Undefined if there is nothing to copy. */
export function planUserCopy(plans: readonly HostPlan[]): UserCopy | undefined {
  const all = (key: "added" | "lackingUsers" | "withLog") => plans.flatMap((plan) => plan[key]);
  const isNew = (set: BrokerSet) => {
    const countIn = (servers: Server[]) => servers.filter((server) => server.set === set).length;
    return countIn(all("lackingUsers")) > 0 ||
      (countIn(all("added")) === set.hosts.length && countIn(all("withLog")) === 0);
  };
  const newServers = [...all("added"), ...all("lackingUsers")];
  const targets = plans.flatMap(({ host }) => host.servers).filter((server) =>
    server.set ? isNew(server.set) : server.kind === "namesrv" && newServers.includes(server)
  );
  const source = plans[0].host.site.description.sets.find((set) => !isNew(set));
  return source !== undefined && targets.length > 0 ? { source, targets } : undefined;
}

export function targetsOn(host: string, copy: UserCopy | undefined): Server[] {
  return copy?.targets.filter((server) => server.host === host) ?? [];
}

/** @throws Error */
export async function copyUsers(copy: UserCopy, { running, hosts }: Rollout, out: Output): Promise<void> {
  const { site, cluster } = running;
  const { source, targets } = copy;
  const masterOf = async (set: BrokerSet) =>
    cluster.at(addressAt(site, await running.masterOf(set) ?? set.hosts[0], set.port));
  await out.line(`Copying the users of ${source.name} to the new servers`);
  // A master may return to its preferred member meanwhile.
  await running.withRetries(async () => {
    const users = await readUsers(await masterOf(source));
    for (const { host } of targets.filter(({ kind }) => kind === "namesrv")) {
      await writeUsers(cluster.at(addressAt(site, host, site.description.ports.nameServer)), users);
    }
    for (const set of new Set(targets.flatMap(({ set }) => set ?? []))) {
      await writeUsers(await masterOf(set), users);
    }
  }).catch((cause) => {
    throw new Error(`${describeError(cause)}\nThe new servers lack your users. Repeat the command.`, {
      cause,
    });
  });
  await onEach(hosts, (host) => host.confirmUsers(targetsOn(host.name, copy)));
}
