// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { AdminApi } from "../../../src/client/admin_api.ts";
import { Consumer } from "../../../src/client/consumer.ts";
import type { ReceivedMessage } from "../../../src/requests/received_message.ts";
import { PopConsumer, type PopConsumerOptions } from "../../../src/client/pop_consumer.ts";
import { Producer } from "../../../src/client/producer.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { TcpProxy } from "../../harness/tcp_proxy.ts";
import { until } from "../../harness/until.ts";
import { FakeNameServer } from "./fake_name_server.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";

const text = (message: ReceivedMessage) => new TextDecoder().decode(message.body);

describe("consumers that pop", () => {
  let cluster: TestCluster;
  let producer: Producer;
  let admin: AdminApi;

  before(async () => {
    cluster = await startTestCluster("timerPrecisionMs=100", "reviveInterval=100");
    producer = new Producer({ nameServers: cluster.nameServer.address, group: "pg" });
    admin = new AdminApi(cluster.broker.address);
  });

  after(async () => {
    producer.stop();
    admin.close();
    await cluster.stop();
  });

  function member(
    topic: string,
    given: Partial<PopConsumerOptions> & Pick<PopConsumerOptions, "onMessages">,
  ) {
    const nameServers = cluster.nameServer.address;
    return new PopConsumer({ nameServers, group: `g_${topic}`, topic, from: "first", ...given });
  }

  /** A topic of one queue. */
  async function topicWith(topic: string, bodies: readonly string[], tags?: string): Promise<void> {
    await admin.createTopic(topic, 1);
    for (const body of bodies) await producer.send({ topic, body, tags });
  }

  test("two members share one queue without duplicates", async () => {
    const bodies = Array.from({ length: 20 }, (_, i) => `m${i}`);
    await topicWith("Shared", bodies);
    const seen: string[][] = [[], []];
    const all = Promise.withResolvers<void>();
    const members = seen.map((mine) =>
      member("Shared", {
        batchCount: 2,
        onMessages: async (messages) => {
          mine.push(...messages.map(text));
          if (seen[0].length + seen[1].length === 20) all.resolve();
          // until the other one has had its turn
          await until(() => seen.every(({ length }) => length > 0));
        },
      })
    );
    for (const one of members) await one.start();
    await all.promise;
    for (const one of members) await one.stop();
    assert.deepEqual(seen.flat().sort(), [...bodies].sort());
    const left: string[] = [];
    const next = member("Shared", { onMessages: (messages) => void left.push(...messages.map(text)) });
    await next.start();
    await producer.send({ topic: "Shared", body: "later" });
    await until(() => left.length > 0);
    await next.stop();
    assert.deepEqual(left, ["later"]);
  });

  test(
    "a failed message is retried, then dead-lettered",
    { timeout: 300_000 },
    async () => {
      await topicWith("Failing", ["bad", "worse"]);
      const tries: string[] = [];
      const one = member("Failing", {
        batchCount: 1,
        maxTries: 2,
        retryDelaysMs: [200],
        onMessages: ([message]) => {
          tries.push(`${text(message)} ${message.reconsumeTimes} ${message.topic}`);
          if (text(message) === "worse" || message.reconsumeTimes === 0) throw new Error("not now");
        },
      });
      await one.start();
      const dead: string[] = [];
      const mourner = new Consumer({
        nameServers: cluster.nameServer.address,
        group: "mourners",
        subscriptions: { "%DLQ%g_Failing": "*" },
        from: "first",
        onMessages: (messages) => void dead.push(...messages.map(text)),
      });
      await until(() => tries.length === 4);
      await mourner.start();
      await until(() => dead.length > 0);
      await mourner.stop();
      await one.stop();
      assert.deepEqual(tries.sort(), [
        "bad 0 Failing",
        "bad 1 Failing",
        "worse 0 Failing",
        "worse 1 Failing",
      ]);
      assert.deepEqual(dead, ["worse"]);
    },
  );

  test("only the message at which a handler never returns is a dead letter", async () => {
    await topicWith("Hanging", ["poison", "a", "b"]);
    const [done, dead]: string[][] = [[], []];
    const end = Promise.withResolvers<void>();
    const members = [
      member("%DLQ%g_Hanging", { group: "reader", onMessages: (all) => void dead.push(...all.map(text)) }),
    ];
    const join = () => {
      const one = member("Hanging", {
        maxTries: 1,
        invisibleMs: 2000,
        onMessages(messages) {
          if (!messages.map(text).includes("poison")) return void done.push(...messages.map(text));
          void join();
          return end.promise;
        },
      });
      members.push(one);
      return one.start();
    };
    await Promise.all([join(), members[0].start()]);
    await until(() => dead.length + done.length === 3);
    end.resolve();
    await Promise.all(members.map((one) => one.stop()));
    assert.deepEqual([dead, done], [["poison"], ["a", "b"]]);
  });

  test("only messages with a subscribed tag are delivered", async () => {
    await topicWith("Tagged", ["x1"], "x");
    await topicWith("Tagged", ["y1"], "y");
    await topicWith("Tagged", ["x2"], "x");
    const seen: string[] = [];
    const one = member("Tagged", {
      expression: "x",
      onMessages: (messages) => void seen.push(...messages.map(text)),
    });
    await one.start();
    await until(() => seen.length >= 2);
    await one.stop();
    assert.deepEqual(seen, ["x1", "x2"]);
  });

  test("a member waits for the topic to be created", async () => {
    const seen: string[] = [];
    const one = member("Coming", { onMessages: (messages) => void seen.push(...messages.map(text)) });
    await one.start();
    await topicWith("Coming", ["a"]);
    await until(() => seen.length > 0);
    await one.stop();
    assert.deepEqual(seen, ["a"]);
  });

  test("a member stops even if its broker went offline during a batch", async () => {
    await topicWith("Ending", ["a"]);
    const handled = Promise.withResolvers<void>();
    const begun = Promise.withResolvers<void>();
    const proxy = await TcpProxy.listen({ host: "127.0.0.1", port: cluster.broker.port });
    const nameServer = await FakeNameServer.serve({ "broker-a": proxy.address });
    const one = member("Ending", {
      nameServers: nameServer.address,
      onMessages: () => (begun.resolve(), handled.promise),
    });
    await one.start();
    await begun.promise;
    await proxy.close();
    const stopped = one.stop();
    handled.resolve();
    await stopped;
    await nameServer.server.close();
  });

  test("a member refreshes the route until it finds its moved broker", async () => {
    await topicWith("Moved", ["a"]);
    const nameServer = await FakeNameServer.serve({ "broker-a": DEAD_ADDRESS });
    const seen: string[] = [];
    const one = member("Moved", {
      nameServers: nameServer.address,
      onMessages: (messages) => void seen.push(...messages.map(text)),
    });
    await one.start();
    await until(() => nameServer.askedCount > 3);
    nameServer.brokers = { "broker-a": cluster.broker.address };
    await until(() => seen.length > 0);
    await one.stop();
    await nameServer.server.close();
  });
});
