// SPDX-License-Identifier: Apache-2.0
/** What a deployment must know of a cluster with a catalog. */
import { applyAdoption, catalogServers, previewAdoption } from "../../../admin/catalog/adoption.ts";
import type { Cluster } from "../../../admin/cluster.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { catalogStatus } from "../../../requests/catalog.ts";
import type { Server } from "./servers.ts";
import { addressAt, type Site } from "./site.ts";

/** The servers that have yet to copy the catalog, or to reach its home. None while it is frozen: no wait mends that. */
export async function serversWithoutCatalog(site: Site, cluster: Cluster, servers: readonly Server[]) {
  if (site.description.catalogSet === undefined) return [];
  const statuses = await Promise.all(
    servers.filter(({ kind }) => kind !== "etcd").map(async (server) => {
      const address = addressAt(site, server.host, server.set?.port ?? site.description.ports.nameServer);
      return { server, ...await catalogStatus(cluster.at(address)).catch(() => undefined) };
    }),
  );
  if (statuses.some(({ state }) => state === "frozen")) return [];
  return statuses.filter(({ state, problem }) =>
    state === "waiting" || (state === "current" && problem !== undefined)
  );
}

/** Whether new servers copy the users by themselves. They don't before `rmq catalog adopt`. */
export async function hasAdoptedCatalog(
  { description: { catalogSet } }: Site,
  cluster: Cluster,
): Promise<boolean> {
  if (catalogSet === undefined) return false;
  const [home] = await cluster.asking().masters({ broker: catalogSet });
  return ((await catalogStatus(home))?.state ?? "apart") !== "apart";
}

/** A restored home is frozen. The set whose backup has the latest change then supplies the catalog. */
export async function recoverCatalog({ description: { catalogSet } }: Site, shared: Cluster): Promise<void> {
  if (catalogSet === undefined) return;
  const cluster = shared.asking();
  const masters = (await catalogServers(cluster, {})).filter(({ id, cluster }) =>
    id === MASTER_ID && cluster !== ""
  );
  if (!masters.some(({ status }) => status?.state === "frozen")) return;
  const [newest] = masters.sort((a, b) => (b.status?.stamp?.counter ?? 0) - (a.status?.stamp?.counter ?? 0));
  await applyAdoption(cluster, await previewAdoption(cluster, {}, newest.name));
}
