// SPDX-License-Identifier: Apache-2.0
/** Brokers with tiered storage in a directory, and clients on real sockets. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../../src/cli/run.ts";
import { grpcServers } from "../../../src/cli/server/grpc.ts";
import type { BrokerSettings } from "../../../src/config/broker_settings.ts";
import { AdminApi, Consumer, PopConsumer, type ReceivedMessage } from "../../../src/client/mod.ts";
import { offsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { decodeRecords } from "../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { bodyOf, leaseOf, TestClient } from "../grpc/client.ts";
import { type BrokerSet, type Member, newBrokerSet, positionAt } from "../../harness/broker_set.ts";
import { temporaryDirectory } from "../../harness/store.ts";
import { eventually, until } from "../../harness/until.ts";
import { withSet } from "./replication/controlled/set_steps.ts";

const COUNT = 40;
const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();
const SENT = Array.from({ length: COUNT }, (_, index) => `m${index}`);

/** Keys under which log files leave the disk as soon as they are uploaded. */
function expiringInto(bucket: string): string[] {
  return [
    `tieredStoreUrl=${bucket}`,
    `deleteWhen=${Array.from({ length: 24 }, (_, hour) => hour).join(";")}`,
    ...["fileReservedTime=0", "cleanResourceInterval=50", "deleteCommitLogFilesInterval=0"],
    ...["flushIntervalConsumeQueue=20", "flushConsumeQueueThoroughInterval=20", "flushDiskType=SYNC_FLUSH"],
    ...["messageDelayLevel=1s", "cleanFileForciblyEnable=false", "enablePropertyFilter=true"],
  ];
}

/** Runs a master whose topic `Old` has all its messages in tiered storage only. */
async function withHistory(check: (set: BrokerSet, bucket: string) => Promise<void>): Promise<void> {
  const directory = temporaryDirectory();
  const bucket = join(directory.path, "bucket");
  mkdirSync(bucket);
  const set = await newBrokerSet(...expiringInto(bucket));
  try {
    await set.master.start();
    for (const topic of ["Old", "Filler"]) await set.master.admin.createTopic(topic, 1);
    for (const body of SENT) await set.send(set.master, "Old", { body, properties: { KEYS: body } });
    await expire(set, set.master);
    await check(set, bucket);
  } finally {
    await set.stop();
    directory.remove();
  }
}

async function expire(set: BrokerSet, member: Member): Promise<void> {
  const end = await member.logEnd();
  for (let count = 0; count < 3; count++) await set.send(member, "Filler", { body: "f".repeat(400_000) });
  await eventually(async () => (await member.api.log()).minOffset >= end);
}

async function pulled(set: BrokerSet, member: Member, offset: number): Promise<string[]> {
  const { body } = await set.pull(member, "looker", "Old", offset);
  return decodeRecords(body ? [body] : []).map(textOf);
}

test("late push and POP consumers get every message, and retry one that failed", () =>
  withHistory(async (set) => {
    const common = { nameServers: set.nameServer.address, from: "first", batchCount: 1 } as const;
    const received: string[][] = [[], []];
    const failOnce = (seen: string[]) => (messages: ReceivedMessage[]) => {
      seen.push(...messages.map(textOf));
      if (messages.some((one) => textOf(one) === "m3" && one.reconsumeTimes === 0)) throw new Error("later");
    };
    const filtered: string[] = [];
    const consumers = [
      new Consumer({
        ...common,
        group: "sql",
        subscriptions: { Old: { sql: "KEYS IN ('m7', 'm39')" } },
        onMessages: (all) => void filtered.push(...all.map(textOf)),
      }),
      new Consumer({
        ...common,
        group: "push",
        subscriptions: { Old: "*" },
        onMessages: failOnce(received[0]),
      }),
      new PopConsumer({
        ...common,
        group: "pop",
        topic: "Old",
        retryDelaysMs: [100],
        onMessages: failOnce(received[1]),
      }),
    ];
    for (const consumer of consumers) await consumer.start();
    await until(() => filtered.includes("m39") && received.every((seen) => seen.length > COUNT)).finally(() =>
      Promise.all(consumers.map((consumer) => consumer.stop()))
    );
    assert.deepEqual(filtered, ["m7", "m39"]);
    for (const seen of received) assert.deepEqual(seen.toSorted(), [...SENT, "m3"].sort());
  }));

