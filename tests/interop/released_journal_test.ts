// SPDX-License-Identifier: Apache-2.0
/** A set upgrades member by member, so the release must read the journal that this build writes, and the other way round. */
import assert from "node:assert/strict";
import process from "node:process";
import { noReleasedExecutable, testUnless } from "../harness/skips.ts";
import { Child } from "../harness/processes/child.ts";
import { type PoppedMessage, PopRequests } from "../harness/pop_requests.ts";
import { rmqCommand } from "../harness/processes/rmq.ts";
import { newBrokerSite, Workspace, writeBrokerConfig } from "../harness/processes/servers.ts";

const BY_KEY = { order: "true", orderByKey: "true", invisibleTime: "600000", maxAttempts: "1" };
const bodiesOf = (messages: readonly PoppedMessage[]) => messages.map(({ body }) => body);

testUnless(noReleasedExecutable)(
  "the release and this build take over each other's leases and waiting messages",
  { timeout: 300_000 },
  async () => {
    await using cleanUp = new AsyncDisposableStack();
    const workspace = await Workspace.create();
    cleanUp.defer(() => workspace.remove());
    const properties = { bindAddress: "127.0.0.1", brokerIP1: "127.0.0.1", flushDiskType: "SYNC_FLUSH" };
    const site = await newBrokerSite(workspace, { name: "broker-a", cluster: "C", namesrv: "", properties });
    const file = await writeBrokerConfig(site, workspace);
    const serve = async (
      [program, ...args]: readonly string[],
      use: (requests: PopRequests) => Promise<void>,
    ) => {
      const child = new Child(program, [...args, "broker", "-c", file], { name: "broker" });
      const requests = new PopRequests(site.address, site.name);
      try {
        await child.waitForLine(/boot success/);
        await use(requests);
      } finally {
        requests.close();
        await child.kill();
      }
    };
    const send = async (requests: PopRequests, ...bodies: string[]) => {
      for (const body of bodies) await requests.send("t", [body], { __SHARDINGKEY: body[0] });
    };
    const pop = async (requests: PopRequests, maxMsgNums: string) =>
      (await requests.pop("t", "g", { ...BY_KEY, maxMsgNums })).messages;
    let held: PoppedMessage[] = [];

    await serve(rmqCommand(), async (requests) => {
      await send(requests, "a1", "a2", "b1", "a3", "b2", "c1");
      held = [...await pop(requests, "1"), ...await pop(requests, "1"), ...await pop(requests, "1")];
      assert.deepEqual(bodiesOf(held), ["a1", "b1", "c1"]);
      await requests.ack(held[2], "g");
    });
    await serve([process.env.RMQ_RELEASED!], async (requests) => {
      assert.deepEqual(await pop(requests, "32"), []);
      await requests.ack(held[0], "g");
      held[0] = (await pop(requests, "1"))[0];
      assert.equal(held[0].body, "a2");
      await send(requests, "b3", "d1");
      assert.deepEqual(bodiesOf(await pop(requests, "32")), ["d1"]);
    });
    await serve(rmqCommand(), async (requests) => {
      assert.deepEqual(await pop(requests, "32"), []);
      for (const message of held.slice(0, 2)) await requests.ack(message, "g");
      assert.deepEqual(bodiesOf(await pop(requests, "32")), ["a3", "b2", "b3"]);
    });
  },
);
