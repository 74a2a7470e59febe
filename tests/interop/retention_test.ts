// SPDX-License-Identifier: Apache-2.0
/** Stock Java clients on topics whose retention is shorter and longer than the log's, with times to live. */
import assert from "node:assert/strict";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { newBrokerSet } from "../harness/broker_set.ts";
import { aheadClock, expire, EXPIRING } from "../unit/broker/retention/steps.ts";
import { Driver } from "./driver.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest, VERSIONS } from "./suite.ts";

for (const version of VERSIONS) {
  interopTest(`a push consumer of Java ${version} gets what is retained and has not expired`, {
    needs: [version],
    onlyRmq: true,
  }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const workspace = cleanup.adopt(await Workspace.create(), (made) => made.remove());
    const set = cleanup.adopt(await newBrokerSet(...EXPIRING), (made) => made.stop());
    const driver = cleanup.adopt(
      await Driver.start(version, workspace),
      async (started) => void await started.stop(),
    );
    const clock = aheadClock();
    const options = { givesUpSlaveLog: false, clock };
    await set.master.start(options);
    const namesrv = set.nameServer.address;
    const rmq = new Rmq(namesrv);
    await rmq.ok("topic", "create", "debug", "-q", "1", "--attribute", "reserve.time=1");
    await rmq.ok("topic", "create", "audit", "-q", "1", "--retention", "30d");
    const runs = ["debug", "audit"].map((topic) => driver.hold("Expiring", { namesrv, topic, group: topic }));
    for (const { printed } of runs) await printed("PAUSED");
    await expire(set, set.master);
    clock.aheadMs = 3_600_000;
    for (const { release } of runs) release();

    const [debug, audit] = await Promise.all(runs.map(({ result }) => result));
    assert.deepEqual([debug.failure, audit.failure], [undefined, undefined]);
    assert.deepEqual(debug.column("RECV", "queueOffset"), ["4", "5", "6"]);
    assert.deepEqual(audit.column("RECV", "queueOffset"), ["0", "1", "2", "4", "5", "6"]);
  });
}
