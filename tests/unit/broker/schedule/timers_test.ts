// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { decodeRecallHandle, encodeRecallHandle } from "../../../../src/broker/schedule/recall_handle.ts";
import { type CopiedTables, copySteps } from "../../../../src/broker/replication/tables/metadata_copy.ts";
import { Timers } from "../../../../src/broker/schedule/timers.ts";
import type { MasterApi } from "../../../../src/requests/master_api.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { parseJsonObject } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import {
  decodeTimerCheckpoint,
  encodeTimerCheckpoint,
} from "../../../../src/store/timer/timer_checkpoint.ts";
import { PendingTimers } from "../../../../src/store/timer/pending_timers.ts";
import { UnitMagic } from "../../../../src/store/timer/timer_unit.ts";
import { asBuffer } from "../../../../src/protocol/message/record.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { BrokerParts, type BrokerPartsOptions, TIMER_SLOTS } from "../../../harness/broker_parts.ts";
import { bodyOf, propertiesOf } from "../../../harness/requests.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { endlessWorks } from "../../../harness/endless_works.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";
import type { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { draft } from "../../../harness/store.ts";
import { turns } from "../../../harness/until.ts";
import { badEntry, badRecord } from "../../../harness/bad_sector.ts";
import { logged } from "../../../harness/logged.ts";

const TIMER = "rmq_sys_wheel_timer";
/** A whole second. */
const START_MS = 1_700_000_000_000;

let broker: BrokerParts;

async function start(options: BrokerPartsOptions = {}): Promise<void> {
  broker = await BrokerParts.open(options);
  broker.timers.start();
}

beforeEach(async () => {
  await start({ clock: new ManualClock(START_MS), pairs: ["recallMessageEnable=true"] });
  broker.createTopic("T", 2);
});
afterEach(() => broker.close());

async function send(properties: Record<string, string | number>, body = "a", header = {}) {
  const given = Object.entries(properties).map(([name, value]) => [name, String(value)]);
  return await broker.send({ topic: "T", body, properties: Object.fromEntries(given), header });
}

/** The due time is given in ms after the start. */
async function sendAt(ms: number, body: string, more: Record<string, string> = {}): Promise<void> {
  const sent = await send({ TIMER_DELIVER_MS: START_MS + ms, ...more }, body);
  assert.equal(sent.code, ResponseCode.SUCCESS, sent.remark);
}

/** Advances the clock in steps, running the event loop in between. */
async function pass(ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 100) {
    broker.clock.advance(Math.min(100, left));
    for (let turn = 0; turn < 12; turn++) await setImmediate();
  }
}

/** Simulates a crash and restarts on the files that survive. */
async function restartAfter(end: (files: MemoryFiles) => MemoryFiles, pairs: string[] = []): Promise<void> {
  const { files, clock } = broker;
  await start({ files: end(files), clock: new ManualClock(clock.nowMs()), pairs });
}

function checkpointInFile() {
  return decodeTimerCheckpoint(asBuffer(broker.files.read("/store/config/timercheck")));
}

