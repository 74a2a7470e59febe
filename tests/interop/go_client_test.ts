// SPDX-License-Identifier: Apache-2.0
/** What the client in Go does, which speaks the same protocol with headers of its own. */
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Child, runToEnd } from "./child.ts";
import { newBrokerSite, startBroker, startNameServer, underTest, Workspace } from "./servers.ts";
import { lazily, runsAll } from "./suite.ts";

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
  const client = join(workspace.path, "client");
  // No optimization, debug data or cgo: a new machine also has to compile the standard library.
  const build = ["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o", client, "."];
  await runToEnd("go", build, { name: "go", cwd: SOURCE, env: { CGO_ENABLED: "0" } });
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

function whySkipped(): string | undefined {
  if (!runsAll) return "it takes long: RMQ_INTEROP=all runs it";
  if (spawnSync("go", ["version"]).status !== 0) return "go is not installed";
  const { status, stderr } = spawnSync("go", ["mod", "download"], { cwd: SOURCE, encoding: "utf8" });
  return status === 0 ? undefined : `the client's source cannot be fetched: ${stderr.split("\n")[0]}`;
}

const skip = whySkipped();
const options = skip ? { skip } : { timeout: TIMEOUT_MS };

for (const [name, what] of Object.entries(SCENARIOS)) {
  test(`client in Go: ${what}`, options, async () => {
    const { scenarios } = await world.get();
    const line = await scenarios.waitForLine(new RegExp(`^(ok|wrong) ${name}\\b`));
    if (line !== `ok ${name}`) throw new Error(line);
  });
}

test("the servers stop on SIGTERM", options, async () => {
  const started = await world.started();
  if (!started) return;
  await started.scenarios.ended;
  await started.broker.stop();
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
