// SPDX-License-Identifier: Apache-2.0
/** What a deployment must know of a cluster with a catalog. */
import {
  applyAdoption,
  type CatalogServer,
  catalogServers,
  changeCounterOf,
  newestCopyOf,
} from "../admin/catalog/adoption.ts";
import { comingLosses } from "../admin/catalog/losses.ts";
import type { Cluster } from "../admin/cluster.ts";
import { includes } from "../catalog/history.ts";
import type { ChangeAnswer, StateAnswer } from "../catalog/questions.ts";
import { MASTER_ID } from "../protocol/bodies/topic_route.ts";
import { catalogStatus } from "../requests/catalog.ts";
import { askHome } from "../admin/catalog/home.ts";
import { settingsIn } from "./host_state.ts";
import type { Plan } from "./plan.ts";
import { configFileOf, type Server, takesRequests } from "./servers.ts";
import { addressAt, type Site } from "./site.ts";

/** The servers that have yet to copy the catalog, or to reach its home. None while it is frozen: no wait mends that. */
export async function serversWithoutCatalog(site: Site, cluster: Cluster, servers: readonly Server[]) {
  const { catalogSet } = site.description;
  if (catalogSet === undefined) return [];
  const statuses = await Promise.all(
    servers.filter(takesRequests).map(async (server) => {
      const address = addressAt(site, server.host, server.set?.port ?? site.description.ports.nameServer);
      return { server, ...await catalogStatus(cluster.at(address)).catch(() => undefined) };
    }),
  );
  if (statuses.some(({ state }) => state === "frozen")) return [];
  const members = statuses.filter(({ server }) => server.set?.name === catalogSet);
  // Until its members have restarted, the new home can't answer a server that has started with the new key.
  const isYetToMove = members.some(({ home }) => home !== undefined && home !== catalogSet);
  // While the catalog moves, the other servers ask the former home, which does not answer.
  return (isYetToMove ? members : statuses).filter(({ home, state, problem }) =>
    home === catalogSet && (state === "waiting" || (state === "current" && problem !== undefined))
  );
}

/** Whether a deployment gives the catalog another home. @throws Error if it also adds servers */
export function movesCatalog({ site: { description: { catalogSet } }, hosts }: Plan): boolean {
  const formerHome = hosts.flatMap(({ servers, state }) =>
    servers.map((server) => settingsIn(state.files.config.get(configFileOf(server))).get("catalogSet"))
  ).find((home) => home !== undefined && home !== catalogSet);
  if (catalogSet === undefined || formerHome === undefined) return false;
  if (hosts.every(({ added }) => added.length === 0)) return true;
  throw new Error(
    `new servers can't start while the catalog moves. Deploy them with catalogSet: ${formerHome}, then change that.`,
  );
}

/**
 * Lets the described home continue the catalog once it has restarted. Does nothing if no other set keeps it.
 * @param cluster signs as the servers' own user
 */
export async function handOverCatalog(site: Site, cluster: Cluster): Promise<void> {
  const successor = site.description.catalogSet!;
  const homes = (await catalogServers(cluster.asking(), {}))
    .filter(({ name, id, status }) => id === MASTER_ID && status?.home === name);
  const former = homes.find(({ status }) => status!.state === "current");
  // An interrupted deployment may have restarted the successor.
  if (former === undefined || homes.some(({ name }) => name === successor)) return;
  const { confirmed } = await askHome<ChangeAnswer>(cluster, former, { kind: "handOver", successor });
  if (!confirmed.includes(successor)) throw new Error(`${successor} has not copied the catalog.`);
}

/**
 * Recovers a home that is frozen: it was restored, uncleanly elected, or not handed the catalog.
 * @param shared signs as the servers' own user
 * @param warn receives the changes that other copies lose
 * @returns the set whose copy has become the catalog; undefined if there was no need
 */
export async function recoverCatalog(
  { description }: Site,
  shared: Cluster,
  warn: (text: string) => void,
): Promise<string | undefined> {
  if (description.catalogSet === undefined) return;
  const cluster = shared.asking();
  const servers = await catalogServers(cluster, {});
  const masters = description.sets.map(({ name }) => {
    const master = servers.find((server) => server.name === name && server.id === MASTER_ID);
    if (master === undefined) throw new Error(`the master of ${name} does not answer.`);
    return master;
  });
  const home = masters.find(({ name }) => name === description.catalogSet)!;
  // If a move is taken back halfway, the set that had taken over is a home too, and ahead.
  const isRival = (one: CatalogServer) =>
    one.status?.home === one.name && changeCounterOf(one) > changeCounterOf(home);
  if (home.status?.state !== "frozen" && !masters.some(isRival)) return;
  // Each election raises the home's counter, so only its history tells whether another set has a change that it lacks.
  const { history } = await askHome<StateAnswer>(cluster, home, { kind: "state" });
  const ahead = masters.filter((one) =>
    one !== home && one.status?.stamp && !includes(history, one.status.stamp)
  );
  const source = newestCopyOf(ahead.length > 0 ? ahead : [home]);
  for (const text of await comingLosses(servers, source)) warn(text);
  await applyAdoption(cluster, { servers, home, source, joining: [], conflicts: [] });
  return source.name;
}