test("tools find old messages by key, id and time, and reset a group to them", () =>
  withHistory(async (set) => {
    const { admin } = set.master;
    const [{ physicalOffset, storeHost, storeTimestampMs }] = await admin.queryByKey("Old", "m20");
    await set.master.stop();
    await set.master.start();
    assert.equal(textOf(await admin.viewMessage(offsetMessageId(storeHost, physicalOffset))), "m20");
    const offset = await admin.offsetByTime("Old", 0, storeTimestampMs);
    assert.ok(offset > 0 && offset <= 20, `offset ${offset}`);
    await set.master.makeGroup("late");
    const args = [
      "offset",
      "reset",
      "late",
      "Old",
      "--to",
      `@${storeTimestampMs}`,
      "--yes",
      "-n",
      set.nameServer.address,
    ];
    let output = "";
    const print = (text: string) => void (output += text);
    assert.equal(
      await run(args, { print, complain: print, stopRequested: new Promise(() => {}) }),
      0,
      output,
    );
    assert.equal(await positionAt(set.master, "Old", "late"), offset);
    assert.equal((await admin.runtimeInfo()).get("tieredStorage"), "up");
    await assert.rejects(admin.updateConfig("objectStoreEndpoint=http://127.0.0.1:1"));
  }));

test("consumers wait out an outage, while the broker takes and serves new messages", () =>
  withHistory(async (set, bucket) => {
    await set.master.stop();
    renameSync(bucket, `${bucket}.away`);
    await set.master.start();
    await set.master.admin.createTopic("Old", 2);
    await set.send(set.master, "Old", { body: "fresh", header: { queueId: "1" } });
    const { code, remark } = await set.pull(set.master, "looker", "Old", 0);
    assert.deepEqual([code, remark?.split(":")[0]], [
      ResponseCode.SYSTEM_ERROR,
      "tiered storage is unavailable",
    ]);
    const seen: string[] = [];
    const consumer = new PopConsumer({
      nameServers: set.nameServer.address,
      group: "pop",
      topic: "Old",
      from: "first",
      onMessages: (messages) => void seen.push(...messages.map(textOf)),
    });
    await consumer.start();
    try {
      await until(() => seen.length > 0);
      assert.deepEqual([seen, await positionAt(set.master, "Old", "pop")], [["fresh"], 0]);
      renameSync(`${bucket}.away`, bucket);
      await until(() => seen.length > COUNT);
      assert.deepEqual(seen.slice(1), SENT);
    } finally {
      await consumer.stop();
    }
  }));

test("a new slave serves the history, and continues it as master", () =>
  withHistory(async (set) => {
    const { master, slave } = set;
    await slave.start({}, "slaveReadEnable=true");
    await set.caughtUp();
    // No group has an offset in the queue, and the slave's log has none of its messages.
    await eventually(async () => await slave.admin.maxOffset("Old", 0).catch(() => 0) === COUNT);
    assert.deepEqual(await pulled(set, slave, 30), SENT.slice(30));
    await master.stop();
    await slave.stop();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    await set.send(slave, "Old", { body: "later" });
    await expire(set, slave);
    assert.deepEqual([await pulled(set, slave, 0), await pulled(set, slave, COUNT)], [SENT.slice(0, 32), [
      "later",
    ]]);
  }));

test("a new slave knows the tiered queues once it has copied its master's tables", () =>
  withHistory(async (set) => {
    const { master, slave } = set;
    // No round of the cleaner loads the list of objects meanwhile.
    await slave.start({}, "cleanResourceInterval=600000");
    await until(() => existsSync(join(slave.store, "config", "timercheck")));
    await master.stop();
    await slave.stop();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    assert.equal(await slave.admin.maxOffset("Old", 0), COUNT);
  }));

test("a new slave continues the tiered queues although object storage is away until it is master", () =>
  withHistory(async (set, bucket) => {
    const { master, slave } = set;
    renameSync(bucket, `${bucket}.away`);
    await slave.start();
    await until(() => existsSync(join(slave.store, "config", "timercheck")));
    await master.stop();
    await slave.stop();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    assert.equal((await set.send(slave, "Old", { body: "later" })).fields?.queueOffset, `${COUNT}`);
    renameSync(`${bucket}.away`, bucket);
    await eventually(async () => (await pulled(set, slave, 0))[0] === SENT[0]);
  }));

