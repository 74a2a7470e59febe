// SPDX-License-Identifier: Apache-2.0
/** Members whose share moves to another master, or is on a master that refuses them. */
import assert from "node:assert/strict";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { adminPeer } from "../../../src/requests/ask.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ROOT } from "../grpc/world.ts";
import type { Member } from "../../harness/broker_set.ts";
import { until } from "../../harness/until.ts";
import { type Client, KEPT, numbered } from "./client.ts";
import { connect, mastersTest, metric, networkTest } from "./masters.ts";
import { addUser, CLOSED, PATIENT } from "./served.ts";

const SHARE = "$share/g/t";

/**
 * Begins the share on `a`, and again on `b` while `a` is absent. The second one gets an offline member whose session
 * is on `home`, and gives way. That member is then the only one.
 */
async function mergeWithOfflineMember(a: Member, b: Member, home: Member): Promise<void> {
  await (await connect(a, "old", KEPT)).subscribe(SHARE);
  const first = await connect(home, "worker", KEPT);
  await a.stop();
  const founder = await connect(b, "founder");
  for (const member of [founder, first]) await member.subscribe(SHARE);
  for (const member of [founder, first]) await member.disconnect();
  await until(() => metric(b, "connections") === 0);
  await a.start();
  const old = await connect(a, "old", KEPT);
  await until(() => metric(b, "subscriptions") === 0);
  await old.unsubscribe(SHARE);
}

for (const place of ["the same", "a third"]) {
  mastersTest(
    `an offline member on ${place} master keeps a backlog after its share has moved`,
    [],
    async ({ a, b, add }) => {
      const home = place === "a third" ? await add("c") : b;
      await mergeWithOfflineMember(a, b, home);
      await a.stop();
      await a.start();
      await (await connect(a, "p")).publishAll("t", numbered(5));
      assert.equal(metric(a, "subscriptions"), 1);
      const worker = await connect(home, "worker", KEPT);
      assert.deepEqual(await worker.received(5), numbered(5));
      await worker.unsubscribe(SHARE);
      await until(() => metric(a, "kept_sessions") === 1);
    },
  );
}

mastersTest(
  "a member whose share has moved to its own master leaves no stand-in",
  [],
  async ({ a, b, add }) => {
    const c = await add("c");
    await (await connect(c, "founder", KEPT)).subscribe(SHARE);
    const first = await connect(b, "worker", KEPT);
    await first.subscribe(SHARE);
    await first.disconnect();
    await c.stop();
    const young = await connect(b, "young");
    await young.subscribe(SHARE);
    await c.start();
    const founder = await connect(c, "founder", KEPT);
    await until(() => metric(c, "subscriptions") === 0);
    await young.unsubscribe(SHARE);
    await founder.disconnect();
    await until(() => metric(b, "connections") === 1);
    assert.equal(metric(b, "subscriptions"), 2);
    await (await connect(a, "p")).publishAll("t", numbered(5));
    assert.deepEqual(await (await connect(b, "worker", KEPT)).received(5), numbered(5));
    assert.equal(metric(b, "subscriptions"), 2, "the worker, and the stand-in of the founder");
  },
);

async function subscribeAll(client: Client, ...topics: string[]): Promise<unknown> {
  client.send({ cmd: "subscribe", messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 1 })) });
  return (await client.next("suback")).granted;
}

mastersTest(
  "a member without a right on the share's master gets a failing SUBACK",
  CLOSED,
  async ({ a, b }) => {
    const root = new RemotingClient({ credentials: ROOT });
    try {
      const [onA, onB] = [a, b].map(({ address }) => adminPeer(root, address, PATIENT.timeout));
      const rights = ["Allow Pub,Sub Topic:*", "Allow Sub Group:g"];
      await (await connect(a, "founder", await addUser(onA, "app", ...rights))).subscribe(SHARE);
      const user = await addUser(onB, "worker", ...rights);
      const unknown = await connect(b, "unknown", user, 4);
      assert.equal(await unknown.subscribe(SHARE), 0x80);
      await addUser(onA, "worker", rights[0]);
      const worker = await connect(b, "worker", { ...KEPT, ...user });
      assert.deepEqual(await subscribeAll(worker, "before", SHARE, "after"), [1, 0x87, 1]);
      await until(() => metric(a, "kept_sessions") === 0);
      await b.stop();
      await b.start();
      assert.equal(await (await connect(b, "worker", { ...KEPT, ...user })).unsubscribe(SHARE), 0x11);
    } finally {
      root.close();
    }
  },
);

