// SPDX-License-Identifier: Apache-2.0
/**
 * MQTT: a device reports a temperature with mqtt.js. A service consumes it as a RocketMQ message, and answers with
 * a command that the device receives over MQTT.
 *
 *     deno run -A examples/typescript/mqtt.ts [nameServer] [mqttAddress]
 */
import process from "node:process";
import mqtt from "mqtt";
import { Consumer, Producer } from "../../src/client/mod.ts";

const [nameServers = "127.0.0.1:9876", mqttAddress = "127.0.0.1:1883"] = process.argv.slice(2);
const startMs = Date.now();

const device = await mqtt.connectAsync(`mqtt://${mqttAddress}`, { clientId: "kitchen", protocolVersion: 5 });
await device.subscribeAsync("MqttCommands/kitchen/#", { qos: 1 });
const command = new Promise<string>((resolve) =>
  device.once("message", (topic, body) => resolve(`${topic}: ${body}`))
);
// The first level is the RocketMQ topic, and the rest is the tag.
await device.publishAsync("MqttSensors/kitchen/temp", "17.5", {
  qos: 1,
  properties: { userProperties: { unit: "C" } },
});

const producer = new Producer({ nameServers, group: "mqtt-example" });
const consumer = new Consumer({
  nameServers,
  group: `mqtt-example-${startMs}`,
  subscriptions: { MqttSensors: "kitchen/temp" },
  from: "first",
  async onMessages(messages) {
    for (const { body, properties, bornTimestampMs } of messages) {
      if (bornTimestampMs < startMs) continue; // left over from an earlier run
      const room = properties.get("clientId");
      console.log(`service got ${new TextDecoder().decode(body)} ${properties.get("unit")} from ${room}`);
      await producer.send({ topic: "MqttCommands", tags: `${room}/heating`, body: "on" });
    }
  },
});
await consumer.start();
console.log(`device got ${await command}`);
await Promise.all([consumer.stop(), device.endAsync()]);
producer.stop();
