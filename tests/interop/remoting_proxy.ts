// SPDX-License-Identifier: Apache-2.0
import { freePort } from "../harness/processes/ports.ts";
import { startRmq } from "../harness/processes/rmq.ts";

/** Starts `rmq proxy` with a port for remoting clients. @returns the process, and the clients' "name server" */
export async function startRemotingProxy(namesrv: string, keys: Record<string, string | boolean> = {}) {
  const port = await freePort();
  const all = {
    bindAddress: "127.0.0.1",
    grpcServerPort: await freePort(),
    remotingListenPort: port,
    ...keys,
  };
  const options = Object.entries(all).flatMap((pair) => ["--set", pair.join("=")]);
  const child = await startRmq(["proxy", "-n", namesrv, "--log-dir", "none", ...options], {
    name: "proxy",
    port,
  });
  return { child, address: `127.0.0.1:${port}` };
}
