// SPDX-License-Identifier: Apache-2.0
/** What the tools show of a group whose members differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { consumerHeartbeat } from "../../../src/requests/heartbeats.ts";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { pullCommand } from "../../harness/requests.ts";
import { testUnless } from "../../harness/skips.ts";
import { eventually, until } from "../../harness/until.ts";
import { promtoolMissing } from "./alerts.ts";
import { fault, healthyScrape, untilAlert, visitConsole } from "./catalogue.ts";
import { Site } from "./site.ts";

const options = { timeout: 240_000 };

fault("members that pull have tags that exclude each other", {
  codes: ["groupSkipsWanted"],
  cause: /has skipped \d+ messages? of orders that some of its members want/,
  remedy: /rmq offset reset/,
  alert: "RmqGroupSkipsWanted",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await site.rmq.ok("topic", "create", "orders", "--queues", "2");
  await site.consumer("billing", { orders: "paid" });
  await isHealthy();
  await site.consumer("billing", { orders: "refund" });
  await eventually(async () => {
    await site.send("orders", 4);
    return /has skipped/.test((await site.rmq.run(["doctor"])).out);
  });
});

test(
  "the tools show why a narrower member is idle, and don't call what it has skipped acknowledged",
  options,
  () =>
    Site.with(async (site) => {
      await site.broker("broker-a");
      await site.rmq.ok("topic", "create", "orders", "--queues", "1");
      const narrow = await site.consumer("billing", { orders: "refund" });
      const [id] = /[0-9A-F]{32,}/.exec(
        await site.rmq.ok("message", "send", "orders", "early", "--tag", "paid"),
      )!;
      await site.rmq.ok("message", "send", "orders", "wanted", "--tag", "refund");
      await eventually(async () => (await site.rmq.json("group", "lag", "billing")).lag === 0);
      await site.consumer("billing", { orders: "refund || paid" });
      await until(() => narrow.queues.length === 0);

      const { members } = await site.rmq.json("group", "members", "billing");
      assert.deepEqual(
        members.map(({ subscribes, idle }) => [subscribes, idle]).sort(),
        [["orders:paid||refund", null], ["orders:refund", "narrower"]],
      );
      assert.match(
        await site.rmq.ok("group", "members", "billing"),
        /is idle: another member subscribes to more/,
      );
      const visitor = await visitConsole(site);
      await eventually(async () => /Idle: another member/.test((await visitor.get("/groups/billing")).html));
      await visitor.sees("/groups/billing", /orders\s+refund \|\| paid/);
      const found = await site.rmq.ok("message", "get", id, "--topic", "orders");
      assert.match(found, /billing +passed:/);
    }),
);

testUnless(promtoolMissing)(
  "doctor and an alert warn of two processes with one client id, and both are listed",
  options,
  () =>
    Site.with(async (site) => {
      await site.broker("broker-a");
      await site.topic("orders");
      const address = (await site.rmq.json("topic", "route", "orders")).brokers[0].addresses[0];
      const before = await healthyScrape(site);
      const subscriptions = [subscriptionOf("orders", "*", 1)];
      for (const client of [new RemotingClient(), new RemotingClient()]) {
        site.defer(() => client.close());
        const heartbeat = consumerHeartbeat("172.17.0.1@1", "CONSUME_PASSIVELY", {
          group: "billing",
          from: "last",
        }, subscriptions);
        await client.request(address, heartbeat, options.timeout);
        await client.request(address, pullCommand({ group: "billing", topic: "orders" }), options.timeout);
      }
      await eventually(async () =>
        /several processes with the client id\s+172/.test((await site.rmq.run(["doctor"])).out)
      );
      const { members } = await site.rmq.json("group", "members", "billing");
      assert.deepEqual(members.map(({ idle }) => idle), [null, "sharedId"]);
      await untilAlert(site, before, "RmqGroupSharesClientId");
    }),
);

test(
  "a narrower member with fixed queues on one of two sets is not shown as idle",
  options,
  () =>
    Site.with(async (site) => {
      const brokers = [await site.broker("broker-a"), await site.broker("broker-b")];
      await site.topic("orders");
      const join = async (clientId: string, tags: string) => {
        const client = new RemotingClient();
        site.defer(() => client.close());
        const subscriptions = [subscriptionOf("orders", tags, 1)];
        const heartbeat = consumerHeartbeat(
          clientId,
          "CONSUME_PASSIVELY",
          { group: "billing", from: "last" },
          subscriptions,
        );
        for (const { address } of brokers) await client.request(address, heartbeat, options.timeout);
        return client;
      };
      const reasons = async () =>
        (await site.rmq.json("group", "members", "billing")).members.map(({ idle }) => idle);
      const fixed = await join("fixed", "paid");
      await join("wide", "*");
      assert.deepEqual(await reasons(), ["narrower", null]);
      brokers[0].skippedMs += 40_000;
      await fixed.request(
        brokers[0].address,
        pullCommand({ group: "billing", topic: "orders" }),
        options.timeout,
      );
      assert.deepEqual(await reasons(), [null, null]);
    }),
);

test(
  "the console warns before a FIFO topic grows behind a backlog",
  options,
  () =>
    Site.with(async (site) => {
      await site.broker("broker-a");
      await site.rmq.ok("topic", "create", "orders", "--queues", "1", "--type", "FIFO");
      await site.rmq.ok("message", "send", "orders", "first");
      await site.absentGroup("billing", "orders");
      const visitor = await visitConsole(site);
      await visitor.sees("/topics/orders/settings", /Write queues/);
      const preview = await visitor.post("/topics/orders/settings", { readQueues: "2", writeQueues: "2" });
      assert.match(preview.text, /overtake the backlog of billing/);
    }),
);
