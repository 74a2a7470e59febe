// SPDX-License-Identifier: Apache-2.0
/** What each official client must be able to do. A scenario has a topic and a group, both called `name`. */
import assert from "node:assert/strict";
import { type AdminPeer, ask } from "../../../src/requests/ask.ts";
import { consumerRunningInfo, onlineGroup } from "../../../src/requests/groups.ts";
import { added, exactStatuses, unfinishedCount } from "../../../src/admin/groups/group_status.ts";
import type { Producer } from "../../../src/client/mod.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { createGroup, createTopic } from "../../unit/grpc/world.ts";
import { eventually } from "../../harness/until.ts";
import type { Delivery, Driver } from "./driver.ts";

/** The invisible duration of push consumers. */
export const LEASE_MS = 8000;

export interface Stage {
  readonly driver: Driver;
  readonly name: string;
  readonly admins: readonly AdminPeer[];
  readonly remoting: Producer;
  /** Brokers then know the proxy in place of its clients. */
  readonly isProxied?: boolean;
  startOtherProducer(): Driver;
}

export interface Scenario {
  readonly title: string;
  readonly type: string;
  /** Set where the tested version of another client lacks the feature. */
  readonly only?: readonly string[];
  /** By default the topic is on two brokers. */
  readonly isOnOneBroker?: boolean;
  /** Set if Apache's brokers lack the feature. */
  readonly needsRmqBroker?: boolean;
  run(stage: Stage): Promise<void>;
}

const attempts = (all: Delivery[]) => all.map(({ body, attempt }) => `${body} ${attempt}`);
const bodies = (all: Delivery[]) => all.map(({ body }) => body);
const numbers = (count: number) => Array.from({ length: count }, (_, at) => String(at));

async function deadLetters({ driver, name, admins }: Stage): Promise<Delivery[]> {
  const fields = { topic: `%DLQ%${name}`, queueId: "0" };
  await eventually(async () =>
    (await ask(admins[0], RequestCode.GET_MAX_OFFSET, fields)).fields!.offset !== "0"
  );
  await driver.run("simple", fields.topic, `${name}-dlq`, 1);
  return await driver.received(`${name}-dlq`);
}

