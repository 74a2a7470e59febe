// SPDX-License-Identifier: Apache-2.0
/** What happens to the messages that wait in a log file when a full disk has it deleted. */
import assert from "node:assert/strict";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Producer } from "../../../../src/client/producer.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { logged } from "../../../harness/logged.ts";
import { sendRequest } from "../../../harness/requests.ts";
import { eventually, until } from "../../../harness/until.ts";
import { problems } from "../../../system/health/catalogue.ts";
import { LOG_FILE_BYTES, Site, type SiteBroker } from "../../../system/health/site.ts";
import { Copies } from "./steps.ts";

const HOUR_MS = 3_600_000;
const KEYS = [
  ...["cleanResourceInterval=20", "deleteCommitLogFilesInterval=0", "messageDelayLevel=1s 10h"],
  ...["flushIntervalConsumeQueue=20", "flushConsumeQueueThoroughInterval=20", "flushDiskType=SYNC_FLUSH"],
];
const LONG_LEVEL = 2;

async function open(site: Site, ...keys: string[]) {
  const broker = await site.broker("broker-a", ...KEYS, ...keys);
  const copies = new Copies(site.connection.nameServers, broker.address, "broker-a");
  site.defer(() => copies.close());
  /** Fills the first log file. @returns a test of whether it is deleted */
  const fill = async () => {
    await site.topic("filler", 3, "x".repeat(LOG_FILE_BYTES * 0.4));
    return () => !readdirSync(join(broker.store, "commitlog")).includes("0".repeat(20));
  };
  return { broker, copies, fill };
}

/** The counters of losses, as "group or topic: count". */
async function losses({ metricsPort }: SiteBroker): Promise<string[]> {
  const page = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text();
  const samples = page.matchAll(/^rmq_\w+_deleted_\w+_messages_total\{(\w+)="([^"]+)".* (\d+)$/gm);
  return Array.from(samples, ([, label, name, count]) => `${label} ${name}: ${count}`).sort();
}

test("above 95 %, a retry comes if its original is retained, and the others are counted", () =>
  Site.with(async (site) => {
    const { broker, copies, fill } = await open(site);
    await copies.create("kept", "--retention", "365d");
    await copies.create("plain");
    for (const topic of ["kept", "plain"]) await copies.sendBack(topic, ["a", "b"], LONG_LEVEL);
    await copies.requests.send("kept", ["delayed"], { DELAY: String(LONG_LEVEL) });
    const isDeleted = await fill();
    broker.disk.usedPercent = 97;
    await until(isDeleted);
    broker.disk.usedPercent = 10;
    await eventually(async () => (await losses(broker)).length > 0);
    await broker.start();
    assert.deepEqual(await losses(broker), ["consumer_group plain: 2", "topic kept: 1"]);
    assert.deepEqual(await copies.pull(2, "kept"), ["kept a", "kept b"]);
    assert.equal(await copies.storedCount("%RETRY%kept"), 2);
  }));

test("with tiered storage, forced deletion takes no waiting retry", () =>
  Site.with(async (site) => {
    const bucket = join(site.directory, "bucket");
    mkdirSync(bucket);
    const { broker, copies, fill } = await open(site, `tieredStoreUrl=${bucket}`);
    await copies.create("orders");
    await copies.sendBack("orders", ["a"], LONG_LEVEL);
    const isDeleted = await fill();
    broker.disk.usedPercent = 87;
    await until(isDeleted);
    assert.equal(await copies.storedCount("%RETRY%orders"), 1);
    assert.deepEqual(await copies.pull(1, "orders"), ["orders a"]);
  }));

test("a retry for which the disk has no room keeps its log file", () =>
  Site.with(async (site) => {
    const { broker, copies, fill } = await open(site);
    await copies.create("kept", "--retention", "365d");
    await copies.sendBack("kept", ["a"], LONG_LEVEL);
    const isDeleted = await fill();
    const hasFailed = (line: string) => /background task .* 100 % full/.test(line);
    await logged(async (soFar) => {
      broker.disk.usedPercent = 100;
      await until(() => soFar().some(hasFailed) || isDeleted());
    });
    assert.equal(isDeleted(), false);
    broker.disk.usedPercent = 97;
    await until(isDeleted);
    assert.equal(await copies.storedCount("%RETRY%kept"), 1);
  }));

