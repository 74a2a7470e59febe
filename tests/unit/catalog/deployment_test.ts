// SPDX-License-Identifier: Apache-2.0
/** The steps that a deployment takes for the catalog, against running servers. */
import assert from "node:assert/strict";
import { Cluster } from "../../../src/admin/cluster.ts";
import { recoverCatalog, serversWithoutCatalog } from "../../../src/deploy/catalog.ts";
import { serversOf } from "../../../src/deploy/servers.ts";
import type { Site } from "../../../src/deploy/site.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { siteWith } from "../deploy/sites.ts";
import { eventually } from "../../harness/until.ts";
import { type CatalogCluster, catalogTest, credentialsOf, TIMEOUT_MS } from "./cluster.ts";

/** Describes broker-a, broker-b and the name server. */
function siteOf({ a, b, nameServer }: CatalogCluster, catalogSet: string): Site {
  const site = siteWith();
  const hosts = ["127.0.0.1"];
  const description = {
    ...site.description,
    catalogSet,
    hosts,
    nameServers: hosts,
    ports: { ...site.description.ports, nameServer: nameServer!.port },
    sets: [a, b].map(({ name, port }) => ({ name, hosts, port })),
  };
  return { ...site, description };
}

async function asInnerUser<T>(cluster: CatalogCluster, use: (admin: Cluster) => Promise<T>): Promise<T> {
  const credentials = credentialsOf("inner");
  const admin = new Cluster({ nameServers: cluster.nameServerAddress, timeoutMs: TIMEOUT_MS, credentials });
  return await use(admin).finally(() => admin.close());
}

catalogTest("a move waits for no server whose new home still follows the old one", async (cluster) => {
  await cluster.stopNameServer();
  cluster.pairs = ["catalogSet=broker-b"];
  await cluster.startNameServer();
  const site = siteOf(cluster, "broker-b");
  const awaited = async () => {
    const found = await asInnerUser(cluster, (admin) => serversWithoutCatalog(site, admin, serversOf(site)));
    return found.map(({ server }) => server.kind);
  };
  assert.equal((await cluster.status(cluster.nameServer!)).state, "waiting");
  assert.deepEqual(await awaited(), []);
  await cluster.b.stop();
  assert.deepEqual(await awaited(), ["namesrv"]);
});

catalogTest(
  "a home that has lost a deletion is recovered from a set that has it, despite a higher counter",
  async (cluster) => {
    const { a, b, rmq } = cluster;
    await cluster.createUser("alice");
    const forgetLaterChanges = await cluster.snapshot(a);
    await cluster.settled();
    await rmq.ok("user", "delete", "alice", "--yes");
    await Promise.all([a.stop(), b.stop(), cluster.stopNameServer()]);
    forgetLaterChanges();
    // Each start, like each election, raises the counter.
    for (let count = 0; count < 3; count++) {
      await a.stop();
      await cluster.start(a);
    }
    await cluster.startNameServer();
    await cluster.start(b);
    await cluster.registered();
    await eventually(async () => (await cluster.status(a)).state === "frozen");
    const recover = () =>
      asInnerUser(cluster, (admin) => recoverCatalog(siteOf(cluster, "broker-a"), admin, assert.fail));
    const source = await recover();
    await cluster.settled();
    assert.equal(await cluster.codeFor("alice", a), ResponseCode.NO_PERMISSION);
    assert.deepEqual([source, await recover()], ["broker-b", undefined]);
  },
);
