// SPDX-License-Identifier: Apache-2.0
/** An application changes its client, and no command tells the broker. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startOnCall } from "../../cli/admin/on_call.ts";
import { bodyOf } from "../../grpc/client.ts";
import { eventually } from "../../../harness/until.ts";
import { Copies } from "./steps.ts";

test("a gRPC consumer gets the retry of a consumer that pulled, and the other way round", async () => {
  await using cleanup = new AsyncDisposableStack();
  const world = cleanup.adopt(await startOnCall("messageDelayLevel=1s"), (opened) => opened.stop());
  const { address, name } = world.servers.broker;
  const copies = cleanup.adopt(new Copies(world.rmq.nameServers, address, name), (one) => one.close());
  await copies.create("orders");
  await copies.sendBack("orders", ["failed"], 1);
  await eventually(async () => await copies.storedCount("%RETRY%orders") === 1);

  const grpc = world.grpc();
  const [retry] = await grpc.next("orders", "orders");
  assert.deepEqual([bodyOf(retry), retry.topic?.name, retry.systemProperties?.deliveryAttempt], [
    "failed",
    "orders",
    2,
  ]);
  grpc.close();
  assert.deepEqual(await copies.pull(1, "orders"), ["orders failed"]);
  await world.reaches("orders", [0, 0, 0, 0]);
});
