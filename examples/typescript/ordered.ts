// SPDX-License-Identifier: Apache-2.0
/**
 * Ordered messages: those of one message group are handled one after the other, and different groups at once.
 *
 *     deno run -A examples/typescript/ordered.ts [nameServer]
 */
import process from "node:process";
import { Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "ordered-example";
const group = "ordered-example";

await using producer = new Producer({ nameServers, group });
for (const step of ["ordered", "paid", "packed", "sent"]) {
  for (const order of ["order 1", "order 2", "order 3"]) {
    await producer.send({ topic, messageGroup: order, body: `${order}: ${step}` });
  }
}

let expected = 12;
const consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
  orderly: true,
});
await consumer.run((message) => {
  console.log(message.text());
  if (--expected === 0) void consumer.stop();
}, { concurrency: 3 });
