// SPDX-License-Identifier: Apache-2.0
/** An operator frees a stock orderly consumer. */
import assert from "node:assert/strict";
import { startOnCall } from "../unit/cli/admin/on_call.ts";
import { Driver } from "./driver.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest, VERSIONS } from "./suite.ts";

for (const version of VERSIONS) {
  const name =
    `an orderly consumer of ${version} whose buffer is full goes on after a skip, and gets the resend`;
  interopTest(name, { needs: [version] }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const workspace = cleanup.adopt(await Workspace.create(), (opened) => opened.remove());
    const world = cleanup.adopt(await startOnCall(), (opened) => opened.stop());
    const driver = cleanup.adopt(await Driver.start(version, workspace), (opened) => opened.stop());
    const { rmq } = world;
    const [id] = await world.topic("orders", "poison");
    await rmq.ok("message", "send", "orders", "later", "--repeat", "200");
    await rmq.ok("message", "send", "orders", "last");
    const held = driver.hold("OrderlyPoison", {
      namesrv: rmq.nameServers,
      topic: "orders",
      group: "billing",
    });
    await held.printed("BLOCKED");
    const { code, message } = await world.holdupLater("billing");
    assert.deepEqual([code, message.messageId], ["blocked", id]);
    await rmq.ok("group", "skip", "billing", "orders", "0", "0", "--dead-letter", "-y");
    await held.printed("DRAINED");
    assert.deepEqual(await world.outcomes(id), { billing: "dead" });
    await rmq.ok("dlq", "resend", "billing", "--all", "-y");
    await held.printed("RESENT");
    await world.reaches("billing", [0, 0, 0, 0]);
    held.release();
    assert.equal((await held.result).failure, undefined);
  });
}