mastersTest("a member learns that the share's master has no room for it", [], async ({ b, add }) => {
  const small = await add("c", "mqttMaxConnections=2");
  await (await connect(small, "founder")).subscribe(SHARE);
  const first = await connect(b, "worker", KEPT);
  assert.equal(await first.subscribe(SHARE), 1);
  assert.equal(await (await connect(b, "late")).subscribe(SHARE), 0x97);

  await first.disconnect();
  await until(() => metric(small, "connections") === 1);
  const other = await connect(small, "other");
  const worker = await connect(b, "worker", KEPT);
  assert.equal(await worker.subscribe(SHARE), 0x97);
  // It was a member before, and stays one.
  await other.disconnect();
  const publisher = await connect(b, "p");
  while (worker.messages.length === 0) await publisher.publish("t", "x");
  assert.equal(await worker.subscribe(SHARE), 1);
});

for (const place of ["its own", "another"]) {
  mastersTest(
    `a member that returns to a share on ${place} master gets its message again, with DUP and the same id`,
    [],
    async ({ a, b }) => {
      const home = place === "another" ? b : a;
      const founder = await connect(a, "founder");
      await founder.subscribe(SHARE);
      const first = await connect(home, "worker", KEPT);
      for (const filter of [SHARE, "own"]) await first.subscribe(filter);
      await founder.disconnect();
      const publisher = await connect(home, "p");
      await publisher.publish("t", "acknowledged");
      await first.received(1);
      first.acknowledges = false;
      await publisher.publish("t", "held");
      await first.received(2);
      await first.disconnect();
      await until(() => metric(a, "connections") + metric(b, "connections") === 1);
      await publisher.publishAll("own", numbered(3));
      await publisher.publish("t", "later");

      const back = await connect(home, "worker", { ...KEPT, acknowledges: false });
      await back.received(5);
      const repeated = back.messages.filter(({ dup }) => dup);
      assert.deepEqual(repeated.map(({ payload, messageId }) => [String(payload), messageId]), [
        ["held", first.messages[1].messageId],
      ]);
      assert.deepEqual(back.payloads.filter((text) => text.length > 1), ["held", "later"]);
      assert.equal(new Set(back.messages.map(({ messageId }) => messageId)).size, 5);

      const other = await connect(a, "other");
      await other.subscribe(SHARE);
      await back.disconnect();
      assert.deepEqual(await other.received(2), ["held", "later"]);
      assert.ok(other.messages.every(({ dup }) => !dup));
    },
  );
}

for (const keeper of ["has read further", "has never met it"]) {
  networkTest(
    `a share that moves gets the last messages of a long absent master, when the other master ${keeper}`,
    ["mqttMasterWaitSeconds=0"],
    async (network) => {
      let aheadMs = 0;
      const clock = Object.create(systemClock, {
        monotonicMs: { value: () => systemClock.monotonicMs() + aheadMs },
      });
      const [b, c] = [await network.add("b"), await network.add("c")];
      await network.restart(b, { clock });
      const first = await connect(b, "worker", KEPT);
      await first.subscribe(SHARE);
      await first.disconnect();
      const early = keeper === "has read further" ? await network.add("a") : undefined;
      if (early) await network.restart(early, { clock });
      const watcher = early && await connect(early, "watcher");
      await watcher?.subscribe("t");
      const publisher = await connect(c, "p");

      network.isolate(b);
      await publisher.publish("t", "owed");
      await watcher?.received(1);
      await c.stop();
      const a = early ?? await network.add("a");
      const founder = await connect(a, "founder", KEPT);
      await founder.subscribe(SHARE);
      await until(() => metric(b, "absent_masters") === 2 && (!early || metric(a, "absent_masters") === 2));
      aheadMs = 2 * 3_600_000;
      network.heal();
      await until(() => metric(b, "subscriptions") === 0);

      await network.restart(a);
      await network.restart(c);
      assert.deepEqual(await (await connect(a, "founder", KEPT)).received(1), ["owed"]);
    },
  );
}
