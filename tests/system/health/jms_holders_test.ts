// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client as AmqpClient } from "../../unit/amqp/world.ts";
import { until } from "../../harness/until.ts";
import { Site } from "./site.ts";

test("each JMS message is shown with its own client, also if another master stores it", () =>
  Site.with(async (site) => {
    const { running } = await site.broker("broker-a", "amqpPort=0");
    await site.broker("broker-b");
    await site.topic("orders", 2);
    const holders = new Map<string, string>();
    for (const name of ["till-1", "till-2"]) {
      const client = new AmqpClient(running!.protocols.get("amqp")!.address, { container_id: name });
      site.defer(() => client.drop());
      const { link } = await client.receive("orders", { credit_window: 0 });
      link.on("message", ({ message }) => holders.set(name, String(message.message_id).replace(/^ID:/, "")));
      link.add_credit(1);
      await until(() => holders.has(name));
    }
    const { messages } = await site.rmq.json("group", "pending", "JMS_orders");
    assert.deepEqual(messages.map(({ broker }) => broker), ["broker-a", "broker-b"]);
    assert.deepEqual(messages.map(({ client }) => client).sort(), ["till-1", "till-2"]);
    for (const [name, id] of holders) {
      assert.match(await site.rmq.ok("message", "get", id), new RegExp(`held: by ${name}`));
    }
  }));
