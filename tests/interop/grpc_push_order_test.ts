// SPDX-License-Identifier: Apache-2.0
/** The official Node.js push consumer when it hangs, crashes, or starts before its FIFO topic. */
import assert from "node:assert/strict";
import { added, exactStatuses, unfinishedCount } from "../../src/admin/groups/group_status.ts";
import { topicConfigOf } from "../../src/requests/topics.ts";
import { bodyOf } from "../unit/grpc/client.ts";
import { createGroup, createTopic, startWorld } from "../unit/grpc/world.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { type Driver, installNode, type StartDriver } from "./grpc/driver.ts";
import { Workspace } from "../harness/processes/servers.ts";

let startNode: StartDriver;
const skip = notAllInterop ?? await installOrSkip("the Node.js gRPC client", async () => {
  startNode = await installNode();
});
const HANGS = "sleep600000";

type World = Awaited<ReturnType<typeof startWorld>>;

/** @param run gets a function that starts a push consumer of the group `g` on the topic `t` */
function pushTest(
  name: string,
  pairs: string[],
  run: (world: World, push: () => Promise<Driver>) => Promise<void>,
) {
  testUnless(skip)(name, { timeout: 300_000 }, async () => {
    await using cleanUp = new AsyncDisposableStack();
    const defer = (step: () => unknown) => cleanUp.defer(async () => void await step());
    const workspace = await Workspace.create();
    defer(() => workspace.remove());
    const world = await startWorld(defer, ...pairs);
    await run(world, async () => {
      const driver = startNode(workspace.path, world.cluster.broker.grpcAddress!);
      defer(() => driver.child.kill());
      await driver.run("push", "t", "g");
      return driver;
    });
  });
}

pushTest(
  "a consumer that hangs in one message group gets all others",
  [],
  async ({ admin, client }, push) => {
    await createTopic(admin, "t", "FIFO", 4);
    await client.receive("t", "g");
    const others = Array.from({ length: 22 }, (_, at) => `m${at}`);
    for (const body of [HANGS, ...others]) await client.send("t", body, { messageGroup: body });
    await (await push()).received("g", HANGS, ...others);
  },
);

pushTest("a consumer that starts before its FIFO topic keeps the order", [], async ({ client }, push) => {
  const driver = await push();
  for (const body of ["sleep1000", HANGS, "overtaker"]) await client.send("t", body, { messageGroup: "a" });
  await driver.received("g", HANGS);
  await client.send("t", "other", { messageGroup: "b" });
  assert.deepEqual((await driver.received("g", "other")).map(({ body }) => body), [
    "sleep1000",
    HANGS,
    "other",
  ]);
});

pushTest(
  "only the message at which a consumer crashes is a dead letter",
  ["defaultInvisibleTimeMills=3000"],
  async ({ admin, client }, push) => {
    await createTopic(admin, "t");
    await createGroup(admin, "g", { retryMaxTimes: 1 });
    await client.receive("t", "g");
    // These are still being processed when the consumer dies.
    const healthy = ["sleep1000", "sleep1001", "sleep1002"];
    for (const body of [healthy[0], HANGS, ...healthy.slice(1)]) await client.send("t", body);
    for (let crashes = 0; crashes < 2; crashes++) {
      const driver = await push();
      await driver.received("g", HANGS);
      await driver.child.kill();
    }
    await eventually(async () => await topicConfigOf(admin, "%DLQ%g") !== undefined);
    await push();
    await eventually(async () => unfinishedCount((await exactStatuses(admin, "g")).reduce(added)) === 0);
    assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), [HANGS]);
  },
);
