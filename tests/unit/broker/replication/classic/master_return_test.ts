// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Groups } from "../../../../../src/broker/groups/groups.ts";
import { ConsumerOffsets } from "../../../../../src/broker/offsets/consumer_offsets.ts";
import { OffsetResets } from "../../../../../src/broker/offsets/offset_resets.ts";
import {
  type MasterReturnOptions,
  returnToService,
} from "../../../../../src/broker/replication/classic/master_return.ts";
import { MissingLogNote } from "../../../../../src/broker/replication/classic/replica_files.ts";
import { JsonFile } from "../../../../../src/broker/state/json_file.ts";
import { Topics } from "../../../../../src/broker/topics/topics.ts";
import { DataVersion } from "../../../../../src/protocol/bodies/data_version.ts";
import { topicConfig } from "../../../../../src/protocol/bodies/topic_config.ts";
import { asBuffer, measureRecord, writeRecord } from "../../../../../src/protocol/message/record.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import type { Command, OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { encodeTimerCheckpoint } from "../../../../../src/store/timer/timer_checkpoint.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { draft } from "../../../../harness/store.ts";
import { SYSTEM_TOPICS } from "../../../../harness/system_topics.ts";

const SLAVE = "10.0.0.2:10911";

/** A slave's responses; undefined for an unresponsive slave. */
interface SlaveTells {
  log?: [minOffset: number, maxOffset: number];
  /** Defaults to the master's. */
  brokerName?: string;
  /** Extra configuration lines. */
  configuration?: string;
  /** Its role at run time; 4.9 reports none. */
  isMaster?: boolean;
  /** When it was promoted. */
  promotedMs?: number;
  offsets?: string;
  topics?: string;
  delays?: string;
  checkpoint?: Uint8Array;
  /** The end offset of every queue. */
  queueEnd?: number;
  /** The offset at which its log differs, if any. */
  otherFrom?: number;
}

function master(ownEnd: number, given: Partial<MasterReturnOptions> = {}) {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/config");
  const common = { files, clock, directory: "/config" };
  const settings = () => ({ autoCreateTopic: false, autoCreateGroup: true, createSystemGroups: true });
  const topics = Topics.open({
    ...common,
    settings,
    ...SYSTEM_TOPICS,
    clusterName: "C",
    autoCreateTopic: false,
  });
  topics.update(topicConfig("T", { readQueueNums: 4, writeQueueNums: 4 }));
  const groups = Groups.open({ ...common, settings });
  const resets = new OffsetResets({ files, clock, directory: "/config" });
  const offsets = ConsumerOffsets.open({
    ...common,
    flushIntervalMs: 5000,
    onReset: (...moved) => resets.note(...moved),
  });
  const slaves = new Map<string, SlaveTells>();
  const fetched: number[] = [];
  const store = {
    minPhysicalOffset: 0,
    maxPhysicalOffset: ownEnd,
    maxOffset: () => 100,
    startQueueAt() {},
    compacted: { topics: () => [], gaps: () => [] },
    queueEntry: (_: string, __: number, queueOffset: number) => ({ physicalOffset: queueOffset }),
    readRecord: (physicalOffset: number) => Uint8Array.of(physicalOffset),
  };
  const asked: number[] = [];
  const adopted: Uint8Array[] = [];
  const answer = (tells: SlaveTells, { code, fields }: OutgoingRequest) => {
    asked.push(code);
    if (code === RequestCode.VIEW_MESSAGE_BY_ID) {
      const at = Number(fields!.offset);
      return {
        code: ResponseCode.SUCCESS,
        body: Uint8Array.of(tells.otherFrom !== undefined && at >= tells.otherFrom ? 255 : at),
      };
    }
    if (code === RequestCode.GET_MAX_OFFSET) {
      return { code: ResponseCode.SUCCESS, fields: { offset: `${tells.queueEnd}` } };
    }
    if (code === RequestCode.GET_TIMER_CHECK_POINT && tells.checkpoint) {
      return { code: ResponseCode.SUCCESS, body: tells.checkpoint };
    }
    const text = code === RequestCode.GET_BROKER_RUNTIME_INFO
      ? JSON.stringify({
        table: {
          commitLogMinOffset: `${tells.log![0]}`,
          commitLogMaxOffset: `${tells.log![1]}`,
          replacedMasterTimestamp: `${tells.promotedMs ?? ""}`,
        },
      })
      : code === RequestCode.GET_ALL_CONSUMER_OFFSET
      ? tells.offsets ?? "{}"
      : code === RequestCode.GET_ALL_TOPIC_CONFIG
      ? tells.topics ?? "{}"
      : code === RequestCode.GET_ALL_DELAY_OFFSET
      ? tells.delays ?? "{}"
      : code === RequestCode.GET_BROKER_HA_STATUS
      ? JSON.stringify({ master: tells.isMaster })
      : code === RequestCode.GET_BROKER_CONFIG
      ? `brokerIP2=10.0.0.2\nhaListenPort=10912\nbrokerName=${tells.brokerName ?? "broker-a"}\n${
        tells.configuration ?? "brokerRole=SLAVE"
      }\n`
      : "{}";
    return { code: ResponseCode.SUCCESS, body: new TextEncoder().encode(text) };
  };
  const options: MasterReturnOptions = {
    clock,
    store,
    topics,
    groups,
    offsets,
    resets,
    slaves: [SLAVE],
    brokerName: "broker-a",
    clusterName: "C",
    client: {
      request(address, request): Promise<Command> {
        const tells = slaves.get(address);
        if (tells === undefined) return Promise.reject(new RemotingIoError(`can't connect to ${address}`));
        const connection = new MemoryConnection({ onRequest: (request) => answer(tells, request) });
        return connection.request(request, 1000);
      },
    },
    deletedTopics: { adopt() {}, flush: () => Promise.resolve() },
    delayFile: new JsonFile(files, clock, "/config/delayOffset.json"),
    modesFile: new JsonFile(files, clock, "/config/messageRequestMode.json"),
    timers: {
      adoptCheckpoint: (answer) => void adopted.push(answer),
      adoptMetrics() {},
      checkpoint: () => adopted.at(-1) && asBuffer(adopted.at(-1)!),
    },
    fetchLog(source, endOffset) {
      assert.equal(source.haAddress, "10.0.0.2:10912");
      fetched.push(endOffset);
      store.maxPhysicalOffset = endOffset;
      return Promise.resolve();
    },
    lacking: new MissingLogNote(new JsonFile(files, clock, "/config/lacking.json")),
    timerRollWindowMs: 1000,
    givesUpSlaveLog: false,
    mayLackEnd: false,
    ...given,
  };
  return {
    options,
    slaves,
    fetched,
    asked,
    adopted,
    clock,
    files,
    offsets,
    resets,
    close: () => offsets.close(),
  };
}

