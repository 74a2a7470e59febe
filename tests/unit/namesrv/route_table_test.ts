// SPDX-License-Identifier: Apache-2.0
/** What `apache_test.ts` can't show: time, connections, notices, and where we differ from Apache on purpose. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type MinBrokerIdChange, type Registration, RouteTable } from "../../../src/namesrv/route_table.ts";
import { DataVersion } from "../../../src/protocol/bodies/data_version.ts";
import { Perm, topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import type { TopicQueueMappingInfo } from "../../../src/protocol/bodies/topic_queue_mapping.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";

type Given = Partial<Omit<Registration, "body">> & {
  topics?: string[];
  perm?: number;
  version?: DataVersion;
  mappings?: TopicQueueMappingInfo[];
  connection?: MemoryConnection;
};

class Fixture {
  readonly clock = new ManualClock();
  readonly changes: MinBrokerIdChange[] = [];
  readonly table = new RouteTable({
    clock: this.clock,
    onMinBrokerIdChange: (change) => this.changes.push(change),
  });

  register(brokerName: string, brokerId: number, given: Given = {}) {
    const { topics = ["T1", "T2"], perm = 6, version = new DataVersion(0, 1, 1), mappings = [], ...rest } =
      given;
    return this.table.register({
      cluster: "C",
      brokerName,
      brokerId,
      address: `${brokerName}${brokerId}:1`,
      haServerAddr: `${brokerName}${brokerId}:2`,
      ...rest,
      body: {
        dataVersion: version,
        topicConfigTable: new Map(topics.map((topic) => [topic, topicConfig(topic, { perm })])),
        filterServerList: [],
        topicQueueMappingInfoMap: new Map(mappings.map((info) => [info.topic, info])),
      },
    }, given.connection ?? new MemoryConnection());
  }

  addrs(brokerName: string): [number, string][] {
    return [...this.table.members(brokerName)];
  }

  perm(topic: string, brokerName: string): number | undefined {
    return this.table.route(topic)?.queueDatas.find((data) => data.brokerName === brokerName)?.perm;
  }
}

function namesOf(table: RouteTable, topic: string): string[] | undefined {
  return table.route(topic)?.brokerDatas.map(({ brokerName }) => brokerName);
}

test("a silent broker leaves the routes after its own time, 120 seconds unless it says otherwise", () => {
  const fixture = new Fixture();
  const { clock, table } = fixture;
  fixture.register("a", 0);
  fixture.register("b", 0, { heartbeatTimeoutMs: 10_000 });
  clock.advance(10_001);
  table.expire();
  assert.deepEqual(namesOf(table, "T1"), ["a"]);
  clock.advance(110_000);
  table.expire();
  assert.equal(table.route("T1"), undefined);
  assert.equal(table.clusterInfo().clusterAddrTable.size, 0);
});

test("a registration with nothing new is a heartbeat, and no change", () => {
  const fixture = new Fixture();
  const { clock, table } = fixture;
  const connection = new MemoryConnection();
  fixture.register("a", 0, { connection });
  const { revision } = table;
  clock.advance(120_000);
  fixture.register("a", 0, { connection });
  clock.advance(120_000);
  table.expire();
  assert.deepEqual(namesOf(table, "T1"), ["a"]);
  assert.equal(table.revision, revision);
});

test("whatever changes a response raises the revision", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  let before = -1;
  const raised = (what: string) => {
    assert.ok(table.revision > before, what);
    before = table.revision;
  };
  const connection = new MemoryConnection();
  const slave = new MemoryConnection();
  fixture.register("a", 0, { connection });
  raised("a broker");
  fixture.register("a", 1, { connection: slave });
  raised("a slave");
  fixture.register("a", 0, { connection, version: new DataVersion(0, 1, 2) });
  raised("another version");
  fixture.register("a", 0, { connection, version: new DataVersion(0, 1, 2), topics: ["T1", "T2", "T3"] });
  raised("a topic under the same version");
  fixture.register("a", 0, { connection, version: new DataVersion(0, 1, 2), zoneName: "z" });
  raised("a zone");
  fixture.register("a", 1, { connection: slave, address: "other:1" });
  raised("an address");
  fixture.register("a", 0, { connection, version: new DataVersion(0, 1, 2), haServerAddr: "a0:3" });
  raised("where slaves find their master's log");
  fixture.register("a", 1, { connection: slave, address: "other:1", version: new DataVersion(1, 1, 2) });
  raised("a slave's version, by which others of its id are refused");
  table.wipeWritePerm("a");
  raised("permissions");
  table.removeTopic("T3");
  raised("a topic less");
  table.addTopic("T4", [{
    brokerName: "a",
    perm: Perm.READ | Perm.WRITE,
    readQueueNums: 1,
    writeQueueNums: 1,
    topicSysFlag: 0,
  }]);
  raised("a single topic");
  table.unregister("a", "other:1");
  raised("a slave less");
  connection.close();
  raised("the end of a connection");
});

test("a rejected first registration leaves no trace", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  assert.equal(fixture.register("a", 0, { topics: ["T1"] }), undefined);
  assert.equal(table.clusterInfo().brokerAddrTable.size, 0);
  assert.equal(table.clusterInfo().clusterAddrTable.size, 0);
  assert.equal(table.revision, 0);
});

test("a known member may register one topic, a new one none", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  assert.deepEqual(fixture.register("a", 0, { topics: [] }), {});
  assert.deepEqual(fixture.register("a", 0, { topics: ["T1"], version: new DataVersion(0, 1, 2) }), {});
  assert.deepEqual(table.topics(), ["T1"]);
});

test("changed topics that come in several parts under one version are all taken", () => {
  const fixture = new Fixture();
  const info = {
    bname: "a",
    currIdMap: new Map([[0, 0]]),
    dirty: false,
    epoch: 1,
    scope: "s",
    topic: "T3",
    totalQueues: 1,
  };
  fixture.register("a", 0, { topics: ["T1", "T2", "T3", "T4"] });
  const readOnly = { perm: Perm.READ, version: new DataVersion(0, 1, 2) };
  fixture.register("a", 0, { ...readOnly, topics: ["T1", "T2"] });
  fixture.register("a", 0, { ...readOnly, topics: ["T3", "T4"], mappings: [info] });
  assert.deepEqual(["T1", "T2", "T3", "T4"].map((topic) => fixture.perm(topic, "a")), [4, 4, 4, 4]);
  assert.deepEqual([...fixture.table.route("T3")!.topicQueueMappingByBroker!.values()], [info]);
});

test("all parts of a rejoining master's registration apply, even with its old version", () => {
  const fixture = new Fixture();
  const before = new MemoryConnection();
  fixture.register("a", 0, { topics: ["T1", "T2", "T3", "T4"], connection: before });
  fixture.register("a", 1);
  before.close();
  // its brokerPermission was changed in its file
  fixture.register("a", 0, { perm: Perm.READ, topics: ["T1", "T2"] });
  fixture.register("a", 0, { perm: Perm.READ, topics: ["T3", "T4"] });
  assert.deepEqual(["T1", "T2", "T3", "T4"].map((topic) => fixture.perm(topic, "a")), [4, 4, 4, 4]);
});

test("a broker without a version counts as changed each time", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const connection = new MemoryConnection();
  const body = (readQueueNums: number) => ({
    topicConfigTable: new Map([["T1", topicConfig("T1", { readQueueNums })], ["T2", topicConfig("T2")]]),
    topicQueueMappingInfoMap: new Map(),
  });
  const broker = { cluster: "C", brokerName: "a", brokerId: 0, address: "a0:1" };
  table.register({ ...broker, body: body(1) }, connection);
  table.register({ ...broker, body: body(2) }, connection);
  assert.equal(table.route("T1")!.queueDatas[0].readQueueNums, 2);
  assert.equal(fixture.changes.length, 0);
});

test("a duplicate name and id causes a warning, but rejoining at a new address does not", async () => {
  for (const [brokerId, remedy] of [[0, "another brokerName"], [1, "another brokerId"]] as const) {
    const fixture = new Fixture();
    const before = new MemoryConnection();
    fixture.register("a", brokerId, { connection: before });
    before.close();
    const comeBack = await logged(() => fixture.register("a", brokerId, { address: "elsewhere:1" }));
    assert.deepEqual(comeBack, []);
    const [line] = await logged(() => fixture.register("a", brokerId, { address: "another:1" }));
    assert.ok(line.startsWith(`a/${brokerId} is at another:1, and at elsewhere:1`));
    assert.ok(line.endsWith(remedy), line);
  }
});

test("a slave learns of its master only while that is alive", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const master = new MemoryConnection();
  fixture.register("a", 0, { connection: master });
  assert.deepEqual(fixture.register("a", 1), { masterAddr: "a0:1", haServerAddr: "a0:2" });
  assert.deepEqual(fixture.register("a", 0, { connection: master }), {});
  master.close();
  assert.deepEqual(fixture.register("a", 1), {});
  assert.deepEqual([...table.members("a")], [[1, "a1:1"]]);
});

test("a broker that comes back over another connection is not lost when the old one ends", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const first = new MemoryConnection();
  fixture.register("a", 0, { connection: first });
  fixture.register("a", 0);
  first.close();
  assert.deepEqual(namesOf(table, "T1"), ["a"]);
});

test("a broker is removed with its own connection, even if its address was reused", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const first = new MemoryConnection();
  fixture.register("a", 0, { address: "h:1", connection: first });
  fixture.register("b", 0, { address: "h:1" });
  first.close();
  assert.deepEqual(namesOf(table, "T1"), ["b"]);
});

test("groups that share an address go together when its connection ends", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const connection = new MemoryConnection();
  fixture.register("a", 0, { address: "h:1", connection });
  fixture.register("b", 0, { address: "h:1", connection });
  connection.close();
  assert.equal(table.route("T1"), undefined);
  assert.equal(table.clusterInfo().brokerAddrTable.size, 0);
});

test("a group that changed its cluster name leaves no cluster behind", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  fixture.register("a", 0);
  fixture.register("a", 0, { cluster: "D" });
  assert.deepEqual([...table.clusterInfo().clusterAddrTable.keys()], ["C", "D"]);
  table.unregister("a", "a0:1");
  assert.equal(table.clusterInfo().clusterAddrTable.size, 0);
});

test("a registration over a connection that has just ended leaves no trace", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const connection = new MemoryConnection();
  connection.close();
  fixture.register("a", 1, { connection, enableActingMaster: true });
  assert.equal(table.clusterInfo().brokerAddrTable.size, 0);
  assert.equal(table.route("T1"), undefined);
});

test("a mapping outlives the absence of its broker, but not its topic", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const info = {
    bname: "a",
    currIdMap: new Map([[0, 0]]),
    dirty: false,
    epoch: 1,
    scope: "s",
    topic: "T1",
    totalQueues: 2,
  };
  fixture.register("a", 0, { mappings: [info] });
  fixture.register("b", 0, { mappings: [{ ...info, bname: "b", currIdMap: new Map([[1, 0]]) }] });
  table.unregister("a", "a0:1");
  assert.deepEqual([...table.route("T1")!.topicQueueMappingByBroker!.keys()], ["a", "b"]);
  table.removeTopic("T1");
  fixture.register("b", 0, { version: new DataVersion(0, 1, 2) });
  assert.equal(table.route("T1")!.topicQueueMappingByBroker, undefined);
});

test("addTopic() lists nothing where one of the brokers is unknown", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  fixture.register("a", 0);
  const queues = { perm: Perm.READ | Perm.WRITE, readQueueNums: 1, writeQueueNums: 1, topicSysFlag: 0 };
  assert.equal(table.addTopic("T1", [{ brokerName: "a", ...queues }, { brokerName: "b", ...queues }]), false);
  assert.equal(table.route("T1")!.queueDatas[0].readQueueNums, 16);
  assert.equal(table.addTopic("T1", [{ brokerName: "a", ...queues }]), true);
  assert.equal(table.route("T1")!.queueDatas[0].readQueueNums, 1);
});

test("a new smallest id is reported to the earlier members", () => {
  const fixture = new Fixture();
  fixture.register("a", 2);
  fixture.register("a", 3);
  assert.deepEqual(fixture.changes, []);
  fixture.register("a", 1);
  assert.deepEqual(fixture.changes, [{
    brokerName: "a",
    minBrokerId: 1,
    minBrokerAddr: "a1:1",
    haBrokerAddr: "a1:2",
    receivers: ["a2:1", "a3:1"],
  }]);
});

test("a sole member that lowers its id is notified", () => {
  const fixture = new Fixture();
  fixture.register("a", 1, { address: "h:1" });
  fixture.register("a", 0, { address: "h:1" });
  assert.deepEqual(fixture.addrs("a"), [[0, "h:1"]]);
  assert.deepEqual(fixture.changes.map(({ minBrokerId, receivers }) => [minBrokerId, receivers]), [[0, [
    "h:1",
  ]]]);
});

test("with acting masters, the remaining members are notified when the lowest id leaves", () => {
  for (const enableActingMaster of [true, false]) {
    const fixture = new Fixture();
    for (const id of [0, 1, 2]) fixture.register("a", id, { enableActingMaster });
    fixture.table.unregister("a", "a0:1");
    const expected = {
      brokerName: "a",
      minBrokerId: 1,
      minBrokerAddr: "a1:1",
      offlineBrokerAddr: "a0:1",
      receivers: ["a1:1", "a2:1"],
    };
    assert.deepEqual(fixture.changes, enableActingMaster ? [expected] : []);
  }
});

test("the leaving of another id is not reported", () => {
  const fixture = new Fixture();
  for (const id of [0, 1, 2]) fixture.register("a", id, { enableActingMaster: true });
  fixture.table.unregister("a", "a1:1");
  assert.deepEqual(fixture.changes, []);
});

test("a group that has lost its master can't be written to where a slave may act as master", () => {
  for (const enableActingMaster of [true, false]) {
    const fixture = new Fixture();
    const master = new MemoryConnection();
    fixture.register("a", 0, { enableActingMaster, connection: master });
    fixture.register("a", 1, { enableActingMaster });
    master.close();
    assert.equal(fixture.perm("T1", "a"), enableActingMaster ? 4 : 6);
    fixture.register("a", 0, { enableActingMaster });
    assert.equal(fixture.perm("T1", "a"), 6);
  }
});

test("unregistering a non-member changes nothing", () => {
  const fixture = new Fixture();
  fixture.register("a", 1, { enableActingMaster: true });
  fixture.table.addWritePerm("a");
  const { revision } = fixture.table;
  fixture.table.unregister("a", "other:1");
  assert.equal(fixture.perm("T1", "a"), 6);
  assert.equal(fixture.table.revision, revision);
});

test("a broker stays drained until it rejoins or write permission is restored", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const connection = new MemoryConnection();
  const perms = () => ["T1", "T2"].map((topic) => fixture.perm(topic, "a"));
  const register = (counter: number, topics = ["T1", "T2"]) =>
    fixture.register("a", 0, { connection, topics, version: new DataVersion(0, 1, counter) });
  register(1);
  table.wipeWritePerm("a");
  register(2); // another topic was deleted
  assert.deepEqual(perms(), [4, 4]);
  register(3, ["T1"]); // it has other queues
  table.addTopic("T2", [{
    brokerName: "a",
    perm: Perm.READ | Perm.WRITE,
    readQueueNums: 1,
    writeQueueNums: 1,
    topicSysFlag: 0,
  }]);
  assert.deepEqual(perms(), [4, 4]);
  assert.equal(table.route("T2")!.queueDatas[0].readQueueNums, 1);
  table.addWritePerm("a");
  assert.deepEqual(perms(), [6, 6]);

  table.wipeWritePerm("a");
  fixture.register("a", 1);
  connection.close();
  fixture.register("a", 0);
  assert.deepEqual(perms(), [6, 6]);
  table.wipeWritePerm("a");
  fixture.register("a", 0, { address: "other:1" });
  assert.deepEqual(perms(), [6, 6]);
});

test("a drained broker stays so when it was read-only by itself meanwhile", () => {
  const fixture = new Fixture();
  const { table } = fixture;
  const connection = new MemoryConnection();
  const register = (counter: number, perm: number) =>
    fixture.register("a", 0, { connection, perm, version: new DataVersion(0, 1, counter) });
  register(1, 6);
  table.wipeWritePerm("a");
  register(2, 4);
  register(3, 6);
  assert.equal(fixture.perm("T1", "a"), 4);
  table.addWritePerm("a");
  assert.equal(fixture.perm("T1", "a"), 6);
});

test("a master that comes back can be written in all its topics, also where it registers them in parts", () => {
  for (const enableActingMaster of [true, false]) {
    const fixture = new Fixture();
    const master = new MemoryConnection();
    const all = ["T1", "T2", "T3", "T4"];
    fixture.register("a", 0, { enableActingMaster, topics: all, connection: master });
    fixture.register("a", 1, { enableActingMaster, topics: all });
    if (!enableActingMaster) fixture.table.wipeWritePerm("a");
    master.close();
    // the slave names them under a version of its own
    fixture.register("a", 1, { enableActingMaster, topics: all, version: new DataVersion(0, 2, 2) });
    assert.equal(fixture.perm("T4", "a"), 4);
    const connection = new MemoryConnection();
    for (const topics of [["T1", "T2"], ["T3", "T4"]]) {
      fixture.register("a", 0, { enableActingMaster, topics, connection });
    }
    assert.deepEqual(all.map((topic) => fixture.perm(topic, "a")), [6, 6, 6, 6]);
  }
});
