// SPDX-License-Identifier: Apache-2.0
import { test } from "node:test";
import { type AdminPeer, adminPeer } from "../../../src/requests/ask.ts";
import { putGroup } from "../../../src/requests/groups.ts";
import { putTopic } from "../../../src/requests/topics.ts";
import { type GroupConfig, groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { TestClient } from "./client.ts";

const TIMEOUT_MS = 120_000;
/** Signs the admin requests, which matters only where a test turns access control on. */
export const ROOT = { accessKey: "root", secretKey: "root-password-for-tests" };
export const ACCESS_CONTROL = {
  authenticationEnabled: true,
  authorizationEnabled: true,
  innerClientAuthenticationCredentials: JSON.stringify(ROOT),
};

export function createTopic(
  admin: AdminPeer,
  name: string,
  type = "NORMAL",
  queueCount = 1,
  attributes: Record<string, string> = {},
): Promise<void> {
  const config = topicConfig(name, { readQueueNums: queueCount, writeQueueNums: queueCount });
  return putTopic(admin, config, new Map([["+message.type", type], ...Object.entries(attributes)]));
}

export function createGroup(admin: AdminPeer, name: string, config: Partial<GroupConfig>): Promise<void> {
  return putGroup(admin, { ...groupConfig(name), ...config });
}

export const LITE_TOPICS = ["enableLmq=true", "enableMultiDispatch=true"];

export function createLiteGroup(
  admin: AdminPeer,
  name: string,
  parent: string,
  more: Record<string, string> = {},
  config: Partial<GroupConfig> = {},
): Promise<void> {
  const entries = Object.entries({ "lite.bind.topic": parent, ...more });
  return createGroup(admin, name, {
    ...config,
    attributes: new Map(entries.map(([key, value]) => [`+${key}`, value])),
  });
}

type Defer = (cleanUp: () => unknown) => void;

/** A broker with a gRPC port. */
export async function startWorld(defer: Defer, ...pairs: string[]) {
  const cluster = await startTestCluster(
    "grpcServerPort=0",
    "grpcClientConsumerMinLongPollingTimeoutMillis=0",
    "timerPrecisionMs=100",
    ...pairs,
  );
  defer(() => cluster.stop());
  const remoting = new RemotingClient({ credentials: ROOT });
  defer(() => remoting.close());
  const connect = (scheme = "http") => {
    const client = new TestClient(`${scheme}://${cluster.broker.grpcAddress}`);
    defer(() => client.close());
    return client;
  };
  let client: TestClient | undefined;
  const admin = adminPeer(remoting, cluster.broker.address, TIMEOUT_MS);
  return {
    cluster,
    admin,
    connect,
    defer,
    /** Connects on first use. */
    get client() {
      return client ??= connect();
    },
  };
}

export function grpcTest(
  name: string,
  pairs: string[],
  run: (world: Awaited<ReturnType<typeof startWorld>>) => Promise<void>,
): void {
  test(name, { timeout: TIMEOUT_MS }, async () => {
    const cleanUps: (() => unknown)[] = [];
    try {
      await run(await startWorld((cleanUp) => cleanUps.unshift(cleanUp), ...pairs));
    } finally {
      for (const cleanUp of cleanUps) await cleanUp();
    }
  });
}