test("the missing tail of the log is fetched from a slave", async () => {
  const { options, slaves, fetched } = master(1000);
  slaves.set(SLAVE, { log: [0, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
});

test("a slave that is not ahead is only asked for offsets", async () => {
  const { options, slaves, fetched, offsets } = master(1000);
  offsets.commit("g", "T", 0, 10);
  offsets.commit("g", "T", 1, 10);
  slaves.set(SLAVE, {
    log: [0, 900],
    offsets: `{"offsetTable":{"T@g":{0:30,1:5},"gone@g":{0:3},"T@h":{2:7,3:101}}}`,
  });
  await returnToService(options);
  assert.deepEqual(fetched, []);
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [30, 10]);
  assert.deepEqual(
    [2, 3].map((queueId) => offsets.query("h", "T", queueId)),
    [7, -1],
    "none beyond its queue",
  );
  assert.equal(offsets.query("g", "gone", 0), -1);
});

test("a master does not start beside its former slave that was promoted", async () => {
  for (const slaveEnd of [1500, 1000, 900]) {
    const { options, slaves, fetched } = master(1000);
    slaves.set(SLAVE, { log: [0, slaveEnd], configuration: "brokerClusterName=C\nbrokerRole=SYNC_MASTER" });
    await assert.rejects(returnToService(options), /10\.0\.0\.2:10911 is the master of broker-a now/);
    slaves.delete(SLAVE);
    await assert.rejects(
      returnToService(options),
      /it may have messages that are missing here.*--give-up-slave-log/,
    );
    assert.deepEqual(fetched, []);
    slaves.set(SLAVE, { log: [0, slaveEnd] });
    await returnToService(options);
    assert.deepEqual(fetched, slaveEnd > 1000 ? [slaveEnd] : [], "it is the slave again");
    slaves.delete(SLAVE);
    await returnToService(options);
  }
});

test("a slave's running role counts, not its configured one", async () => {
  const { options, slaves, fetched } = master(1000);
  slaves.set(SLAVE, { log: [0, 1500], configuration: "brokerRole=SYNC_MASTER", isMaster: false });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
  slaves.set(SLAVE, { log: [0, 2000], isMaster: true });
  await assert.rejects(returnToService(options), /is the master of broker-a now/);
});

test("a master starts beside the master it replaced and takes nothing from it", async () => {
  const { options, slaves, fetched } = master(1000, { isFormerMaster: (address) => address === SLAVE });
  slaves.set(SLAVE, { log: [0, 1500], configuration: "brokerClusterName=C\nbrokerRole=SYNC_MASTER" });
  const lines = await logged(() => returnToService(options));
  assert.match(
    lines.join(),
    /10\.0\.0\.2:10911 is still running as the master of broker-a.*stop the old master/,
  );
  assert.deepEqual(fetched, []);
});

test("a master does not start beside a successor at its predecessor's address", async () => {
  const { options, slaves } = master(1000, { isFormerMaster: () => true, promotedMs: 2000 });
  const configuration = "brokerClusterName=C\nbrokerRole=SYNC_MASTER";
  for (const promotedMs of [undefined, 1000]) {
    slaves.set(SLAVE, { log: [0, 900], configuration, promotedMs });
    await logged(() => returnToService(options));
  }
  slaves.set(SLAVE, { log: [0, 1500], configuration, promotedMs: 3000 });
  await assert.rejects(returnToService(options), /is the master of broker-a now/);
});

test("a slave that fails during the table queries does not prevent the start", async () => {
  const { options, slaves, fetched } = master(1000);
  slaves.set(SLAVE, {
    log: [0, 1500],
    get offsets(): string {
      throw new RemotingIoError("the connection was closed");
    },
  });
  const lines = await logged(() => returnToService(options));
  assert.match(lines.at(-1)!, /from slave 10\.0\.0\.2:10911: the connection was closed/);
  assert.deepEqual(fetched, [1500]);
});

test("a master with a new disk has consumer offsets even if the slave fails right after the fetch", async () => {
  const { options, slaves, offsets, fetched } = master(0);
  slaves.set(SLAVE, {
    log: [0, 1500],
    get offsets(): string {
      if (fetched.length > 0) throw new RemotingIoError("the connection was closed");
      return '{"offsetTable":{"T@g":{0:7}}}';
    },
  });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 7);
});

test("a master of another cluster at a slave's address is ignored", async () => {
  const { options, slaves, fetched } = master(1000);
  slaves.set(SLAVE, { log: [0, 1500], configuration: "brokerClusterName=other\nbrokerRole=SYNC_MASTER" });
  await returnToService(options);
  assert.deepEqual(fetched, []);
  slaves.set(SLAVE, { log: [0, 1500], configuration: "brokerClusterName=other\nbrokerRole=SLAVE" });
  await returnToService(options);
  assert.deepEqual(fetched, [], "nor where it is a slave there");
  const told = "brokerClusterName=other\nbrokerRole=SLAVE\nhaMasterAddress=10.0.0.1:10912";
  slaves.set(SLAVE, { log: [0, 1500], configuration: told });
  await returnToService(options);
  assert.deepEqual(fetched, [1500], "a slave that was told its master's address");
});

test("a broker with the same names but an unrelated log at a slave's old address is ignored", async () => {
  const asMaster = "brokerClusterName=C\nbrokerRole=SYNC_MASTER";
  for (const configuration of ["brokerRole=SLAVE", asMaster]) {
    const { options, slaves, fetched } = master(1000, { remembered: [SLAVE] });
    slaves.set(SLAVE, { log: [0, 1500], otherFrom: 0, configuration });
    await returnToService(options);
    slaves.delete(SLAVE);
    await returnToService(options);
    assert.deepEqual(fetched, [], "nor is it missed");
  }
  const { options, slaves } = master(1000, { remembered: [SLAVE] });
  slaves.set(SLAVE, { log: [0, 1500], otherFrom: 900, configuration: asMaster });
  await assert.rejects(returnToService(options), /is the master of broker-a now/, "its log has parted later");
});

test("an awaited slave is found at its new address", async () => {
  const before = "10.0.0.9:10911";
  const another: SlaveTells = { log: [0, 900], brokerName: "broker-b" };
  for (const atOldAddress of [undefined, another]) {
    const { options, slaves, fetched, clock } = master(1000, {
      mayLackEnd: true,
      slaves: [before],
      slaveCount: 1,
      findMembers: () => Promise.resolve([SLAVE]),
    });
    slaves.set(SLAVE, { log: [0, 1500] });
    if (atOldAddress !== undefined) slaves.set(before, atOldAddress);
    let isDone = false;
    const returning = returnToService(options).finally(() => isDone = true);
    const startMs = clock.monotonicMs();
    while (!isDone) {
      await setImmediate();
      clock.advance(1000);
    }
    await returning;
    assert.deepEqual(fetched, [1500]);
    if (atOldAddress !== undefined) {
      assert.ok(clock.monotonicMs() - startMs < 20_000, "no longer than needed");
    }
  }
});

test("a stale slave does not restore offsets of a deleted topic", async () => {
  const { options, slaves, offsets } = master(1000);
  offsets.commit("g", "T", 0, 50);
  const before = JSON.stringify(offsets.dataVersion.toJson());
  offsets.removeTopic("T");
  slaves.set(SLAVE, { log: [0, 900], offsets: `{"dataVersion":${before},"offsetTable":{"T@g":{0:50}}}` });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), -1);
});

