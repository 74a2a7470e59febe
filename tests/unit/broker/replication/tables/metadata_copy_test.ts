// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RequestModes } from "../../../../../src/broker/clients/request_modes.ts";
import { Groups } from "../../../../../src/broker/groups/groups.ts";
import { ConsumerOffsets } from "../../../../../src/broker/offsets/consumer_offsets.ts";
import { OffsetResets } from "../../../../../src/broker/offsets/offset_resets.ts";
import { copySteps, MetadataCopy } from "../../../../../src/broker/replication/tables/metadata_copy.ts";
import { CopiedTimers } from "../../../../../src/broker/schedule/copied_timers.ts";
import { DelayDelivery } from "../../../../../src/broker/schedule/delay_delivery.ts";
import { JsonFile } from "../../../../../src/broker/state/json_file.ts";
import { PlaceWatch } from "../../../../../src/broker/state/unreadable_places.ts";
import { Topics } from "../../../../../src/broker/topics/topics.ts";
import { DataVersion } from "../../../../../src/protocol/bodies/data_version.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { MasterApi } from "../../../../../src/requests/master_api.ts";
import {
  decodeTimerCheckpoint,
  encodeTimerCheckpoint,
} from "../../../../../src/store/timer/timer_checkpoint.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { SYSTEM_TOPICS } from "../../../../harness/system_topics.ts";

const NOTHING_COMPACTED = { topics: () => [], gaps: () => [], fill: () => Promise.resolve() };

/** Responses of a 5.4.0 master; numeric keys are unquoted. */
const ANSWERS: Record<number, string> = {
  [RequestCode.GET_ALL_TOPIC_CONFIG]:
    `{"dataVersion":{"counter":7,"stateVersion":0,"timestamp":1700000000007},"topicConfigTable":{"T":{"attributes":{},"order":true,"perm":6,"readQueueNums":3,"topicFilterType":"SINGLE_TAG","topicName":"T","topicSysFlag":0,"writeQueueNums":3}}}`,
  [RequestCode.GET_ALL_CONSUMER_OFFSET]:
    `{"dataVersion":{"counter":3,"stateVersion":0,"timestamp":1700000000003},"groupTopicMap":{},"offsetTable":{"T@g":{0:12,1:7}}}`,
  [RequestCode.GET_ALL_DELAY_OFFSET]: `{"dataVersion":{"counter":9},"offsetTable":{1:5,2:9}}`,
  [RequestCode.GET_ALL_MESSAGE_REQUEST_MODE]:
    `{"messageRequestModeMap":{"T":{"g":{"consumerGroup":"g","mode":"POP","popShareQueueNum":2,"topic":"T"}}}}`,
  [RequestCode.GET_BROKER_RUNTIME_INFO]: `{"table":{"commitLogMinOffset":"0","commitLogMaxOffset":"500"}}`,
  [RequestCode.GET_TIMER_METRICS]:
    `{"dataVersion":{"counter":2},"timingCount":{"T":{"count":3,"timeStamp":5}}}`,
  [RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG]:
    `{"dataVersion":{"counter":4},"forbiddenTable":{"g":{"T":4}},"subscriptionGroupTable":{"g":{"groupName":"g","retryMaxTimes":3}}}`,
};

const CHECKPOINT = encodeTimerCheckpoint({
  readTimeMs: 1_700_000_001_000,
  logFlushPosition: 520,
  queueOffset: 10,
  masterQueueOffset: 10,
  dataVersion: { stateVersion: 0, timestampMs: 5, counter: 6 },
});

