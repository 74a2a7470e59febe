// SPDX-License-Identifier: Apache-2.0
/**
 * Retries and dead letters: a failed message is redelivered after a delay. After the last attempt it moves
 * to the group's dead-letter topic, where another consumer reads it.
 *
 *     deno run -A examples/typescript/retry.ts [nameServer]
 */
import process from "node:process";
import { Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "retry-example";
const group = "retry-example";

await using producer = new Producer({ nameServers, group });
await producer.send({ topic, body: "poison", keys: "poison-1" });

await using consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
  maxAttempts: 3,
});
for await (const message of consumer) {
  console.log(`try ${message.attempt} of: ${message.text()}`);
  await message.retry({ delay: "1s" });
  if (message.attempt === 3) break;
}

await using reader = new SimpleConsumer({
  nameServers,
  group: `${group}-dead`,
  subscriptions: { [`%DLQ%${group}`]: "*" },
  from: "first",
});
for await (const letter of reader) {
  console.log(`dead: ${letter.text()}, key ${letter.keys[0]}`);
  await letter.ack();
  break;
}
