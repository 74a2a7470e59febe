// SPDX-License-Identifier: Apache-2.0
/** Applies a change of users, rules or quotas: once at the catalog's home, and on each server that keeps its own. */
import { setTimeout } from "node:timers/promises";
import { CATALOG_COUNTER_FIELD, CONFIRMED_FOLLOWERS_FIELD } from "../../protocol/bodies/catalog.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import type { Fields } from "../../protocol/header.ts";
import { catalogStatus } from "../../requests/catalog.ts";
import type { Answers, Broker, Cluster } from "../cluster.ts";

/** Followers reconnect within this time after a failover of the home. */
const LOOKS = 8;
const LOOK_MS = 250;
const UNCONFIRMED =
  "has not confirmed the change. It copies it once it reaches the home; see `rmq catalog status`";

type Remedy = (set: string) => string;

/** What to tell of a set that is away; see `Cluster.willChange`. @param otherwise for a cluster without a catalog */
export async function accessRemedy(cluster: Cluster, otherwise?: Remedy): Promise<Remedy | undefined> {
  const home = await cluster.catalogSet();
  if (home === undefined) return otherwise;
  return (set) => set === home ? "repeat the command" : "it copies the change from the catalog";
}

/** Like `Cluster.each`. A server that follows the catalog fails unless it confirms the change. */
export async function changeAccess(
  cluster: Cluster,
  servers: readonly Broker[],
  change: (server: Broker) => Promise<unknown>,
): Promise<Answers<Broker, unknown>> {
  const home = await cluster.catalogSet();
  if (home === undefined) return await cluster.each(servers, change);
  const statuses = new Map(await cluster.each(servers, (server) => catalogStatus(server)));
  const follows = (server: Broker) => (statuses.get(server)?.state ?? "apart") !== "apart";
  const followers = [...statuses.keys()].filter(follows);
  let receipt: Fields | undefined;
  if (followers.length > 0) {
    // Any other server passes the change on.
    const first = followers.find(({ name, id }) => name === home && id === MASTER_ID) ??
      followers.find(({ id }) => id === MASTER_ID) ?? followers[0];
    const request: Broker["peer"]["request"] = async (...given) => {
      const answer = await first.peer.request(...given);
      if (answer.fields?.[CATALOG_COUNTER_FIELD] !== undefined) receipt = answer.fields;
      return answer;
    };
    await cluster.each([{ ...first, peer: { request } }], change);
  }
  const confirmed = receipt?.[CONFIRMED_FOLLOWERS_FIELD]?.split(";") ?? [];
  const lastRecoveryMs = Math.max(...statuses.values().map((status) => status?.recoveredAtMs ?? 0));
  return await cluster.each([...statuses.keys()], async (server) => {
    if (!follows(server)) return await change(server);
    if (receipt === undefined || confirmed.includes(statuses.get(server)!.follower)) return undefined;
    return await requireCopied(server, Number(receipt[CATALOG_COUNTER_FIELD]), lastRecoveryMs);
  });
}

/** The counter of a server that has missed a recovery says nothing. */
async function requireCopied(server: Broker, counter: number, lastRecoveryMs: number): Promise<void> {
  for (let look = 0; look < LOOKS; look++) {
    const { stamp, recoveredAtMs = 0 } = await catalogStatus(server) ?? {};
    if ((stamp?.counter ?? 0) >= counter && recoveredAtMs >= lastRecoveryMs) return;
    await setTimeout(LOOK_MS);
  }
  throw new Error(UNCONFIRMED);
}
