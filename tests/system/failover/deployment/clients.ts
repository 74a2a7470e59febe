// SPDX-License-Identifier: Apache-2.0
/** Apache's own clients, on a deployed cluster. */
import assert from "node:assert/strict";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { exchangeWithNode } from "../../../unit/deploy/official_client.ts";
import { Driver } from "../../../interop/driver.ts";
import { Workspace } from "../../../harness/processes/servers.ts";
import { eventually } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";
import type { Life } from "./life.ts";

/** A new Node.js client sends a message and receives it at each host, before and after the master's is lost. */
export async function exchangeOverGrpc(life: Life): Promise<void> {
  const [first, ...others] = life.hosts;
  await life.rmq("topic", "create", "bills", "--queues", "1");
  await exchangeWithNode(life.folder.path, `${others[0].ip}:8081`, "node-before");
  await life.machines.destroy(first);
  await eventually(async () => (await life.masters()).some((ip) => ip !== first.ip), PATIENCE_MS);
  await life.ledger.untilServed();
  for (const { ip } of others) await exchangeWithNode(life.folder.path, `${ip}:8081`, `node-after-${ip}`);
}

/** No send of the stock Java clients may fail during `chapter`, and every one must be stored. */
export function withStockClients(chapter: (life: Life) => Promise<void>) {
  return async function underStockLoad(life: Life): Promise<void> {
    const { folder } = life;
    const workspace = await Workspace.create();
    const tlsFile = join(workspace.path, "tls.properties");
    // Java reads its properties as Latin-1, which can't name the cluster's folder.
    copyFileSync(join(folder.path, "ca.pem"), join(workspace.path, "ca.pem"));
    const trust = `tls.client.trustCertPath=${join(workspace.path, "ca.pem")}`;
    writeFileSync(tlsFile, `tls.test.mode.enable=false\ntls.client.authServer=true\n${trust}\n`);
    const drivers = await Promise.all(
      (["4.9.7", "5.5.0"] as const).map((version) =>
        Driver.start(version, workspace, { "tls.enable": "true", "tls.config.file": tlsFile })
      ),
    );
    const loads = drivers.map((driver) =>
      driver.hold("StockSends", {
        namesrv: life.hosts.map(({ ip }) => `${ip}:9876`).join(";"),
        topic: "orders",
        prefix: `order-${chapter.name}_${driver.version.replaceAll(".", "")}`,
        accessKey: "admin",
        secretKey: folder.read("secrets/admin.secret").trim(),
      })
    );
    await Promise.all(loads.map((load) => load.printed("SENDING")));
    life.pause = "35s";
    await chapter(life).finally(() => loads.forEach((load) => load.release()));
    const results = await Promise.all(loads.map(({ result }) => result));
    await Promise.all(drivers.map((driver) => driver.stop()));
    await workspace.remove();
    const stored = await life.storedBodies();
    for (const result of results) {
      const acknowledged = result.column("ACKNOWLEDGED", "body");
      console.log(
        `${acknowledged.length} sends were acknowledged, the slowest in ${result.value("slowestMs")} ms`,
      );
      assert.equal(result.failure, undefined);
      assert.deepEqual(result.all("UNSENT"), []);
      assert.deepEqual(acknowledged.filter((body) => !stored.has(body)), []);
    }
  };
}
