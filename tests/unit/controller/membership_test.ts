// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { heartbeatRequest } from "../../../src/requests/controller_api.ts";
import { MAX_MEMBERS } from "../../../src/controller/elections.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { logged } from "../../harness/logged.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { Broker, Group, SET } from "./group.ts";

const forget = (group: Group, ids?: string, isCleanLivingBroker = false) =>
  group.api().clean({ ...SET, brokerControllerIdsToClean: ids, isCleanLivingBroker });

test("an id goes to one broker, which may repeat its request", async () => {
  const group = new Group();
  const apply = (controller: number, appliedBrokerId: number, registerCheckCode: string) =>
    group.api(controller).applyBrokerId({ ...SET, appliedBrokerId, registerCheckCode });
  await assert.rejects(apply(0, 2, "x:1;1"), { code: 2014 });
  const outcomes = await Promise.allSettled([apply(0, 1, "x:1;1"), apply(1, 1, "y:1;1")]);
  assert.deepEqual(outcomes.map(({ status }) => status), ["fulfilled", "rejected"]);
  await apply(2, 1, "x:1;1");
  assert.equal(await group.api().nextBrokerId(SET), 2);
  await assert.rejects(group.api().nextBrokerId({ ...SET, clusterName: "D" }), /belongs to the cluster C/);
  for (let id = 2; id <= MAX_MEMBERS; id++) await apply(0, id, `x:${id};1`);
  await assert.rejects(apply(0, MAX_MEMBERS + 1, "z:1;1"), /rmq broker forget/);
});

test("only the master changes the in-sync set, and only from its present epochs", async () => {
  const group = await Group.running();
  await group.alter(1, 2);
  const dead = await group.join();
  dead.kill();
  await group.pass(0);
  const cases: [number, number, number, number[], number][] = [
    [2, 9, 9, [2, 1], 2013],
    [2, 1, 3, [2], 2002],
    [1, 0, 3, [1], 2000],
    [1, 1, 2, [1], 2001],
    [1, 1, 3, [1, 7], 2003],
    [1, 1, 3, [1, 4], 2006],
    [1, 1, 3, [2], 2013],
  ];
  for (const [masterBrokerId, masterEpoch, syncStateSetEpoch, syncStateSet, code] of cases) {
    const master = { brokerName: "a", masterBrokerId, masterEpoch };
    await assert.rejects(group.api().alterSyncStateSet(master, { syncStateSet, syncStateSetEpoch }), {
      code,
    });
  }
  assert.deepEqual(await group.alter(1, 2, 3), {
    syncStateSet: [1, 2, 3],
    syncStateSetEpoch: 4,
    eligible: [],
  });
  group.brokers[1].kill();
  await group.pass(0);
  await group.alter(1, 2);
  const fence = { brokerName: "a", masterBrokerId: 1, masterEpoch: 1, fence: true };
  await group.api().alterSyncStateSet(fence, { syncStateSet: [1, 2], syncStateSetEpoch: 5 });
  assert.equal(group.record.setEpoch, 6);
});

test("a master that sends but does not receive can't drop its slaves", async () => {
  const group = await Group.running();
  group.areBrokersDeaf = true;
  await Promise.all([assert.rejects(group.alter(1), /does not receive/), group.pass(3000)]);
  assert.deepEqual(group.record.inSync, [1, 2, 3]);
});

test("a change whose outcome is unknown is not reported as refused", async () => {
  const group = await Group.running();
  group.outcome = (_, operation) => operation === "swap" ? { requestMs: 4000 } : {};
  await Promise.all([assert.rejects(group.alter(1), { code: 1 }), group.pass(5000)]);
  assert.deepEqual(group.record.inSync, [1]);
});

test("a broker may move, but a copy of a running one is refused", async () => {
  const group = await Group.running();
  const copy = new Broker(group, 1);
  copy.address = "elsewhere:10911";
  copy.beat();
  await assert.rejects(copy.register(), /running at b1:10911/);
  group.brokers[0].kill();
  await group.pass(0);
  assert.equal(group.record.master, 2);
  await copy.register();
  assert.equal(group.record.members[0].address, "elsewhere:10911");
});

test("forgetting spares living brokers, and epochs and ids go on afterwards", async () => {
  const group = await Group.running();
  await assert.rejects(forget(group, "3"), /is alive/);
  await assert.rejects(forget(group, "x"), /must be numbers/);
  await assert.rejects(forget(group, "8"), /does not exist/);
  await forget(group, "3", true);
  assert.deepEqual(group.state, [1, 1, [1, 2]]);
  await assert.rejects(group.brokers[2].register(), /delete its brokerIdentity/);
  for (const broker of group.brokers) broker.kill();
  await group.pass(0);
  await forget(group);
  await assert.rejects(group.api().state("a"), { code: 2008 });
  assert.equal((await group.api().replicas([])).size, 0);
  await (await group.join()).elect();
  assert.deepEqual(group.state, [4, 3, [4]]);
});

