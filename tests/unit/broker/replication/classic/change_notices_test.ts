// SPDX-License-Identifier: Apache-2.0
/** A classic slave has a change of the tables when its master acknowledges it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ChangeNotices } from "../../../../../src/broker/replication/classic/change_notices.ts";
import { adminPeer } from "../../../../../src/requests/ask.ts";
import { deleteGroup } from "../../../../../src/requests/groups.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { eventually, turns } from "../../../../harness/until.ts";
import { startWithMessages, TIMEOUT_MS, withSet } from "./set_steps.ts";

test(
  "a promoted slave has the groups that were acknowledged, and no deleted one",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      const client = new RemotingClient();
      const groupsAtSlave = async () =>
        [...(await slave.api.groups()).groups.keys()].filter((name) => /^G/.test(name));
      try {
        await startWithMessages(set);
        await master.makeGroup("G-old");
        await master.api.commitOffset("G-old", "T", 0, 2);
        await master.makeGroup("G-old");
        await eventually(async () => await positionAt(slave, "T", "G-old") === 2);
        await master.makeGroup("G-new");
        assert.deepEqual(await groupsAtSlave(), ["G-old", "G-new"]);
        await deleteGroup(adminPeer(client, master.address, TIMEOUT_MS), "G-old", true);
        await master.stop();
        await slave.stop();
        await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
        assert.deepEqual([await groupsAtSlave(), await positionAt(slave, "T", "G-old")], [["G-new"], -1]);
      } finally {
        client.close();
      }
    }, "slaveTimeout=60000"),
);

test("a slave that hangs delays one change, and is waited for again when it is back", async () => {
  const clock = new ManualClock();
  const { EXCHANGE_BROKER_HA_INFO, UPDATE_AND_CREATE_TOPIC } = RequestCode;
  const dispatch = new Dispatch(
    new Map([EXCHANGE_BROKER_HA_INFO, UPDATE_AND_CREATE_TOPIC].map((code) => [code, () => ({ code: 0 })])),
  );
  new ChangeNotices({ clock, waitMs: 2000, knownSlaves: () => [], onSlaveConnected() {} }).serve(dispatch);
  const slave = new MemoryConnection();
  const report = (count: number) =>
    slave.ask(dispatch, { code: EXCHANGE_BROKER_HA_INFO, fields: { tableChangeCount: String(count) } });
  let answeredCount = 0;
  const change = async () => {
    void new MemoryConnection().ask(dispatch, { code: UPDATE_AND_CREATE_TOPIC }).then(() => answeredCount++);
    await turns(3);
    return answeredCount;
  };
  await report(-1);
  const notice = report(0);
  assert.equal(await change(), 0);
  assert.equal((await notice).fields?.tableChangeCount, "1");
  clock.advance(2000);
  await turns(3);
  assert.equal(await change(), 2);

  await report(1);
  assert.equal(await change(), 2);
  void report(3);
  await turns(3);
  assert.equal(answeredCount, 3);
});
