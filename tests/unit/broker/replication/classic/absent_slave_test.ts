// SPDX-License-Identifier: Apache-2.0
/** What a promoted classic slave has, and what operators are told when a slave lacks their change. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { amqpServers } from "../../../../../src/cli/server/amqp.ts";
import type { BrokerSettings } from "../../../../../src/config/broker_settings.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { diskFiles } from "../../../../../src/store/files/disk_files.ts";
import { Client } from "../../../amqp/world.ts";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { type BrokerSet, type Member, positionAt } from "../../../../harness/broker_set.ts";
import { eventually } from "../../../../harness/until.ts";
import { startWithMessages, TIMEOUT_MS, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const PATIENT = "slaveTimeout=60000";
const AS_MASTER = ["brokerRole=ASYNC_MASTER", "brokerId=0"];

/** Waits until the slave confirms changes. */
async function confirming(set: BrokerSet): Promise<Rmq> {
  const rmq = new Rmq(set.nameServer.address);
  await eventually(async () => {
    const group = `probe-${Date.now()}`;
    const { err } = await rmq.run(["group", "create", group]);
    return err === "" && (await set.slave.api.groups()).groups.has(group);
  });
  return rmq;
}

function lacks({ address }: Member): RegExp {
  return new RegExp(
    `^warning: broker-a: the slave ${address} has not confirmed this change\\..*promoted.*\\n$`,
  );
}

test("a promoted slave has the new durable JMS subscription with its message, and not the ended one", {
  timeout,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    const program = new URL("../../../../../src/main.ts", import.meta.url).href;
    const withJms = { servers: amqpServers({ amqpPort: 0 } as BrokerSettings, program) };
    using cleanup = new DisposableStack();
    const connect = ({ broker }: Member) =>
      cleanup.adopt(new Client(broker!.protocols.get("amqp")!.address, { container_id: "app" }), (one) =>
        one.drop());
    const durable = { address: "T", durable: 2, expiry_policy: "never", capabilities: ["topic"] };
    const subscriptionsAt = async ({ api }: Member) =>
      [...(await api.groups()).groups.keys()].filter((name) =>
        name.startsWith("JMS|")
      );
    await master.start(withJms);
    await set.send(master, "T", { body: "before" });
    await slave.start();
    await confirming(set);
    const client = connect(master);
    const { link } = await client.receive(durable, { name: "old", credit_window: 0 });
    await client.receive(durable, { name: "new", credit_window: 0 });
    await set.send(master, "T", { body: "for the new one" });
    await set.caughtUp();
    link.close();
    await once(link, "receiver_close");
    await master.stop();
    await slave.stop();

    await slave.start(withJms, ...AS_MASTER);
    assert.deepEqual((await subscriptionsAt(slave)).map((name) => /new|old/.exec(name)?.[0]), ["new"]);
    const [message] = await (await connect(slave).receive(durable, { name: "new" })).bodies(1);
    assert.equal(String(message.content ?? message), "for the new one");
  }, PATIENT));

test(
  "every change names the slave that is away, which has them all once it has met its master",
  { timeout },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      const second = await set.member("second", "brokerRole=SLAVE", "brokerId=2");
      await second.start();
      const rmq = await confirming(set);
      await rmq.ok("group", "create", "old");
      await slave.stop();
      const changes = [
        "topic create orders",
        "topic update T --queues 9",
        "group create new",
        "offset reset new T --to latest --yes",
        "group delete old --yes",
        "topic delete orders --yes",
      ];
      for (const change of changes) {
        const { status, err } = await rmq.run(change.split(" "));
        assert.equal(status, 0, err);
        assert.match(err, lacks(slave), change);
      }
      await second.stop();
      await master.stop();
      await master.start();
      assert.ok((await rmq.run(["group", "create", "later"])).err.includes(slave.address), "after a restart");

      for (const member of [slave, second]) await member.start();
      await confirming(set);
      for (const member of [second, master, slave]) await member.stop();
      await slave.start({}, ...AS_MASTER);
      const { groups } = await slave.api.groups();
      assert.deepEqual(["old", "new", "later"].map((name) => groups.has(name)), [false, true, true]);
      assert.equal((await slave.api.topics()).topics.get("T")!.readQueueNums, 9);
      assert.equal(await positionAt(slave, "T", "new"), 3);
    }, PATIENT),
);

test("a slave that can't save a change does not confirm it", { timeout }, () =>
  withSet(async (set) => {
    let isFull = false;
    const files = new Proxy(diskFiles, {
      get(target, name) {
        if (isFull && name === "replace") return () => assert.fail("ENOSPC: no space left on device");
        const value = Reflect.get(target, name);
        return typeof value === "function" ? value.bind(target) : value;
      },
    });
    await set.master.start();
    await set.slave.start({ files });
    const rmq = await confirming(set);
    isFull = true;
    const { err } = await rmq.run(["topic", "create", "orders"]);
    isFull = false;
    assert.match(err, lacks(set.slave));
  }, PATIENT));

test(
  "a reset that is a plain commit reaches the slave before it is reported",
  { timeout },
  () =>
    withSet(
      async (set) => {
        await startWithMessages(set);
        const rmq = await confirming(set);
        await rmq.ok("group", "create", "g");
        for (const [to, position] of [["latest", 3], ["earliest", 0]] as const) {
          await rmq.ok("offset", "reset", "g", "T", "--to", to, "--yes");
          assert.equal(await positionAt(set.slave, "T", "g"), position);
        }
      },
      PATIENT,
      "useServerSideResetOffset=false",
    ),
);

test(
  "a setting that is changed on the master alone names the slave that keeps its own",
  { timeout },
  () =>
    withSet(async (set) => {
      await startWithMessages(set);
      const rmq = await confirming(set);
      const change = ["broker", "config", "set", "-b", "broker-a", "fileReservedTime=168"];
      const { status, err } = await rmq.run(change);
      assert.equal(status, 0);
      assert.match(
        err,
        new RegExp(`^warning: broker-a: the slave ${set.slave.address} was not changed.*--slaves`),
      );
      await rmq.ok(...change, "--slaves");
    }, PATIENT),
);

for (const isRemembered of [true, false]) {
  test(
    `broker forget ends the warnings for a slave that name servers ${
      isRemembered ? "remember" : "have forgotten"
    }`,
    { timeout },
    () =>
      withSet(async (set) => {
        const { master, slave, nameServer } = set;
        await startWithMessages(set);
        const rmq = await confirming(set);
        await eventually(async () => (await master.api.runtimeInfo()).has("knownSlaves"));
        await slave.stop();
        assert.match((await rmq.run(["group", "create", "before"])).err, lacks(slave));
        if (!isRemembered) {
          const client = new RemotingClient();
          const fields = { brokerName: "broker-a", brokerAddr: slave.address };
          await client.request(nameServer.address, { code: RequestCode.FORGET_BROKER, fields }, timeout)
            .finally(() => client.close());
        }
        await rmq.ok("broker", "forget", "broker-a", "1", "--yes");
        assert.equal((await rmq.run(["group", "create", "after"])).err, "");
        await master.stop();
        await master.start();
        assert.equal((await rmq.run(["group", "create", "restarted"])).err, "");
      }, PATIENT),
  );
}
