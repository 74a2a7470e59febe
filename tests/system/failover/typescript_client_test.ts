// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Producer, SimpleConsumer } from "../../../src/client/mod.ts";
import { Rmq } from "../../unit/cli/admin/rmq.ts";
import { until } from "../../harness/until.ts";
import { etcdTest } from "./etcd.ts";
import { Site, TOPIC } from "./site.ts";

const KEYS = ["a", "b", "c", "d"];
const STEP = 50;

etcdTest(
  "an election and a kill fail no send of the TypeScript client, repeat no acknowledged message, and lose no broadcast",
  () =>
    Site.with({ size: 1, brokers: ["rmq", "rmq", "rmq"] }, async (site) => {
      const first = await site.inSync();
      const common = { nameServers: site.namesrvAddr, group: "billing", failoverTimeoutMs: 120_000 };
      await using producer = new Producer(common);
      await producer.send({ topic: TOPIC, body: "first" });
      const subscriptions = { [TOPIC]: "*" };
      await using consumer = new SimpleConsumer({
        ...common,
        subscriptions,
        from: "first",
        orderly: true,
        leaseMs: 5000,
      });
      consumer.on("error", () => {});

      await new Rmq(site.namesrvAddr).ok("group", "create", "caches", "--delivery", "broadcast");
      const member = { ...common, group: "caches", subscriptions, leaseMs: 5000 };
      await using one = new SimpleConsumer(member);
      await using other = new SimpleConsumer(member);
      const cached = await Promise.all([one, other].map(async (cache) => {
        const bodies = new Set<string>();
        await cache.on("error", () => {}).start();
        void cache.run((message) => bodies.add(`${message.messageGroup} ${message.text()}`));
        return bodies;
      }));

      const acknowledged = new Set<string>();
      const repeated: string[] = [];
      const got = new Map(KEYS.map((key) => [key, new Set<number>()]));
      void consumer.run(async (message) => {
        // A send that was in flight may be stored twice, at two places.
        const place = `${message.messageId} ${message.bornTimestampMs}`;
        if (acknowledged.has(place)) repeated.push(place);
        got.get(message.messageGroup!)?.add(Number(message.text()));
        await message.ack();
        acknowledged.add(place);
      }, { concurrency: 4 });

      let isSending = true;
      const sending = Promise.all(KEYS.map(async (messageGroup) => {
        let count = 0;
        for (; isSending; count++) {
          const send = () => producer.send({ topic: TOPIC, messageGroup, body: String(count) });
          while ((await send()).status !== "SEND_OK");
          await setTimeout(5);
        }
        return count;
      }));
      const progress = () => {
        const wanted = acknowledged.size + STEP;
        return Promise.race([sending, until(() => acknowledged.size >= wanted)]);
      };
      try {
        await progress();
        await site.elect(site.brokers.find((member) => member !== first)!);
        const second = await site.inSync();
        await progress();
        await second.kill();
        await site.master(second);
        await progress();
      } finally {
        isSending = false;
      }
      for (const [at, count] of (await sending).entries()) {
        const numbers = got.get(KEYS[at])!;
        await until(() => numbers.size >= count);
        assert.deepEqual([...numbers], [...Array(count).keys()]);
        await until(() =>
          cached.every((bodies) => [...numbers].every((n) => bodies.has(`${KEYS[at]} ${n}`)))
        );
      }
      assert.deepEqual(repeated, []);
    }),
);