test("a master that has lost its disk continues the tiered queues", () =>
  withHistory(async (set) => {
    const { master, slave } = set;
    await slave.start();
    await set.caughtUp();
    await eventually(async () => await slave.admin.maxOffset("Old", 0).catch(() => 0) === COUNT);
    await master.stop();
    master.loseStore();
    await master.start({}, "cleanResourceInterval=600000");
    assert.equal(await master.admin.maxOffset("Old", 0), COUNT);
  }));

test("a new member that is elected at once continues the tiered queues", async () => {
  const bucket = temporaryDirectory();
  await withSet({ pairs: expiringInto(bucket.path) }, async ({ set, members: [one, two], ...steps }) => {
    await one.start();
    await steps.settled(1, [1]);
    await steps.send(one, "first");
    await expire(set, one.member);
    await two.start("cleanResourceInterval=600000");
    await steps.settled(1, [1, 2]);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);
    assert.equal((await steps.send(two, "second")).fields?.queueOffset, "1");
  })().finally(bucket.remove);
});

test("with access control, a message is shown by id at once, to users that may read its topic", () =>
  withHistory(async (set) => {
    const { master } = set;
    const [{ physicalOffset, storeHost }] = await master.admin.queryByKey("Old", "m20");
    const password = "a long test password";
    const restart = async () => {
      await master.stop();
      const first = `initAuthenticationUser=${JSON.stringify({ username: "root", password })}`;
      await master.start({}, "authenticationEnabled=true", "authorizationEnabled=true", first);
    };
    const [root, guest] = ["root", "guest"].map((accessKey) =>
      new RemotingClient({ credentials: { accessKey, secretKey: password } })
    );
    const view = (client: RemotingClient) =>
      new AdminApi(master.address, client).viewMessage(offsetMessageId(storeHost, physicalOffset));
    try {
      await restart();
      assert.equal(textOf(await view(root)), "m20");
      const body = Buffer.from(JSON.stringify({ username: "guest", password }));
      const create = { code: RequestCode.AUTH_CREATE_USER, fields: { username: "guest" }, body };
      assert.equal((await root.request(master.address, create, 60_000)).code, ResponseCode.SUCCESS);
      await restart();
      await assert.rejects(view(guest), { code: ResponseCode.NO_PERMISSION });
    } finally {
      root.close();
      guest.close();
    }
  }));

test("a gRPC consumer receives, acknowledges and dead-letters tiered messages", () =>
  withHistory(async ({ master }) => {
    await master.stop();
    const options = { givesUpSlaveLog: false, servers: grpcServers({ grpcPort: 0 } as BrokerSettings) };
    await master.start(options);
    const client = new TestClient(`http://${master.broker!.grpcAddress}`);
    try {
      // A new group starts at the last message.
      const [last] = await client.next("Old", "g");
      assert.equal(await client.code("forwardMessageToDeadLetterQueue", leaseOf("g", last)), "OK");
      assert.deepEqual((await client.next("%DLQ%g", "reader")).map(bodyOf), [SENT.at(-1)]);
      assert.equal(await client.ack("h", (await client.next("Old", "h"))[0]), "OK");
    } finally {
      client.close();
    }
  }));

test("the history continues through an automatic failover and back", async () => {
  const bucket = temporaryDirectory();
  await withSet({ pairs: expiringInto(bucket.path) }, async ({ set, members: [one, two], ...steps }) => {
    await steps.startAll();
    await steps.send(one, "first");
    await expire(set, one.member);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);
    await steps.send(two, "second");
    await expire(set, two.member);
    assert.deepEqual(await steps.bodiesAt(two), ["first"]);
    await steps.elect(1);
    await steps.settled(1, [1, 2]);
    await expire(set, one.member);
    const { body } = await set.pull(one.member, "reader", "T", 1);
    assert.deepEqual(decodeRecords([body!]).map(textOf), ["second"]);
  })().finally(bucket.remove);
});
