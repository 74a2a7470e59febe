// SPDX-License-Identifier: Apache-2.0
/** What the tools show of a group whose members differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { consumerHeartbeat } from "../../../src/requests/heartbeats.ts";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { pullCommand } from "../../harness/requests.ts";
import { eventually, until } from "../../harness/until.ts";
import { fault, visitConsole } from "./catalogue.ts";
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
      const found = await site.rmq.ok("message", "get", id, "--topic", "orders");
      assert.match(found, /billing +passed:/);
    }),
);

test(
  "doctor warns of two processes with one client id, and both are listed",
  options,
  () =>
    Site.with(async (site) => {
      await site.broker("broker-a");
      await site.topic("orders");
      const address = (await site.rmq.json("topic", "route", "orders")).brokers[0].addresses[0];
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
    }),
);