/** The backup says that all three are in sync with master 1; in fact 2 is master, alone. */
async function restored(): Promise<Group> {
  const group = await Group.running();
  const restore = group.engine.backUp();
  await group.brokers[1].elect({ designateElect: true });
  group.brokers[1].says = { epoch: 2 };
  await group.pass(1000);
  restore();
  return group;
}

test("after a restored backup the running master is confirmed in a new epoch", async () => {
  const group = await restored();
  group.registeredMaster = { address: "b2:10911", epoch: 2 };
  group.brokers[0].kill();
  const lines = await logged(() => group.pass(5000));
  assert.deepEqual(group.state, [2, 1002, [2]]);
  assert.match(lines.join("\n"), /the record was outdated; the running master stays/);
});

test("after a restored backup without a running master, only an operator elects", async () => {
  const group = await restored();
  group.registeredMaster = { address: "b1:10911", epoch: 1 };
  await group.pass(5000);
  group.brokers[1].kill();
  await group.pass(20_000);
  assert.deepEqual(group.state, [undefined, 2, []]);
  await assert.rejects(group.api().state("a"), /rmq broker elect a ID --unclean/);
  await assert.rejects(group.brokers[2].elect(), { code: 2012 });
  await group.brokers[2].elect({ designateElect: true, unclean: true });
  assert.deepEqual(group.state, [3, 1002, [3]]);
});

test("a backup from before the in-sync set shrank is noticed by the set's epoch", async () => {
  const group = await Group.running();
  const restore = group.engine.backUp();
  group.brokers[0].says = { epoch: 1, syncStateSetEpoch: (await group.alter(1)).syncStateSetEpoch };
  await group.pass(1000);
  restore();
  await group.pass(1000);
  group.brokers[0].kill();
  await group.pass(10_000);
  assert.equal(group.record.master, undefined);
});

test("a lost record is rebuilt from the running brokers, and absent ones can return", async () => {
  const group = new Group();
  const [one, two, three] = [1, 2, 3].map((id) => new Broker(group, id));
  one.says = two.says = { epoch: 7 };
  group.brokers.push(one, two);
  group.registeredMaster = { address: two.address, epoch: 7 };
  await group.pass(11_000);
  assert.deepEqual(group.state, [2, 1007, [2]]);
  assert.ok((await group.join()).id > 3);
  assert.equal((await three.register()).master?.id, 2);
});

test("a broker that brings its id to empty controllers does not become master by asking first", async () => {
  const stale = new Broker(new Group(), 2);
  await stale.register();
  await assert.rejects(stale.elect(), { code: 2012 });
});

test("a damaged record is named once, and affects no other set", async () => {
  const group = await Group.running(2, 1);
  group.engine.set("sets/0", "{");
  const lines = await logged(async () => {
    group.brokers[0].kill();
    await group.pass(3000);
  }, "error");
  assert.equal(group.record.master, 2);
  assert.equal(lines.length, 1);
  assert.match(lines[0], /the record of 0 is damaged/);
});

test("invalid requests are refused with the field's name", async () => {
  const [{ handlers }] = new Group(1).controllers;
  const { fields } = heartbeatRequest({
    ...SET,
    brokerAddr: "b:1",
    brokerId: 1,
    epoch: 1,
    maxOffset: 0,
    confirmOffset: 0,
    heartbeatTimeoutMills: 1,
    electionPriority: 1,
  });
  const cases: [number, string, string][] = [
    [RequestCode.BROKER_HEARTBEAT, "brokerId", "0"],
    [RequestCode.BROKER_HEARTBEAT, "epoch", "2147483647"],
    [RequestCode.BROKER_HEARTBEAT, "brokerAddr", "x".repeat(128)],
    [RequestCode.CONTROLLER_GET_REPLICA_INFO, "brokerName", ""],
    [RequestCode.CONTROLLER_GET_REPLICA_INFO, "brokerName", "a/"],
    [RequestCode.CONTROLLER_REGISTER_BROKER, "brokerAddress", "a\nb"],
  ];
  for (const [code, name, value] of cases) {
    const { code: answered, remark } = await new MemoryConnection().ask(handlers, {
      code,
      fields: { ...fields, [name]: value },
    });
    assert.deepEqual([answered, remark?.split(" ")[0]], [2005, name]);
  }
});
