// SPDX-License-Identifier: Apache-2.0
/** Common setup: a name server, drivers of Java clients, and brokers that take turns on a store. */
import type { ApacheVersion } from "../harness/processes/apache.ts";
import { Driver } from "./driver.ts";
import {
  type BrokerSite,
  type Make,
  type NameServer,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { presentVersions } from "./suite.ts";

/** System properties that make consumers rebalance every second. */
export const HURRY = { "rocketmq.client.rebalance.waitInterval": "1000" };

/** One driver, of 5.5.0. */
export interface World {
  readonly workspace: Workspace;
  readonly driver: Driver;
  readonly nameServer: NameServer;
}

export async function startWorld(nameServerMake: Make = underTest): Promise<World> {
  const workspace = await Workspace.create();
  const [driver, nameServer] = await Promise.all([
    Driver.start("5.5.0", workspace),
    startNameServer(nameServerMake, workspace),
  ]);
  return { workspace, driver, nameServer };
}

/** One driver per client version. */
export interface WorldOfAll {
  readonly workspace: Workspace;
  readonly nameServer: NameServer;
  readonly drivers: ReadonlyMap<ApacheVersion, Driver>;
}

export async function startWorldOfAll(
  systemProperties?: Record<string, string>,
  versions?: readonly ApacheVersion[],
): Promise<WorldOfAll> {
  const workspace = await Workspace.create();
  const [nameServer, ...drivers] = await Promise.all([
    startNameServer(underTest, workspace),
    ...presentVersions(versions).map((version) => Driver.start(version, workspace, systemProperties)),
  ]);
  return { workspace, nameServer, drivers: new Map(drivers.map((driver) => [driver.version, driver])) };
}

/** Runs a broker at a site during `use`, then stops or kills it. */
export async function withBroker<T>(
  { workspace, driver, nameServer }: World,
  make: Make,
  site: BrokerSite,
  end: "stop" | "kill",
  use: () => Promise<T>,
): Promise<T> {
  const broker = await startBroker(make, site, workspace);
  try {
    // A route for the broker's own topic shows that it has registered.
    await driver.mustRun("AwaitQueues", { namesrv: nameServer.address, topic: site.name, count: 1 });
    const result = await use();
    await (end === "stop" ? broker.stop() : broker.kill());
    return result;
  } finally {
    if (broker.isRunning) await broker.kill();
  }
}
