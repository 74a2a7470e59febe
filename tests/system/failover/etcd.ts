// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import { type Skip, testUnless } from "../../harness/skips.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { type Host, isOnPath, Server, spawnOn } from "./server.ts";

export const etcdMissing = isOnPath("etcd") ? undefined : "etcd is not installed";

const TIMEOUT_MS = 600_000;

/** A test that is skipped without etcd, or for the reason `skip`. */
export function etcdTest(name: string, run: () => Promise<void>, skip?: Skip): void {
  testUnless(skip, etcdMissing)(name, { timeout: TIMEOUT_MS }, run);
}

/** One member of etcd for each host, not yet started. */
export async function etcdMembers(
  directory: string,
  hosts: readonly Host[],
  { scheme = "http", args = [] as readonly string[] } = {},
): Promise<{ members: Server[]; endpoints: string[] }> {
  const ports = await Promise.all(hosts.map(() => freePort([0, 1])));
  const endpoints = hosts.map(({ ip }, index) => `${scheme}://${ip}:${ports[index]}`);
  const peers = hosts.map(({ ip }, index) => `http://${ip}:${ports[index] + 1}`);
  const members = hosts.map((host, index) => {
    const name = `etcd-${index + 1}`;
    const command = [
      ...[
        "etcd",
        `--name=${name}`,
        `--data-dir=${join(directory, name)}`,
        "--logger=zap",
        "--log-level=error",
      ],
      ...[`--listen-client-urls=${endpoints[index]}`, `--advertise-client-urls=${endpoints[index]}`],
      ...[`--listen-peer-urls=${peers[index]}`, `--initial-advertise-peer-urls=${peers[index]}`],
      `--initial-cluster=${peers.map((url, index) => `etcd-${index + 1}=${url}`).join(",")}`,
      // The default since 3.5. Without it, a member that returns from a partition forces an election.
      "--pre-vote=true",
      ...args,
    ];
    return new Server(name, host, ports[index], async () => spawnOn(host, name, command));
  });
  return { members, endpoints };
}