describe("a timed message", () => {
  test("is delivered at the first whole second at or after its due time", async () => {
    await sendAt(2500, "a");
    await sendAt(2000, "b");
    await pass(1900);
    assert.deepEqual(await broker.bodies("T"), []);
    await pass(100);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    await pass(900);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    await pass(100);
    assert.deepEqual(await broker.bodies("T"), ["b", "a"]);
    await pass(10_000);
    assert.deepEqual(await broker.bodies("T"), ["b", "a"], "once");
  });

  test("does not wait for background work that takes long", async () => {
    const end = endlessWorks(50);
    await sendAt(1000, "a");
    await pass(1000);
    end();
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("takes a delay in seconds or milliseconds; seconds take precedence", async () => {
    await send({ TIMER_DELAY_MS: 1500 }, "ms");
    await send({ TIMER_DELAY_SEC: 3, TIMER_DELAY_MS: 1, TIMER_DELIVER_MS: 1 }, "s");
    await pass(1900);
    assert.deepEqual(await broker.bodies("T"), []);
    await pass(1000);
    assert.deepEqual(await broker.bodies("T"), ["ms"]);
    await pass(1000);
    assert.deepEqual(await broker.bodies("T"), ["ms", "s"]);
  });

  test("reaches its original queue unchanged, with the timer properties added", async () => {
    const sent = await send(
      { TIMER_DELIVER_MS: START_MS + 1500, TAGS: "x", KEYS: "k", colour: "red", UNIQ_KEY: "K" },
      "a",
      { queueId: "1", flag: "3", sysFlag: "1", bornTimestamp: "5" },
    );
    assert.equal(sent.fields?.queueId, "1");
    await turns(30);
    const waiting = await broker.last(TIMER);
    assert.equal(propertiesOf(waiting).TIMER_OUT_MS, String(START_MS + 1000));
    assert.equal(propertiesOf(waiting).REAL_TOPIC, "T");
    assert.equal(propertiesOf(waiting).REAL_QID, "1");
    await pass(2000);
    const record = await broker.last("T", 1);
    assert.equal(bodyOf(record), "a");
    assert.equal(record.flag, 3);
    assert.equal(record.sysFlag, 1);
    assert.equal(record.bornTimestampMs, 5);
    assert.deepEqual(record.bornHost, waiting.bornHost);
    assert.deepEqual(propertiesOf(record), {
      ...propertiesOf(waiting),
      TIMER_ENQUEUE_MS: String(START_MS),
      TIMER_DEQUEUE_MS: String(START_MS + 2000),
    });
  });

  test("with a time in the past is delivered immediately", async () => {
    await sendAt(0, "now");
    await send({ TIMER_DELAY_MS: -5 }, "before");
    assert.deepEqual(await broker.bodies("T"), ["now", "before"]);
    assert.equal(broker.store.maxOffset(TIMER, 0), 0);
  });

  test("with a delay level uses the level", async () => {
    await sendAt(60_000, "a", { DELAY: "1" });
    assert.equal(broker.store.maxOffset(TIMER, 0), 0);
    const waiting = await broker.last("SCHEDULE_TOPIC_XXXX");
    assert.equal(propertiesOf(waiting).TIMER_DELIVER_MS, undefined);
  });

  test("that has waited before does not wait again", async () => {
    await sendAt(60_000, "a", { TIMER_OUT_MS: "5" });
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("keeps its order if it arrives just before its slot ends", async () => {
    await sendAt(1500, "a");
    await pass(1900);
    await sendAt(1950, "b");
    await pass(200);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
  });

  test("keeps its order within a slot of any size", async () => {
    const bodies: string[] = [];
    for (let i = 0; i < 1500; i++) {
      await sendAt(2500, `${i}`);
      bodies.push(`${i}`);
    }
    await pass(3000);
    await turns(200);
    assert.deepEqual(await broker.bodies("T"), bodies);
  });
});

describe("invalid timed messages", () => {
  for (
    const [name, properties] of [
      ["a time that is no number", { TIMER_DELIVER_MS: "soon" }],
      ["a delay that is no number", { TIMER_DELAY_SEC: "1.5" }],
      ["more than timerMaxDelaySec", { TIMER_DELAY_SEC: 259_201 }],
      ["taking back at a time that is over", { TIMER_DELAY_MS: -1, TIMER_DEL_UNIQKEY: "K" }],
    ] as [string, Record<string, string | number>][]
  ) {
    test(`${name} is MESSAGE_ILLEGAL`, async () => {
      const { code, remark } = await send(properties);
      assert.equal(code, ResponseCode.MESSAGE_ILLEGAL);
      assert.match(
        remark!,
        /^timer message illegal, the delay time should not be bigger than the max delay 259200000ms/,
      );
    });
  }

  test("a slot with twice as many messages as allowed rejects more", async () => {
    broker.settings = { ...broker.settings, timerSlotMaxMessages: 2 };
    for (let i = 0; i < 2; i++) await sendAt(5000, "a");
    await pass(500);
    await sendAt(5000, "a");
    broker.settings = { ...broker.settings, timerSlotMaxMessages: 1 };
    await pass(500);
    const { code, remark } = await send({ TIMER_DELIVER_MS: START_MS + 5000 });
    assert.equal(code, ResponseCode.SYSTEM_ERROR);
    assert.match(remark!, /under flow control, max num limit is 2 or/);
    await sendAt(9000, "another second");
  });

  test("a broker without timers says so", async () => {
    broker.settings = { ...broker.settings, timersEnabled: false };
    const { code, remark } = await send({ TIMER_DELAY_SEC: 1 });
    assert.equal(code, ResponseCode.SYSTEM_ERROR);
    assert.equal(remark, "accurate timer message is not enabled, timerWheelEnable is false");
  });
});

describe("a message beyond the roll window", () => {
  test("is rolled and delivered on time", async () => {
    await broker.close();
    await start({
      clock: new ManualClock(START_MS),
      pairs: ["timerRollWindowSlot=6", "timerPrecisionMs=100"],
    });
    broker.createTopic("T");
    await sendAt(2350, "far");
    await pass(2300);
    assert.deepEqual(await broker.bodies("T"), []);
    await pass(100);
    const record = await broker.last("T");
    assert.equal(bodyOf(record), "far");
    assert.equal(propertiesOf(record).TIMER_ROLL_TIMES, "3");
    assert.equal(propertiesOf(record).TIMER_OUT_MS, String(START_MS + 2300));
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });
});

test("a delay longer than the log retention is still delivered", async () => {
  await broker.close();
  const hours = Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";");
  const sizes = ["mappedFileSizeCommitLog=65536", "maxMessageSize=40000"];
  await start({
    clock: new ManualClock(START_MS),
    pairs: ["fileReservedTime=1", `deleteWhen=${hours}`, ...sizes],
  });
  for (const topic of ["T", "U"]) broker.createTopic(topic);
  await sendAt(75 * 60_000, "late");
  for (let count = 0; count < 2; count++) await broker.send({ topic: "U", body: "x".repeat(40_000) });
  for (let minute = 0; minute < 76; minute++) {
    broker.clock.advance(60_000);
    await turns(20);
  }
  assert.notEqual(broker.store.minPhysicalOffset, 0);
  assert.deepEqual(await broker.bodies("T"), ["late"]);
});

for (const [when, ms] of [["while", 1000], ["after", 1900]] as const) {
  test(`a message is delivered once if the wheel is rebuilt ${when} it rolls`, async () => {
    await broker.close();
    const pairs = ["timerRollWindowSlot=6", "timerPrecisionMs=100"];
    await start({ clock: new ManualClock(START_MS), pairs });
    broker.createTopic("T");
    await sendAt(2350, "a", { UNIQ_KEY: "A" });
    for (const body of ["b", "c", "c"]) await sendAt(2350, body, { UNIQ_KEY: "used again" });
    await pass(ms);
    const { files, clock } = broker;
    await broker.close();
    files.remove("/store/timerwheel");
    await start({ files, clock: new ManualClock(clock.nowMs()), pairs });
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b", "c", "c"]);
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });
}

for (const hasExpired of [false, true]) {
  const originals = hasExpired ? "have expired" : "are still there";
  test(`a new wheel counts rolled messages and recalls once if their originals ${originals}`, async () => {
    await broker.close();
    const hours = Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";");
    const pairs = [
      `fileReservedTime=${hasExpired ? 1 : 72}`,
      `deleteWhen=${hours}`,
      "timerRollWindowSlot=1500",
      "mappedFileSizeCommitLog=65536",
      "maxMessageSize=40000",
      "recallMessageEnable=true",
    ];
    const passMinutes = async (count: number) => {
      for (let minute = 0; minute < count; minute++) {
        broker.clock.advance(60_000);
        await turns(20);
      }
    };
    await start({ clock: new ManualClock(START_MS), pairs });
    for (const topic of ["T", "U"]) broker.createTopic(topic);
    for (const body of ["a", "b"]) await sendAt(100 * 60_000, body);
    const { recallHandle } = (await send({ TIMER_DELIVER_MS: START_MS + 100 * 60_000 }, "c")).fields!;
    const fields = { producerGroup: "pg", topic: "T", recallHandle };
    await broker.connection.ask(broker.dispatch, { code: RequestCode.RECALL_MESSAGE, fields });
    for (let count = 0; count < 2; count++) await broker.send({ topic: "U", body: "x".repeat(40_000) });
    await passMinutes(80);
    assert.equal(broker.store.minOffset(TIMER, 0) > 0, hasExpired);
    const { files, clock } = broker;
    await broker.close();
    files.remove("/store/timerwheel");
    await start({ files, clock: new ManualClock(clock.nowMs()), pairs });
    await passMinutes(1);
    assert.equal(broker.timers.metrics()!.countOf("T"), 2);
    await passMinutes(20);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });
}

test("a message sent for two distant times is delivered at both", async () => {
  await broker.close();
  const pairs = ["timerRollWindowSlot=6", "timerPrecisionMs=100"];
  await start({ clock: new ManualClock(START_MS), pairs });
  broker.createTopic("T");
  // The second message rolls in the same slot in which the first returns.
  for (const ms of [750, 2350]) await sendAt(ms, "a", { UNIQ_KEY: "K" });
  await pass(3000);
  assert.deepEqual(await broker.bodies("T"), ["a", "a"]);
});

describe("a recall", () => {
  const recall = (recallHandle: string, topic = "T") =>
    broker.connection.ask(broker.dispatch, {
      code: RequestCode.RECALL_MESSAGE,
      fields: { producerGroup: "pg", topic, recallHandle },
    });

  async function handleOf(ms: number, body: string): Promise<string> {
    const { fields } = await send({ TIMER_DELIVER_MS: START_MS + ms }, body);
    return fields!.recallHandle;
  }

  for (const isLong of [false, true]) {
    test(`removes the message, and no other${isLong ? ", by a key with its topic" : ""}`, async () => {
      broker.settings = { ...broker.settings, recallKeyNamesTopic: isLong };
      const first = await handleOf(3000, "a");
      await handleOf(3000, "b");
      const { uniqueKey, ...handle } = decodeRecallHandle(first)!;
      assert.deepEqual(handle, { topic: "T", brokerName: "broker-a", timeMs: START_MS + 2001 });
      await pass(500);
      const answer = await recall(first);
      assert.equal(answer.code, ResponseCode.SUCCESS, answer.remark);
      assert.equal(answer.fields?.msgId, uniqueKey);
      await pass(500);
      assert.equal(broker.timers.metrics()!.countOf("T"), 1);
      await pass(5000);
      assert.deepEqual(await broker.bodies("T"), ["b"]);
      assert.equal(broker.timers.metrics()!.countOf("T"), 0);
    });
  }

  test("keeps counts correct when messages and recalls are duplicated", async () => {
    const handle = await handleOf(3000, "a");
    for (let time = 0; time < 3; time++) assert.equal((await recall(handle)).code, ResponseCode.SUCCESS);
    const { uniqueKey } = decodeRecallHandle(await handleOf(3000, "a"))!;
    await sendAt(3000, "a", { UNIQ_KEY: uniqueKey });
    assert.equal(
      (await recall(encodeRecallHandle({ ...decodeRecallHandle(handle)!, uniqueKey }))).code,
      ResponseCode.SUCCESS,
    );
    await handleOf(3000, "b");
    await pass(5000);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });

  test("of an unknown message changes nothing", async () => {
    await handleOf(3000, "b");
    const handle = { topic: "T", brokerName: "broker-a", timeMs: START_MS + 2001, uniqueKey: "NONE" };
    assert.equal((await recall(encodeRecallHandle(handle))).code, ResponseCode.SUCCESS);
    await pass(5000);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });

  test("also cancels a rolled message", async () => {
    await broker.close();
    const pairs = ["timerRollWindowSlot=6", "timerPrecisionMs=100", "recallMessageEnable=true"];
    await start({ clock: new ManualClock(START_MS), pairs });
    broker.createTopic("T");
    const handle = await handleOf(2350, "far");
    await handleOf(2350, "other");
    assert.equal((await recall(handle)).code, ResponseCode.SUCCESS);
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["other"]);
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
  });

  test("just before shutdown applies to a message due before the next start", async () => {
    const handle = await handleOf(3000, "a");
    await handleOf(2000, "b");
    assert.equal((await recall(handle)).code, ResponseCode.SUCCESS);
    const { files } = broker;
    await broker.close();
    await start({ files, clock: new ManualClock(START_MS + 10_000) });
    await pass(1000);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
  });

  for (const precisions of [[1000, 100], [100, 1000], [200, 500], [100, 1000, 100], [500, 200, 500]]) {
    test(`counts though timerPrecisionMs is ${precisions.join(", then ")}`, async () => {
      const handles: string[] = [];
      for (const [index, precisionMs] of precisions.entries()) {
        const { files, clock } = broker;
        await broker.close();
        const pairs = [`timerPrecisionMs=${precisionMs}`, "recallMessageEnable=true"];
        await start({ files, clock: new ManualClock(clock.nowMs()), pairs });
        if (index === 0) {
          for (let ms = 6000; ms < 8000; ms += 100) handles.push(await handleOf(ms, "a"));
        }
        // Half of them before the change, the rest after it.
        const now = index === 0 ? handles.splice(0, 10) : handles.splice(0);
        for (const handle of now) assert.equal((await recall(handle)).code, ResponseCode.SUCCESS);
        await pass(500);
      }
      await pass(10_000);
      assert.deepEqual(await broker.bodies("T"), []);
    });
  }

  test("is rejected with the codes and words of Apache", async () => {
    const handle = await handleOf(3000, "a");
    const given = { topic: "T", brokerName: "broker-a", timeMs: START_MS + 2001, uniqueKey: "K" };
    const answers = async (...args: Parameters<typeof recall>) => {
      const { code, remark } = await recall(...args);
      return `${code} ${remark}`;
    };
    assert.equal(await answers(handle, "Unknown"), "17 recall failed, the topic[Unknown] not exist");
    assert.equal(await answers("***"), "604 recall handle is invalid");
    assert.equal(await answers("djI="), "604 recall handle is invalid");
    const other = (change: object) => encodeRecallHandle({ ...given, ...change });
    assert.equal(await answers(other({ topic: "U" })), "604 recall failed, topic not match");
    assert.equal(
      await answers(other({ brokerName: "b" })),
      "604 recall failed, broker service not available",
    );
    assert.equal(await answers(other({ timeMs: START_MS })), "604 recall failed, timestamp invalid");
    assert.equal(await answers(other({ timeMs: START_MS + 3e8 })), "604 recall failed, timestamp invalid");
    broker.settings = { ...broker.settings, brokerPermission: 4, recallWhenNotWritable: false };
    assert.equal(await answers(handle), "14 recall failed, broker service not available");
    broker.settings = { ...broker.settings, recallWhenNotWritable: true };
    assert.equal(await answers(handle), "0 undefined");
    broker.settings = { ...broker.settings, recallEnabled: false };
    assert.equal(await answers(handle), "16 recall failed, operation is forbidden");
  });
});

describe("after a restart", () => {
  const ends: [string, (files: MemoryFiles) => MemoryFiles][] = [
    ["a kill", (files) => files.kill()],
    ["a power cut", (files) => files.crash(new SeededRandom(1))],
  ];

  test("pending messages are on time, and overdue ones are delivered immediately in order", async () => {
    await sendAt(9000, "late");
    await sendAt(3000, "second");
    await sendAt(2000, "first");
    await sendAt(3000, "third");
    await pass(500);
    const { files } = broker;
    await broker.close();
    await start({ files, clock: new ManualClock(START_MS + 6000) });
    await turns(30);
    assert.deepEqual(await broker.bodies("T"), ["first", "second", "third"]);
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["first", "second", "third", "late"]);
  });

  for (const where of ["in the wheel", "in a wheel that is lost", "outside the wheel"]) {
    test(`with the wheel wrapped around, overdue messages that waited ${where} are delivered`, async () => {
      broker.settings = { ...broker.settings, timerIntakeStopped: where === "outside the wheel" };
      for (const second of [5, 5 + TIMER_SLOTS]) await sendAt(second * 1000, `${second}`);
      await pass(1500);
      const { files } = broker;
      await broker.close();
      if (where === "in a wheel that is lost") files.remove("/store/timerwheel");
      await start({ files, clock: new ManualClock(START_MS + 3 * TIMER_SLOTS * 1000) });
      await pass(3000);
      assert.deepEqual((await broker.bodies("T")).sort(), ["10005", "5"]);
    });
  }

  test("from a clean stop, nothing is delivered or enqueued twice", async () => {
    await sendAt(1500, "a");
    await sendAt(5000, "b");
    await pass(2000);
    const { files, clock } = broker;
    await broker.close();
    await start({ files, clock: new ManualClock(clock.nowMs()) });
    await pass(4000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
    assert.equal(broker.timers.status().pendingCount, 0);
  });

  for (const [name, end] of ends) {
    test(`by ${name} nothing is lost that was flushed`, async () => {
      await sendAt(1500, "a");
      await sendAt(5000, "b");
      await pass(2600);
      await sendAt(6000, "c");
      await pass(1100);
      await restartAfter(end);
      await pass(4000);
      assert.deepEqual(await broker.bodies("T"), ["a", "b", "c"]);
    });
  }

  test("from a kill between enqueue and flush, the wheel recovers from the timer log", async () => {
    await sendAt(5000, "a");
    await sendAt(5000, "b");
    await pass(200);
    assert.equal(broker.files.stat("/store/timerwheel"), undefined);
    await restartAfter((files) => files.kill());
    await turns(30);
    assert.equal(broker.timers.status().pendingCount, 2);
    await pass(6000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
  });

  const damages: [string, (files: MemoryFiles) => void][] = [
    ["without wheel", (files) => files.remove("/store/timerwheel")],
    ["without timer log", (files) => files.remove("/store/timerlog/00000000000000000000")],
    ["with a wheel of another size", (files) => files.open("/store/timerwheel").truncate(64)],
    ["with a timer log that ends too early", (files) => {
      files.damage("/store/timerlog/00000000000000000000", 52, new Uint8Array(52));
    }],
  ];
  for (const [name, damage] of damages) {
    test(`${name}, pending messages are delivered and delivered ones are not repeated`, async () => {
      await sendAt(1500, "a");
      for (const body of ["b", "c", "d"]) await sendAt(6000, body);
      await pass(3500);
      assert.equal(broker.files.stat("/store/timerwheel")?.sizeBytes, 320_000);
      const { files, clock } = broker;
      await broker.close();
      damage(files);
      await start({ files, clock: new ManualClock(clock.nowMs()) });
      await pass(4000);
      assert.deepEqual(await broker.bodies("T"), ["a", "b", "c", "d"]);
      assert.equal(broker.timers.metrics()!.countOf("T"), 0);
    });
  }

  test("a stale unit does not deliver another message early", async () => {
    await sendAt(3500, "soon");
    await sendAt(9500, "late");
    await pass(1500);
    const { files, clock } = broker;
    await broker.close();
    // both units point to the second message
    const log = files.open("/store/timerlog/00000000000000000000");
    const place = new Uint8Array(12);
    log.readAt(place, 52 + 28);
    log.close();
    files.damage("/store/timerlog/00000000000000000000", 28, place);
    await start({ files, clock: new ManualClock(clock.nowMs()) });
    await pass(4000);
    assert.deepEqual(await broker.bodies("T"), ["soon"]);
    await pass(6000);
    assert.deepEqual(await broker.bodies("T"), ["soon", "late"]);
  });

  for (const [from, to] of [[1000, 100], [100, 1000]]) {
    test(`with a precision of ${to} after ${from} ms nothing is lost`, async () => {
      await broker.close();
      await start({ clock: new ManualClock(START_MS), pairs: [`timerPrecisionMs=${from}`] });
      broker.createTopic("T");
      await sendAt(1500, "a");
      await sendAt(6200, "b");
      await sendAt(7700, "c");
      await pass(3500);
      const { files, clock } = broker;
      await broker.close();
      await start({ files, clock: new ManualClock(clock.nowMs()), pairs: [`timerPrecisionMs=${to}`] });
      await pass(2700);
      const early = to === 100 ? ["a", "b"] : ["a"];
      assert.deepEqual(await broker.bodies("T"), early);
      await pass(3000);
      assert.deepEqual(await broker.bodies("T"), ["a", "b", "c"]);
    });
  }

  test("with the clock set back, messages are on time and not repeated", async () => {
    await sendAt(1500, "a");
    await sendAt(8000, "b");
    await pass(3000);
    const { files } = broker;
    await broker.close();
    await start({ files, clock: new ManualClock(START_MS + 500) });
    await sendAt(2500, "new");
    await pass(1500);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
    await pass(1000);
    assert.deepEqual(await broker.bodies("T"), ["a", "new"]);
    await pass(6000);
    assert.deepEqual(await broker.bodies("T"), ["a", "new", "b"]);
  });

  test("with a clock that begins in 1970 and is set later nothing comes again", async () => {
    await sendAt(1500, "a");
    await sendAt(20_000, "b");
    await pass(3000);
    const { files } = broker;
    await broker.close();
    await start({ files, clock: new ManualClock(5000) });
    await pass(1000);
    broker.clock.setBack(-START_MS);
    await pass(2000);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
    await pass(15_000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
  });

  for (const isRunning of [true, false]) {
    const when = isRunning ? "while it runs" : "before it starts";
    test(`messages from a clock that was far ahead and corrected ${when} block no others`, async () => {
      const aheadMs = 3000 * TIMER_SLOTS * 1000;
      broker.clock.setBack(-aheadMs);
      await pass(1000);
      await send({ TIMER_DELAY_SEC: 20 }, "of then");
      await pass(1000);
      if (isRunning) broker.clock.setBack(aheadMs);
      else {
        const { files } = broker;
        await broker.close();
        await start({ files, clock: new ManualClock(START_MS + 2000) });
      }
      await pass(1000);
      await sendAt(21_000, "in the same slot");
      await sendAt(5000, "a");
      await pass(3000);
      assert.deepEqual(await broker.bodies("T"), ["a"]);
      await pass(16_000);
      assert.deepEqual(await broker.bodies("T"), ["a", "in the same slot"]);
    });

    test(`messages sent between setting the clock back ${when} and a kill are delivered`, async () => {
      await sendAt(60_000, "a");
      await pass(63_000);
      if (isRunning) broker.clock.setBack(50_000);
      else {
        const { files } = broker;
        await broker.close();
        await start({ files, clock: new ManualClock(START_MS + 13_000) });
      }
      await pass(100);
      await sendAt(15_000, "b");
      await pass(600);
      assert.equal(broker.timers.status().offsetBehind, 0);
      const { files } = broker;
      await start({ files: files.kill(), clock: new ManualClock(START_MS + 20_000) });
      await pass(1000);
      assert.ok((await broker.bodies("T")).includes("b"));
    });
  }

  test("pending messages are recounted regardless of the saved counts", async () => {
    await sendAt(1500, "a");
    await sendAt(60_000, "b");
    await sendAt(61_000, "c");
    await broker.send({ topic: "Other", body: "x", properties: { TIMER_DELAY_SEC: "600" } });
    await pass(5000);
    await sendAt(62_000, "d");
    await pass(1100);
    await restartAfter((files) => files.kill());
    assert.equal(broker.timers.metrics()!.countOf("T"), 3);
    assert.equal(broker.timers.metrics()!.countOf("Other"), 1);
    const { files, clock } = broker;
    await broker.close();
    const wrong = files.open("/store/config/timermetrics");
    const text = new TextDecoder().decode(files.read("/store/config/timermetrics"));
    wrong.writeAt(new TextEncoder().encode(text.replace('"count":3', '"count":7')), 0);
    wrong.close();
    await start({ files, clock: new ManualClock(clock.nowMs()) });
    assert.equal(broker.timers.metrics()!.countOf("T"), 3);
  });

  test("with counts that can't be read it counts from 0", async () => {
    const { files } = broker;
    await sendAt(1500, "a");
    await pass(3000);
    await broker.close();
    for (const name of ["timermetrics", "timermetrics.bak"]) {
      files.remove(`/store/config/${name}`);
      const file = files.create(`/store/config/${name}`, 0);
      file.writeAt(new TextEncoder().encode("{"), 0);
      file.close();
    }
    await start({ files, clock: new ManualClock(START_MS + 4000) });
    assert.equal(broker.timers.metrics()!.countOf("T"), 0);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });
});

test("a message with an invalid queue id is skipped", async () => {
  const properties = { REAL_TOPIC: "T", REAL_QID: "9999999999", TIMER_OUT_MS: "1" };
  const propertyMap = new Map(Object.entries(properties));
  broker.store.append(draft(TIMER, "of another broker", { propertyMap }));
  await sendAt(1500, "a");
  await pass(3000);
  assert.deepEqual(await broker.bodies("T"), ["a"]);
});

describe("a disk that fails", () => {
  test("holds up messages, and loses none", async () => {
    await sendAt(1500, "a");
    await pass(500);
    const full = broker.files.fail({
      operation: "write",
      code: "ENOSPC",
      path: /commitlog/,
      times: Infinity,
    });
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), []);
    full.remove();
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("keeps an overdue message until it can be stored", async () => {
    broker.settings = { ...broker.settings, timerIntakeStopped: true };
    await sendAt(1500, "a");
    await pass(2500);
    broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: Infinity });
    broker.settings = { ...broker.settings, timerIntakeStopped: false };
    await pass(3000);
    await restartAfter((files) => files.kill());
    await pass(1000);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
  });

  test("to write the timer log is retried", async () => {
    const full = broker.files.fail({ operation: "write", code: "ENOSPC", path: /timerlog/, times: Infinity });
    await sendAt(1500, "a");
    await sendAt(9000, "b");
    await pass(1000);
    assert.equal(broker.files.stat("/store/config/timercheck"), undefined);
    full.remove();
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["a"]);
    assert.equal(checkpointInFile().queueOffset, 2);
    await restartAfter((files) => files.kill());
    await pass(8000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b"]);
  });
});

describe("tools and slaves", () => {
  test("get the checkpoint and the pending counts", async () => {
    await sendAt(1500, "a");
    await sendAt(60_000, "b");
    await pass(5100);
    const ask = (code: number) => broker.connection.ask(broker.dispatch, { code });
    const answer = await ask(RequestCode.GET_TIMER_CHECK_POINT);
    const { queueOffset, masterQueueOffset, readTimeMs } = decodeTimerCheckpoint(asBuffer(bodyBytes(answer)));
    assert.deepEqual([queueOffset, masterQueueOffset, readTimeMs], [2, 2, START_MS + 5000]);
    const metrics = parseJsonObject(bodyBytes(await ask(RequestCode.GET_TIMER_METRICS)));
    assert.deepEqual(metrics.timingCount, { T: { count: 1, timeStamp: START_MS + 2000 } });
    const { pendingCount, offsetBehind, readBehindMs } = broker.timers.status();
    assert.deepEqual([pendingCount, offsetBehind, readBehindMs], [1, 0, 100]);
    assert.ok(broker.files.stat("/store/config/timermetrics") !== undefined);
  });

  test("timerStopDequeue pauses delivery, timerStopEnqueue pauses intake", async () => {
    await sendAt(1500, "a");
    await pass(500);
    broker.settings = { ...broker.settings, timerDeliveryStopped: true, timerIntakeStopped: true };
    await sendAt(2500, "b");
    await pass(4000);
    assert.equal(broker.timers.status().offsetBehind, 1);
    assert.deepEqual(await broker.bodies("T"), []);
    broker.settings = { ...broker.settings, timerDeliveryStopped: false, timerIntakeStopped: false };
    await pass(500);
    assert.deepEqual((await broker.bodies("T")).sort(), ["a", "b"]);
  });
});

test("a message waiting for an occupied slot does not block that slot's delivery", async () => {
  await sendAt(5000, "a");
  await pass(500);
  broker.settings = { ...broker.settings, timerIntakeStopped: true };
  await sendAt((5 + TIMER_SLOTS) * 1000, "b");
  const { files } = broker;
  await broker.close();
  const path = "/store/config/timercheck";
  const checkpoint = { ...decodeTimerCheckpoint(asBuffer(files.read(path))), masterQueueOffset: 2 };
  files.replace(path, encodeTimerCheckpoint(checkpoint));
  await start({ files, clock: new ManualClock(START_MS + 6_000_000) });
  await pass(2000);
  assert.deepEqual(await broker.bodies("T"), ["a"]);
});

/** With enough later messages, the two duplicates fall into different pieces. */
for (const behindCount of [0, 255]) {
  test(`a message enqueued twice by an Apache slave is delivered once, with ${behindCount} after it`, async () => {
    await sendAt(5000, "a");
    await sendAt(5000, "b");
    await pass(1000);
    const { files, store, settings } = broker;
    const { physicalOffset, size: messageBytes } = store.queueEntry(TIMER, 0, 1)!;
    await broker.timers.stop();
    const pending = PendingTimers.open({
      files,
      storeDirectory: "/store",
      precisionMs: 1000,
      slotCount: TIMER_SLOTS,
      logFileBytes: settings.timerLogFileBytes,
      nowMs: () => broker.clock.nowMs(),
      endOffset: store.maxPhysicalOffset,
      flushCommitLog: () => Promise.resolve(),
    });
    const slotTimeMs = START_MS + 4000;
    const writeTimeMs = START_MS;
    pending.put({
      physicalOffset,
      messageBytes,
      slotTimeMs,
      writeTimeMs,
      magic: UnitMagic.DEFAULT,
      topicHash: 84,
    });
    await pending.flushAll();
    pending.close();
    await restartAfter((files) => files.kill());
    const behind = Array.from({ length: behindCount }, (_, index) => `${index}`);
    for (const body of behind) await sendAt(5000, body);
    await pass(6000);
    const end = broker.store.maxOffset("T", 0);
    assert.equal(end, 2 + behindCount);
    assert.deepEqual((await broker.bodies("T")).slice(0, 2), ["a", "b"]);
  });
}

describe("a bad sector", () => {
  /** The sent messages are only on disk, and intake has not started. */
  async function reopen(): Promise<void> {
    await broker.close();
    const { files, clock } = broker;
    broker = await BrokerParts.open({ files, clock });
  }

  for (const bad of [badRecord, badEntry]) {
    test(`keeps one message from being taken in (${bad.name})`, async () => {
      await broker.timers.stop();
      for (const body of ["a", "b", "c"]) await sendAt(30_000, body);
      await reopen();
      bad(broker, TIMER, 0, 1);
      broker.timers.start();
      await pass(59_000);
      assert.deepEqual(await broker.bodies("T"), ["a"]);
      const lines = await logged(() => pass(5000));
      assert.deepEqual(await broker.bodies("T"), ["a", "c"]);
      assert.match(lines[0], /timed message 1 can't be read/);
    });
  }

  test("keeps one message from being delivered", async () => {
    for (const body of ["a", "b", "c"]) await sendAt(5000, body);
    await pass(1000);
    await reopen();
    badRecord(broker, TIMER, 0, 1);
    broker.timers.start();
    const lines = await logged(() => pass(50_000));
    assert.equal(lines.length, 1, lines.join("\n"));
    assert.deepEqual(await broker.bodies("T"), ["a"]);
    await pass(30_000);
    assert.deepEqual([...new Set(await broker.bodies("T"))], ["a", "c"]);
  });

  for (const failedCount of [0, 1]) {
    test(`of the timer log costs nothing: it is rebuilt, after ${failedCount} failed attempts`, async () => {
      for (const body of ["a", "b", "c"]) await sendAt(5000, body);
      await pass(1000);
      await reopen();
      const bad = broker.files.fail({ operation: "read", code: "EIO", path: /timerlog/, times: Infinity });
      if (failedCount > 0) {
        broker.files.fail({ operation: "remove", code: "EIO", path: /timerlog/, times: failedCount });
      }
      broker.timers.start();
      await pass(50_000);
      assert.deepEqual(await broker.bodies("T"), []);
      assert.ok(bad.hits > 0);
      // The rebuilt log uses other sectors.
      for (let second = 0; second < 60; second++) {
        await pass(1000);
        if (broker.files.list("/store/timerlog").length === 0) bad.remove();
      }
      bad.remove();
      await pass(5000);
      assert.deepEqual(await broker.bodies("T"), ["a", "b", "c"]);
    });
  }
});

describe("an acting master", () => {
  const checkpointAt = (ms: number) =>
    encodeTimerCheckpoint({
      readTimeMs: START_MS + ms,
      logFlushPosition: 0,
      queueOffset: 0,
      masterQueueOffset: 3,
      dataVersion: DataVersion.ZERO,
    });

  /** Shares the log of a broker that delivers nothing itself. */
  async function newSlave(): Promise<Timers> {
    await broker.timers.stop();
    const { store, files, clock, topics, durability, unreadable } = broker;
    files.makeDirectory("/slave");
    files.makeDirectory("/slave/config");
    return new Timers({
      store,
      files,
      clock,
      unreadable,
      settings: () => broker.settings,
      storeDirectory: "/slave",
      isSlave: true,
      slotCount: TIMER_SLOTS,
      hasTopic: (topic) => topics.has(topic),
      append: (draft) => store.append(draft),
      carrying: { mark: { offset: 0 } as never, hasLaterRoll: () => assert.fail() },
      whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
    });
  }

  test("delivers the messages that its master had not, and reports its progress", async () => {
    const slave = await newSlave();
    for (const [ms, body] of [[1000, "a"], [3000, "b"], [5000, "c"]] as const) await sendAt(ms, body);
    slave.copy.adoptCheckpoint(checkpointAt(2000));
    await pass(2500);
    assert.deepEqual(await broker.bodies("T"), []);
    slave.start();
    await pass(1500);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    slave.copy.adoptCheckpoint(checkpointAt(0));
    await slave.stop();
    const { readTimeMs, masterQueueOffset } = decodeTimerCheckpoint(asBuffer(slave.checkpoint()!));
    assert.deepEqual([readTimeMs, masterQueueOffset], [START_MS + 4000, 3]);

    // its master is back, and delivers what comes next
    slave.copy.adoptCheckpoint(checkpointAt(6000));
    await pass(4000);
    slave.start();
    await pass(3000);
    assert.deepEqual(await broker.bodies("T"), ["b"]);
    await slave.stop();
    slave.close();
  });

  test("keeps its own progress if it starts while copying its master's", async () => {
    const slave = await newSlave();
    await sendAt(1000, "a");
    slave.copy.adoptCheckpoint(checkpointAt(0));
    const flush = () => Promise.resolve(slave.start());
    const log = { writtenOffset: 500, flush };
    const unused = { modes: { copyStep: {} }, topics: {}, groups: {} };
    const tables = { ...unused, clock: broker.clock, timers: slave.copy, log };
    const steps = copySteps(tables as unknown as CopiedTables);
    const master = { timerCheckpoint: () => checkpointAt(5000), log: () => ({ maxOffset: 500 }) };
    await steps.find(({ what }) => what === "timer checkpoint")!.copy(
      master as unknown as MasterApi,
    );
    await pass(2000);
    await slave.stop();
    const { readTimeMs } = decodeTimerCheckpoint(asBuffer(slave.checkpoint()!));
    assert.deepEqual([readTimeMs, await broker.bodies("T")], [START_MS + 2000, ["a"]]);
    slave.close();
  });

  test("resumes after a restart while its master is still offline", async () => {
    const slave = await newSlave();
    for (const [ms, body] of [[1000, "a"], [3000, "b"], [5000, "c"]] as const) await sendAt(ms, body);
    slave.copy.adoptCheckpoint(checkpointAt(0));
    slave.start();
    await pass(4000);
    await slave.stop();
    slave.close();
    const again = await newSlave();
    again.start();
    await pass(4000);
    assert.deepEqual(await broker.bodies("T"), ["a", "b", "c"]);
    await again.stop();
    again.close();
  });

  test("delivers nothing without a checkpoint from its master", async () => {
    const slave = await newSlave();
    await sendAt(1000, "a");
    const lines = await logged(async () => {
      slave.start();
      await pass(3000);
      await slave.stop();
    });
    assert.match(lines[0], /no timer checkpoint from the master/);
    assert.deepEqual(await broker.bodies("T"), []);
    slave.close();
  });
});
