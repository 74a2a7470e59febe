// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type OtherMaster,
  OtherMasters,
} from "../../../../../src/broker/replication/classic/other_masters.ts";
import { encodeClusterInfo } from "../../../../../src/protocol/bodies/cluster_info.ts";
import { encodeKvTable } from "../../../../../src/protocol/bodies/kv_table.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import type { RemotingClient } from "../../../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { turns } from "../../../../harness/until.ts";

const OWN = "10.0.0.1:10911";
const OTHER = "10.0.0.2:10911";

/** A master at `own`, two name servers, and any brokers that the test adds. */
function world(knownSlaves: string[] = [], formerMaster?: string, own = OWN) {
  const clock = new ManualClock();
  /** What each name server shows as the master. */
  const shown = new Map([["ns1:9876", own], ["ns2:9876", own]]);
  const brokers = new Map<string, string>();
  const replaced: OtherMaster[] = [];
  /** The first byte of each log. */
  const firstByte = { here: 1, atOther: 1 };
  const disk = { isReadable: true };
  /** The predecessor that the other master reports. */
  const told = new Map<string, string>();
  /** When this broker was promoted. */
  const since = { promotedMs: 0 };
  let registrations = 0;
  const answer = (address: string, { code }: OutgoingRequest) => {
    const master = shown.get(address);
    if (master !== undefined) {
      const brokerAddrs = new Map([[0, master]]);
      const group = { cluster: "C", brokerName: "broker-a", brokerAddrs, enableActingMaster: false };
      const clusterAddrTable = new Map([["C", new Set(["broker-a"])]]);
      return {
        code: ResponseCode.SUCCESS,
        body: encodeClusterInfo({ brokerAddrTable: new Map([["broker-a", group]]), clusterAddrTable }),
      };
    }
    if (code === RequestCode.VIEW_MESSAGE_BY_ID) {
      return { code: ResponseCode.SUCCESS, body: Uint8Array.of(firstByte.atOther) };
    }
    const body = code === RequestCode.GET_BROKER_CONFIG
      ? new TextEncoder().encode(brokers.get(address))
      : encodeKvTable(new Map([["commitLogMinOffset", "0"], ["commitLogMaxOffset", "1000"], ...told]));
    return { code: ResponseCode.SUCCESS, body };
  };
  const client = {
    request(address: string, request: OutgoingRequest) {
      if (!shown.has(address) && !brokers.has(address)) {
        return Promise.reject(new RemotingIoError(`can't connect to ${address}`));
      }
      const connection = new MemoryConnection({ onRequest: (request) => answer(address, request) });
      return connection.request(request, 1000);
    },
  } as unknown as RemotingClient;
  const others = new OtherMasters({
    clock,
    client,
    brokerName: "broker-a",
    clusterName: "C",
    ownAddress: () => own,
    nameServers: () => [...shown.keys()],
    knownSlaves: {
      addresses: knownSlaves,
      isFormerMaster: (address) => address === formerMaster,
      get promotedMs() {
        return since.promotedMs;
      },
    },
    store: {
      minPhysicalOffset: 0,
      maxPhysicalOffset: 500,
      readRecord() {
        if (!disk.isReadable) throw new Error("EIO");
        return Uint8Array.of(firstByte.here);
      },
    },
    registerAgain() {
      registrations++;
      shown.set("ns1:9876", own);
    },
    onReplaced: (other) => void replaced.push(other),
  });
  const pass = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      clock.advance(1000);
      await turns(8);
    }
  };
  return {
    others,
    shown,
    brokers,
    told,
    since,
    replaced,
    firstByte,
    disk,
    pass,
    registrations: () => registrations,
  };
}

const configurationAt = (address: string, more = "brokerId=0\nbrokerRole=SYNC_MASTER") => {
  const [host, port] = address.split(":");
  return `brokerName=broker-a\nbrokerClusterName=C\nbrokerIP1=${host}\nlistenPort=${port}\n${more}\n`;
};