function newSlave(answers: Record<number, string>) {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  const log = { writtenOffset: 500, flush: () => Promise.resolve() };
  files.makeDirectory("/config");
  const common = { files, clock, directory: "/config" };
  const settings = () => ({ autoCreateTopic: true, autoCreateGroup: true, createSystemGroups: true });
  const resets = new OffsetResets({ files, clock, directory: "/config" });
  const open = () => ({
    topics: Topics.open({ ...common, settings, ...SYSTEM_TOPICS }),
    groups: Groups.open({ ...common, settings }),
    offsets: ConsumerOffsets.open({
      ...common,
      flushIntervalMs: 5000,
      ownFile: new JsonFile(files, clock, "/config/own_positions.json"),
      onReset: (...moved) => resets.note(...moved),
    }),
    resets,
    deletedTopics: { adopt() {}, forgetMessages: () => Promise.resolve() },
    delay: new DelayDelivery({
      clock,
      store: noStore,
      file: new JsonFile(files, clock, "/config/delayOffset.json"),
      unreadable: { watch: () => new PlaceWatch(clock, () => {}) },
      delayLevelsMs: [1000, 5000],
      delayOffsetFlushIntervalMs: 10_000,
      append: () => assert.fail(),
      asTimed: () => assert.fail(),
      markOf: () => undefined as never,
      whenStored: () => {},
    }),
    modes: new RequestModes(new JsonFile(files, clock, "/config/messageRequestMode.json")),
    timers: new CopiedTimers(files, "/", new JsonFile(files, clock, "/config/timermetrics")),
    log,
    store: { minPhysicalOffset: 0, maxOffset: () => 0, startQueueAt() {}, compacted: NOTHING_COMPACTED },
  });
  const tables = { ...open(), clock };
  const asked: OutgoingRequest[] = [];
  /** Per queue: the response code for a handover, or no response. */
  const refused = new Map<string, number | "broken">();
  /** Happens while the first position is handed over. */
  const meanwhile: (() => void)[] = [];
  const connection = new MemoryConnection({
    onRequest(request) {
      asked.push(request);
      const text = answers[request.code];
      if (request.code === RequestCode.UPDATE_CONSUMER_OFFSET) {
        meanwhile.pop()?.();
        const code = refused.get(request.fields!.queueId) ?? 0;
        if (code === "broken") throw new RemotingIoError("the connection is broken");
        return { code };
      }
      if (request.code === RequestCode.GET_TIMER_CHECK_POINT) {
        return { code: ResponseCode.SUCCESS, body: CHECKPOINT };
      }
      if (text === undefined) return { code: ResponseCode.SYSTEM_ERROR };
      return { code: ResponseCode.SUCCESS, body: new TextEncoder().encode(text) };
    },
  });
  const network = { hasMaster: true };
  const copy = new MetadataCopy({
    clock,
    master: () => network.hasMaster ? new MasterApi(connection) : undefined,
    steps: copySteps(tables),
  });
  /** Copies while the local log is stalled. */
  const copyBehind = async () => {
    let isDone = false;
    const copying = copy.copy().finally(() => isDone = true);
    while (!isDone) {
      await setImmediate();
      clock.advance(10);
    }
    await copying;
  };
  return { ...tables, log, network, open, copy, copyBehind, asked, answers, refused, meanwhile, clock };
}

/** Queues long enough for the master's progress. */
const noStore = {
  writtenOffset: 0,
  flushedOffset: 0,
  flush: () => Promise.resolve(),
  minOffset: () => 0,
  maxOffset: () => 100,
  queueEntry: () => undefined,
  readMessage: () => undefined,
  append: () => {
    throw new Error("a slave appends nothing");
  },
};

test("copy() reads the topics, offsets, delay progress and groups of a 5.4.0 master", async () => {
  const { topics, groups, offsets, delay, copy, open } = newSlave({ ...ANSWERS });
  await copy.copy();
  assert.deepEqual([topics.get("T")!.readQueueNums, topics.get("T")!.order], [3, true]);
  assert.equal(topics.dataVersion.counter, 7);
  assert.ok(topics.has("TBW102"), "system topics stay");
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [12, 7]);
  assert.deepEqual(delay.progress().map(({ offset }) => offset), [5, 9]);
  assert.equal(groups.get("g")!.retryMaxTimes, 3);
  assert.ok(groups.isReadForbidden("g", "T"));
  assert.ok(groups.has("TOOLS_CONSUMER"), "built-in groups stay");
  await offsets.close();
  groups.flush();
  const again = open();
  assert.equal(again.modes.get("T", "g")!.popShareQueueNum, 2);
  // The wheel is rebuilt without the messages that the master has delivered.
  const { readTimeMs, logFlushPosition, queueOffset, masterQueueOffset } = decodeTimerCheckpoint(
    again.timers.checkpoint()!,
  );
  assert.deepEqual(
    [readTimeMs, logFlushPosition, queueOffset, masterQueueOffset],
    [1_700_000_001_000, 0, 0, 10],
  );
  assert.equal(again.topics.get("T")!.readQueueNums, 3);
  assert.equal(again.groups.get("g")!.retryMaxTimes, 3);
  assert.equal(again.offsets.query("g", "T", 0), 12);
  assert.deepEqual(again.delay.progress().map(({ offset }) => offset), [5, 9]);
});