export const SCENARIOS: Record<string, Scenario> = {
  normal: {
    title: "a simple consumer gets the messages of gRPC and remoting producers from two brokers",
    type: "NORMAL",
    async run({ driver, name, remoting }) {
      const ids = await Promise.all(numbers(8).map((body) => driver.send(name, body)));
      await remoting.send({ topic: name, body: "filtered", tags: "other" });
      ids.push(
        (await remoting.send({ topic: name, body: "x", tags: "tag", keys: "key", properties: { p: "值" } }))
          .messageId,
      );
      await driver.run("simple", name, name, ids.length);
      const got = await driver.received(name);
      assert.deepEqual(
        got.map(({ id, labels }) => `${id} ${labels}`).sort(),
        ids.map((id) => `${id} tag/key/值`).sort(),
      );
    },
  },
  expiry: {
    title: "a message is not delivered after its time to live",
    type: "NORMAL",
    only: ["Java", "Node"],
    isOnOneBroker: true,
    needsRmqBroker: true,
    async run({ driver, name }) {
      for (const body of numbers(6)) await driver.send(name, body, "ttl", 1);
      await driver.send(name, "alive", "ttl", 3_600_000);
      await driver.run("simple", name, name, 1);
      assert.deepEqual(bodies(await driver.received(name)), ["alive"]);
    },
  },
  retry: {
    title: "a push consumer's failure is retried, then becomes a dead letter",
    type: "NORMAL",
    isOnOneBroker: true,
    async run(stage) {
      const { driver, name } = stage;
      const id = await driver.send(name, "bad");
      await driver.run("push", name, name);
      assert.equal((await deadLetters(stage))[0].id, id);
      assert.deepEqual(attempts(await driver.received(name)), ["bad 1", "bad 2"]);
    },
  },
  broadcast: {
    title: "every member of a broadcasting group gets every message, and only its own retries",
    type: "NORMAL",
    only: ["Java", "Node"],
    async run({ driver, name: own, admins, isProxied }) {
      const name = `${own}-all`;
      // Behind the proxy, the first broker is Apache's.
      const masters = isProxied ? admins.slice(1) : admins;
      for (const admin of masters) {
        await createGroup(admin, name, {
          retryMaxTimes: 1,
          attributes: new Map([["+delivery", "broadcast"]]),
        });
        await createTopic(admin, name, "NORMAL", 3);
      }
      const statuses = async () => (await Promise.all(masters.map((one) => exactStatuses(one, name)))).flat();
      const sent = ["bad", ...numbers(12)];
      await driver.run("push", name, name);
      await driver.run("push", name, name);
      const simple = driver.run("simple", name, name, sent.length);
      await eventually(async () => (await statuses()).reduce(added).members.length === 3);
      for (const body of sent) await driver.send(name, body);
      await simple;
      await eventually(async () => {
        const { dead, members } = (await statuses()).reduce(added);
        return dead === 2 && members.every((member) => unfinishedCount(member) === 0);
      });
      const expected = [...sent.flatMap((body) => Array(3).fill(`${body} 1`)), "bad 2", "bad 2"];
      await eventually(async () => (await driver.received(name)).length >= expected.length);
      assert.deepEqual(attempts(await driver.received(name)).sort(), expected.sort());
    },
  },
  fifo: {
    title: "FIFO messages keep their order, also past one that fails",
    type: "FIFO",
    async run({ driver, name }) {
      await driver.run("push", name, name);
      for (const body of ["bad", ...numbers(40)]) await driver.send(name, body, "group", "order-1");
      assert.deepEqual(bodies(await driver.received(name, "39")), ["bad", "bad", ...numbers(40)]);
    },
  },
  renew: {
    title: "a slow push consumer keeps its message beyond the invisible duration",
    type: "FIFO",
    only: ["Java", "Node"],
    async run({ driver, name }) {
      const slow = `sleep${LEASE_MS + 1500}`;
      await driver.run("push", name, name);
      await driver.send(name, slow, "group", "g");
      await driver.received(name, slow);
      await driver.send(name, "next", "group", "g");
      assert.deepEqual(attempts(await driver.received(name, "next")), [`${slow} 1`, "next 1"]);
    },
  },
  delay: {
    title: "a delayed message arrives only when it is due",
    type: "DELAY",
    async run({ driver, name }) {
      await driver.send(name, "in-an-hour", "at", Date.now() + 3_600_000);
      await driver.send(name, "soon", "at", Date.now() + 3000);
      await driver.run("simple", name, name, 1);
      assert.deepEqual(bodies(await driver.received(name)), ["soon"]);
    },
  },
  recall: {
    title: "a recalled message does not arrive",
    type: "DELAY",
    only: ["Java", "Node"],
    isOnOneBroker: true,
    async run({ driver, name }) {
      await driver.run("push", name, name);
      await driver.send(name, "recalled", "recalled", Date.now() + 10_000);
      await driver.send(name, "kept", "at", Date.now() + 11_000);
      assert.deepEqual(bodies(await driver.received(name, "kept")), ["kept"]);
    },
  },
  priority: {
    title: "the higher priority arrives first",
    type: "PRIORITY",
    only: ["Node"],
    isOnOneBroker: true,
    async run({ driver, name }) {
      // The client mistakes priority 0 for none.
      for (const priority of ["1", "2", "1", "2"]) await driver.send(name, priority, "priority", priority);
      await driver.run("simple", name, name, 4);
      assert.deepEqual(bodies(await driver.received(name)), ["2", "2", "1", "1"]);
    },
  },
  transaction: {
    title: "only committed transactions arrive, including one whose producer was killed",
    type: "TRANSACTION",
    async run({ driver, name, startOtherProducer }) {
      await driver.run("push", name, name);
      for (const end of ["rollback", "open", "commit"]) await driver.send(name, end, "transaction", end);
      const other = startOtherProducer();
      await other.send(name, "orphan", "transaction", "open").finally(() => other.child.kill());
      assert.deepEqual(bodies(await driver.received(name, "commit", "orphan")).sort(), ["commit", "orphan"]);
    },
  },
  admin: {
    title: "admin requests list the consumer, dump its threads and make it consume a message",
    type: "NORMAL",
    only: ["Java"],
    isOnOneBroker: true,
    async run({ driver, name, admins: [admin], remoting, isProxied }) {
      await driver.run("push", name, name);
      await eventually(async () => await onlineGroup(admin, name) !== undefined);
      const [{ clientId, language }] = (await onlineGroup(admin, name))!.connections;
      if (isProxied) assert.match(clientId, /@proxy/);
      else assert.equal(language, "JAVA");
      assert.match((await consumerRunningInfo(admin, name, clientId, true)).jstack!, /Driver\.main/);
      const { offsetMessageId: msgId } = await remoting.send({ topic: name, body: "bad" });
      const { body } = await ask(admin, RequestCode.CONSUME_MESSAGE_DIRECTLY, {
        consumerGroup: name,
        clientId,
        msgId,
      });
      assert.match(new TextDecoder().decode(body!), /"consumeResult":"CR_LATER"/);
    },
  },
};