test("a stale slave does not undo a cloned offset", async () => {
  const { options, slaves, offsets } = master(1000);
  offsets.commit("from", "T", 0, 5);
  offsets.commit("g", "T", 0, 50);
  const before = JSON.stringify(offsets.dataVersion.toJson());
  offsets.clone("from", "g", "T");
  slaves.set(SLAVE, { log: [0, 900], offsets: `{"dataVersion":${before},"offsetTable":{"T@g":{0:50}}}` });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 5);
});

test("an Apache slave does not restore offsets of a deleted topic under the new version", async () => {
  const { options, slaves, offsets } = master(1000);
  offsets.commit("g", "T", 0, 50);
  offsets.removeTopic("T");
  const after = JSON.stringify(offsets.dataVersion.toJson());
  const table = `{"dataVersion":${after},"offsetTable":{"T@g":{0:50}}}`;
  slaves.set(SLAVE, { log: [0, 900], offsets: table });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), -1);
  slaves.set(SLAVE, { log: [0, 900], offsets: table, topics: `{"deletedTopics":{"T":800}}` });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 50, "a slave that deletes, too, was told by the group itself");
});

test("an address listed only as master is not waited for", async () => {
  const { options } = master(1000, { mayLackEnd: true, masters: [SLAVE] });
  await returnToService(options);
});

