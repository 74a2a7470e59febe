// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { newBrokerSet } from "../../../../harness/broker_set.ts";

test("config set --slaves fails while the slave or the master of a pair is offline", async () => {
  const set = await newBrokerSet();
  const { master, slave } = set;
  const change = ["broker", "config", "set", "-b", "broker-a", "fileReservedTime=168", "--slaves"];
  const rmq = new Rmq(set.nameServer.address);
  try {
    mkdirSync(join(master.store, "rmq"), { recursive: true });
    writeFileSync(join(master.store, "rmq", "slaves.json"), JSON.stringify({ slaves: [slave.address] }));
    await master.start({ givesUpSlaveLog: true });
    const withoutSlave = await rmq.run(change);
    assert.deepEqual([withoutSlave.status > 0, withoutSlave.out], [true, "broker-a: changed.\n"]);
    assert.match(withoutSlave.err, new RegExp(`${slave.address}.*this slave is offline`));
    await slave.start();
    await rmq.ok(...change);
    await master.stop();
    const withoutMaster = await rmq.run(change);
    assert.notEqual(withoutMaster.status, 0);
    assert.match(withoutMaster.err, /the master is offline/);
  } finally {
    await set.stop();
  }
});
