// SPDX-License-Identifier: Apache-2.0
/** A stock Java producer times out, because the master waits for its slave, and sends its message again. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { newBrokerSet } from "../harness/broker_set.ts";
import { Driver } from "./driver.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest, VERSIONS } from "./suite.ts";

for (const version of VERSIONS) {
  interopTest(`a dedup window stores the resends of Java ${version} once`, {
    needs: [version],
    onlyRmq: true,
  }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const workspace = cleanup.adopt(await Workspace.create(), (made) => made.remove());
    const set = cleanup.adopt(await newBrokerSet("slaveTimeout=600000"), (made) => made.stop());
    const driver = cleanup.adopt(
      await Driver.start(version, workspace),
      async (started) => void await started.stop(),
    );
    await set.master.start({}, "brokerRole=SYNC_MASTER", "inSyncReplicas=2");
    const namesrv = set.nameServer.address;
    const rmq = new Rmq(namesrv);
    await rmq.ok("topic", "create", "once", "--dedup-window", "1h");
    await rmq.ok("topic", "create", "plain");
    const runs = ["once", "plain"].map((topic) => driver.hold("SendAgain", { namesrv, topic }));
    for (const { printed } of runs) await printed("TRIED");
    while ((await rmq.json("topic", "stats", "plain")).messages < 3) await setTimeout(100);
    await set.slave.start();

    const [once, plain] = await Promise.all(runs.map(({ result }) => result));
    assert.deepEqual([once.failure, plain.failure], [undefined, undefined]);
    assert.ok(plain.all("RECV", { body: "paid 1" }).length >= 3);
    const place = ({ msgId, queueId, queueOffset, body }: Record<string, string>) =>
      [body, msgId, queueId, queueOffset].join(" ");
    assert.deepEqual(once.column("SENT", "body"), ["paid 1", "paid 2"]);
    assert.deepEqual(once.all("RECV").map(place).sort(), once.all("SENT").map(place));
  });
}
