// SPDX-License-Identifier: Apache-2.0
/** The scenarios of `clients_test.ts` through `rmq proxy`, in front of an `rmq` broker and of an Apache broker. */
import assert from "node:assert/strict";
import { notLongRun } from "../harness/skips.ts";
import { caseKey, CASES, OLD } from "./client_cases.ts";
import type { Driver, Result } from "./driver.ts";
import { startRemotingProxy } from "./remoting_proxy.ts";
import { type Make, newBrokerSite, startBroker } from "../harness/processes/servers.ts";
import { interopTest, lazily, VERSIONS } from "./suite.ts";
import { startWorldOfAll } from "./world.ts";

const SCENARIOS_AT_ONCE = 4;
const casesOf = (version: string) =>
  CASES.filter(({ args, only5x }) => args !== OLD && !(only5x && version.startsWith("4.")));

async function runAll(driver: Driver, namesrv: string): Promise<Map<string, Result>> {
  const results = new Map<string, Result>();
  const runs = new Map(casesOf(driver.version).map((one) => [caseKey(one.scenario, one.args), one]))
    .entries();
  await Promise.all(Array.from({ length: SCENARIOS_AT_ONCE }, async () => {
    for (const [key, { scenario, args }] of runs) {
      const topic = `${scenario}_${args?.model ?? ""}${driver.version.replaceAll(".", "_")}`;
      results.set(key, await driver.run(scenario, { namesrv, topic, group: `group_${topic}`, ...args }));
    }
  }));
  return results;
}

async function runAgainst(make: Make) {
  const { workspace, nameServer, drivers } = await startWorldOfAll();
  const site = await newBrokerSite(workspace, {
    name: "broker-a",
    cluster: "ClusterA",
    namesrv: nameServer.address,
    properties: { bindAddress: "127.0.0.1", recallMessageEnable: true },
  });
  const broker = await startBroker(make, site, workspace);
  const proxy = await startRemotingProxy(nameServer.address);
  try {
    const results = await Promise.all([...drivers].map(async ([version, driver]) => {
      await driver.mustRun("AwaitQueues", { namesrv: proxy.address, topic: site.name, count: 1 });
      // Warms up the JVM: cold clients that all start together exceed their fixed timeouts.
      await driver.mustRun("SendSync", { namesrv: proxy.address, topic: `Warming_${version[0]}` });
      return [version, await runAll(driver, proxy.address)] as const;
    }));
    return new Map(results);
  } finally {
    for (const driver of drivers.values()) await driver.stop();
    await Promise.all([proxy.child.stop(), broker.kill(), nameServer.child.stop()]);
    await workspace.remove();
  }
}

for (const make of ["rmq", "apache-5.5.0"] as const) {
  const world = lazily(() => runAgainst(make));
  for (const version of VERSIONS) {
    for (const { name, scenario, args, check } of casesOf(version)) {
      const options = { needs: [version, "5.5.0"] as const, skip: notLongRun };
      interopTest(`client ${version} through the proxy to ${make}: ${name}`, options, async () => {
        const result = (await world.get()).get(version)!.get(caseKey(scenario, args))!;
        assert.equal(result.failure, undefined);
        check(result, version, make);
      });
    }
  }
}