test("a retry whose write fails keeps its log file, and is stored once", () =>
  Site.with(async (site) => {
    const { broker, copies, fill } = await open(site);
    await copies.create("kept", "--retention", "365d");
    await copies.sendBack("kept", ["a", "b"], LONG_LEVEL);
    const isDeleted = await fill();
    let failureCount = 0;
    broker.disk.lacksSpaceFor = (bytes) => bytes.includes("%RETRY%kept") && ++failureCount === 1;
    broker.disk.usedPercent = 97;
    await until(isDeleted);
    assert.ok(failureCount > 1);
    assert.deepEqual(await copies.pull(2, "kept"), ["kept a", "kept b"]);
    assert.equal(await copies.storedCount("%RETRY%kept"), 2);
  }));

test("with tiered storage, a disk without room for a retry frees itself and counts the loss", () =>
  Site.with(async (site) => {
    const bucket = join(site.directory, "bucket");
    mkdirSync(bucket);
    const { broker, copies, fill } = await open(site, `tieredStoreUrl=${bucket}`);
    await copies.create("orders");
    await copies.sendBack("orders", ["a"], LONG_LEVEL);
    const isDeleted = await fill();
    broker.disk.usedPercent = 100;
    await until(isDeleted);
    broker.disk.usedPercent = 10;
    await eventually(async () => (await losses(broker)).length > 0);
    assert.deepEqual(await losses(broker), ["consumer_group orders: 1"]);
  }));

test("only the timed and half messages that still wait count as lost", () =>
  Site.with(async (site) => {
    const keys = [
      "recallMessageEnable=true",
      "timerRollWindowSlot=3600",
      "transactionCheckInterval=86400000",
    ];
    const { broker, copies, fill } = await open(site, ...keys);
    const producer = new Producer({ ...site.connection, group: "shop" });
    site.defer(() => producer.stop());
    const sendTimed = (topic: string, delayMs: number) =>
      producer.send({ topic, body: "x", deliverAtMs: Date.now() + broker.shiftMs + delayMs });
    const sendHalf = async (topic: string) => {
      const properties = { TRAN_MSG: "true", PGROUP: "pg", UNIQ_KEY: topic };
      const { code, fields, body } = sendRequest({ topic, properties, header: { sysFlag: "4" } });
      return (await copies.requests.ask(code, fields, body)).fields!;
    };
    for (const topic of ["timed", "half", "ended"]) await site.topic(topic);
    await sendTimed("ended", 10 * HOUR_MS);
    await producer.recall("ended", await sendTimed("ended", 2 * HOUR_MS));
    await sendTimed("ended", 1000);
    const { msgId, queueOffset } = await sendHalf("ended");
    await copies.requests.ask(RequestCode.END_TRANSACTION, {
      producerGroup: "pg",
      tranStateTableOffset: queueOffset,
      commitLogOffset: String(parseInt(msgId.slice(16), 16)),
      commitOrRollback: "8",
      msgId: "ended",
    });
    await sendHalf("half");
    await eventually(async () => await copies.storedCount("ended") === 2);
    // The wheel rolls a message after an hour, so only the following ones still wait in the first file.
    broker.shiftMs = HOUR_MS / 2;
    const timedCount = () => copies.storedCount("rmq_sys_wheel_timer");
    for (let count = 0; count < 2; count++) await sendTimed("timed", 0.9 * HOUR_MS);
    await producer.recall("ended", await sendTimed("ended", 0.9 * HOUR_MS));
    const isDeleted = await fill();
    const countBefore = await timedCount();
    broker.shiftMs = 1.1 * HOUR_MS;
    await eventually(async () => await timedCount() === countBefore + 3);
    await sendTimed("ended", 1000);
    await eventually(async () => await copies.storedCount("ended") === 3);
    broker.disk.usedPercent = 87;
    await until(isDeleted);
    broker.disk.usedPercent = 10;
    await eventually(async () => (await losses(broker)).length > 0);
    assert.deepEqual(await losses(broker), ["topic half: 1", "topic timed: 2"]);
    await problems(site, "topicLostWaiting", "topicLostWaiting");
  }));
