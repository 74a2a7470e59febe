// SPDX-License-Identifier: Apache-2.0
/**
 * Delayed and timed messages, and a recall. Recall needs `recallMessageEnable=true` on the broker;
 * without it, the message is delivered.
 *
 *     deno run -A examples/typescript/delayed.ts [nameServer]
 */
import process from "node:process";
import { Producer, ResponseError, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "delayed-example";
const group = "delayed-example";
const startMs = Date.now();
const sinceStart = () => `${((Date.now() - startMs) / 1000).toFixed(1)} s`;

await using producer = new Producer({ nameServers, group });
await producer.send({ topic, body: "at once" });

const level = await producer.send({ topic, body: "level 1: after a second", delayLevel: 1 });
await producer.send({ topic, body: "after two seconds", delayMs: 2000 });
await producer.send({ topic, body: "at a fixed time", deliverAtMs: startMs + 4000 });
const regretted = await producer.send({ topic, body: "regretted", delayMs: 3000 });
let expected = 5;
try {
  await producer.recall(topic, regretted);
  console.log("recalled: regretted");
  expected--;
} catch (error) {
  if (!(error instanceof ResponseError)) throw error;
  console.log(`not recalled: ${error.message}`);
}
console.log(`stored: ${level.status}, and four more`);

await using consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
});
for await (const message of consumer) {
  console.log(`${sinceStart()}: ${message.text()}`);
  await message.ack();
  if (--expected === 0) break;
}
