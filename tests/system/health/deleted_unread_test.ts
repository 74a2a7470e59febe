// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { logged } from "../../harness/logged.ts";
import { eventually, until } from "../../harness/until.ts";
import { Client as MqttClient } from "../../unit/mqtt/client.ts";
import { doctor, visitConsole } from "./catalogue.ts";
import { LOG_FILE_BYTES, Site, type SiteBroker } from "./site.ts";

const HOUR_MS = 3_600_000;
const CLEANS_SOON = ["cleanResourceInterval=50", "flushConsumeQueueThoroughInterval=100"];

/** Six messages in three log files. `billing` has committed the first, and `audit` the first five. */
async function fill(site: Site): Promise<void> {
  await site.topic("orders", 6, "x".repeat(LOG_FILE_BYTES * 0.4));
  for (const [group, offset] of [["billing", "1"], ["audit", "5"]]) {
    await site.rmq.ok("group", "create", group);
    await site.rmq.ok(
      "offset",
      "reset",
      group,
      "orders",
      "--to",
      offset,
      "--queue",
      "0",
      "-b",
      "broker-a",
      "-y",
    );
  }
}

async function counters({ metricsPort }: SiteBroker): Promise<string[]> {
  const page = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text();
  const samples = page.matchAll(
    /^rmq_consumer_deleted_unread_messages_total\{consumer_group="([^"]+)".*cause="(\w+)".* (\d+)$/gm,
  );
  return Array.from(samples, ([, ...parts]) => parts.join(" "));
}

const logFileCount = ({ store }: SiteBroker) => readdirSync(join(store, "commitlog")).length;
const groupCodes = async (site: Site) =>
  (await doctor(site)).checks.map(({ code }) => code).filter((code) => /^group(Missed|Near)/.test(code));

test("a loss is logged and counted once in a pair, reported for a day, and forgotten with its group", () =>
  Site.with(async (site) => {
    const { master, slave } = await site.pair(
      "SYNC_MASTER",
      ...CLEANS_SOON,
      "deleteCommitLogFilesInterval=1",
    );
    await eventually(async () => (await master.readiness())[0] === 200);
    await fill(site);
    await eventually(async () =>
      (await site.rmq.run(["group", "lag", "billing", "-b", slave.address])).status === 0
    );
    const lines = await logged(async () => {
      for (const broker of [slave, master]) {
        broker.disk.usedPercent = 87;
        await until(() => logFileCount(broker) === 1);
        broker.disk.usedPercent = 10;
      }
      await eventually(async () => `${await counters(master)}` === "billing deletedForSpace 3");
    }, "error");
    const counts = lines.map((line) =>
      /^(\d+) messages of orders were deleted .* the group billing/.exec(line)?.[1]
    );
    assert.equal(counts.reduce((sum, count = "0") => sum + Number(count), 0), 3);
    assert.deepEqual(await counters(slave), []);
    assert.deepEqual(await groupCodes(site), ["groupMissedDeleted"]);

    master.shiftMs = 24 * HOUR_MS;
    assert.deepEqual(await groupCodes(site), []);
    assert.deepEqual(await counters(master), ["billing deletedForSpace 3"]);
    await site.rmq.ok("group", "delete", "billing", "--yes");
    assert.deepEqual(await counters(master), []);
  }));

test("MQTT sessions are counted together, each from its own position, and raise one warning", () =>
  Site.with(async (site) => {
    const broker = await site.broker(
      "broker-a",
      ...CLEANS_SOON,
      "deleteCommitLogFilesInterval=1",
      "mqttPort=0",
    );
    await site.topic("sensors");
    const goOffline = async (clientId: string, filter: string) => {
      const client = await MqttClient.to(broker.running!.protocols.get("mqtt")!.address)
        .connect(clientId, { properties: { sessionExpiryInterval: 0xffff_ffff } });
      site.defer(() => client.socket.destroy());
      await client.subscribe(filter);
      await client.disconnect();
    };
    const send = (count: number) => site.send("sensors", count, "x".repeat(LOG_FILE_BYTES * 0.4));
    await goOffline("lamp", "sensors/#");
    await goOffline("door", "other/#");
    await send(1);
    await goOffline("fridge", "sensors/#");
    await goOffline("meter", "+/#");
    await send(5);
    await eventually(async () => (await site.rmq.json("group", "show", "MQTT_meter")).ready === 5);
    const lines = await logged(async () => {
      broker.disk.usedPercent = 87;
      await until(() => logFileCount(broker) === 1);
      broker.disk.usedPercent = 10;
      await eventually(async () => `${await counters(broker)}` === "MQTT_# deletedForSpace 10");
    }, "warning");
    const losses = lines.flatMap((line) => {
      const match = /^(\d+) messages were deleted .* before MQTT sessions .* such as (\w+) \(/.exec(
        line,
      );
      return match === null ? [] : [match];
    });
    assert.equal(losses.reduce((sum, [, count]) => sum + Number(count), 0), 10);
    assert.equal(losses[0][2], "lamp");

    await broker.start();
    const [{ state, finding }, ...others] = (await doctor(site)).checks
      .filter(({ code }) => /Missed/.test(code));
    assert.deepEqual([state, others], ["warning", []]);
    assert.match(finding, /^lost 10 unconsumed messages/);
    await (await visitConsole(site)).sees("/", /MQTT sessions:? lost 10 unconsumed messages/);
    broker.shiftMs = 24 * HOUR_MS;
    assert.deepEqual(await counters(broker), ["MQTT_# deletedForSpace 10"]);
    assert.ok(!(await doctor(site)).checks.some(({ code }) => /Missed/.test(code)));
  }));

test("with tiered storage, messages are lost only when they expire there", () =>
  Site.with(async (site) => {
    const bucket = join(site.directory, "bucket");
    mkdirSync(bucket);
    const tiers = [`tieredStoreUrl=${bucket}`, "tieredStoreFileReservedTime=200"];
    // The tier's deletion then becomes due during the log's. Only one of them may count the loss.
    const pauseMs = 2000;
    const pause = `deleteCommitLogFilesInterval=${pauseMs}`;
    const broker = await site.broker("broker-a", ...CLEANS_SOON, ...tiers, pause);
    await fill(site);
    broker.disk.usedPercent = 80;
    broker.shiftMs = 100 * HOUR_MS;
    await until(() => logFileCount(broker) === 1);
    assert.deepEqual([await counters(broker), await groupCodes(site)], [[], []]);
    broker.shiftMs = 201 * HOUR_MS;
    await eventually(async () => `${await counters(broker)}` === "billing expired 3");
    await setTimeout(pauseMs);
    assert.deepEqual(await counters(broker), ["billing expired 3"]);
  }));
