// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { onAnnouncement } from "../../../../../src/broker/replication/acting_master/announcement.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

const LAST = { address: "10.0.0.1:10911", haAddress: "10.0.0.1:10912" };
const MOVED = { address: "10.0.0.9:10911", haAddress: "10.0.0.9:10912" };
const NAME = { brokerName: "broker-a" };
const NAMELESS = { brokerName: undefined };

/** @param config the configuration returned at any address; undefined for no response */
function newSlave({ config = undefined as string | undefined, hasNoMaster = true, mayPause = true } = {}) {
  const told: string[] = [];
  const events: string[] = [];
  const peer = new MemoryConnection({
    onRequest: () => ({ code: ResponseCode.SUCCESS, body: new TextEncoder().encode(config) }),
  });
  const announced = onAnnouncement({
    brokerName: "broker-a",
    client: {
      request: (_, request) =>
        config === undefined ? Promise.reject(new RemotingIoError("refused")) : peer.request(request, 1000),
    },
    replicaSet: { hasNoMaster, lastMaster: LAST, announced: (haAddress) => void told.push(haAddress) },
    acting: {
      yield() {
        if (!mayPause) return undefined;
        events.push("pause");
        return { ready: Promise.resolve(), end: () => void events.push("end") };
      },
    },
  });
  return { announced, told, events };
}

test("a master at its known address is accepted and awaited while its connection lasts", async () => {
  for (const name of [NAME, NAMELESS]) {
    const { announced, told, events } = newSlave({ hasNoMaster: false });
    const connection = new MemoryConnection({ remote: "10.0.0.3:4000" });
    await announced({ ...LAST, ...name }, connection);
    assert.deepEqual([told, events], [[LAST.haAddress], ["pause"]]);
    connection.close();
    assert.deepEqual(events, ["pause", "end"]);
  }
});

test("a new address is accepted if it is the sender's own or responds as the master", async () => {
  const own = new MemoryConnection({ remote: "10.0.0.9:4000" });
  const other = new MemoryConnection({ remote: "10.0.0.3:4000" });
  const config = "brokerName=broker-a\nbrokerId=0\n";
  const cases = [
    { master: { ...MOVED, ...NAME }, from: own, config: undefined, isBelieved: true },
    { master: { ...MOVED, ...NAME }, from: other, config: undefined, isBelieved: false },
    { master: { ...MOVED, ...NAMELESS }, from: own, config: undefined, isBelieved: false },
    { master: { ...MOVED, ...NAMELESS }, from: other, config, isBelieved: true },
    { master: { ...MOVED, ...NAMELESS }, from: own, config: config.replace("-a", "-b"), isBelieved: false },
    { master: { ...MOVED, ...NAMELESS, address: undefined }, from: own, config, isBelieved: false },
    { master: { ...MOVED, ...NAME, address: "nonsense" }, from: own, config: undefined, isBelieved: false },
  ];
  for (const { master, from, config, isBelieved } of cases) {
    const { announced, told } = newSlave({ config });
    if (isBelieved) await announced(master, from);
    else await assert.rejects(announced(master, from), ResponseError);
    assert.deepEqual(told, isBelieved ? [MOVED.haAddress] : []);
  }
});

test("another brokerName is rejected, as is a new address while the master is registered", async () => {
  const connection = new MemoryConnection({ remote: "10.0.0.9:4000" });
  const { announced, events } = newSlave({ hasNoMaster: false });
  await assert.rejects(announced({ ...LAST, brokerName: "broker-b" }, connection), ResponseError);
  await assert.rejects(announced({ ...MOVED, ...NAME }, connection), ResponseError);
  assert.deepEqual(events, []);
});

test("an announcement is rejected once the pause budget is used up", async () => {
  const { announced, told } = newSlave({ mayPause: false });
  await assert.rejects(announced({ ...LAST, ...NAME }, new MemoryConnection()), {
    code: ResponseCode.SYSTEM_BUSY,
  });
  assert.deepEqual(told, []);
});

test("either known address is enough, and a slave that never acts only takes the addresses", async () => {
  const stranger = new MemoryConnection({ remote: "10.0.0.3:4000" });
  const { announced, told } = newSlave({ hasNoMaster: false });
  await announced({ ...LAST, address: undefined, ...NAME }, stranger);
  await announced({ ...MOVED, address: LAST.address, ...NAME }, stranger);
  assert.deepEqual(told, [LAST.haAddress, MOVED.haAddress]);

  const replicaSet = {
    lastMaster: { haAddress: LAST.haAddress },
    announced: (haAddress: string) => told.push(haAddress),
  };
  const passive = onAnnouncement({ brokerName: "broker-a", replicaSet } as never);
  await passive({ ...LAST, ...NAME }, stranger);
  await assert.rejects(passive({ ...MOVED, address: undefined, ...NAME }, stranger), {
    code: ResponseCode.NO_PERMISSION,
  });
  assert.equal(told.length, 3);
});