test("a master steps down once when its slave is promoted", async () => {
  const { others, shown, brokers, replaced, pass } = world([OTHER]);
  others.start();
  await pass(60);
  assert.deepEqual([replaced, others.count], [[], 0]);
  brokers.set(OTHER, configurationAt(OTHER));
  // name servers show the one that registered last
  shown.set("ns2:9876", OTHER);
  const lines = await logged(() => pass(130));
  const other = { address: OTHER, endOffset: 1000, isCopy: true, replaced: undefined };
  assert.deepEqual([replaced, others.count], [[other], 1]);
  assert.match(
    lines[0],
    /^slave 10\.0\.0\.2:10911 was promoted to master of broker-a, so this broker \(10\.0\.0\.1:10911\)/,
  );
  others.stop();
});

test("a master steps down for a promoted slave at a new address", async () => {
  const cases = [
    { count: 1 },
    { count: 0, firstByte: 2 },
    { count: 0, former: OTHER },
    { count: 1, former: OTHER, promotedMs: 1000 },
    { count: 0, promotedMs: 3000 },
  ];
  for (const { count, firstByte = 1, former, promotedMs = 0 } of cases) {
    const { others, shown, brokers, told, since, replaced, firstByte: first, pass } = world(
      ["10.0.0.7:10911"],
      former,
    );
    others.start();
    first.atOther = firstByte;
    since.promotedMs = promotedMs;
    told.set("replacedMaster", OWN);
    told.set("replacedMasterTimestamp", "2000");
    brokers.set(OTHER, configurationAt(OTHER));
    shown.set("ns2:9876", OTHER);
    await logged(() => pass(12));
    assert.deepEqual(
      [replaced.length, others.count],
      [count, 1],
      "not with another log, nor if it is unknown which of the two replaced the other last, nor to one that was made " +
        "the master before it",
    );
    others.stop();
  }
});

test("two masters without a clear successor keep running and log an error every minute", async () => {
  for (
    const [former, what] of [[undefined, /neither has replaced the other/], [
      OTHER,
      /stop the old master/,
    ]] as const
  ) {
    const { others, shown, brokers, replaced, pass } = world([], former);
    others.start();
    brokers.set(OTHER, configurationAt(OTHER));
    shown.set("ns1:9876", OTHER);
    const lines = await logged(async () => {
      await pass(8);
      if (former !== undefined) assert.equal(shown.get("ns1:9876"), OWN, "clients are to find this one");
      shown.set("ns1:9876", OWN);
      await pass(172);
    });
    assert.equal(lines.length, 3, "also while name servers show this one");
    assert.match(
      lines[0],
      /^broker-a has two masters.*10\.0\.0\.2:10911 runs beside this broker, 10\.0\.0\.1:10911/,
    );
    assert.match(lines[0], what);
    assert.deepEqual([replaced, others.count], [[], 1]);
    brokers.set(OTHER, configurationAt(OTHER, "brokerId=1\nbrokerRole=SLAVE"));
    await pass(67);
    assert.equal(others.count, 0);
    others.stop();
  }
});

test("a master that sees another of its name shows itself, so that the listed one finds out too", async () => {
  const { others, shown, brokers, pass } = world([]);
  others.start();
  brokers.set(OTHER, configurationAt(OTHER));
  shown.set("ns1:9876", OTHER);
  await logged(() => pass(8));
  assert.equal(shown.get("ns1:9876"), OWN);
  others.stop();
});

test("a stale, own or reassigned address raises no alarm", async () => {
  const { others, shown, brokers, replaced, pass } = world([OTHER]);
  others.start();
  const lines = await logged(async () => {
    shown.set("ns2:9876", OTHER);
    await pass(120);
    shown.set("ns2:9876", OWN);
    await pass(300);
    shown.set("ns2:9876", OTHER);
    brokers.set(OTHER, configurationAt(OWN));
    await pass(200);
    brokers.set(OTHER, "brokerName=broker-b\nbrokerId=0\n");
    await pass(200);
  });
  assert.deepEqual([lines, replaced, others.count], [[], [], 0]);
  others.stop();
});