test("a temporary master may return as a slave at another address", async () => {
  const other = "10.0.0.3:10911";
  const { options, slaves, fetched } = master(1000, { slaves: [SLAVE, other] });
  slaves.set(SLAVE, { log: [0, 1500], configuration: "brokerClusterName=C\nbrokerRole=SYNC_MASTER" });
  await assert.rejects(returnToService(options), /is the master of broker-a now/);
  slaves.delete(SLAVE);
  slaves.set(other, { log: [0, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
});

test("a master that has lost its table continues from its slave's version", async () => {
  const { options, slaves, offsets } = master(0);
  slaves.set(SLAVE, {
    log: [0, 900],
    offsets: '{"dataVersion":{"counter":5000,"timestamp":7},"offsetTable":{}}',
  });
  await returnToService(options);
  assert.equal(offsets.dataVersion.counter, 5001);
});

test("a stale slave does not undo a reset", async () => {
  const { options, slaves, offsets } = master(1000);
  offsets.commit("g", "T", 0, 50);
  const before = offsets.dataVersion;
  offsets.reset("g", "T", 0, 5);
  const after = offsets.dataVersion;
  const table = (version: typeof before) =>
    `{"dataVersion":${JSON.stringify(version.toJson())},"offsetTable":{"T@g":{0:60}}}`;
  slaves.set(SLAVE, { log: [0, 900], offsets: table(before) });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 5);
  slaves.set(SLAVE, { log: [0, 900], offsets: `{"offsetTable":{"T@g":{0:60}}}` });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 5, "4.9 tells no version");
  slaves.set(SLAVE, { log: [0, 900], offsets: table(after) });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 60, "what the group has consumed since");
});

test("a reset survives even if a crash has rewound the table's version", async () => {
  const { options, slaves, offsets, clock } = master(1000);
  const { counter, timestampMs } = offsets.dataVersion;
  const lost = { counter: counter + 10, stateVersion: 0, timestamp: timestampMs + 10 };
  clock.advance(1000);
  offsets.reset("g", "T", 0, 5);
  slaves.set(SLAVE, {
    log: [0, 900],
    offsets: `{"dataVersion":${JSON.stringify(lost)},"offsetTable":{"T@g":{0:60}}}`,
  });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 5);
});

test("a stale slave does not undo a reset from before the promotion", async () => {
  const { options, slaves, offsets, clock } = master(1000);
  const before = offsets.dataVersion;
  const position = { group: "g", topic: "T", queueId: 0 };
  offsets.adopt([{ ...position, offset: 50 }], before);
  clock.advance(1000);
  offsets.adopt([{ ...position, offset: 5 }], before.next(clock.nowMs()));
  const table = `{"dataVersion":${JSON.stringify(before.toJson())},"offsetTable":{"T@g":{0:50},"T@h":{0:7}}}`;
  slaves.set(SLAVE, { log: [0, 900], offsets: table });
  await returnToService(options);
  assert.deepEqual([offsets.query("g", "T", 0), offsets.query("h", "T", 0)], [5, 7]);
});

test("a stale slave does not restore an offset deleted before the promotion", async () => {
  const { options, slaves, offsets, clock, files } = master(1000);
  const before = offsets.dataVersion.next(clock.nowMs());
  const table = `{"dataVersion":${
    JSON.stringify(before.toJson())
  },"offsetTable":{"T@g":{0:50},"U@g":{0:50}}}`;
  const slave = ConsumerOffsets.open({
    files,
    clock,
    directory: "/config",
    flushIntervalMs: 5000,
    ownFile: new JsonFile(files, clock, "/config/own_positions.json"),
    onReset: (...moved) => (options.resets as OffsetResets).note(...moved),
  });
  options.topics.update(topicConfig("U", { readQueueNums: 4, writeQueueNums: 4 }));
  slave.adopt(["T", "U"].map((topic) => ({ group: "g", topic, queueId: 0, offset: 50 })), before);
  // Recreate the topics: one after the slave has seen the deletion, one before.
  slave.removeTopic("T");
  slave.adopt([], before.next(clock.nowMs()).next(clock.nowMs()));
  await slave.close();
  slaves.set(SLAVE, { log: [0, 900], offsets: table });
  await returnToService(options);
  assert.deepEqual(["T", "U"].map((topic) => offsets.query("g", topic, 0)), [-1, -1]);
});

test("a failed fetch stops the start and names the override option", async () => {
  const fetchLog = () => Promise.reject(new Error("the slave is gone"));
  const { options, slaves } = master(1000, { fetchLog });
  slaves.set(SLAVE, { log: [0, 1500] });
  await assert.rejects(returnToService(options), (error: Error) => {
    assert.match(error.message, /10\.0\.0\.2:10911 has 500 bytes of messages that this master lacks/);
    assert.match(error.message, /the slave is gone/);
    assert.match(error.message, /--give-up-slave-log/);
    return true;
  });
  const older = master(1000);
  older.slaves.set(SLAVE, { log: [1200, 1500] });
  await assert.rejects(returnToService(older.options), /its log begins at 1200/);
});

