// SPDX-License-Identifier: Apache-2.0
/** Brings servers with tables of their own under the catalog, and recovers a frozen one. A preview changes nothing. */
import { TOPIC_ATTRIBUTES } from "../../protocol/attributes.ts";
import type { CatalogStatus } from "../../protocol/bodies/catalog.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { adoptCatalog, catalogStatus } from "../../requests/catalog.ts";
import { AllFailedError, type Broker, type BrokerChoice, type Cluster, memberName } from "../cluster.ts";
import {
  differences,
  groupsOf,
  quotasOf,
  rulesOf,
  type Table,
  topicsOf,
  usersOf,
} from "../definition_tables.ts";
import { userServers } from "../user_servers.ts";

export interface CatalogServer extends Broker {
  /** Undefined without `catalogSet`. */
  readonly status: CatalogStatus | undefined;
}

/** All brokers, and the name servers that have users. */
export async function catalogServers(cluster: Cluster, choice: BrokerChoice): Promise<CatalogServer[]> {
  const answers = await cluster.each(await userServers(cluster, choice), (one) => catalogStatus(one, true));
  return answers.map(([server, status]) => ({ ...server, status }));
}

export interface AdoptionPlan {
  readonly servers: readonly CatalogServer[];
  /** The master of the home. */
  readonly home: CatalogServer;
  /** Set if the catalog is frozen, or there are several: the broker whose copy it becomes. */
  readonly source: CatalogServer | undefined;
  /** The masters and name servers that give up their own tables. */
  readonly joining: readonly CatalogServer[];
  /** What the operator must decide first. */
  readonly conflicts: readonly string[];
}

/** @param from the set whose copy recovers a frozen catalog @throws Error unless every server has answered */
export async function previewAdoption(
  cluster: Cluster,
  choice: Pick<BrokerChoice, "cluster">,
  from: string | undefined,
): Promise<AdoptionPlan> {
  await cluster.mastersToChange(choice);
  const servers = await catalogServers(cluster, choice);
  requireComplete(cluster);
  const homes = new Set(servers.flatMap(({ status }) => status?.home ?? []));
  if (homes.size === 0) throw new Error("no server has catalogSet. Set it on all of them, and restart them.");
  if (homes.size > 1) throw new Error(`the servers differ in catalogSet: ${[...homes].join(", ")}.`);
  const [homeName] = homes;
  const heads = servers.filter(({ id, status }) => id === MASTER_ID && status !== undefined);
  const home = heads.find(({ name }) => name === homeName);
  const lacking = servers.find(({ name, status }) => !status && heads.some((head) => head.name === name));
  if (lacking !== undefined) throw new Error(`${memberName(lacking)} has no catalogSet, unlike its master.`);
  if (home === undefined) throw new Error(`catalogSet names ${homeName}, but no such master has that key.`);
  const masters = heads.filter(isBroker);
  const fault = faultOf(home, heads);
  if (fault !== undefined) {
    return {
      servers,
      home,
      source: sourceOf(servers.filter(isBroker), home, from, fault),
      joining: [],
      conflicts: [],
    };
  }
  if (from !== undefined) throw new Error("the catalog is not frozen, so --from would only lose changes.");
  const joining = heads.filter(({ status }) => status!.state === "apart");
  const conflicts = joining.length === 0
    ? []
    : await conflictsOf(cluster, masters, [...new Set([home, ...joining])]);
  return { servers, home, source: undefined, joining, conflicts };
}

/** The home first: the others then copy from it. */
export async function applyAdoption(cluster: Cluster, { servers, home, source, joining }: AdoptionPlan) {
  // A set that is away must still report its topics and quotas, which a name server with its stamp can't show.
  const stamps = servers.filter((one) => isBroker(one) || one.status?.catalogId !== source?.status?.catalogId)
    .flatMap(({ status }) => status?.stamp ?? []);
  const lastRecoveryMs = Math.max(...servers.map(({ status }) => status?.recoveredAtMs ?? 0));
  await adoptCatalog(home, {
    source: source === home ? undefined : source?.address,
    stamps,
    recoveredAtMs: source && Math.max(Date.now(), lastRecoveryMs + 1),
  });
  // A master that follows already may have topics from before, if an adoption was interrupted.
  const others = servers.filter((server) =>
    server !== home && server.id === MASTER_ID &&
    (joining.includes(server) || (isBroker(server) && (server.status?.state ?? "apart") !== "apart"))
  );
  for (const server of others) await cluster.attempt(server, () => adoptCatalog(server, { stamps: [] }));
}

export function changeCounterOf({ status }: CatalogServer): number {
  return status?.stamp?.counter ?? 0;
}

/** A master comes before its slaves. @param servers not empty */
export function newestCopyOf(servers: readonly CatalogServer[]): CatalogServer {
  return servers.toSorted((a, b) => changeCounterOf(b) - changeCounterOf(a) || a.id - b.id)[0];
}

/** `userServers` gives name servers no cluster. */
function isBroker({ cluster }: Broker): boolean {
  return cluster !== "";
}

function requireComplete(cluster: Cluster): void {
  if (cluster.failures.length > 0) throw new Error("nothing was changed, because every server must answer.");
}

/** Why the operator must choose a copy, if so. */
function faultOf(home: CatalogServer, heads: readonly CatalogServer[]): string | undefined {
  const { state, problem, catalogId } = home.status!;
  if (state === "frozen") return `the catalog is frozen, because ${problem}`;
  if (catalogId === undefined) return undefined;
  const foreign = heads.find(({ status }) => (status!.catalogId ?? catalogId) !== catalogId);
  return foreign && `${memberName(foreign)} has another catalog than ${home.name}`;
}

function sourceOf(
  brokers: readonly CatalogServer[],
  home: CatalogServer,
  from: string | undefined,
  fault: string,
): CatalogServer {
  // A home from a backup older than the catalog has tables, but no stamp.
  const copies = [...Map.groupBy(brokers, ({ name }) => name).values()].map(newestCopyOf)
    .filter(({ name, status }) => status?.stamp !== undefined || name === home.name);
  const source = copies.find(({ name }) => name === from);
  if (source !== undefined) return source;
  const choices = copies.map((one) => `${one.name} (change ${changeCounterOf(one)})`).join(", ");
  throw new Error(`${fault}. Name the set whose copy is to count with --from: ${choices}.`);
}

/** @param owners the servers whose users and quotas must be equal */
async function conflictsOf(cluster: Cluster, masters: readonly Broker[], owners: readonly Broker[]) {
  const passwords = new Map<string, string[]>();
  const compare = async (
    what: string,
    servers: readonly Broker[],
    tableOf: (server: Broker) => Promise<Table>,
    mayBeMissing = false,
  ) => {
    const tables = await cluster.each(servers, tableOf);
    if (tables.length < servers.length) throw new AllFailedError();
    return differences(tables, { mayBeMissing }).map((text) => `${what} ${text}`);
  };
  // How a set has stored its messages stays as it is, and so does its order flag.
  const isShared = (attribute: string) => TOPIC_ATTRIBUTES.get(attribute)?.changeable ?? true;
  return [
    ...await compare("user", owners, (server) => usersOf(server, passwords)),
    ...await compare("rule of", owners, rulesOf),
    ...await compare("quota", owners.filter(isBroker), quotasOf),
    ...await compare("topic", masters, (master) => topicsOf(master, isShared), true),
    ...await compare("group", masters, groupsOf, true),
  ];
}
