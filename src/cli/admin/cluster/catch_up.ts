// SPDX-License-Identifier: Apache-2.0
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { describeError } from "../../../admin/checks/sentences.ts";
import { Cluster } from "../../../admin/cluster.ts";
import { CONFIG_BUNDLES_NAMESPACE } from "../../../protocol/headers/name_server.ts";
import { adminCommand } from "../command.ts";
import { settingsIn } from "../../../deploy/host_state.ts";
import { nameServerAt, takeBundle } from "../../../deploy/config_bundles.ts";
import { innerCredentialsIn } from "../../../deploy/refusals.ts";
import { readIfPresent } from "../../../deploy/secrets.ts";

/** After a power cut of the whole site no name server answers, and every server waits for these attempts. */
const ATTEMPTS = 3;
const TIMEOUT_MS = 3000;
const RETRY_MS = 1000;

export const catchUpCommand = adminCommand({
  name: "catch-up",
  summary: "Get the files that this host has missed while it was down",
  help:
    "A deployed host runs this at boot, before its servers start; don't run it while they do. It asks the " +
    "name servers for the settings and certificates that a deployment has left for HOST, and writes them " +
    "to DIRECTORY. See docs/operate/cluster.md.",
  isLocal: true,
  operands: [{ name: "DIRECTORY" }, { name: "HOST" }],
  examples: [["cluster catch-up /etc/rmq/prod 10.0.0.3", "What that host does at boot"]],
  async run({ operands: [directory, host], out }) {
    const cluster = clusterOf(directory);
    const revision = takeBundle(directory, await bundlesFor(cluster, host).finally(() => cluster.close()));
    await out.line(
      revision === undefined ? "Nothing was missed." : `Took the files of revision ${revision}.`,
    );
  },
});

/** Connects as the host's servers do. @throws Error */
function clusterOf(directory: string): Cluster {
  const name = readdirSync(directory).sort().find((one) => one.endsWith(".properties"));
  const properties = name && readIfPresent(join(directory, name));
  const settings = settingsIn(properties);
  const { accessKey, secretKey } = innerCredentialsIn(properties) ?? {};
  const nameServers = settings.get("namesrvAddr") ?? settings.get("consoleNamesrvAddr");
  if (!nameServers || !accessKey) throw new Error(`${directory} has no configuration of a deployed server.`);
  return new Cluster({
    nameServers,
    timeoutMs: TIMEOUT_MS,
    credentials: { accessKey, secretKey },
    tls: {
      trustCertPath: settings.get("tls.client.trustCertPath"),
      certPath: settings.get("tls.client.certPath"),
      keyPath: settings.get("tls.client.keyPath"),
      verifiesHostname: true,
    },
  });
}

/** Asks all name servers, because one may have been down too. @throws Error if none answers */
async function bundlesFor(cluster: Cluster, host: string): Promise<string[]> {
  for (let attempt = 1;; attempt++) {
    const outcomes = await Promise.allSettled(
      cluster.nameServers.map((address) =>
        nameServerAt(cluster, address).getKv(CONFIG_BUNDLES_NAMESPACE, host)
      ),
    );
    const problems = outcomes.flatMap((one) => one.status === "rejected" ? describeError(one.reason) : []);
    if (problems.length < outcomes.length) {
      return outcomes.flatMap((one) => one.status === "fulfilled" ? one.value ?? [] : []);
    }
    if (attempt === ATTEMPTS) throw new Error(`no name server answers: ${problems.join("; ")}`);
    await setTimeout(RETRY_MS);
  }
}
