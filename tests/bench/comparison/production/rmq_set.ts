// SPDX-License-Identifier: Apache-2.0
/** What `rmq cluster init` generates for three hosts, with a process for each server. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Cluster } from "../../../../src/admin/cluster.ts";
import {
  descriptionFile,
  portsOf,
  readDescription,
  readDocument,
} from "../../../../src/deploy/description.ts";
import { generate, writeGenerated } from "../../../../src/deploy/generate.ts";
import { RunningCluster } from "../../../../src/deploy/readiness.ts";
import { argumentsOf, serversOf, titleOf } from "../../../../src/deploy/servers.ts";
import { addressAt, localSite, nameServerAddresses, type Site } from "../../../../src/deploy/site.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { type AdminPeer, adminPeer } from "../../../../src/requests/ask.ts";
import { Child, PATIENCE_MS, runToEnd } from "../../../harness/processes/child.ts";
import { freePort } from "../../../harness/processes/ports.ts";
import { rmqCommand, spawnRmq } from "../../../harness/processes/rmq.ts";
import { BROKER_NAME } from "../../grpc/messages.ts";
import { SHORT_LEASES } from "../../grpc/servers.ts";

/** A running set of Apache or `rmq`. */
export interface BrokerSet {
  /** The master's remoting address and process. */
  readonly address: string;
  readonly pid: number;
  /** Every server, also name servers and controllers. */
  readonly pids: readonly number[];
  readonly caFile: string;
  /** The master, for a super user. */
  readonly admin: AdminPeer;
}

/** @param owner ends the servers */
export async function startRmqSet(
  directory: string,
  owner: AsyncDisposableStack,
): Promise<BrokerSet & { readonly grpcPort: number }> {
  const site = await generateSite(directory);
  const servers = serversOf(site).map((server) => {
    const [args, name] = [argumentsOf(site, server), titleOf(server)];
    const child = server.kind === "etcd" ? new Child("etcd", args, { name }) : spawnRmq(args, name);
    owner.defer(async () => void await child.kill());
    return { ...server, pid: child.pid };
  });
  const caFile = join(site.folder, "ca.pem");
  const secretKey = readFileSync(join(site.folder, "secrets", "admin.secret"), "utf8").trim();
  const connection = { credentials: { accessKey: "admin", secretKey }, tls: { trustCertPath: caFile } };
  const cluster = new Cluster({
    ...connection,
    nameServers: nameServerAddresses(site).join(";"),
    timeoutMs: 10_000,
  });
  const client = new RemotingClient(connection);
  owner.defer(() => client.close());
  const [set] = site.description.sets;
  const running = new RunningCluster(site, cluster, PATIENCE_MS, new AbortController().signal);
  const host = await running.untilWhole().then(() => running.masterOf(set)).finally(() => cluster.close());
  const address = addressAt(site, host!, set.port);
  return {
    address,
    pid: servers.find((server) => server.kind === "broker" && server.host === host)!.pid,
    pids: servers.map(({ pid }) => pid),
    caFile,
    admin: adminPeer(client, address, PATIENCE_MS),
    grpcPort: site.port(host!, set.grpcPort!),
  };
}

async function generateSite(directory: string): Promise<Site> {
  const folder = join(directory, "bench");
  const [command, ...first] = rmqCommand();
  await runToEnd(command, [...first, "cluster", "init", folder, "--hosts", "mq1,mq2,mq3"], {
    name: "rmq cluster init",
    env: { HOME: directory },
  });
  const document = readDocument(folder);
  document.setIn(["sets", 0, "name"], BROKER_NAME);
  document.set("catalogSet", BROKER_NAME);
  for (const [key, value] of Object.entries(SHORT_LEASES)) document.setIn(["brokerSettings", key], value);
  // A master that returns to its first host would move in the middle of a load.
  document.set("nameServerSettings", { controllerPreferredMasterDelay: 3_600_000 });
  writeFileSync(descriptionFile(folder), document.toString());
  const description = readDescription(folder);
  const site = localSite(
    folder,
    description,
    await freePort(portsOf(description).map((_, offset) => offset)),
  );
  const generated = await generate(site);
  const files = new Map(
    [...generated.files].map(([path, text]) => [path, text.replaceAll("0.0.0.0", "127.0.0.1")]),
  );
  writeGenerated(site, { ...generated, files });
  return site;
}