test("copy() applies timer progress only once the local log covers it", async () => {
  const { timers, log, copy, copyBehind } = newSlave({ ...ANSWERS });
  log.writtenOffset = 499;
  await copyBehind();
  assert.equal(timers.checkpoint(), undefined);
  log.writtenOffset = 500;
  await copy.copy();
  assert.equal(decodeTimerCheckpoint(timers.checkpoint()!).masterQueueOffset, 10);
});

test("copy() applies deletions, and removes a deleted topic's offsets", async () => {
  const { topics, offsets, copy, answers } = newSlave({
    ...ANSWERS,
    [RequestCode.GET_ALL_TOPIC_CONFIG]:
      `{"dataVersion":{"counter":1},"topicConfigTable":{"T":{"topicName":"T"},"U":{"topicName":"U"}}}`,
    [RequestCode.GET_ALL_CONSUMER_OFFSET]: `{"offsetTable":{"T@g":{0:1},"U@g":{0:1}}}`,
  });
  await copy.copy();
  assert.ok(topics.has("U"));
  assert.equal(offsets.query("g", "U", 0), 1);
  answers[RequestCode.GET_ALL_TOPIC_CONFIG] =
    `{"dataVersion":{"counter":2},"topicConfigTable":{"T":{"topicName":"T"}}}`;
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"offsetTable":{"T@g":{0:1}}}`;
  await copy.copy();
  assert.ok(!topics.has("U"));
  assert.equal(offsets.query("g", "U", 0), -1);
});

test("an offset is rewound with the master's", async () => {
  const { offsets, copy, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"dataVersion":{"counter":4},"offsetTable":{"T@g":{0:2}}}`;
  await copy.copy();
  assert.equal(offsets.query("g", "T", 0), 2);
});

test("a higher offset committed on the slave is kept and sent to the master", async () => {
  const { offsets, copy, asked, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  offsets.commit("g", "T", 0, 40);
  offsets.commit("g", "T", 1, 3);
  await copy.copy();
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [40, 7]);
  const told = asked.filter(({ code }) => code === RequestCode.UPDATE_CONSUMER_OFFSET);
  assert.deepEqual(told.map(({ fields }) => fields), [{
    consumerGroup: "g",
    topic: "T",
    queueId: "0",
    commitOffset: "40",
    knownVersion: '{"counter":3,"stateVersion":0,"timestamp":1700000000003}',
  }]);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:30}}}`;
  await copy.copy();
  assert.equal(offsets.query("g", "T", 0), 30, "the master has had it, and another one since");
});

test("an offset committed on the slave is dropped after a reset on the master", async () => {
  const { offsets, copy, answers, refused } = newSlave({ ...ANSWERS });
  await copy.copy();
  offsets.commit("g", "T", 0, 40);
  offsets.commit("g", "T", 1, 30);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] =
    `{"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:2,1:7}}}`;
  refused.set("0", 604);
  await copy.copy();
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [2, 30]);
  assert.equal(offsets.pendingReset("g", "T", 0), 2, "a client that consumes here still is told");
  assert.equal(offsets.pendingReset("g", "T", 1), undefined);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] =
    `{"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:3,1:30}}}`;
  await copy.copy();
  assert.equal(offsets.pendingReset("g", "T", 0), undefined, "it goes on at the master");
});

test("a slave knows which resets wait at its master", async () => {
  const { offsets, copy, answers } = newSlave({ ...ANSWERS });
  const table = `"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:2,1:7}}`;
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{${table},"pendingResets":{"T@g":{0:2}}}`;
  await copy.copy();
  assert.deepEqual([0, 1].map((queueId) => offsets.isResetAtMaster("g", "T", queueId)), [true, false]);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{${table}}`;
  await copy.copy();
  assert.equal(offsets.isResetAtMaster("g", "T", 0), false);
});

