// SPDX-License-Identifier: Apache-2.0
/** The TypeScript client against an Apache broker. */
import { SCENARIOS } from "../unit/client/simple_scenarios.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

interopTest("the TypeScript client works with Apache 5.5.0", { needs: ["5.5.0"], isLong: true }, async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace);
  const site = await newBrokerSite(workspace, {
    name: "broker-a",
    cluster: "C",
    namesrv: nameServer.address,
  });
  const broker = await startBroker("apache-5.5.0", site, workspace);
  try {
    const place = { nameServers: nameServer.address, brokerAddress: site.address };
    // Together, because most of their time is spent waiting for Apache's revive rounds.
    await Promise.all(
      Object.entries(SCENARIOS).map(([name, scenario]) =>
        scenario(place).catch((cause) => Promise.reject(new Error(`${name}: ${cause.message}`, { cause })))
      ),
    );
  } finally {
    await Promise.all([broker.kill(), nameServer.child.kill()]);
    await workspace.remove();
  }
});
