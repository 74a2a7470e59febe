// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { encodeSource } from "../../../src/amqp/wire/terminus.ts";
import { Code, describedList, types } from "../../../src/amqp/wire/values.ts";
import { encoded, WINDOWS } from "../../unit/amqp/raw_client.ts";
import { settled, until } from "../../harness/until.ts";
import { FILL_MS, storeLarge } from "./remoting_loads.ts";
import { type Load, type Target, times } from "./target.ts";

async function commit(target: Target, count: number): Promise<string> {
  const client = target.amqp().begin();
  await client.producer(0);
  await client.producer(1, "committed");
  const id = await client.declare(0);
  const state = describedList(Code["amqp:transactional-state:list"], [types.wrap_binary(id)]);
  const message = encoded({ body: "x".repeat(200) });
  // Stays within the link's credit.
  for (let sent = 1; sent <= count; sent++) {
    client.transfer(1, message, state);
    if (sent % 250 !== 0) continue;
    await until(() => client.frames.some(({ fields }) => (fields.last ?? fields.first) === sent));
    client.frames.length = 0;
  }
  return (await client.outcome(client.commit(0, id))).split(" ")[0];
}

export const JMS_LOADS: Load[] = [
  {
    name: "like",
    what: "a LIKE of 14,000 characters on ten properties of 28,000",
    async run(target) {
      const producer = target.amqp().begin();
      await producer.producer(0, "liked");
      const consumer = target.amqp().begin();
      const source = encodeSource({ address: "liked", selector: `a LIKE '%${"x_".repeat(7000)}y%'` });
      await consumer.write("attach", { name: "c", handle: 0, role: true, source }).next("attach");
      consumer.write("flow", { ...WINDOWS, handle: 0, delivery_count: 0, link_credit: 100 });
      for (let count = 0; count < 10; count++) {
        producer.transfer(0, encoded({ application_properties: { a: "x".repeat(28_000) }, body: "x" }));
        await producer.outcome();
      }
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "commit",
    what: "a commit of 45,000 messages of 200 bytes",
    run: (target) => commit(target, 45_000),
  },
  {
    name: "small-commit",
    what: "a commit of 6,000 messages of 200 bytes",
    run: (target) => commit(target, 6000),
  },
  {
    name: "transfers",
    what: "50 unfinished JMS messages of 4 MB",
    async run(target) {
      const message = Buffer.alloc(4_000_000);
      const clients = times(50, () => target.amqp().begin());
      for (const client of clients) await client.producer(0, "transfers");
      for (const client of clients) client.transfer(0, message, undefined, false);
      await settled(() => clients.reduce((sum, { socket }) => sum + socket.writableLength, 0), 500);
      // Until then, the broker has no memory for other JMS messages.
      for (const { socket } of clients) socket.destroy();
    },
  },
  {
    name: "unread-deliveries",
    what: "20 JMS consumers of 4 MB messages that read nothing",
    async run(target) {
      await storeLarge(target, "undelivered", 40);
      times(20, () => target.amqp().begin().consumer(0, "undelivered", 100).socket.pause());
      await setTimeout(FILL_MS);
    },
  },
];