test("an interrupted handover is retried with the original version", async () => {
  const { offsets, copy, asked, answers, refused } = newSlave({ ...ANSWERS });
  await copy.copy();
  offsets.commit("g", "T", 0, 40);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:2}}}`;
  refused.set("0", "broken");
  await copy.copy();
  assert.equal(offsets.query("g", "T", 0), 40);
  offsets.removeTopic("gone");
  refused.clear();
  await copy.copy();
  const versions = asked.filter(({ code }) => code === RequestCode.UPDATE_CONSUMER_OFFSET)
    .map(({ fields }) => JSON.parse(fields!.knownVersion).counter);
  assert.deepEqual(versions, [3, 3]);
  assert.equal(offsets.query("g", "T", 0), 40);
  assert.equal(offsets.dataVersion.counter, 5);
});

test("an empty master does not erase the slave's tables", async () => {
  const { topics, groups, offsets, copy, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  answers[RequestCode.GET_ALL_TOPIC_CONFIG] =
    `{"dataVersion":{"counter":1},"topicConfigTable":{"TBW102":{"topicName":"TBW102"}}}`;
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"dataVersion":{"counter":1},"offsetTable":{}}`;
  answers[RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG] =
    `{"dataVersion":{"counter":1},"subscriptionGroupTable":{"TOOLS_CONSUMER":{"groupName":"TOOLS_CONSUMER"}}}`;
  await copy.copy();
  assert.ok(topics.has("T"));
  assert.ok(groups.has("g"));
  assert.equal(offsets.query("g", "T", 0), 12);
});