test("a failed fetch also blocks the next start", async () => {
  const { options, slaves, fetched } = master(1000);
  const { fetchLog } = options;
  slaves.set(SLAVE, { log: [0, 1500] });
  options.fetchLog = () => Promise.reject(new Error("the slave is gone"));
  await assert.rejects(returnToService(options), /the slave is gone/);
  options.fetchLog = fetchLog;
  slaves.delete(SLAVE);
  await assert.rejects(returnToService(options), /10\.0\.0\.2:10911 had it up to 1500 .*--give-up-slave-log/);
  slaves.set(SLAVE, { log: [0, 0] });
  await assert.rejects(returnToService(options), /no reachable slave has that range/);
  slaves.set(SLAVE, { log: [0, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
  slaves.delete(SLAVE);
  await returnToService(options);
});

test("a range that was given up does not block the next start", async () => {
  const { options, slaves } = master(1000, {
    fetchLog: () => Promise.reject(new Error("the slave is gone")),
  });
  slaves.set(SLAVE, { log: [0, 1500] });
  await assert.rejects(returnToService(options), /the slave is gone/);
  slaves.delete(SLAVE);
  options.givesUpSlaveLog = true;
  await returnToService(options);
  options.givesUpSlaveLog = false;
  await returnToService(options);
});

test("a master without a log is restored from a slave whose oldest messages have expired", async () => {
  const { options, slaves, fetched } = master(0);
  slaves.set(SLAVE, { log: [1200, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
});

test("of slaves with the same end offset, an empty master picks the longest log", async () => {
  const other = "10.0.0.3:10911";
  const filledFrom: string[] = [];
  const { options, slaves } = master(0, {
    slaves: [SLAVE, other],
    fetchLog: ({ address }) => Promise.resolve(void filledFrom.push(address)),
  });
  slaves.set(SLAVE, { log: [1200, 1500] });
  slaves.set(other, { log: [0, 1500] });
  await returnToService(options);
  assert.deepEqual(filledFrom, [other]);
});

test("an interrupted restore keeps the slave's tables", async () => {
  const { options, slaves, fetched } = master(0);
  const { store, fetchLog } = options;
  slaves.set(SLAVE, { log: [0, 1500], delays: '{"offsetTable":{"1":7}}' });
  options.fetchLog = () => {
    Object.assign(store, { maxPhysicalOffset: 700 });
    return Promise.reject(new Error("the slave is gone"));
  };
  await assert.rejects(returnToService(options), /the slave is gone/);
  options.fetchLog = fetchLog;
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
  assert.deepEqual({ ...options.delayFile.load(({ offsetTable }) => offsetTable) as object }, { "1": 7 });
});

test("an interrupted restore still continues queues at the slave's offsets", async () => {
  const { options, slaves } = master(0);
  const { store, fetchLog } = options;
  const numbers: unknown[] = [];
  Object.assign(store, {
    maxOffset: () => 0,
    startQueueAt: (...place: unknown[]) => void numbers.push(place),
  });
  slaves.set(SLAVE, { log: [600, 1500], offsets: '{"offsetTable":{"T@g":{0:30}}}', queueEnd: 40 });
  options.fetchLog = () => {
    Object.assign(store, { minPhysicalOffset: 600, maxPhysicalOffset: 700 });
    return Promise.reject(new Error("the slave is gone"));
  };
  await assert.rejects(returnToService(options), /the slave is gone/);
  options.fetchLog = fetchLog;
  await returnToService(options);
  assert.deepEqual(numbers, [["T", 0, 40]]);
});

test("a group in a queue with an unknown end is not treated as new", async () => {
  const { options, slaves, offsets } = master(0);
  Object.assign(options.store, { minPhysicalOffset: 600, maxPhysicalOffset: 700, maxOffset: () => 0 });
  slaves.set(SLAVE, { log: [600, 700], offsets: '{"offsetTable":{"T@g":{0:30}}}', queueEnd: 0 });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 0);
});

test("an unrelated broker at a slave's address gets no further requests", async () => {
  const { options, slaves, fetched, offsets } = master(1000);
  slaves.set(SLAVE, { brokerName: "broker-b", log: [0, 1500], offsets: '{"offsetTable":{"T@g":{0:30}}}' });
  await returnToService(options);
  assert.deepEqual(fetched, []);
  assert.equal(offsets.query("g", "T", 0), -1);
});

test("with --give-up-slave-log nothing is fetched", async () => {
  const { options, slaves, fetched } = master(1000, { givesUpSlaveLog: true });
  slaves.set(SLAVE, { log: [0, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, []);
});

test("a slave that does not answer is waited for only after the machine was restarted", async () => {
  const killed = master(1000);
  await returnToService(killed.options);

  const { options, slaves, fetched, clock } = master(1000, { mayLackEnd: true });
  let isDone = false;
  const returning = returnToService(options).then(() => isDone = true);
  for (let second = 0; second < 5; second++) {
    await setImmediate();
    clock.advance(1000);
  }
  assert.equal(isDone, false);
  slaves.set(SLAVE, { log: [0, 1500] });
  while (!isDone) {
    clock.advance(1000);
    await setImmediate();
  }
  await returning;
  assert.deepEqual(fetched, [1500]);
});

test("a slave that never answers is given up after half a minute", async () => {
  const { options, clock, fetched } = master(1000, { mayLackEnd: true });
  let isDone = false;
  const returning = returnToService(options).then(() => isDone = true);
  const startMs = clock.monotonicMs();
  while (!isDone) {
    await setImmediate();
    clock.advance(1000);
  }
  await returning;
  const tookMs = clock.monotonicMs() - startMs;
  assert.ok(tookMs >= 29_000 && tookMs <= 32_000, `${tookMs} ms`);
  assert.deepEqual(fetched, []);
});

test("a stopping master waits for no slave", async () => {
  const stopping = new AbortController();
  const { options, clock } = master(1000, { mayLackEnd: true, stopping: stopping.signal });
  const returning = assert.rejects(returnToService(options), /asked to end/);
  await setImmediate();
  stopping.abort(new Error("asked to end"));
  clock.advance(1000);
  await returning;
});

test("with enableSlaveActingMaster, a master announces itself and adopts its slaves' progress", async () => {
  const announcement = {
    masterHaAddress: "10.0.0.1:1",
    masterFlushOffset: 0,
    masterAddress: "10.0.0.1:2",
    brokerName: "broker-a",
  };
  const { options, slaves, asked, adopted } = master(1000, { announcement });
  options.delayFile.write({ offsetTable: { 1: 5, 2: 9 } });
  const checkpoint = (readTimeMs: number) =>
    encodeTimerCheckpoint({
      readTimeMs,
      logFlushPosition: 0,
      queueOffset: 0,
      masterQueueOffset: 3,
      dataVersion: DataVersion.ZERO,
    });
  slaves.set(SLAVE, {
    log: [0, 900],
    delays: '{"offsetTable":{"1":7,"2":8,"3":101,"4":1}}',
    checkpoint: checkpoint(5000),
  });
  await returnToService(options);
  const table = () => options.delayFile.load(({ offsetTable }) => offsetTable);
  assert.deepEqual(
    { ...table() as object },
    { "1": 7, "2": 9, "4": 1 },
    "no further than the queue, and never back",
  );
  assert.equal(adopted.length, 1);
  const announced = asked.indexOf(RequestCode.EXCHANGE_BROKER_HA_INFO);
  assert.ok(announced >= 0 && announced < asked.indexOf(RequestCode.GET_ALL_CONSUMER_OFFSET));
  slaves.get(SLAVE)!.checkpoint = checkpoint(4000);
  await returnToService(options);
  assert.equal(adopted.length, 1);
});

test("progress from a diverged log is ignored", async () => {
  const announcement = {
    masterHaAddress: "10.0.0.1:1",
    masterFlushOffset: 0,
    masterAddress: "10.0.0.1:2",
    brokerName: "broker-a",
  };
  const { options, slaves, adopted, offsets } = master(1000, { announcement });
  const checkpoint = encodeTimerCheckpoint({
    readTimeMs: 5000,
    logFlushPosition: 0,
    queueOffset: 0,
    masterQueueOffset: 20,
    dataVersion: DataVersion.ZERO,
  });
  slaves.set(SLAVE, {
    log: [0, 900],
    delays: '{"offsetTable":{"1":7,"2":12}}',
    offsets:
      '{"offsetTable":{"T@CID_RMQ_SYS_TRANS":{0:30,1:9},"rmq_sys_REVIVE_LOG_C@CID_RMQ_SYS_REVIVE_GROUP":' +
      '{0:10,1:9},"T@g":{0:30,1:9,2:10,3:11},"T@h":{0:0}}}',
    checkpoint,
    otherFrom: 10,
  });
  await returnToService(options);
  assert.deepEqual({ ...options.delayFile.load(({ offsetTable }) => offsetTable) as object }, { "1": 7 });
  assert.equal(adopted.length, 0);
  assert.equal(offsets.query("CID_RMQ_SYS_TRANS", "T", 0), -1);
  assert.equal(offsets.query("CID_RMQ_SYS_TRANS", "T", 1), 9);
  const revived = (queueId: number) =>
    offsets.query("CID_RMQ_SYS_REVIVE_GROUP", "rmq_sys_REVIVE_LOG_C", queueId);
  assert.deepEqual([0, 1].map(revived), [-1, 9], "theirs is the place of a message that is done");
  assert.deepEqual(
    [0, 1, 2, 3].map((queueId) => offsets.query("g", "T", queueId)),
    [-1, 9, 10, -1],
    "this master's messages from 10 on were never delivered",
  );
  assert.equal(offsets.query("h", "T", 0), 0);
});

test("a lagging slave is not treated as diverged", async () => {
  const { options, slaves, offsets } = master(1000);
  slaves.set(SLAVE, { log: [0, 10], offsets: '{"offsetTable":{"T@g":{0:30,1:9}}}', otherFrom: 10 });
  assert.deepEqual(await logged(() => returnToService(options)), []);
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [-1, 9]);
});

test("messages that a slave never had are not skipped", async () => {
  const announcement = {
    masterHaAddress: "10.0.0.1:1",
    masterFlushOffset: 0,
    masterAddress: "10.0.0.1:2",
    brokerName: "broker-a",
  };
  const { options, slaves, adopted, offsets } = master(1000, { announcement });
  const waiting = { dueMs: 3000, storedMs: 2500 };
  const { readRecord } = options.store;
  options.store.readRecord = (at) => at < 20 ? timedRecord(waiting) : readRecord(at);
  options.delayFile.write({ offsetTable: { 1: 19, 2: 20 } });
  const [half, op, revive] = [
    "RMQ_SYS_TRANS_HALF_TOPIC",
    "RMQ_SYS_TRANS_OP_HALF_TOPIC",
    "rmq_sys_REVIVE_LOG_C",
  ];
  const [transactions, reviving] = ["CID_RMQ_SYS_TRANS", "CID_RMQ_SYS_REVIVE_GROUP"];
  offsets.commit(transactions, half, 0, 19);
  offsets.commit(transactions, op, 0, 21);
  offsets.commit(reviving, revive, 0, 18);
  offsets.commit(reviving, revive, 1, 19);
  const ofGroups = { [`${half}@${transactions}`]: { 0: 30 }, [`${op}@${transactions}`]: { 0: 30 } };
  slaves.set(SLAVE, {
    log: [20, 900],
    delays: '{"offsetTable":{"1":30,"2":30}}',
    offsets: JSON.stringify({ offsetTable: { ...ofGroups, [`${revive}@${reviving}`]: { 0: 30, 1: 30 } } }),
    checkpoint: encodeTimerCheckpoint({
      readTimeMs: 5000,
      logFlushPosition: 0,
      queueOffset: 0,
      masterQueueOffset: 30,
      dataVersion: DataVersion.ZERO,
    }),
  });
  await returnToService(options);
  const delays = options.delayFile.load(({ offsetTable }) => offsetTable);
  assert.deepEqual({ ...delays as object }, { "1": 19, "2": 30 });
  assert.deepEqual([half, op].map((topic) => offsets.query(transactions, topic, 0)), [19, 21]);
  assert.deepEqual([0, 1].map((queueId) => offsets.query(reviving, revive, queueId)), [18, 30]);
  assert.equal(adopted.length, 0, "a timed message was due that only this master has");
  waiting.dueMs = 6000;
  await returnToService(options);
  assert.equal(adopted.length, 1);
  slaves.get(SLAVE)!.log = [19, 900];
  await returnToService(options);
  assert.deepEqual([half, op].map((topic) => offsets.query(transactions, topic, 0)), [30, 30]);
  assert.equal(offsets.query(reviving, revive, 0), 30, "it has all from there on");
});

function timedRecord({ dueMs, storedMs }: { dueMs: number; storedMs: number }): Uint8Array {
  const fields = draft("rmq_sys_wheel_timer", "x", {
    propertyMap: new Map([["TIMER_OUT_MS", String(dueMs)]]),
  });
  const lengths = measureRecord(fields);
  const bytes = asBuffer(new Uint8Array(lengths.totalBytes));
  writeRecord(bytes, 0, fields, lengths, { queueOffset: 0, physicalOffset: 0, storeTimestampMs: storedMs });
  return bytes;
}

test("one record comparison validates any number of offsets", async () => {
  const { options, slaves, asked, offsets } = master(1000);
  const positions = Array.from({ length: 50 }, (_, index) => `"T@g${index}":{0:${index + 1}}`);
  slaves.set(SLAVE, { log: [0, 900], offsets: `{"offsetTable":{${positions.join()}}}` });
  await returnToService(options);
  assert.equal(offsets.query("g49", "T", 0), 50);
  assert.equal(asked.filter((code) => code === RequestCode.VIEW_MESSAGE_BY_ID).length, 1);
});

test("offsets of messages that have expired on the slave are adopted", async () => {
  const { options, slaves, offsets } = master(1000);
  slaves.set(SLAVE, { log: [40, 900], offsets: '{"offsetTable":{"T@g":{0:30}}}', otherFrom: 0 });
  await returnToService(options);
  assert.equal(offsets.query("g", "T", 0), 30);
});

test("a slave that can't act as master is not asked for delivery progress", async () => {
  const { options, slaves, asked } = master(1000);
  slaves.set(SLAVE, { log: [0, 900] });
  await returnToService(options);
  for (const code of [RequestCode.EXCHANGE_BROKER_HA_INFO, RequestCode.GET_ALL_DELAY_OFFSET]) {
    assert.ok(!asked.includes(code));
  }
});

const SLAVES_TABLES = {
  topics: '{"topicConfigTable":{"U":{"topicName":"U"}},"deletedTopics":{"gone":7}}',
  offsets: '{"offsetTable":{"U@g":{0:3},"U@CID_RMQ_SYS_TRANS":{0:3}}}',
  checkpoint: new Uint8Array(56),
};

test("a master with a new disk saves its slave's tables before it fetches the log", async () => {
  const steps: string[] = [];
  const step = (name: string) => () => void steps.push(name);
  const restored = async (ownEnd: number, own: string[], givesUpSlaveLog = false) => {
    const { options, slaves, offsets } = master(ownEnd, {
      givesUpSlaveLog,
      topics: {
        table: new Map(["system", ...own].map((name) => [name, {}])),
        isSystemTopic: (name: string) => name === "system",
        adopt: step("topics"),
        mappings: { adopt: step("mappings") },
        has: () => false,
      } as never,
      groups: {
        table: { groups: new Map(["TOOLS_CONSUMER", ...own].map((name) => [name, {}])) },
        adopt: step("groups"),
        flush: step("save groups"),
      } as never,
      deletedTopics: { adopt: step("deletions"), flush: step("save deletions") } as never,
      modesFile: { write: step("modes") },
      timers: { adoptCheckpoint: step("checkpoint"), adoptMetrics: step("metrics") } as never,
      takeUsers: async () => step("users")(),
      fetchLog: async () =>
        step(`log, with ${["g", "CID_RMQ_SYS_TRANS"].map((group) => offsets.query(group, "U", 0))}`)(),
    });
    slaves.set(SLAVE, { log: [0, 1500], ...SLAVES_TABLES });
    await returnToService(options);
    return steps.splice(0).join("; ");
  };
  const rest = "modes; checkpoint; metrics; users; log, with 3,-1";
  assert.equal(
    await restored(0, []),
    `mappings; topics; deletions; save deletions; groups; save groups; ${rest}`,
  );
  assert.equal(await restored(0, ["own"]), `deletions; save deletions; ${rest}`);
  assert.deepEqual([await restored(1000, []), await restored(0, [], true)], [
    "users; log, with -1,-1",
    "users",
  ]);
});

test("the log comes from the slave that has most, and may begin where the master's ends", async () => {
  const other = "10.0.0.3:10911";
  const { options, slaves, fetched } = master(1000, { slaves: [SLAVE, other] });
  slaves.set(SLAVE, { log: [0, 1200] }).set(other, { log: [1000, 1500] });
  await returnToService(options);
  assert.deepEqual(fetched, [1500]);
});

test("a log that was another master's counts as found only at that broker, or at one that has copied past it", async () => {
  const other = "10.0.0.3:10911";
  const starts = async (address: string, end: number) => {
    const { options, slaves } = master(1000, { slaves: [address] });
    options.lacking.note({ slave: SLAVE, endOffset: 900, asMasterFrom: 1000 });
    slaves.set(address, { log: [0, end] });
    return await returnToService(options).then(() => true, () => false);
  };
  assert.deepEqual([
    await starts(SLAVE, 900),
    await starts(SLAVE, 899),
    await starts(other, 1000),
    await starts(other, 1001),
  ], [true, false, false, true]);
});

test("a range that its only holder has lost too is not waited for", async () => {
  const starts = async (ownEnd: number, slaveEnd: number, slaveCount = 1) => {
    const { options, slaves } = master(ownEnd, { slaveCount });
    options.lacking.note({ slave: SLAVE, endOffset: 1500, asMasterFrom: -1 });
    slaves.set(SLAVE, { log: [0, slaveEnd] });
    return await returnToService(options).then(() => true, () => false);
  };
  assert.deepEqual([await starts(1000, 1200), await starts(1000, 1000)], [true, true]);
  assert.deepEqual(
    [await starts(1000, 999), await starts(0, 0), await starts(1000, 1200, 2)],
    [false, false, false],
    "an emptied slave, an empty master, and a silent second slave",
  );
});

test("a master that gives up its slaves' logs waits for none, and fetches no older keys", async () => {
  const { options, slaves } = master(1000, {
    givesUpSlaveLog: true,
    mayLackEnd: true,
    slaves: [SLAVE, "silent:1"],
  });
  Object.assign(options.store.compacted, { gaps: () => assert.fail("the older keys") });
  slaves.set(SLAVE, { log: [0, 1500] });
  const errors = await logged(() => returnToService(options), "error");
  assert.match(errors.join(), /^slave silent:1 does not respond/);
  options.givesUpSlaveLog = options.mayLackEnd = false;
  assert.deepEqual(
    await logged(() => assert.rejects(returnToService(options), /the older keys/), "error"),
    [],
  );
});

test("a fault of the master itself fails its start, wherever it happens, and a stop is not taken for a failed fetch", async () => {
  const announcement = {
    masterHaAddress: "10.0.0.1:1",
    masterFlushOffset: 0,
    masterAddress: "10.0.0.1:2",
    brokerName: "broker-a",
  };
  const startWith = (failingCode: number, error: Error) => {
    const { options, slaves } = master(1000, { announcement });
    slaves.set(SLAVE, { log: [0, 900] });
    const { request } = options.client;
    options.client.request = (address, asked, timeoutMs) =>
      asked.code === failingCode ? Promise.reject(error) : request(address, asked, timeoutMs);
    return returnToService(options);
  };
  for (
    const code of [
      RequestCode.GET_BROKER_CONFIG,
      RequestCode.EXCHANGE_BROKER_HA_INFO,
      RequestCode.GET_ALL_CONSUMER_OFFSET,
    ]
  ) {
    await assert.rejects(startWith(code, new TypeError("a bug")), /a bug/);
    for (
      const error of [new RemotingIoError("no answer"), new ResponseError(ResponseCode.SYSTEM_ERROR, "no")]
    ) {
      assert.match((await logged(() => startWith(code, error))).join(), /slave 10\.0\.0\.2:10911: no/);
    }
  }
  const stopping = new AbortController();
  const { options, slaves } = master(1000, {
    stopping: stopping.signal,
    fetchLog: async () => (stopping.abort(new Error("stopped")), assert.fail()),
  });
  slaves.set(SLAVE, { log: [0, 1500] });
  await assert.rejects(returnToService(options), { message: "stopped" });
});

test("another master's cluster name counts although it has a haMasterAddress, and a note that fails hides no refusal", async () => {
  const { options, slaves } = master(1000);
  slaves.set(SLAVE, {
    log: [0, 900],
    isMaster: true,
    configuration: "brokerClusterName=other\nhaMasterAddress=x:1",
  });
  await returnToService(options);
  slaves.set(SLAVE, { log: [0, 900], isMaster: true });
  options.lacking.note = () => assert.fail("the disk is full");
  const errors = await logged(() =>
    assert.rejects(returnToService(options), /is the master of broker-a now/)
  );
  assert.match(errors.join(), /the disk is full/);
});
