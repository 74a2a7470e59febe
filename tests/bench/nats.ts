// SPDX-License-Identifier: Apache-2.0
/** NATS JetStream with file storage, as a second opinion on what the machine can do. */
import { spawnSync } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Authority } from "../harness/certificates.ts";
import { Child, runToEnd } from "../harness/processes/child.ts";
import { freePort } from "../harness/processes/ports.ts";
import { lineOf } from "./machine.ts";

export interface Nats {
  readonly version: string;
  readonly server: string;
  readonly driver: string;
}

const driverSource = fileURLToPath(new URL("nats", import.meta.url));

/** Pinned, because later versions may need a newer Go toolchain. */
export const NATS_VERSION = "2.15.3";

/**
 * Builds the server and the driver with Go.
 * @throws if Go is missing or the build fails
 */
export async function findNats(): Promise<Nats> {
  if (spawnSync("go", ["version"]).status !== 0) {
    throw new Error("NATS is not measured: `go` is not on the PATH");
  }
  const directory = join(homedir(), ".cache", "rmq-bench");
  const server = join(directory, "nats-server");
  const driver = join(directory, "nats-load");
  try {
    await mkdir(directory, { recursive: true });
    const install = ["install", `github.com/nats-io/nats-server/v2@v${NATS_VERSION}`];
    if (!existsSync(server)) await runToEnd("go", install, { name: "go", env: { GOBIN: directory } });
    await runToEnd("go", ["build", "-o", driver, "."], { name: "go", cwd: driverSource });
  } catch (error) {
    // Go prints its downloads first and the error last.
    const why = (error as Error).message.trimEnd().split("\n").at(-1);
    throw new Error(`NATS is not measured: Go could not build it: ${why}`, { cause: error });
  }
  return {
    server,
    driver,
    version: `NATS ${lineOf(server, ["--version"]).replace("nats-server: v", "")}, JetStream on files`,
  };
}

export async function startNats(nats: Nats, directory: string): Promise<{ server: Child; url: string }> {
  const port = await freePort();
  const args = ["-a", "127.0.0.1", "-p", `${port}`, "-js", "-sd", directory];
  const server = new Child(nats.server, args, { name: "nats-server" });
  try {
    await server.waitForLine(/Server is ready/, 20_000);
  } catch (error) {
    await server.stop();
    throw error;
  }
  return { server, url: `nats://127.0.0.1:${port}` };
}

/**
 * Starts three servers, with TLS between them too. The user may publish the load and use JetStream.
 * @param owner ends the servers
 */
export async function startNatsCluster(
  nats: Nats,
  directory: string,
  { username, password }: { username: string; password: string },
  owner: AsyncDisposableStack,
): Promise<{ url: string; caFile: string; pids: number[] }> {
  const ca = new Authority(directory);
  const { certPath, keyPath } = ca.issue("server");
  const tls = { cert_file: certPath, key_file: keyPath, ca_file: ca.certPath };
  const permissions = { publish: ["load.*", "$JS.>"], subscribe: ["_INBOX.>"] };
  const members: { listen: string; route: string }[] = [];
  while (members.length < 3) {
    members.push({ listen: `127.0.0.1:${await freePort()}`, route: `127.0.0.1:${await freePort()}` });
  }
  const servers = await Promise.all(members.map(async ({ listen, route }, index) => {
    const file = join(directory, `${index}.conf`);
    const settings = {
      server_name: `nats-${index}`,
      listen,
      tls,
      jetstream: { store_dir: join(directory, `${index}`) },
      authorization: { users: [{ user: username, password, permissions }] },
      cluster: { name: "bench", listen: route, tls, routes: members.map(({ route }) => `nats://${route}`) },
    };
    await writeFile(file, JSON.stringify(settings, null, 2));
    const server = new Child(nats.server, ["-c", file], { name: `nats-${index}` });
    return owner.adopt(server, async () => void await server.kill());
  }));
  await Promise.any(servers.map((server) => server.waitForLine(/new JetStream cluster metadata leader/)));
  const url = members.map(({ listen }) => `tls://${username}:${password}@${listen}`).join();
  return { url, caFile: ca.certPath, pids: servers.map(({ pid }) => pid) };
}
