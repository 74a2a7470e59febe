// SPDX-License-Identifier: Apache-2.0
/** What the client in Go does, which speaks the same protocol with headers of its own. */
import { fileURLToPath } from "node:url";
import { testUnless } from "../harness/skips.ts";
import { Child } from "../harness/processes/child.ts";
import { buildGo, whyNoGo } from "./go_program.ts";
import {
  newBrokerSite,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { lazily } from "./suite.ts";

const SOURCE = fileURLToPath(new URL("go", import.meta.url));
const TIMEOUT_MS = 300_000;

const SCENARIOS: Record<string, string> = {
  send: "messages sent in every way come, with tags and keys, compressed or not",
  tags: "a consumer gets the tags that it wants",
  sql: "a consumer gets what its SQL92 expression says",
  order: "messages of one key come in order",
  share: "two consumers of a group share the queues",
  broadcast: "each of two consumers gets everything",
  delay: "a message with a delay level comes later",
  retry: "a message that a consumer gave back comes again",
  transaction: "what was committed comes, at once or when the broker asks; what was rolled back does not",
  poll: "a consumer that polls gets everything",
};

async function startWorld() {
  const workspace = await Workspace.create();
  const client = await buildGo(SOURCE, workspace);
  const nameServer = await startNameServer(underTest, workspace);
  const site = await newBrokerSite(workspace, {
    name: "broker-go",
    cluster: "ClusterGo",
    namesrv: nameServer.address,
    properties: { enablePropertyFilter: true, transactionTimeOut: 2000, transactionCheckInterval: 2000 },
  });
  const broker = await startBroker(underTest, site, workspace);
  const scenarios = new Child(client, [nameServer.address, site.address], { name: "go-client" });
  return { workspace, nameServer, broker, scenarios };
}

const world = lazily(startWorld);

const test = testUnless(whyNoGo(SOURCE));
const options = { timeout: TIMEOUT_MS };

for (const [name, what] of Object.entries(SCENARIOS)) {
  test(`client in Go: ${what}`, options, async () => {
    const { scenarios } = await world.get();
    const line = await scenarios.waitForLine(new RegExp(`^(ok|wrong) ${name}\\b`));
    if (line !== `ok ${name}`) throw new Error(line);
  });
}

world.teardown(async (started) => {
  await started.scenarios.ended;
  await started.broker.stop();
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
