// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { newBrokerSet } from "../../../../harness/broker_set.ts";
import { Rmq } from "../rmq.ts";

test(
  "--dedup-window sets the window, and warns of a topic on several sets",
  { timeout: 120_000 },
  async () => {
    const set = await newBrokerSet();
    try {
      await set.master.start();
      await (await set.member("other", "brokerName=broker-b")).start();
      const rmq = new Rmq(set.nameServer.address);
      await rmq.ok("topic", "create", "one", "--dedup-window", "2m", "-b", "broker-a");
      assert.match(await rmq.ok("topic", "show", "one"), /Dedup window:? +2m\n/);
      for (let count = 0; count < 2; count++) await rmq.ok("topic", "update", "one", "--dedup-window", "off");
      assert.match(await rmq.ok("topic", "show", "one"), /Dedup window:? +off\n/);
      assert.match(await rmq.fails("topic", "update", "one", "--dedup-window", "120"), /from 1s to 1h/);

      await rmq.ok("topic", "create", "two", "--dedup-window", "off");
      for (const args of [["update", "two", "--dedup-window", "30s", "-b", "broker-b"], ["show", "two"]]) {
        const { status, err } = await rmq.run(["topic", ...args]);
        assert.equal(status, 0);
        assert.match(err, /^warning: two is on broker-a.*broker-b\. .*one set/);
      }
    } finally {
      await set.stop();
    }
  },
);
