// SPDX-License-Identifier: Apache-2.0
/** The sealed questions that commands ask the home of the catalog. */
import type { Cluster } from "../cluster.ts";
import type {
  HandOver,
  PeerQuestion,
  SetLookup,
  SetLookupAnswer,
  SetRemoval,
} from "../../catalog/questions.ts";
import { sealedAsk } from "../../catalog/sealed.ts";
import { type AdminPeer, ask } from "../../requests/ask.ts";
import { catalogStatus } from "../../requests/catalog.ts";

/** @param cluster signs as a super user */
export async function askHome<Answer>(
  cluster: Cluster,
  home: AdminPeer,
  question: HandOver | SetLookup | SetRemoval | PeerQuestion,
): Promise<Answer> {
  const { secretKey } = cluster;
  if (secretKey === undefined) throw new Error("the catalog answers only super users; sign as one.");
  return await sealedAsk(async (...request) => (await ask(home, ...request)).body, secretKey)(question);
}

/** Whether a broker follows the catalog. It doesn't before `rmq catalog adopt`, even if a new home has begun one. */
export async function followsCatalog(broker: AdminPeer): Promise<boolean> {
  return ((await catalogStatus(broker))?.state ?? "apart") !== "apart";
}

/** Whether any topic or group of the catalog names the set. @param cluster signs as a super user */
export async function isInCatalog(cluster: Cluster, catalogSet: string, set: string): Promise<boolean> {
  const [home] = await cluster.asking().masters({ broker: catalogSet });
  if (!await followsCatalog(home)) return false;
  return (await askHome<SetLookupAnswer>(cluster, home, { kind: "setLookup", set })).isListed;
}

/** Takes a set that is gone for good out of the rows of its topics. @param cluster signs as a super user */
export async function dropFromCatalog(cluster: Cluster, catalogSet: string, set: string): Promise<void> {
  const [home] = await cluster.asking().masters({ broker: catalogSet });
  if (await followsCatalog(home)) await askHome(cluster, home, { kind: "setRemoval", set });
}
