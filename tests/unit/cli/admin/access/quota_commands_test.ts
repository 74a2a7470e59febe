// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestCluster } from "../../../../harness/cluster.ts";
import { eventually } from "../../../../harness/until.ts";
import { Rmq } from "../rmq.ts";

test("quotas are set, reach a slave that joins later, outlast a restart, and are deleted", {
  timeout: 120_000,
}, async () => {
  const master = await startTestCluster("brokerIP2=127.0.0.1");
  const running = [master];
  try {
    const rmq = new Rmq(master.nameServer.address);
    const quota = (line: string) => ["quota", ...line.split(" ")];
    assert.equal(await rmq.ok(...quota("list")), "No quotas.\n");
    await rmq.json(...quota("set --user * --connections 5 --retained-bytes 1M"));
    await rmq.ok(...quota("set --topic orders --send-bytes 64K --consume-messages 7"));
    await rmq.ok(...quota("set --topic orders --consume-messages none"));
    const mistakes: [string, RegExp][] = [
      ["set --user a", /nothing to change/],
      ["set --user a --topic b --send-bytes 1", /either --user or --topic/],
      ["set --topic a --connections 1", /--connections needs --user/],
      ["set --user a --send-messages 0", /at least 1/],
      ["set --user a --send-messages 1K", /whole number/],
      ["set --user a* --send-messages 1", /no prefixes/],
      ["delete --user a --yes", /the quota of the user a is not set/],
    ];
    for (const [line, problem] of mistakes) assert.match((await rmq.run(quota(line))).err, problem);

    await master.restartBroker();
    const slave = [`namesrvAddr=${master.nameServer.address}`, "brokerId=1", "brokerRole=SLAVE"];
    running.unshift(await startTestCluster(...slave));
    await eventually(async () => (await rmq.json(...quota("list"))).quotas[0].brokers.length === 2);
    assert.deepEqual((await rmq.rows(...quota("list"))).map((row) => row.join(" ")), [
      "user * connections 5 - - 0 all",
      "user * retained-bytes 1.0 MiB - - 0 all",
      "topic orders send-bytes 64 KiB/s 0 bytes 0 0 all",
    ]);
    const { brokers } = await rmq.json(...quota("delete --user * --yes"));
    assert.deepEqual(brokers, ["broker-a", "broker-a[1]"]);
    assert.equal(await rmq.ok(...quota("list --user *")), "No quotas.\n");
  } finally {
    for (const cluster of running) await cluster.stop();
  }
});
