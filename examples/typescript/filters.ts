// SPDX-License-Identifier: Apache-2.0
/**
 * Filtering by tag and by an SQL92 expression. SQL92 needs `enablePropertyFilter=true` on the broker.
 *
 *     deno run -A examples/typescript/filters.ts [nameServer]
 */
import process from "node:process";
import { Producer, ResponseError, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "filters-example";
const group = "filters-example";

await using producer = new Producer({ nameServers, group });
const orders = [
  { body: "ten books", tags: "books", properties: { region: "north", amount: "10" } },
  { body: "two lamps", tags: "lamps", properties: { region: "north", amount: "2" } },
  { body: "forty lamps", tags: "lamps", properties: { region: "south", amount: "40" } },
  { body: "a catalogue", tags: "paper" },
];
for (const order of orders) await producer.send({ topic, ...order });

/** Prints a consumer's messages until the expected number has arrived. */
async function consume(name: string, wanted: string | { sql: string }, count: number): Promise<void> {
  await using consumer = new SimpleConsumer({
    nameServers,
    group: `${group}-${name}`,
    subscriptions: { [topic]: wanted },
    from: "first",
  });
  for await (const message of consumer) {
    console.log(`${name}: ${message.text()}`);
    await message.ack();
    if (--count === 0) break;
  }
}

await consume("tags", "books || paper", 2);
await consume("condition", { sql: "region = 'south' OR amount BETWEEN 5 AND 20" }, 2);
try {
  await consume("mistake", { sql: "amount > 'many'" }, 0);
} catch (error) {
  if (!(error instanceof ResponseError)) throw error;
  console.log(`refused: ${error.message}`);
}
