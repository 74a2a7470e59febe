// SPDX-License-Identifier: Apache-2.0
/**
 * Priorities: the priority selects the queue (capped at the last one), so urgent messages don't wait behind
 * others. Consumers decide the order; this one handles the highest priority first.
 *
 *     deno run -A examples/typescript/priority.ts [nameServer]
 */
import process from "node:process";
import { Consumer, Producer } from "../../src/client/mod.ts";

const nameServers = process.argv[2] ?? "127.0.0.1:9876";
const topic = "PriorityExample";
const startMs = Date.now();

const producer = new Producer({ nameServers, group: "priority-example" });
for (
  const [body, priority] of [["clean up", 0], ["restock", 1], ["fire!", 3], ["more than that", 9]] as const
) {
  const { queueId } = await producer.send({
    topic,
    body,
    properties: { _SYS_MSG_PRIORITY_: String(priority) },
  });
  console.log(`priority ${priority} is in queue ${queueId}`);
}

const { promise: all, resolve } = Promise.withResolvers<void>();
const urgentFirst: { queueId: number; text: string }[] = [];
const consumer = new Consumer({
  nameServers,
  group: `priority-example-${startMs}`,
  subscriptions: { [topic]: "*" },
  from: "first",
  onMessages(messages) {
    for (const { body, queueId, bornTimestampMs } of messages) {
      if (bornTimestampMs < startMs) continue; // left over from an earlier run
      urgentFirst.push({ queueId, text: new TextDecoder().decode(body) });
    }
    if (urgentFirst.length === 4) resolve();
  },
});
await consumer.start();
await all;
urgentFirst.sort((a, b) => b.queueId - a.queueId);
for (const { text } of urgentFirst) console.log(`to do: ${text}`);
await consumer.stop();
producer.stop();
