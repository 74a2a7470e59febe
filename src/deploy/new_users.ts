// SPDX-License-Identifier: Apache-2.0
/** Without a catalog, every name server and every set keeps its own users. New and emptied servers get them from an older set. */
import { describeError } from "../admin/checks/sentences.ts";
import { readUsers, writeUsers } from "../admin/user_copy.ts";
import { deleteUser, findUsers, updateUser } from "../admin/users.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { followsCatalog } from "../admin/catalog/home.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import { needs } from "./host_state.ts";
import type { Operator } from "./operator.ts";
import type { Plan } from "./plan.ts";
import type { RunningCluster } from "./readiness.ts";
import { innerUserOf, isInnerUser } from "./secrets.ts";
import { ADMIN } from "./server_settings.ts";
import { isAmong, type Server, serversOf, takesRequests } from "./servers.ts";
import { addressAt } from "./site.ts";

export interface UserCopy {
  /** Undefined in a new cluster. */
  readonly source: BrokerSet | undefined;
  /** Name servers, and all members of sets. */
  readonly targets: readonly Server[];
}

/** A set that comes with a store keeps its own users. */
export function planUserCopy({ site, hosts }: Plan): UserCopy {
  const servers = hosts.flatMap((host) => host.servers);
  const added = hosts.flatMap((host) => host.added);
  const lacking = hosts.flatMap(({ servers, state }) => servers.filter((one) => needs(state, one, "users")));
  const membersOf = ({ name }: BrokerSet) => servers.filter((server) => server.name === name);
  const hasLog = ({ name }: BrokerSet) => hosts.some(({ state }) => state.withLog.includes(name));
  const isNew = (set: BrokerSet) =>
    membersOf(set).some((member) => lacking.includes(member)) ||
    (membersOf(set).every((member) => added.includes(member)) && !hasLog(set));
  const source = site.description.sets.find((set) => !isNew(set));
  const targets = servers.filter((server) =>
    server.set ? isNew(server.set) : server.kind === "namesrv" && [...added, ...lacking].includes(server)
  );
  return { source, targets: source === undefined ? [] : targets };
}

function peerOf({ site, cluster }: RunningCluster, { host, set }: Pick<Server, "host" | "set">): AdminPeer {
  return cluster.at(addressAt(site, host, set?.port ?? site.description.ports.nameServer));
}

/** The servers that take changes of users. With failover, slaves have a change before their master confirms it. */
export async function userKeepers(
  running: RunningCluster,
  servers = serversOf(running.site),
): Promise<AdminPeer[]> {
  const present = servers.filter((one) => takesRequests(one) && !running.scope.absent.includes(one.host));
  if (!hasFailover(running.site.description)) return present.map((server) => peerOf(running, server));
  const peers = present.filter(({ set }) => set === undefined).map((server) => peerOf(running, server));
  for (const set of new Set(present.flatMap(({ set }) => set ?? []))) {
    const host = await running.masterOf(set);
    if (host === undefined) throw new Error(`${set.name} has no master.`);
    peers.push(peerOf(running, { set, host }));
  }
  return peers;
}

/** Copies to the targets, and to name servers that have started on an empty disk. @throws Error */
export async function copyUsers(
  { source, targets }: UserCopy,
  running: RunningCluster,
  operator: Pick<Operator, "line">,
): Promise<void> {
  if (source === undefined) return;
  const hasOwnUsers = async (peer: AdminPeer) =>
    (await findUsers(peer, (name) => name !== ADMIN && !isInnerUser(name), 1)).length > 0;
  // A master may return to its preferred member meanwhile.
  await running.withRetries(async () => {
    const present = running.presentHosts(source);
    const master = await running.masterOf(source);
    const from = peerOf(running, {
      set: source,
      host: present.find((host) => host === master) ?? present[0],
    });
    const { catalogSet } = running.site.description;
    if (catalogSet !== undefined && await followsCatalog(from)) {
      if (targets.length > 0) await operator.line(`The new servers copy the catalog of ${catalogSet}`);
      return;
    }
    const lacking = [...targets];
    if (await hasOwnUsers(from)) {
      for (const server of serversOf(running.site).filter(({ kind }) => kind === "namesrv")) {
        if (isAmong(targets, server) || running.scope.absent.includes(server.host)) continue;
        if (!await hasOwnUsers(peerOf(running, server))) lacking.push(server);
      }
    }
    if (lacking.length === 0) return;
    await operator.line(`Copying the users of ${source.name} to the new servers`);
    const users = await readUsers(from);
    for (const peer of await userKeepers(running, lacking)) await writeUsers(peer, users);
  }).catch((cause) => {
    throw new Error(`${describeError(cause)}\nThe new servers lack your users. Repeat the command.`, {
      cause,
    });
  });
}

export function setAdministratorPassword(running: RunningCluster, password: string): Promise<void> {
  return running.withRetries(async () => {
    for (const peer of await userKeepers(running)) await updateUser(peer, { username: ADMIN, password });
  });
}

/** Call once no server signs as one of them. */
export function deleteFormerInnerUsers(running: RunningCluster): Promise<void> {
  const current = innerUserOf(running.site.folder);
  return running.withRetries(async () => {
    for (const peer of await userKeepers(running)) {
      const former = await findUsers(peer, (name) => isInnerUser(name) && name !== current, Infinity);
      for (const { username } of former) await deleteUser(peer, username);
    }
  });
}
