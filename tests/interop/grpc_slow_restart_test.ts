// SPDX-License-Identifier: Apache-2.0
/** A broker restarts while the official Java push consumers work through a backlog that outlasts their leases. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { adminPeer } from "../../src/requests/ask.ts";
import { lagOf } from "../../src/admin/groups/group_facts.ts";
import { consumeStats } from "../../src/requests/offsets.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { TestClient } from "../unit/grpc/client.ts";
import { createGroup, createTopic } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { eventually, until } from "../harness/until.ts";
import { AckLedger } from "./ack_ledger.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { installJavaPush, type StartDriver } from "./grpc/driver.ts";
import { freePort } from "../harness/processes/ports.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";

const MESSAGE_COUNT = 240;
const KEY_COUNT = 8;
const OUTAGE_MS = 6000;
const LEASE_MS = 20_000;
/** Each names a topic and its group. The client has four threads, also for the message groups of FIFO. */
const WORK_MS = { NORMAL: 600, FIFO: 800 };
const TYPES = Object.keys(WORK_MS) as (keyof typeof WORK_MS)[];

let startPush: StartDriver;
const noClient = notAllInterop ?? await installOrSkip("the Java gRPC client", async () => {
  startPush = await installJavaPush();
});

async function fill(endpoint: string): Promise<void> {
  const client = new TestClient(`http://${endpoint}`);
  try {
    for (let serial = 0; serial < MESSAGE_COUNT; serial++) {
      await client.send("NORMAL", String(serial));
      await client.send("FIFO", String(serial), { messageGroup: `key-${serial % KEY_COUNT}` });
    }
  } finally {
    client.close();
  }
}

testUnless(noClient)("a clean restart under slow push consumers repeats no delivery", {
  timeout: 600_000,
}, async () => {
  await using stack = new AsyncDisposableStack();
  const workspace = stack.adopt(await Workspace.create(), (one) => one.remove());
  const nameServer = await startNameServer("rmq", workspace);
  stack.defer(async () => void await nameServer.child.kill());
  const grpcServerPort = await freePort();
  const properties = { bindAddress: "127.0.0.1", grpcServerPort, defaultInvisibleTimeMills: LEASE_MS };
  const place = { name: "broker-a", cluster: "Grpc", namesrv: nameServer.address };
  const site = await newBrokerSite(workspace, { ...place, properties });
  let broker = await startBroker("rmq", site, workspace);
  stack.defer(async () => void await broker.kill());
  const remoting = stack.adopt(new RemotingClient(), (one) => one.close());
  const admin = adminPeer(remoting, site.address, PATIENCE_MS);
  const endpoint = `127.0.0.1:${grpcServerPort}`;
  const ledgers = await Promise.all(TYPES.map(async (type) => {
    await createTopic(admin, type, type, 4);
    await createGroup(admin, type, { consumeMessageOrderly: type === "FIFO" });
    const { child } = startPush(workspace.path, endpoint, type, type, String(WORK_MS[type]));
    stack.defer(async () => void await child.kill());
    await child.waitForLine(/^started/);
    return new AckLedger(child);
  }));
  const acknowledge = (count: number) =>
    until(() => ledgers.every(({ acknowledged }) => acknowledged.size >= count), PATIENCE_MS).catch(() => {
      throw new Error(`fewer than ${count} acks\n${ledgers.map(({ child }) => child.tail()).join("\n")}`);
    });

  await fill(endpoint);
  await acknowledge(8);
  assert.equal(await broker.stop(), "exit code 0");
  await setTimeout(OUTAGE_MS);
  assert.ok(ledgers.every(({ acknowledged }) => acknowledged.size < MESSAGE_COUNT));
  broker = await startBroker("rmq", site, workspace);
  await acknowledge(MESSAGE_COUNT);
  // Without lag, nothing can come later.
  for (const group of TYPES) {
    await eventually(async () => {
      const { offsetTable } = await consumeStats(admin, group, "");
      return offsetTable.every(([, position]) => lagOf(position).lag === 0);
    });
  }
  assert.deepEqual(ledgers.map(({ deliveryCount }) => deliveryCount), [MESSAGE_COUNT, MESSAGE_COUNT]);
  const fifo = [...ledgers[TYPES.indexOf("FIFO")].delivered].map(Number);
  for (const serials of Map.groupBy(fifo, (serial) => serial % KEY_COUNT).values()) {
    assert.deepEqual(serials, serials.toSorted((one, other) => one - other));
  }
});
