// SPDX-License-Identifier: Apache-2.0
/** A stock push consumer misses nothing at its start, and does not stand still. */
import assert from "node:assert/strict";
import { startOnCall } from "../unit/cli/admin/on_call.ts";
import { Driver } from "./driver.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest, VERSIONS } from "./suite.ts";

for (const version of VERSIONS) {
  const name = `a new push consumer of ${version} gets what is sent while it starts, and only its tags`;
  interopTest(name, { needs: [version] }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const workspace = cleanup.adopt(await Workspace.create(), (opened) => opened.remove());
    const world = cleanup.adopt(await startOnCall(), (opened) => opened.stop());
    const driver = cleanup.adopt(await Driver.start(version, workspace), (opened) => opened.stop());
    await world.topic("orders");
    const args = { namesrv: world.rmq.nameServers, topic: "orders", group: "billing" };
    const result = await driver.mustRun("PushStart", args);
    assert.deepEqual(result.column("RECV", "body").sort(), ["first", "racing", "second", "third"]);
  });
}