test("a master whose last group was deleted has not lost its offsets", async () => {
  const { offsets, copy, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = `{"dataVersion":{"counter":4},"offsetTable":{}}`;
  await copy.copy();
  assert.equal(offsets.query("g", "T", 0), -1);
});

test("a master without offsets receives the first commit from its slave", async () => {
  const nothing = `{"dataVersion":{"counter":0},"offsetTable":{}}`;
  const { offsets, copy, asked } = newSlave({ ...ANSWERS, [RequestCode.GET_ALL_CONSUMER_OFFSET]: nothing });
  await copy.copy();
  offsets.commit("g", "T", 0, 5);
  await copy.copy();
  const given = asked.filter(({ code }) => code === RequestCode.UPDATE_CONSUMER_OFFSET);
  assert.deepEqual(given.map(({ fields }) => fields!.commitOffset), ["5"]);
  assert.equal(offsets.query("g", "T", 0), 5);
});

test("completely replaced topics and groups are copied, unless the master lost its tables", async () => {
  const { topics, groups, copy, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  const answer = (counter: number) => {
    answers[RequestCode.GET_ALL_TOPIC_CONFIG] =
      `{"dataVersion":{"counter":${counter}},"topicConfigTable":{"U":{"topicName":"U"}}}`;
    answers[RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG] =
      `{"dataVersion":{"counter":${counter}},"subscriptionGroupTable":{"h":{"groupName":"h"}}}`;
  };
  const there = () => ["T", "U", "g", "h"].filter((name) => topics.has(name) || groups.has(name));
  answer(1);
  await copy.copy();
  assert.deepEqual(there(), ["T", "g"]);
  answer(9);
  await copy.copy();
  assert.deepEqual(there(), ["U", "h"]);
});

test("a master that has other topics and groups since all were deleted has not lost them", async () => {
  const { topics, groups, copy, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  // One was deleted, one was made.
  answers[RequestCode.GET_ALL_TOPIC_CONFIG] =
    `{"dataVersion":{"counter":9},"topicConfigTable":{"U":{"topicName":"U","readQueueNums":8}}}`;
  answers[RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG] =
    `{"dataVersion":{"counter":5},"subscriptionGroupTable":{}}`;
  await copy.copy();
  assert.deepEqual([topics.has("T"), topics.get("U")?.readQueueNums, groups.has("g")], [false, 8, false]);
});

test("progress deferred before an outage does not undo later progress", async () => {
  const answers = { ...ANSWERS };
  const { timers, delay, copy, copyBehind, log, network } = newSlave(answers);
  log.writtenOffset = 400;
  await copyBehind();
  network.hasMaster = false;
  await copy.copy();
  const own = { readTimeMs: 1_700_000_900_000, logFlushPosition: 0, queueOffset: 0, masterQueueOffset: 20 };
  const dataVersion = { stateVersion: 0, timestampMs: 1_700_000_900_000, counter: 7 };
  timers.adoptCheckpoint(encodeTimerCheckpoint({ ...own, dataVersion }));
  delay.adopt(new Map([[1, 50]]), DataVersion.ZERO);
  const delays = JSON.stringify(delay.toJson());
  network.hasMaster = true;
  // The log covers the earlier progress but not the current one.
  log.writtenOffset = 600;
  answers[RequestCode.GET_BROKER_RUNTIME_INFO] = ANSWERS[RequestCode.GET_BROKER_RUNTIME_INFO].replace(
    "500",
    "700",
  );
  await copyBehind();
  assert.equal(decodeTimerCheckpoint(timers.checkpoint()!).readTimeMs, own.readTimeMs);
  assert.equal(JSON.stringify(delay.toJson()), delays);
});

test("a step that fails leaves the others alone", async () => {
  const answers = { ...ANSWERS };
  delete answers[RequestCode.GET_ALL_CONSUMER_OFFSET];
  answers[RequestCode.GET_ALL_DELAY_OFFSET] = "no JSON";
  const { topics, groups, copy } = newSlave(answers);
  const copied = await copy.copy();
  assert.ok(topics.has("T"));
  assert.ok(groups.has("g"));
  assert.ok(!copied.has("consumer offsets") && !copied.has("delay offsets"));
});

test("start() copies at once and every ten seconds, until stop()", async () => {
  const { copy, asked, clock } = newSlave({ ...ANSWERS });
  const roundCount = () => asked.filter(({ code }) => code === RequestCode.GET_TIMER_METRICS).length;
  copy.start();
  await copy.copy();
  assert.equal(roundCount(), 1);
  clock.advance(10_000);
  await copy.copy();
  assert.equal(roundCount(), 2);
  await copy.stop();
  clock.advance(60_000);
  assert.equal(roundCount(), 2);
});

test("topics and groups are fetched in full only if their version differs", async () => {
  const { copy, asked, answers, topics, groups } = newSlave({ ...ANSWERS });
  const wholeCount = () => {
    const tables = [
      RequestCode.GET_ALL_TOPIC_CONFIG,
      RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
    ] as number[];
    return asked.splice(0).filter(({ code, fields }) => tables.includes(code) && fields === undefined).length;
  };
  await copy.copy();
  assert.equal(wholeCount(), 2);
  await copy.copy();
  assert.equal(wholeCount(), 0);
  for (const code of [RequestCode.GET_ALL_TOPIC_CONFIG, RequestCode.GET_ALL_SUBSCRIPTIONGROUP_CONFIG]) {
    answers[code] = answers[code].replace(/"counter":[0-9]+/, `"counter":20`);
  }
  await copy.copy();
  assert.equal(wholeCount(), 2);
  assert.deepEqual([topics.dataVersion.counter, groups.dataVersion.counter], [20, 20]);
});

test("progress applies once its messages have arrived", async () => {
  const { log, offsets, delay, copy, copyBehind, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  const positions = () => [offsets.query("g", "T", 0), offsets.query("CID_RMQ_SYS_TRANS", "H", 0)];
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] =
    `{"dataVersion":{"counter":4},"offsetTable":{"T@g":{0:13},"H@CID_RMQ_SYS_TRANS":{0:8}}}`;
  answers[RequestCode.GET_ALL_DELAY_OFFSET] = `{"dataVersion":{"counter":10},"offsetTable":{1:6,2:9}}`;
  log.writtenOffset = 499;
  await copyBehind();
  assert.deepEqual(positions(), [12, -1], "messages that were popped come again by what is not here yet");
  assert.deepEqual(delay.progress().map(({ offset }) => offset), [5, 9]);
  log.writtenOffset = 500;
  await copy.copy();
  assert.deepEqual(positions(), [13, 8]);
  assert.deepEqual(delay.progress().map(({ offset }) => offset), [6, 9]);
});

test("a permanently lagging slave has the offsets that match its log", async () => {
  const { log, offsets, copy, copyBehind, answers } = newSlave({ ...ANSWERS });
  await copy.copy();
  const at = (position: number, endOffset: number, counter = 3) => {
    answers[RequestCode.GET_ALL_CONSUMER_OFFSET] =
      `{"dataVersion":{"counter":${counter},"timestamp":1700000000003},"offsetTable":{"T@g":{0:${position}},"T@new":{0:${position}}}}`;
    answers[RequestCode.GET_BROKER_RUNTIME_INFO] =
      `{"table":{"commitLogMinOffset":"0","commitLogMaxOffset":"${endOffset}"}}`;
    return copyBehind();
  };
  const positions = () => [offsets.query("g", "T", 0), offsets.query("new", "T", 0)];
  await at(20, 600);
  assert.deepEqual(positions(), [12, 20], "a new group would begin at the end");
  log.writtenOffset = 650;
  await at(30, 700);
  assert.deepEqual(positions(), [20, 20]);
  await at(15, 800, 4);
  assert.deepEqual(positions(), [15, 15], "who was moved back is so at once");
  log.writtenOffset = 750;
  await at(25, 900, 4);
  assert.deepEqual(positions(), [15, 15], "where they stood before says nothing then");
  log.writtenOffset = 900;
  await at(26, 900, 4);
  assert.deepEqual(positions(), [26, 26]);
});

test("a commit during a handover does not undo a reset", async () => {
  const { offsets, copy, asked, answers, refused, meanwhile } = newSlave({ ...ANSWERS });
  await copy.copy();
  offsets.commit("g", "T", 0, 40);
  answers[RequestCode.GET_ALL_CONSUMER_OFFSET] =
    `{"dataVersion":{"counter":5},"offsetTable":{"T@g":{0:30,1:2}}}`;
  refused.set("1", 604);
  // a client that consumes the other queue here does not know of the reset yet
  meanwhile.push(() => offsets.commit("g", "T", 1, 50));
  await copy.copy();
  assert.deepEqual([0, 1].map((queueId) => offsets.query("g", "T", queueId)), [40, 2]);
  assert.equal(offsets.pendingReset("g", "T", 1), 2);
  const versions = asked.filter(({ code }) => code === RequestCode.UPDATE_CONSUMER_OFFSET)
    .map(({ fields }) => JSON.parse(fields!.knownVersion).counter);
  assert.deepEqual(versions, [3, 3]);
});

function copyOf(copy: () => Promise<void>) {
  const clock = new ManualClock();
  return {
    clock,
    copy: new MetadataCopy({
      clock,
      master: () => ({}) as never,
      steps: [{ what: "users", kind: "table", copy }],
    }),
  };
}

test("a failure is logged when it changes or returns, and a table that the master lacks counts as copied", async () => {
  const unsupported = new ResponseError(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, "unknown");
  const [silent, bug] = [new RemotingIoError("silent"), new TypeError("bug")];
  const outcomes = [
    silent,
    silent,
    undefined,
    silent,
    new ResponseError(ResponseCode.NO_PERMISSION, "refused"),
    bug,
    unsupported,
  ];
  const counts = async (level: "warning" | "error") => {
    const left = [...outcomes];
    const { copy } = copyOf(async () => {
      const error = left.shift();
      if (error !== undefined) throw error;
    });
    const sizes: number[] = [];
    const lines = await logged(async () => {
      while (left.length > 0) sizes.push((await copy.copy()).size);
    }, level);
    assert.deepEqual(sizes, [0, 0, 1, 0, 0, 0, 1]);
    return lines.length;
  };
  assert.deepEqual([await counts("warning"), await counts("error")], [4, 1]);
});

test("rounds never overlap, a fresh one follows the running one, and a stop waits for it", async () => {
  const rounds: PromiseWithResolvers<void>[] = [];
  const { copy, clock } = copyOf(() => rounds[rounds.push(Promise.withResolvers()) - 1].promise);
  const countAfter = async (step: () => unknown) => (step(), await setImmediate(), rounds.length);
  assert.deepEqual([
    await countAfter(() => copy.start()),
    await countAfter(() => copy.copyAnew()),
    await countAfter(() => copy.copy()),
  ], [1, 1, 1]);
  assert.deepEqual([
    await countAfter(() => rounds[0].resolve()),
    await countAfter(() => rounds[1].resolve()),
    await countAfter(() => clock.advance(10_000)),
  ], [2, 2, 3]);
  const stopping = copy.stop().then(() => "stopped");
  assert.equal(await Promise.race([stopping, setImmediate()]), undefined);
  rounds[2].resolve();
  await stopping;
});

test("a slave that joined late continues an empty queue only once its log has caught up", async () => {
  const { store, log, clock, topics, offsets, copy } = newSlave({ ...ANSWERS });
  await copy.copy();
  const started: string[] = [];
  const tiers = { queueEnds: () => [{ topic: "T", queueId: 2, offset: 30 }] };
  Object.assign(store, {
    minPhysicalOffset: 100,
    tiers,
    startQueueAt: (...start: unknown[]) => started.push(start.join(" ")),
  });
  const step = copySteps({ store, log, clock, topics, offsets, modes: {}, groups: {} } as never).find((one) =>
    one?.what === "queue offsets"
  )!;
  const startsWith = async (writtenOffset: number, maxOffset: number) => {
    log.writtenOffset = writtenOffset;
    let isDone = false;
    const copying = step.copy({ log: async () => ({ maxOffset }), maxOffset: async () => 30 } as never)
      .finally(() => isDone = true);
    while (!isDone) clock.advance(await setImmediate(10));
    await copying;
    return [...new Set(started.splice(0))].sort();
  };
  const [tiered, all] = [["T 2 30"], ["T 0 30", "T 1 30", "T 2 30"]];
  assert.deepEqual([await startsWith(200, 500), await startsWith(499, 600)], [tiered, tiered]);
  assert.deepEqual(
    [await startsWith(600, 700), await startsWith(700, 800)],
    [tiered, all],
    "under load, an earlier answer applies",
  );
  step.forget!();
  assert.deepEqual([await startsWith(800, 900), await startsWith(900, 900)], [tiered, all]);
});

test("retained messages are asked for again only when the log's start or the retentions change", async () => {
  const { store, log, clock, topics, offsets } = newSlave({ ...ANSWERS });
  let retentions = {};
  Object.assign(store, {
    minPhysicalOffset: 100,
    retention: { rules: { all: () => retentions, longestMs: () => 1 } },
  });
  const step = copySteps({ store, log, clock, topics, offsets, modes: {}, groups: {} } as never).at(-1)!;
  const asks = async (logStart = 900) => {
    let isAsked = false;
    const body =
      async () => (isAsked = true,
        new TextEncoder().encode(JSON.stringify({ logStart, segments: [], topics: [], topicNumbers: [] })));
    await step.copy({ body } as never);
    return isAsked;
  };
  assert.deepEqual([await asks(99), await asks(), await asks()], [true, true, false]);
  store.minPhysicalOffset = 200;
  assert.deepEqual([await asks(), await asks()], [true, false]);
  retentions = {};
  assert.deepEqual([await asks(), await asks()], [true, false]);
});

test("the timers' counts are copied, and a commit that the master refuses for good is not sent again", async () => {
  const { timers, offsets, copy, asked, refused } = newSlave({ ...ANSWERS });
  const metrics: unknown[] = [];
  timers.adoptMetrics = (table) => void metrics.push(table);
  await copy.copy();
  offsets.commit("g", "T", 0, 40);
  refused.set("0", ResponseCode.TOPIC_NOT_EXIST);
  for (const _ of [1, 2]) await copy.copy();
  assert.deepEqual([
    metrics.length,
    asked.filter(({ code }) => code === RequestCode.UPDATE_CONSUMER_OFFSET).length,
  ], [3, 1]);
  assert.deepEqual([offsets.query("g", "T", 0), offsets.pendingReset("g", "T", 0)], [12, undefined]);
});

test("offsets that were deferred before an outage do not apply after it", async () => {
  const { offsets, log, copy, copyBehind, answers, network } = newSlave({ ...ANSWERS });
  await copy.copy();
  const masterAt = (position: number, endOffset: number) => {
    answers[RequestCode.GET_ALL_CONSUMER_OFFSET] = ANSWERS[RequestCode.GET_ALL_CONSUMER_OFFSET].replace(
      "0:12",
      `0:${position}`,
    );
    answers[RequestCode.GET_BROKER_RUNTIME_INFO] = ANSWERS[RequestCode.GET_BROKER_RUNTIME_INFO].replace(
      "500",
      `${endOffset}`,
    );
    return copyBehind();
  };
  await masterAt(20, 600);
  network.hasMaster = false;
  await copy.copy();
  [network.hasMaster, log.writtenOffset] = [true, 650];
  await masterAt(30, 700);
  assert.equal(offsets.query("g", "T", 0), 12);
});
