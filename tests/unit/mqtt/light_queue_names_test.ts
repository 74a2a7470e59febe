// SPDX-License-Identifier: Apache-2.0
/** Back ends that were written for rocketmq-mqtt address devices by the names of light queues. */
import assert from "node:assert/strict";
import { type Client, KEPT } from "./client.ts";
import { mqttTest, type World } from "./world.ts";

const LIGHT_QUEUES = ["enableLmq=true", "enableMultiDispatch=true"];

function send(world: World, body: string, names: string): Promise<void> {
  return world.send({ topic: "t", body, properties: { TAGS: "MQ2MQTT", INNER_MULTI_DISPATCH: names } });
}

async function got(client: Client, count: number): Promise<string[]> {
  await client.received(count);
  await client.ping();
  return client.messages.map(({ topic, payload }) => `${topic} ${payload}`);
}

for (const isAway of [false, true]) {
  mqttTest(
    `light queues name the topics of ${isAway ? "offline" : "live"} subscribers`,
    LIGHT_QUEUES,
    async (world) => {
      const expected = new Map([
        ["t/r7", ["t/r7 one", "t/r7 two"]],
        ["t/r8", ["t/r8 two"]],
        ["t/r/+", ["t/r/wc wildcard"]],
        ["t/#", ["t/r7 one", "t/r7 two", "t/r/wc wildcard", "t first level"]],
        ["t/r7 t/r8", ["t/r7 one", "t/r7 two", "t/r8 two"]],
      ]);
      const clients = new Map<string, Client>();
      for (const filters of expected.keys()) {
        const client = await world.connect(filters, KEPT);
        for (const filter of filters.split(" ")) await client.subscribe(filter);
        if (isAway) await client.disconnect();
        else clients.set(filters, client);
      }
      await send(world, "one", "%LMQ%t%r7%");
      await send(world, "two", "%LMQ%t%r7%,%LMQ%t%r8%");
      await send(world, "wildcard", "%LMQ%t%r%+%,%LMQ%t%r%wc%");
      await send(world, "first level", "%LMQ%t");
      if (isAway) await world.restart("kill");
      for (const [filters, messages] of expected) {
        const client = clients.get(filters) ?? await world.connect(filters, KEPT);
        assert.deepEqual(await got(client, messages.length), messages);
      }
    },
  );
}

mqttTest(
  "a light queue names no topic outside the one that the producer sent to",
  LIGHT_QUEUES,
  async (world) => {
    const client = await world.connect("c");
    await client.subscribe("#");
    await send(world, "foreign", "%LMQ%secret%x%,%LMQ%tt%x%,%LMQ%%t%x%");
    await send(world, "mixed", "%LMQ%secret%x%,%LMQ%t%x%");
    assert.deepEqual(await got(client, 2), ["t/MQ2MQTT foreign", "t/x mixed"]);
  },
);