test("a master with an unrelated log at a former slave's address is no successor", async () => {
  const { others, shown, brokers, replaced, firstByte, pass } = world([OTHER]);
  others.start();
  firstByte.atOther = 2;
  brokers.set(OTHER, configurationAt(OTHER));
  shown.set("ns1:9876", OTHER);
  const lines = await logged(() => pass(8));
  assert.match(lines.join(), /neither has replaced the other/);
  assert.deepEqual([replaced, others.count], [[], 1]);
  // It has moved to other name servers.
  shown.set("ns1:9876", OWN);
  await pass(700);
  assert.equal(others.count, 0);
  others.stop();
});

test("a master that only name servers can reach is reported after a while", async () => {
  const { others, shown, replaced, pass } = world([OTHER]);
  others.start();
  shown.set("ns2:9876", OTHER);
  const lines = await logged(() => pass(200));
  assert.equal(lines.length, 1);
  assert.match(lines[0], /but does not respond/);
  assert.deepEqual([replaced, others.count], [[], 1]);
  others.stop();
});

test("a slave promoted into another cluster is no successor", async () => {
  const { others, shown, brokers, replaced, pass } = world([OTHER]);
  others.start();
  // Its startup does not check for a master in this cluster.
  brokers.set(OTHER, configurationAt(OTHER).replace("brokerClusterName=C", "brokerClusterName=Staging"));
  shown.set("ns1:9876", OTHER);
  const lines = await logged(() => pass(8));
  assert.match(lines.join(), /neither has replaced the other/);
  assert.deepEqual([replaced, others.count], [[], 1]);
  others.stop();
});

test("another master is reported even if the local log is unreadable", async () => {
  const { others, shown, brokers, replaced, disk, pass } = world([OTHER]);
  others.start();
  disk.isReadable = false;
  brokers.set(OTHER, configurationAt(OTHER));
  shown.set("ns1:9876", OTHER);
  const lines = await logged(() => pass(8));
  assert.match(lines.join(), /neither has replaced the other/);
  assert.deepEqual([replaced, others.count], [[], 1]);
  others.stop();
});

test("a master at its predecessor's address does not keep registering", async () => {
  const { others, registrations, pass } = world([], OWN);
  others.start();
  await pass(60);
  assert.equal(registrations(), 0);
  others.stop();
});

for (const host of ["fd00::2", "[fd00::2]"]) {
  test(`a master at ${host} recognizes itself under its old address`, async () => {
    const { others, shown, brokers, pass } = world([], undefined, "[fd00::2]:10911");
    others.start();
    shown.set("ns2:9876", "[fd00::1]:10911");
    const itself =
      `brokerClusterName=C\nbrokerIP1=${host}\nlistenPort=10911\nbrokerId=0\nbrokerRole=SYNC_MASTER`;
    brokers.set("[fd00::1]:10911", `brokerName=broker-a\n${itself}\n`);
    const lines = await logged(() => pass(8));
    assert.deepEqual([lines, others.count], [[], 0]);
    others.stop();
  });
}

test("a slave or a master of another set at a suspect's address raises no alarm", async () => {
  const sound = configurationAt(OTHER);
  for (
    const other of [
      sound.replace("broker-a", "broker-b"),
      sound.replace("brokerId=0", "brokerId=1"),
      sound.replace("SYNC_MASTER", "SLAVE"),
    ]
  ) {
    const { others, shown, brokers, pass } = world([OTHER]);
    others.start();
    brokers.set(OTHER, other);
    shown.set("ns2:9876", OTHER);
    await pass(7);
    assert.equal(others.count, 0, other);
    others.stop();
  }
});

test("a master that is stopping does not step down, and a silent one is forgotten a minute after its last listing", async () => {
  const stopping = world([OTHER]);
  stopping.brokers.set(OTHER, configurationAt(OTHER));
  stopping.shown.set("ns2:9876", OTHER);
  stopping.others.start();
  await stopping.pass(6);
  const passing = stopping.pass(1);
  stopping.others.stop();
  await passing;
  assert.deepEqual(stopping.replaced, []);

  const { others, shown, brokers, pass, registrations } = world();
  others.start();
  brokers.set(OTHER, configurationAt(OTHER));
  shown.set("ns1:9876", OTHER);
  await pass(70);
  assert.deepEqual([others.count, registrations()], [1, 1], "it shows itself only while the other is listed");
  brokers.clear();
  await pass(63);
  assert.equal(others.count, 0);
  others.stop();
});
