// SPDX-License-Identifier: Apache-2.0
/**
 * POP: two consumers share all queues, message by message. A failed message is redelivered to either one.
 *
 *     deno run -A examples/typescript/pop.ts [nameServer]
 */
import process from "node:process";
import { Producer, SimpleConsumer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "pop-example";
const group = "pop-example";

await using producer = new Producer({ nameServers, group });
const open = new Set(Array.from({ length: 8 }, (_, index) => `job ${index + 1}`));
for (const body of open) await producer.send({ topic, body });

const finished = new AbortController();

function work(name: string): Promise<void> {
  const consumer = new SimpleConsumer({
    nameServers,
    group,
    subscriptions: { [topic]: "*" },
    from: "first",
    // Fetching ahead would leave nothing to the other member.
    maxUnacked: 1,
    retryDelaysMs: [1000],
    signal: finished.signal,
  });
  return consumer.run(async (message) => {
    const job = message.text();
    await new Promise((done) => setTimeout(done, 50));
    if (job === "job 3" && message.attempt === 1) {
      console.log(`${name}: failed at ${job}`);
      throw new Error("simulated failure");
    }
    console.log(`${name}: did ${job}${message.attempt > 1 ? ", at last" : ""}`);
    open.delete(job);
    if (open.size === 0) finished.abort();
  });
}

await Promise.all([work("Ann"), work("Bob")]);
