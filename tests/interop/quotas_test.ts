// SPDX-License-Identifier: Apache-2.0
/** The stock Java producer and push consumer above a quota that was set before the broker was killed. */
import assert from "node:assert/strict";
import { adminPeer } from "../../src/requests/ask.ts";
import { changeQuota, quotaUses } from "../../src/admin/quotas.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { newBrokerSite } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";
import { startWorld, withBroker } from "./world.ts";

const COUNT = 40;
const FLOOD_COUNT = 500;

interopTest("Java clients are slowed, or rejected if they do not wait, and get every message once", {
  needs: ["5.5.0"],
  onlyRmq: true,
  isLong: true,
}, async () => {
  const world = await startWorld("rmq");
  const { workspace, driver, nameServer: { address: namesrv, child } } = world;
  const site = await newBrokerSite(workspace, { name: "b", cluster: "C", namesrv });
  const client = new RemotingClient();
  const admin = adminPeer(client, site.address, 60_000);
  const args = { namesrv, topic: "Limited", group: "slow" };
  await withBroker(world, "rmq", site, "kill", async () => {
    await driver.admin(
      "updateTopic",
      "-n",
      namesrv,
      "-b",
      site.address,
      "-t",
      args.topic,
      "-r",
      "1",
      "-w",
      "1",
    );
    await changeQuota(admin, {
      type: "Topic",
      name: args.topic,
      limits: { sendMessages: 10, consumeMessages: 10 },
    });
  });
  await withBroker(world, "rmq", site, "stop", async () => {
    await driver.mustRun("SendMany", { ...args, prefix: "m", count: COUNT });
    const read = await driver.mustRun("ConsumeSome", { ...args, expect: COUNT });
    assert.deepEqual(read.column("RECV", "queueOffset").map(Number).sort((a, b) => a - b), [
      ...Array(COUNT).keys(),
    ]);
    const uses = await quotaUses(admin);
    assert.deepEqual(uses.map(({ used, rejected }) => [used, rejected]), [[COUNT, 0], [COUNT, 0]]);
    assert.ok(uses.some(({ delayed }) => delayed > 0));

    // An asynchronous producer does not wait, so it is told of each message that was not stored.
    await changeQuota(admin, { type: "Topic", name: args.topic, limits: { consumeMessages: null } });
    const flood = await driver.mustRun("SendAsync", { ...args, count: FLOOD_COUNT });
    const [sentCount, codes] = [flood.column("SENT", "queueOffset").length, flood.column("REFUSED", "code")];
    assert.deepEqual(new Set(codes), new Set([`${ResponseCode.SYSTEM_BUSY}`]));
    assert.equal(sentCount + codes.length, FLOOD_COUNT);
    assert.equal(flood.column("RECV", "queueOffset").length, COUNT + sentCount);
  });
  client.close();
  await Promise.all([driver.stop(), child.stop()]);
  await workspace.remove();
});
