// SPDX-License-Identifier: Apache-2.0
/** A name server and a broker that serves MQTT, and their users. */
import { Buffer } from "node:buffer";
import { type AdminPeer, adminPeer } from "../../../src/requests/ask.ts";
import { createUser, putRules } from "../../../src/admin/users.ts";
import type { Action } from "../../../src/protocol/bodies/users.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ACCESS_CONTROL, ROOT } from "../grpc/world.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { Client, type ConnectOptions } from "./client.ts";

export const PASSWORD = "a-password-for-tests";
export const PATIENT = { timeout: 120_000 };

interface Served {
  readonly cluster: TestCluster;
  readonly port: number;
  readonly admin: AdminPeer;
  open(clientId: string, options?: ConnectOptions, version?: number): Promise<Client>;
}

export async function withCluster(pairs: string[], run: (served: Served) => Promise<void>): Promise<void> {
  const cluster = await startTestCluster("mqttPort=0", ...pairs);
  const remoting = new RemotingClient({ credentials: ROOT });
  const { address } = cluster.broker.protocols.get("mqtt")!;
  try {
    await run({
      cluster,
      port: Number(address.split(":")[1]),
      admin: adminPeer(remoting, cluster.broker.address, PATIENT.timeout),
      open: (clientId, options, version) => Client.to(address, version).connect(clientId, options),
    });
  } finally {
    remoting.close();
    await cluster.stop();
  }
}

/** @param rights such as `Allow Pub Topic:t` */
export function rulesOf(...rights: string[]) {
  return rights.map((text) => text.split(" ")).map(([decision, actions, resource]) => ({
    policyType: "Custom" as const,
    resource,
    actions: actions.split(",") as Action[],
    sourceIps: [],
    decision: decision as "Allow" | "Deny",
  }));
}

export async function addUser(admin: AdminPeer, username: string, ...rights: string[]) {
  await createUser(admin, { username, password: PASSWORD });
  await putRules(admin, { username, rules: rulesOf(...rights) });
  return { username, password: Buffer.from(PASSWORD) };
}

export const CLOSED = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
