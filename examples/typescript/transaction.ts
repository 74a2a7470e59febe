// SPDX-License-Identifier: Apache-2.0
/**
 * Transactions: consumers get a message only if the local transaction commits. One order commits, one rolls
 * back, and one is resolved later by a transaction check (`transactionTimeOut`, `transactionCheckInterval`).
 *
 *     deno run -A examples/typescript/transaction.ts [nameServer]
 */
import process from "node:process";
import { type Decision, Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "transaction-example";
const group = "transaction-example";
/** Represents the application's database. */
const payments = new Map<string, Decision>();

await using producer = new Producer({
  nameServers,
  group,
  decide(message) {
    const order = new TextDecoder().decode(message.body);
    console.log(`asked about ${order}`);
    return payments.get(order) ?? "COMMIT"; // by now it is paid
  },
});

async function order(name: string, pay: () => Decision) {
  const { decision } = await producer.sendInTransaction({ topic, body: name }, () => {
    const paid = pay();
    if (paid !== "UNKNOWN") payments.set(name, paid);
    return paid;
  });
  console.log(`${name}: ${decision}`);
}
await order("the paid order", () => "COMMIT");
await order("the unpaid order", () => "ROLLBACK");
await order("the slow order", () => "UNKNOWN");

let expected = 2;
await using consumer = new SimpleConsumer({
  nameServers,
  group,
  subscriptions: { [topic]: "*" },
  from: "first",
});
for await (const message of consumer) {
  console.log(`delivered: ${message.text()}`);
  await message.ack();
  if (--expected === 0) break;
}
