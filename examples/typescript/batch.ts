// SPDX-License-Identifier: Apache-2.0
/**
 * A batch sends many messages in one request. They are stored consecutively in one queue, or not at all.
 *
 *     deno run -A examples/typescript/batch.ts [nameServer]
 */
import process from "node:process";
import { Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "batch-example";
const group = "batch-example";
const count = 100;

await using producer = new Producer({ nameServers, group });
const messages = Array.from({ length: count }, (_, i) => ({ topic, body: `message ${i}`, keys: `key-${i}` }));
const sent = await producer.sendBatch(messages);
console.log(`${sent.status}: ${count} messages in queue ${sent.queueId}`);

const bodies: string[] = [];
await using consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
});
for await (const message of consumer) {
  bodies.push(message.text());
  await message.ack();
  if (bodies.length === count) break;
}
const isInOrder = bodies.every((body, i) => body === `message ${i}`);
console.log(`received ${bodies.length}, ${isInOrder ? "in order" : "out of order"}`);
