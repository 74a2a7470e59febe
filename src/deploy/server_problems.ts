// SPDX-License-Identifier: Apache-2.0
/** Asks the servers of a running cluster which of them don't do what its description says. */
import { brokerReports } from "../admin/brokers/broker_reports.ts";
import {
  absenceOf,
  ABSENCES,
  controllerApi,
  livingMaster,
  requesterOf,
} from "../admin/brokers/broker_sets.ts";
import { describeError } from "../admin/checks/sentences.ts";
import type { Cluster } from "../admin/cluster.ts";
import type { ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { parseAddress } from "../remoting/host_address.ts";
import { haRuntimeInfo } from "../requests/brokers.ts";
import { metadataOf } from "../requests/controllers.ts";
import { NameServerApi } from "../requests/name_server_api.ts";
import { serversWithoutCatalog } from "./catalog.ts";
import { type BrokerSet, hasFailover } from "./description.ts";
import { requireEtcdMember } from "./etcd_members.ts";
import { type Server, serversOf } from "./servers.ts";
import { addressAt, nameServerAddresses, type Site } from "./site.ts";

export interface ServerProblem {
  readonly server: Server;
  readonly reason: string;
  /** The server does not answer this machine, which may be this machine's fault. */
  readonly isSilent: boolean;
}

/** The part of a cluster that is expected to serve. */
export interface Scope {
  /** Hosts that are down. */
  readonly absent: readonly string[];
  /** Whether a broker runs with files that name the name server on this host. */
  knows(broker: Server, nameServer: string): boolean;
}

export const WHOLE_CLUSTER: Scope = { absent: [], knows: () => true };

const problemWith = (server: Server, reason: string): ServerProblem => ({ server, reason, isSilent: false });
const silence = (server: Server, error: unknown): ServerProblem => ({
  server,
  reason: describeError(error),
  isSilent: true,
});

export function isAt(site: Site, set: BrokerSet, host: string, address: string): boolean {
  const reported = parseAddress(address);
  return reported.host === site.host(host) && reported.port === site.port(host, set.port);
}

export function controllersOf(site: Site, cluster: Cluster) {
  return controllerApi(cluster, nameServerAddresses(site, "controller"));
}

/** Undefined if the set has no master, or one on a host that the description lacks. */
export function masterHostOf(site: Site, set: BrokerSet, info: ReplicasInfo | undefined): string | undefined {
  if (!hasFailover(site.description)) return set.hosts[0];
  const master = info && livingMaster(info);
  return master && set.hosts.find((host) => isAt(site, set, host, master.brokerAddress));
}

/** Causes come before their effects: etcd, then name servers, then brokers. */
export async function problemsOf(site: Site, cluster: Cluster, scope: Scope): Promise<ServerProblem[]> {
  const servers = serversOf(site).filter(({ host }) => !scope.absent.includes(host));
  const ofKind = (kind: Server["kind"]) => servers.filter((server) => server.kind === kind);
  // A trial starts its members itself, and is told when one ends.
  const etcdMembers = site.isLocal ? [] : ofKind("etcd");
  const { sets } = site.description;
  const infos = hasFailover(site.description)
    ? await controllersOf(site, cluster).replicas(sets.map(({ name }) => name)).catch(() => undefined)
    : new Map<string, ReplicasInfo>();
  const isMaster = ({ set, host }: Server) => masterHostOf(site, set!, infos?.get(set!.name)) === host;
  const [ofEtcd, ofNameServers, ofBrokers] = await Promise.all([
    Promise.all(
      etcdMembers.map((one) =>
        requireEtcdMember(site, one.host).then(() => [], (error) => silence(one, error))
      ),
    ),
    Promise.all(ofKind("namesrv").map((one) => askNameServer(site, cluster, one))),
    Promise.all(
      sets.map((set) => setProblems(site, cluster, servers.filter((one) => one.set === set), infos)),
    ),
  ]);
  const found = [...ofEtcd.flat(), ...ofNameServers.flatMap((one) => one.problem ?? []), ...ofBrokers.flat()];
  for (
    const broker of ofKind("broker").filter((one) => infos && !found.some(({ server }) => server === one))
  ) {
    const expecting = ofNameServers.filter(({ server, table }) => table && scope.knows(broker, server.host));
    const lacking = expecting.filter(({ table }) =>
      ![...table!.get(broker.name)?.brokerAddrs ?? []].some(([id, address]) =>
        isAt(site, broker.set!, broker.host, address) && (id === MASTER_ID) === isMaster(broker)
      )
    );
    const reason = `${broker.name} on ${broker.host} has not registered`;
    found.push(...lacking.map(({ server }) => problemWith(server, reason)));
    if (lacking.length > 0 && lacking.length === expecting.length) {
      found.push(
        problemWith(broker, "it has not registered"),
      );
    }
  }
  // A name server finds the home by its registration, which a new one gets only once that set has restarted.
  const home = ofKind("broker").filter(({ name }) => name === site.description.catalogSet);
  const followers = servers.filter(({ kind, host }) =>
    kind !== "namesrv" || home.every((member) => scope.knows(member, host))
  );
  const waiting = found.length > 0 ? [] : await serversWithoutCatalog(site, cluster, followers);
  return [
    ...found,
    ...waiting.map(({ server, problem }) =>
      problemWith(server, `it lacks the catalog: ${problem ?? "copying"}`)
    ),
  ];
}

async function askNameServer(site: Site, cluster: Cluster, server: Server) {
  const { ports } = site.description;
  const { peer, timeoutMs } = cluster.at(addressAt(site, server.host, ports.nameServer));
  try {
    const { brokerAddrTable: table } = await new NameServerApi(peer, timeoutMs).clusterInfo();
    if (!hasFailover(site.description)) return { server, table };
    const controller = addressAt(site, server.host, ports.controller);
    const { controllerLeaderAddress, problem } = await metadataOf(
      requesterOf(cluster),
      controller,
      timeoutMs,
    );
    if (controllerLeaderAddress) return { server, table };
    return { server, table, problem: problemWith(server, `its controller is not ready: ${problem}`) };
  } catch (error) {
    return { server, problem: silence(server, error) };
  }
}

/** @param members those that are expected to serve @param infos undefined if no controller answers */
async function setProblems(
  site: Site,
  cluster: Cluster,
  members: readonly Server[],
  infos: ReadonlyMap<string, ReplicasInfo> | undefined,
): Promise<ServerProblem[]> {
  if (members.length === 0) return [];
  const set = members[0].set!;
  const brokers = members.map(({ host }, id) => ({
    ...cluster.at(addressAt(site, host, set.port)),
    cluster: site.description.name,
    name: set.name,
    id,
  }));
  const { answers, failures } = await brokerReports(brokers);
  const found = failures.map(({ broker, error }) => silence(members[broker.id], error));
  const isControlled = hasFailover(site.description);
  const info = infos?.get(set.name);
  const masterHost = masterHostOf(site, set, info);
  for (const { broker, health } of answers) {
    const member = members[broker.id];
    const { cause, text } = health?.obstacle ?? {};
    // A classic master can't help that its slave's host is down. A full disk is no reason to hold up a change.
    const lacksSlaves = cause === "tooFewSlaves" && (isControlled || members.length === set.hosts.length);
    const absence = isControlled ? absenceIn(site, member, info, masterHost) : undefined;
    const reason = (absence && health?.roleProblem ? `it says: ${health.roleProblem}` : absence) ??
      (lacksSlaves || cause === "accessLease" ? text : undefined);
    // Without controllers, the brokers are not to blame.
    if (reason !== undefined) found.push({ server: member, reason, isSilent: infos === undefined });
  }
  const master = members.findIndex(({ host }) => host === masterHost);
  if (found.length > 0 || master < 0 || members.length === 1) return found;
  // The controllers may not have noticed yet that a slave has restarted.
  const replication = await haRuntimeInfo(brokers[master]).catch(() => undefined);
  const inSyncCount = replication?.isMaster ? replication.slaves.filter(({ inSync }) => inSync).length : 0;
  if (inSyncCount >= members.length - 1) return [];
  return members.filter((_, index) => index !== master).map((slave) =>
    problemWith(slave, "a slave of the set is not in sync")
  );
}

function absenceIn(
  site: Site,
  { set, host }: Server,
  info: ReplicasInfo | undefined,
  masterHost: string | undefined,
) {
  if (info === undefined) return "the controllers don't list it";
  // A host that lost its disk is listed once for each id that it had.
  const absences = info.replicas.filter(({ brokerAddress }) => isAt(site, set!, host, brokerAddress))
    .map((member) => absenceOf(info, member));
  if (!absences.includes(undefined)) return `it ${ABSENCES[absences.at(-1) ?? "silent"][0]}`;
  return masterHost === undefined ? "the set has no master on its hosts" : undefined;
}
