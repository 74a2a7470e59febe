// SPDX-License-Identifier: Apache-2.0
/**
 * Request and reply: a producer sends a message and waits for a consumer's reply.
 *
 *     deno run -A examples/typescript/request_reply.ts [nameServer]
 */
import process from "node:process";
import { Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "request-reply-example";
const group = "request-reply-example";

await using producer = new Producer({ nameServers, group });
await producer.send({ topic, body: "hello" }); // creates the topic

await using replier = new Producer({ nameServers, group: "replier" });
await using consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
});
void consumer.run(async (message) => {
  if (message.text().endsWith("?")) await replier.reply(message, `"${message.text()}" is a good question`);
});

for (const question of ["who is there?", "what time is it?"]) {
  const { body } = await producer.request({ topic, body: question }, 10_000);
  console.log(`${question} ${new TextDecoder().decode(body)}`);
}
