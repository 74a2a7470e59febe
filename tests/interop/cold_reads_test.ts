// SPDX-License-Identifier: Apache-2.0
/** A Java push consumer reads a backlog through a limit that mqadmin set before the broker was killed. */
import assert from "node:assert/strict";
import { newBrokerSite } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";
import { startWorld, withBroker } from "./world.ts";

interopTest("a limited group gets every old message once", {
  needs: ["5.5.0"],
  onlyRmq: true,
  isLong: true,
}, async () => {
  const world = await startWorld("rmq");
  const { workspace, driver, nameServer: { address: namesrv, child } } = world;
  const properties = { coldDataFlowControlEnable: true, accessMessageInMemoryHotRatio: 0 };
  const site = await newBrokerSite(workspace, { name: "b", cluster: "C", namesrv, properties });
  const args = { namesrv, topic: "Old", group: "slow" };
  const broker = ["-n", namesrv, "-b", site.address];
  await withBroker(world, "rmq", site, "kill", async () => {
    await driver.admin("updateTopic", ...broker, "-t", args.topic, "-r", "1", "-w", "1");
    await driver.mustRun("SendMany", { ...args, prefix: "old", count: 40, bytes: 1000 });
    // The first pull, of 32 messages, exceeds it.
    await driver.admin("updateColdDataFlowCtrGroupConfig", ...broker, "-g", args.group, "-v", "30000");
  });
  await withBroker(world, "rmq", site, "stop", async () => {
    const read = await driver.mustRun("ConsumeSome", { ...args, expect: 40 });
    assert.deepEqual(read.column("RECV", "queueOffset").map(Number).sort((a, b) => a - b), [
      ...Array(40).keys(),
    ]);
    const info = await driver.admin("getColdDataFlowCtrInfo", ...broker);
    assert.match(info, /"slow":30000/);
    // All 40 messages have more bytes: a period has ended in between.
    assert.ok(Number(/"coldAcc":(\d+)/.exec(info)![1]) < 40_000, info);
  });
  await Promise.all([driver.stop(), child.stop()]);
  await workspace.remove();
});
