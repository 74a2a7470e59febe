// SPDX-License-Identifier: Apache-2.0
/** What doctor, the console and the alerts say about messages that are kept until consumed. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { testUnless } from "../../harness/skips.ts";
import { eventually, sparingly, until } from "../../harness/until.ts";
import { Client as AmqpClient } from "../../unit/amqp/world.ts";
import { assertAlert, promtoolMissing, scrape } from "./alerts.ts";
import { doctor, fault, problems, visitConsole } from "./catalogue.ts";
import { LOG_FILE_BYTES, Site } from "./site.ts";

const HOUR_MS = 3_600_000;
const KEEPING = [
  "keepUntilConsumed=true",
  "cleanResourceInterval=50",
  "flushConsumeQueueThoroughInterval=100",
];
const LARGE = "x".repeat(LOG_FILE_BYTES * 0.4);

testUnless(promtoolMissing)(
  "an old backlog is reported with its holder and size, and not as about to expire",
  () =>
    Site.with(async (site) => {
      const broker = await site.broker("broker-a", ...KEEPING);
      await site.topic("unread", 1);
      await site.topic("orders");
      await site.absentGroup("billing", "orders");
      await problems(site);
      const before = await scrape(site.targets, site.access.timeoutMs);
      await site.send("orders", 3, LARGE);
      broker.shiftMs = 61 * HOUR_MS;
      const findingOf = async (wanted: string) =>
        (await doctor(site)).checks.find(({ code }) => code === wanted)?.finding;
      await sparingly(async () => await findingOf("groupHolds") !== undefined);
      assert.match((await findingOf("groupHolds"))!, /holds 3 unconsumed messages of orders \(1.2 MiB\)/);
      assert.match((await findingOf("topicUnread"))!, /has no group, and keeps 1 message/);
      assert.equal(await findingOf("groupNearExpiry"), undefined);
      await assertAlert(
        site.directory,
        before,
        await scrape(site.targets, site.access.timeoutMs),
        "RmqBacklogKept",
      );
      const visitor = await visitConsole(site);
      await visitor.sees("/topics/orders", /about 1.2 Mi?B · kept for 3 ?d.* and until consumed/);
      await visitor.sees("/", /holds 3 unconsumed messages/);
    }),
);

test("the size of a backlog includes the other queues that a stuck one keeps", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", ...KEEPING);
    await site.topic("orders", 1);
    await site.rmq.ok("topic", "update", "orders", "--queues", "2");
    await site.absentGroup("billing", "orders");
    const queue = ["--queue", "1", "-b", "broker-a"];
    await site.rmq.ok("message", "send", "orders", LARGE, "--repeat", "3", ...queue);
    await site.rmq.ok("offset", "reset", "billing", "orders", "--to", "latest", ...queue, "--yes");
    broker.shiftMs = 61 * HOUR_MS;
    await sparingly(async () =>
      (await doctor(site)).checks.some(({ finding }) =>
        /holds 1 unconsumed message of orders \(1.2 MiB/.test(finding)
      )
    );
  }));

fault("a backlog grows towards a full disk", {
  codes: ["keptFillsDiskSoon"],
  cause: /will fill its disk in about .* the largest backlog is 2.4 MiB of orders. It waits for billing/,
  remedy: /rmq topic purge orders/,
  alert: "RmqBacklogsFillDisk",
}, async (site, isHealthy) => {
  await site.broker("broker-a", ...KEEPING, "groupStallTime=1");
  await site.topic("orders");
  await site.absentGroup("billing", "orders");
  await site.rmq.ok("group", "update", "billing", "--max-delay", "24h");
  await isHealthy();
  await site.send("orders", 6, LARGE);
});

test("a JMS queue keeps its messages for a first consumer, and gives them up once they are acknowledged", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", ...KEEPING, "amqpPort=0");
    await site.topic("orders", 6, LARGE);
    broker.disk.usedPercent = 87;
    await until(() => readdirSync(join(broker.store, "commitlog")).length === 1);
    const client = new AmqpClient(broker.running!.protocols.get("amqp")!.address, {});
    site.defer(() => client.drop());
    const { link } = await client.receive("orders", { credit_window: 0 });
    const received = new Set<string>();
    link.on("message", ({ message, delivery }) => {
      received.add(message.message_id);
      delivery.accept();
    });
    link.add_credit(6);
    await until(() => received.size === 6);
    await until(() => readdirSync(join(broker.store, "retained/v1/data")).length === 0);
  }));

test("a full disk rejects sends and loses no unconsumed message, and a purge works on it", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", ...KEEPING);
    await site.topic("orders");
    await site.absentGroup("billing", "orders");
    await site.send("orders", 6, LARGE);
    broker.disk.usedPercent = 97;
    await until(() => readdirSync(join(broker.store, "commitlog")).length === 1);
    await assert.rejects(site.send("orders", 1), /full/);
    await sparingly(async () => (await doctor(site)).checks.some(({ code }) => code === "keptFilledDisk"));
    const { losses } = await site.rmq.json("topic", "purge", "orders", "--yes");
    assert.deepEqual(losses, [{ group: "billing", count: 6 }]);
    await eventually(async () => readdirSync(join(broker.store, "retained/v1/data")).length === 0);
    broker.disk.usedPercent = 10;
    await problems(site);
  }));
