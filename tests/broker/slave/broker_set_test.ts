// SPDX-License-Identifier: Apache-2.0
/** A master and a slave over real sockets: one is killed, comes back, or loses its disk. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Consumer } from "../../../src/client/consumer.ts";
import { messagesOf } from "../../../src/client/received_message.ts";
import { Producer } from "../../../src/client/producer.ts";
import { type BrokerSet, type Member, newBrokerSet, positionAt } from "../../harness/broker_set.ts";
import { NameServerApi } from "../../../src/client/name_server_api.ts";
import { DataVersion } from "../../../src/protocol/bodies/data_version.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { decodeTimerCheckpoint } from "../../../src/store/timer/timer_checkpoint.ts";
import { loadNameServerConfiguration } from "../../../src/config/name_server_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { startNameServer } from "../../../src/namesrv/name_server.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { logged } from "../../harness/logged.ts";
import { TcpProxy } from "../../harness/tcp_proxy.ts";
import { eventually, until } from "../../harness/until.ts";

/** Allows for a busy machine. */
const TIMEOUT_MS = 300_000;

async function withSet(run: (set: BrokerSet) => Promise<void>, ...pairs: string[]): Promise<void> {
  const set = await newBrokerSet(...pairs);
  try {
    await run(set);
  } finally {
    await set.stop();
  }
}

async function send(set: BrokerSet, topic: string, ...bodies: string[]): Promise<void> {
  const producer = new Producer({ nameServers: set.nameServer.address, group: "p" });
  for (const body of bodies) {
    const { status } = await producer.send({ topic, body, queueId: 0 });
    assert.equal(status, "SEND_OK");
  }
  producer.stop();
}

/** Master and slave, both with three messages in T/0. */
async function startWithMessages(set: BrokerSet): Promise<void> {
  await set.master.start();
  await send(set, "T", "a", "b", "c");
  await set.slave.start();
  await set.caughtUp();
}

/** Runs `work` on the master and rolls its disk back, like a power failure before a sync. */
async function lostAgain(set: BrokerSet, work: () => Promise<void>): Promise<void> {
  const { master } = set;
  const kept = join(set.directory, "kept");
  await master.stop();
  cpSync(master.store, kept, { recursive: true });
  await master.start();
  await work();
  await master.stop();
  rmSync(master.store, { recursive: true });
  cpSync(kept, master.store, { recursive: true });
}

/** The result of a pull from T/0. */
async function pull(set: BrokerSet, member: Member, queueOffset = 0) {
  return await set.pull(member, "g", "T", queueOffset);
}

/** All messages of T/0. */
async function bodiesAt(set: BrokerSet, member: Member): Promise<string[]> {
  const bodies: string[] = [];
  for (;;) {
    const { code, body } = await pull(set, member, bodies.length);
    if (code !== ResponseCode.SUCCESS) return bodies;
    bodies.push(...messagesOf(body!).map((message) => new TextDecoder().decode(message.body)));
  }
}

/** Triggers a metadata copy by sending to an unknown topic. */
async function copyTables(set: BrokerSet): Promise<void> {
  const topic = `New_${Date.now()}`;
  await send(set, topic, "new");
  await eventually(async () => (await set.slave.api.topics()).topics.has(topic));
}

test(
  "a slave has its master's messages, topics, groups and positions",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await master.admin.createTopic("T", 3);
      await send(set, "T", "a", "b", "c");
      const producer = new Producer({ nameServers: set.nameServer.address, group: "p" });
      await producer.send({ topic: "T", body: "tomorrow", delayMs: 86_400_000 });
      producer.stop();
      await slave.start();
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.has("T"));
      assert.equal((await slave.api.topics()).topics.get("T")!.readQueueNums, 3);
      assert.equal(await slave.admin.maxOffset("T", 0), 3);
      await send(set, "U", "later");
      await eventually(async () => (await slave.api.topics()).topics.has("U"));

      await eventually(async () => {
        const checkpoint = await slave.api.timerCheckpoint().catch(() => new Uint8Array());
        return checkpoint.length > 0 &&
          decodeTimerCheckpoint(Buffer.from(checkpoint)).masterQueueOffset === 1;
      });
      const status = await set.haStatus(master);
      assert.equal(status.master, true);
      assert.equal(status.haConnectionInfo.length, 1);
      assert.equal((await set.haStatus(slave)).master, false);
      assert.equal(
        (await set.haStatus(slave)).haClientRuntimeInfo.masterAddr,
        `127.0.0.1:${master.port + 1}`,
      );
      assert.equal((await slave.api.runtimeInfo()).get("brokerActive"), "false");
    }),
);

test("a returning master adopts the offsets committed on its slave", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    await master.makeGroup("g");
    await master.api.commitOffset("g", "T", 0, 1);
    await copyTables(set);
    await eventually(async () => await positionAt(slave, "T", "g") === 1);
    await master.stop();
    await slave.api.commitOffset("g", "T", 0, 3);
    await master.start();
    assert.equal(await positionAt(master, "T", "g"), 3);
    assert.equal(await positionAt(slave, "T", "g"), 3);
  }));

test(
  "a group that was reset at the master meanwhile is not moved by what it has committed at the slave",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      for (const group of ["g", "h"]) {
        await master.makeGroup(group);
        await master.api.commitOffset(group, "T", 0, 1);
      }
      await copyTables(set);
      await eventually(async () => await positionAt(slave, "T", "h") === 1);
      for (const group of ["g", "h"]) await slave.api.commitOffset(group, "T", 0, 3);
      const client = new RemotingClient();
      const fields = { topic: "T", group: "g", timestamp: "-1", isForce: "true", queueId: "0", offset: "0" };
      const request = { code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields };
      assert.equal((await client.request(master.address, request, 3000)).code, ResponseCode.SUCCESS);
      client.close();
      // The group receives the reset.
      assert.equal((await pull(set, master, 3)).code, ResponseCode.PULL_OFFSET_MOVED);
      await copyTables(set);
      await eventually(async () => await positionAt(master, "T", "h") === 3);
      await copyTables(set);
      assert.equal(await positionAt(master, "T", "g"), 0);
      assert.equal(await positionAt(slave, "T", "g"), 0);
    }),
);

test(
  "what a master has lost it takes back from its slave before it serves anybody",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a", "b");
      await set.caughtUp();
      await lostAgain(set, async () => {
        await send(set, "T", "c", "d");
        await set.caughtUp();
      });
      const end = await slave.logEnd();
      await master.start();
      assert.equal(await master.logEnd(), end);
      assert.equal(await master.admin.maxOffset("T", 0), 4);
      await send(set, "T", "e");
      await set.caughtUp();
      assert.equal(await slave.admin.maxOffset("T", 0), 5);
    }),
);

test("a master that has lost its disk is restored from its slave, with topics, groups and offsets", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await master.admin.createTopic("T", 2);
    await send(set, "T", "a", "b", "c");
    await master.makeGroup("g");
    await master.api.commitOffset("g", "T", 0, 2);
    await copyTables(set);
    await set.caughtUp();
    await eventually(async () => await positionAt(slave, "T", "g") === 2);
    await eventually(async () => (await slave.api.groups()).groups.has("g"));
    await master.stop();
    master.loseStore();
    const warnings = await logged(() => master.start());
    assert.match(warnings.join("\n"), /^the slave .* fetching them before serving clients$/);
    assert.equal(await master.logEnd(), await slave.logEnd());
    assert.equal(await master.admin.maxOffset("T", 0), 3);
    assert.equal((await master.api.topics()).topics.get("T")!.readQueueNums, 2);
    assert.ok((await master.api.groups()).groups.has("g"));
    assert.equal(await positionAt(master, "T", "g"), 2);
  }));

test("a master that has lost its disk is restored from a slave that has not got the oldest messages", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
    await slave.start({}, "syncFromLastFile=true");
    await set.caughtUp();
    const log = await slave.api.log();
    assert.notEqual(log.minOffset, 0);
    await master.stop();
    master.loseStore();
    await master.start();
    assert.deepEqual(await master.api.log(), log);
    await send(set, "T", "later");
    await set.caughtUp();
    assert.equal(await slave.admin.maxOffset("T", 0), 151);
  }));

test("a master that has lost its disk gets all that its slave has, also with syncFromLastFile=true", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
    await set.caughtUp();
    await master.stop();
    master.loseStore();
    await master.start({}, "syncFromLastFile=true");
    assert.deepEqual(await master.api.log(), await slave.api.log());
  }));

test(
  "queues of which all messages have expired go on with their numbers at a master that has lost its disk",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "Idle", "a", "b", "c");
      await master.makeGroup("g");
      await master.api.commitOffset("g", "Idle", 0, 3);
      await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
      await copyTables(set);
      await set.caughtUp();
      await eventually(async () => await positionAt(slave, "Idle", "g") === 3);
      await slave.stop();
      const anyHour = Array.from({ length: 24 }, (_, hour) => hour).join(";");
      await slave.start({}, "fileReservedTime=0", "cleanResourceInterval=100", `deleteWhen=${anyHour}`);
      await eventually(async () => (await slave.api.log()).minOffset > 0);
      await master.stop();
      master.loseStore();
      await master.start();
      assert.equal(await positionAt(master, "Idle", "g"), 3);
      await master.stop();
      await master.start();
      assert.equal(await master.admin.maxOffset("Idle", 0), 3);
      await send(set, "Idle", "d");
      const [message] = messagesOf((await set.pull(master, "g", "Idle", 3)).body!);
      assert.equal(message.queueOffset, 3);
      await set.caughtUp();
      assert.equal(await slave.admin.maxOffset("Idle", 0), 4);
    }),
);

test(
  "queues of which a slave has no message go on with their numbers when it becomes the master",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await master.makeGroup("g");
      await send(set, "Idle", "a", "b", "c");
      await master.api.commitOffset("g", "Idle", 0, 3);
      await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
      await slave.start({}, "syncFromLastFile=true");
      await eventually(async () => {
        await copyTables(set);
        return await slave.admin.maxOffset("Idle", 0) === 3;
      });
      assert.ok((await slave.api.log()).minOffset > 0);
      await slave.stop();
      await master.stop();
      await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
      assert.equal(await positionAt(slave, "Idle", "g"), 3);
      const answer = await set.send(slave, "Idle");
      assert.equal(answer.fields?.queueOffset, "3");
    }),
);

test(
  "an empty master takes nothing away from a slave that it did not know of",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a", "b", "c");
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.has("T"));
      const end = await slave.logEnd();
      await slave.stop();
      await master.stop();
      master.loseStore();
      await master.start();
      await slave.start();
      await eventually(async () => (await set.haStatus(slave)).haClientRuntimeInfo.masterAddr !== undefined);
      await eventually(async () => (await pull(set, slave)).code === ResponseCode.SYSTEM_BUSY);
      assert.equal(await slave.logEnd(), end);
      assert.ok((await slave.api.topics()).topics.has("T"));
      assert.equal((await set.haStatus(master)).haConnectionInfo.length, 0);
    }),
);

test("a slave that has lost its disk copies everything while its master takes messages", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    const body = "x".repeat(10_000);
    await send(set, "T", ...Array.from({ length: 150 }, () => body));
    await set.caughtUp();
    await slave.stop();
    slave.loseStore();
    const sending = send(set, "T", ...Array.from({ length: 150 }, () => body));
    await slave.start();
    await sending;
    await set.caughtUp();
    assert.equal(await slave.admin.maxOffset("T", 0), 300);
    assert.equal(await slave.admin.minOffset("T", 0), 0);
  }));

test("after --give-up-slave-log, the slave neither follows nor serves", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await send(set, "T", "a");
    await set.caughtUp();
    await lostAgain(set, async () => {
      await send(set, "T", "b");
      await set.caughtUp();
    });
    const end = await slave.logEnd();
    await master.start({ givesUpSlaveLog: true });
    assert.ok(await master.logEnd() < end);
    await eventually(async () => (await pull(set, slave)).code === ResponseCode.SYSTEM_BUSY);
    assert.equal(await slave.logEnd(), end);
    await slave.stop();
    slave.loseStore();
    await slave.start();
    await set.caughtUp();
  }));

test("after an interrupted fetch, a master waits for the slave that has the log", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    const end = await slave.logEnd();
    await slave.stop();
    await master.stop();
    master.loseStore();
    // containers get new addresses, maybe each other's
    for (const address of [master.address, slave.address]) {
      mkdirSync(join(master.store, "rmq"), { recursive: true });
      writeFileSync(
        join(master.store, "rmq", "lacking.json"),
        JSON.stringify({ slave: address, endOffset: end }),
      );
      await assert.rejects(master.start(), /no reachable slave has that range/);
    }
    await slave.start();
    await master.start();
    assert.equal(await master.logEnd(), end);
  }));

test("a slave rejects master-only requests", { timeout: TIMEOUT_MS }, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await send(set, "T", "a");
    await set.caughtUp();
    await assert.rejects(slave.admin.createTopic("X"), { code: ResponseCode.SYSTEM_ERROR });
    const refused = await set.send(slave, "T");
    assert.equal(refused.code, ResponseCode.SERVICE_NOT_AVAILABLE);
    assert.equal(await slave.logEnd(), await master.logEnd());
  }));

test(
  "consumers go on at the slave when the master is gone, and come back to it",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave, nameServer } = set;
      await master.start();
      await slave.start();
      const bodies = (from: number, count: number) => Array.from({ length: count }, (_, i) => `m${from + i}`);
      await send(set, "T", ...bodies(0, 40));
      await set.caughtUp();
      const received: string[] = [];
      const consumer = new Consumer({
        ...{ nameServers: nameServer.address, group: "g", subscriptions: { T: "*" }, from: "first" },
        batchCount: 5,
        async onMessages(messages) {
          for (const { body } of messages) received.push(new TextDecoder().decode(body));
          if (received.length === 10) await master.stop();
        },
      });
      await consumer.start();
      await until(() => received.length >= 40);
      assert.deepEqual(received, bodies(0, 40));
      await consumer.stop();
      assert.equal(await positionAt(slave, "T", "g"), 40);
      await master.start();
      assert.equal(await positionAt(master, "T", "g"), 40);
      await send(set, "T", "after");
      await set.caughtUp();
    }),
);

test(
  "a topic that the master had no time to tell of can be read at the slave",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "Before", "a");
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.has("Before"));
      await send(set, "T", "b", "c");
      await set.caughtUp();
      await master.stop();
      await eventually(async () => (await pull(set, slave)).code === ResponseCode.SUCCESS);
      assert.deepEqual(await bodiesAt(set, slave), ["b", "c"]);
      await master.start();
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.get("T")?.readQueueNums === 4);
    }),
);

test("SYNC_MASTER waits for its slave, and reports a missing one", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start({}, "brokerRole=SYNC_MASTER");
    assert.equal((await set.send(master, "T")).code, ResponseCode.SLAVE_NOT_AVAILABLE);
    await slave.start();
    await set.caughtUp();
    await eventually(async () => (await set.send(master, "T")).code === ResponseCode.SUCCESS);
    for (let i = 0; i < 20; i++) {
      assert.equal((await set.send(master, "T")).code, ResponseCode.SUCCESS);
      assert.equal(await slave.logEnd(), await master.logEnd());
    }
    await slave.stop();
    await eventually(async () => (await set.send(master, "T")).code === ResponseCode.SLAVE_NOT_AVAILABLE);
  }));

test("with enableSlaveActingMaster, a send without a quorum is rejected and not stored", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave } = set;
      await master.start({}, "brokerRole=SYNC_MASTER");
      await master.admin.createTopic("T", 1);
      const refused = async () => {
        const { code, remark } = await set.send(master, "T");
        return code === ResponseCode.SYSTEM_ERROR && remark === "in-sync replicas not enough";
      };
      assert.ok(await refused());
      assert.equal(await master.admin.maxOffset("T", 0), 0);
      const unasked = await set.send(master, "T", { properties: { UNIQ_KEY: "k", WAIT: "false" } });
      assert.equal(unasked.code, ResponseCode.SUCCESS, "it wants nothing of slaves");
      await master.makeGroup("g");
      const logEnd = await master.logEnd();
      const client = new RemotingClient();
      const back = await client.request(master.address, {
        code: RequestCode.CONSUMER_SEND_MSG_BACK,
        fields: { offset: "0", group: "g", delayLevel: "0" },
      }, TIMEOUT_MS).finally(() => client.close());
      assert.match(back.remark!, /in-sync replicas not enough/, "who gives it back waits for slaves");
      assert.equal(await master.logEnd(), logEnd);
      await slave.start();
      await eventually(async () => !await refused());
      const count = await master.admin.maxOffset("T", 0);
      assert.equal(await slave.logEnd(), await master.logEnd());
      await slave.stop();
      await eventually(refused);
      const end = await master.logEnd();
      assert.ok(await refused());
      assert.equal(await master.logEnd(), end);
      assert.ok(await master.admin.maxOffset("T", 0) >= count);
    },
    "enableSlaveActingMaster=true",
    "inSyncReplicas=2",
    "brokerHeartbeatInterval=100",
    "haSendHeartbeatInterval=200",
  ));

test("enableAutoInSyncReplicas lowers the quorum, down to minInSyncReplicas", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave } = set;
      const auto = ["brokerRole=SYNC_MASTER", "enableAutoInSyncReplicas=true"];
      await master.start({}, ...auto, "minInSyncReplicas=1");
      assert.equal((await set.send(master, "T")).code, ResponseCode.SUCCESS, "nobody else is there");
      await slave.start();
      await set.caughtUp();
      await eventually(async () => (await set.haStatus(master)).inSyncSlaveNums === 1);
      for (let i = 0; i < 10; i++) {
        assert.equal((await set.send(master, "T")).code, ResponseCode.SUCCESS);
        assert.equal(await slave.logEnd(), await master.logEnd(), "the slave has it when it is answered");
      }
      await slave.stop();
      await eventually(async () => (await set.send(master, "T")).code === ResponseCode.SUCCESS);
      await master.stop();
      await master.start({}, ...auto, "minInSyncReplicas=2");
      const end = await master.logEnd();
      const { code, remark } = await set.send(master, "T");
      assert.deepEqual([code, remark], [ResponseCode.SYSTEM_ERROR, "in-sync replicas not enough"]);
      assert.equal(await master.logEnd(), end);
    },
    "enableSlaveActingMaster=true",
    "inSyncReplicas=2",
    "haSendHeartbeatInterval=200",
  ));

test("light queues and their offsets are replicated, and survive a rebuild", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      const lightly = (...names: string[]) =>
        set.send(master, "T", { properties: { INNER_MULTI_DISPATCH: names.join(",") } });
      for (const names of [["%LMQ%a", "%LMQ%b"], ["%LMQ%a"], ["%LMQ%b", "%LMQ%c"]]) {
        assert.equal((await lightly(...names)).code, ResponseCode.SUCCESS);
      }
      await master.api.commitOffset("%LMQ%a", "%LMQ%a", 0, 1);
      await set.caughtUp();
      const counts = () =>
        Promise.all(["%LMQ%a", "%LMQ%b", "%LMQ%c"].map((name) => slave.admin.maxOffset(name, 0)));
      assert.deepEqual(await counts(), [2, 2, 1]);
      await copyTables(set);
      await eventually(async () => await positionAt(slave, "%LMQ%a", "%LMQ%a") === 1);
      await slave.stop();
      for (const directory of ["consumequeue", "rmq"]) {
        rmSync(join(slave.store, directory), { recursive: true, force: true });
      }
      await slave.start();
      assert.deepEqual(await counts(), [2, 2, 1]);
      await lightly("%LMQ%c");
      await set.caughtUp();
      assert.deepEqual(await counts(), [2, 2, 2]);
      await master.stop();
      await eventually(async () =>
        (await set.pull(slave, "%LMQ%b", "%LMQ%b", 1)).code === ResponseCode.SUCCESS
      );
      const [message] = messagesOf((await set.pull(slave, "%LMQ%b", "%LMQ%b", 1)).body!);
      assert.equal(message.properties.get("INNER_MULTI_DISPATCH"), "%LMQ%b,%LMQ%c");
    },
    "enableLmq=true",
    "enableMultiDispatch=true",
  ));

test("with enableSlaveActingMaster, a slave acts as master until the master returns", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave, nameServer } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a");
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.has("T"));
      const client = new RemotingClient();
      const route = async () => (await NameServerApi.at(client, nameServer.address).topicRoute("T"))!;
      const masterInRoute = async () => (await route()).brokerDatas[0].brokerAddrs.get(0);
      const isActive = async () => (await slave.api.runtimeInfo()).get("brokerActive") === "true";
      assert.equal(await masterInRoute(), master.address);
      assert.equal(await isActive(), false);

      await master.stop();
      await eventually(async () => await masterInRoute() === slave.address);
      assert.equal((await route()).queueDatas[0].perm, Perm.READ, "nobody is to send there");
      await eventually(isActive);
      const body = encodeJson({
        ...{ clientId: "c", consumerGroup: "g", onlyThisBroker: false },
        mqSet: [{ brokerName: "broker-a", queueId: 0, topic: "T" }],
      });
      const locked = await client.request(slave.address, { code: RequestCode.LOCK_BATCH_MQ, body }, 3000);
      assert.match(new TextDecoder().decode(locked.body!), /"queueId":0/);

      await master.start();
      await eventually(async () => await masterInRoute() === master.address);
      await eventually(async () => !await isActive());
      await send(set, "T", "b");
      await set.caughtUp();
      client.close();
    },
    "enableSlaveActingMaster=true",
    "brokerHeartbeatInterval=100",
    "brokerNotActiveTimeoutMillis=1000",
  ));

test("a slave acts for a master that failed together with a name server", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave, nameServer } = set;
      const beside = await startNameServer(
        loadNameServerConfiguration({
          overriding: [sourceOfPairs("test", [
            ...["listenPort=0", "bindAddress=127.0.0.1"],
            `kvConfigPath=${join(set.directory, "beside.json")}`,
          ])],
        }).configuration.settings,
      );
      try {
        const both = `namesrvAddr=${nameServer.address};${beside.address}`;
        await master.start({}, both);
        await slave.start({}, both);
        await send(set, "T", "a");
        await set.caughtUp();
        await beside.stop();
        await master.stop();
        await eventually(async () => (await slave.api.runtimeInfo()).get("brokerActive") === "true");
      } finally {
        await beside.stop();
      }
    },
    "enableSlaveActingMaster=true",
    "brokerHeartbeatInterval=100",
    "brokerNotActiveTimeoutMillis=1000",
  ));

test("a promoted slave delivers pending messages and repeats none", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(
    async (set) => {
      const { master, slave, nameServer } = set;
      await master.start();
      await slave.start();
      const producer = new Producer({ nameServers: nameServer.address, group: "p" });
      const send = (body: string, more: object = {}) =>
        producer.send({ topic: "T", body, queueId: 0, ...more });
      await send("plain");
      await send("delayed, over", { delayLevel: 1 });
      await send("timed, over", { delayMs: 1000 });
      await eventually(async () => await master.admin.maxOffset("T", 0) === 3);
      const dueMs = Date.now() + 15_000; // the tables are copied and the master is stopped before
      await send("delayed", { delayLevel: 2 });
      await send("timed", { deliverAtMs: dueMs });
      await set.caughtUp();
      await eventually(async () => {
        await copyTables(set);
        const [delays, timers] = await Promise.all([slave.api.delayOffsets(), slave.api.timerCheckpoint()]);
        return JSON.stringify(delays.offsetTable) === '{"1":1}' &&
          decodeTimerCheckpoint(Buffer.from(timers)).masterQueueOffset === 2;
      });
      await master.stop();
      await slave.stop();

      await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
      await eventually(async () => await slave.admin.maxOffset("T", 0) === 5);
      assert.deepEqual((await bodiesAt(set, slave)).sort(), [
        "delayed",
        "delayed, over",
        "plain",
        "timed",
        "timed, over",
      ]);
      await send("to the new master");
      producer.stop();

      // The former master becomes a slave of its slave; it had nothing that was not copied.
      await master.start({}, "brokerRole=SLAVE", "brokerId=1");
      await eventually(async () => await master.logEnd() === await slave.logEnd());
    },
    "messageDelayLevel=1s 15s",
  ));

test(
  "a slave that is started while no name server answers goes on with its master",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      await startWithMessages(set);
      await set.slave.stop();
      assert.equal((await set.send(set.master, "T")).code, ResponseCode.SUCCESS);
      await set.slave.start({}, "namesrvAddr=127.0.0.1:9");
      await set.caughtUp();
      assert.equal(await set.slave.admin.maxOffset("T", 0), 4);
    }),
);

test("a master with a new disk finds its slave through the HTTP name server lookup", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    const server = createServer((_, response) => response.end(set.nameServer.address));
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    try {
      await startWithMessages(set);
      await master.stop();
      master.loseStore();
      await master.start(
        {},
        "namesrvAddr=",
        "fetchNamesrvAddrByAddressServer=true",
        `rmqAddressServerDomain=127.0.0.1:${(server.address() as AddressInfo).port}`,
      );
      assert.equal(await master.logEnd(), await slave.logEnd());
    } finally {
      server.closeAllConnections();
      server.close();
    }
  }));

test("a master with a new disk does not start beside its former slave that was promoted", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    await master.stop();
    await slave.stop();
    master.loseStore();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    await assert.rejects(master.start(), /is the master of broker-a now, and there can't be two/);
  }));

test(
  "a slave that was refused for the length of its files follows when that is mended, and complains no more",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await master.makeGroup("g");
      await send(set, "T", "a");
      const refused = await logged(async () => {
        await slave.start({}, "mappedFileSizeCommitLog=2097152");
        await eventually(async () => (await set.pull(slave, "g", "T", 0)).code === ResponseCode.SYSTEM_BUSY);
        await slave.stop();
      });
      assert.match(refused.join(), /mappedFileSizeCommitLog is 2097152 here and 1048576 on the master/);
      const mended = await logged(async () => {
        await slave.start();
        await set.caughtUp();
      });
      assert.deepEqual(mended, []);
    }),
);

test(
  "a slave with another log than its master's serves nobody after a restart either, while the master is away",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a");
      await set.caughtUp();
      await lostAgain(set, async () => {
        await send(set, "T", "b");
        await set.caughtUp();
      });
      await master.start({ givesUpSlaveLog: true });
      await eventually(async () => (await pull(set, slave)).code === ResponseCode.SYSTEM_BUSY);
      await master.stop();
      await slave.stop();
      await slave.start();
      assert.equal((await pull(set, slave)).code, ResponseCode.SYSTEM_BUSY);
    }),
);

test(
  "a broker that was refused as a second master starts under another name",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      await master.stop();
      await slave.stop();
      master.loseStore();
      await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
      await assert.rejects(master.start(), /give this broker a different brokerName/);
      await master.start({}, "brokerName=broker-b");
    }),
);

test(
  "a former master does without its successor only when it has followed that one as a slave",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      const asMaster = ["brokerRole=ASYNC_MASTER", "brokerId=0"];
      const asSlave = ["brokerRole=SLAVE", "brokerId=1"];
      await startWithMessages(set);
      await master.stop();
      await slave.stop();
      await slave.start({}, ...asMaster);
      await assert.rejects(master.start(), /is the master of broker-a now/);
      await slave.stop();
      await master.start({}, ...asSlave);
      await master.stop();
      await assert.rejects(master.start(), /was the master of broker-a at the previous start/);
      await slave.start({}, ...asMaster);
      await master.start({}, ...asSlave);
      await eventually(async () => (await set.haStatus(master)).haClientRuntimeInfo.lastReadTimestamp > 0);
      await master.stop();
      await slave.stop();
      await master.start();
    }),
);

test(
  "messages of a topic that was deleted and made again do not come back at the slave",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      await copyTables(set);
      await master.admin.deleteTopic("T");
      await master.admin.createTopic("T", 4);
      await copyTables(set);
      await master.stop();
      assert.deepEqual(await bodiesAt(set, slave), []);
      master.loseStore();
      await master.start();
      assert.deepEqual(await bodiesAt(set, master), [], "nor at a master that is filled from it");
      await send(set, "T", "new");
      assert.deepEqual(await bodiesAt(set, master), ["new"]);
      await set.caughtUp();
      assert.equal(await slave.admin.maxOffset("T", 0), 1);
    }),
);

test(
  "a group that has read a topic misses nothing at the slave when it was deleted and made again",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      await master.makeGroup("g");
      await master.api.commitOffset("g", "T", 0, 3);
      await copyTables(set);
      await eventually(async () => await positionAt(slave, "T", "g") === 3);
      await master.admin.deleteTopic("T");
      await master.admin.createTopic("T", 4);
      await send(set, "T", "new");
      await set.caughtUp();
      await master.stop();
      assert.ok(await positionAt(slave, "T", "g") <= 0);
    }),
);

test("a partitioned master whose slave was promoted steps down on reconnecting", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave, nameServer } = set;
    const [host, port] = nameServer.address.split(":");
    const way = await TcpProxy.listen({ host, port: Number(port) });
    const client = new RemotingClient();
    const known = join(master.store, "rmq", "slaves.json");
    const masterInRoute = async () =>
      (await NameServerApi.at(client, nameServer.address).topicRoute("T"))?.brokerDatas[0].brokerAddrs.get(0);
    try {
      await startWithMessages(set);
      await master.stop();
      // A master records this periodically.
      writeFileSync(known, JSON.stringify({ slaves: [slave.address] }));
      await master.start({}, `namesrvAddr=${way.address}`);
      await eventually(async () => await masterInRoute() === master.address);
      await slave.stop();
      way.weather = { cutAfterBytes: 0 };
      way.cut();
      await eventually(async () => await masterInRoute() !== master.address);
      const promoted = ["brokerRole=ASYNC_MASTER", "brokerId=0"];
      await slave.start({}, ...promoted);
      assert.equal((await set.send(slave, "T")).code, ResponseCode.SUCCESS);
      assert.equal((await set.send(master, "T")).code, ResponseCode.SUCCESS, "nobody can know of it yet");

      way.weather = {};
      await eventually(async () => {
        const { code, remark } = await set.send(master, "T");
        return code === ResponseCode.SERVICE_NOT_AVAILABLE &&
          /was promoted to master of broker-a/.test(remark!);
      });
      await eventually(async () => await masterInRoute() !== master.address);
      await slave.stop();
      await slave.start({}, ...promoted);
      assert.equal(await masterInRoute(), slave.address);
      assert.equal((await set.send(slave, "T")).code, ResponseCode.SUCCESS);
      await master.stop();
      assert.equal(await masterInRoute(), slave.address);
      await slave.stop();
      await assert.rejects(
        master.start(),
        /it may have messages that are missing here/,
        "also while that one is away",
      );
    } finally {
      client.close();
      await master.stop();
      await way.close();
    }
  }, "registerNameServerPeriod=10000"));

test(
  "a master that has lost its disk waits for a slave that name servers know and that does not answer at once",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave, nameServer } = set;
      await startWithMessages(set);
      const end = await slave.logEnd();
      await master.stop();
      master.loseStore();
      await slave.stop();
      const client = new RemotingClient();
      try {
        // as long as it hangs, it is registered
        await NameServerApi.at(client, nameServer.address).registerBroker(
          {
            ...{
              brokerName: "broker-a",
              brokerAddr: slave.address,
              clusterName: "DefaultCluster",
              brokerId: 1,
            },
            ...{ haServerAddr: "", heartbeatTimeoutMillis: undefined, enableActingMaster: false },
            __ZONE_NAME: undefined,
          },
          {
            ...{ dataVersion: DataVersion.ZERO, topicConfigTable: new Map(), filterServerList: [] },
            topicQueueMappingInfoMap: new Map(),
          },
        );
        let isAsked = false;
        const hanging = createTcpServer((socket) => {
          socket.on("error", () => {});
          socket.on("data", (bytes: Uint8Array) => {
            // the name server calls, too
            isAsked ||= new TextDecoder().decode(bytes).includes(`"code":${RequestCode.GET_BROKER_CONFIG}`);
            socket.destroy();
          });
        });
        await new Promise<void>((resolve) => hanging.listen(slave.port, "127.0.0.1", resolve));
        const starting = master.start();
        starting.catch(() => {});
        await until(() => isAsked);
        await new Promise((resolve) => hanging.close(resolve));
        await slave.start();
        await starting;
        assert.equal(await master.logEnd(), end);
      } finally {
        client.close();
      }
    }),
);

test("a promoted slave catches up from the old master once that is a slave", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    await slave.stop();
    await send(set, "T", "d");
    await master.stop();
    await master.start({}, "brokerRole=SLAVE", "brokerId=2");
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    assert.deepEqual(await bodiesAt(set, slave), ["a", "b", "c", "d"]);
    await eventually(async () => (await set.haStatus(master)).haClientRuntimeInfo.lastReadTimestamp > 0);
  }));

test("a slave that was temporarily master can't be promoted beside its master", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    const asMaster = ["brokerRole=ASYNC_MASTER", "brokerId=0"];
    await startWithMessages(set);
    await slave.stop();
    await master.stop();
    await slave.start({}, ...asMaster);
    await slave.stop();
    await master.start();
    await slave.start();
    await eventually(async () => (await set.haStatus(slave)).haClientRuntimeInfo.lastReadTimestamp > 0);
    await slave.stop();
    await assert.rejects(slave.start({}, ...asMaster), /is the master of broker-a now/);
  }));

test("a slave does not become a second master while name servers are unreachable", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    const asMaster = ["brokerRole=ASYNC_MASTER", "brokerId=0"];
    await startWithMessages(set);
    await slave.stop();
    const nobody = "namesrvAddr=127.0.0.1:1";
    await assert.rejects(slave.start({}, ...asMaster, nobody), /is the master of broker-a now/);
    await slave.start();
    await eventually(async () => (await set.haStatus(slave)).haClientRuntimeInfo.lastReadTimestamp > 0);
    await slave.stop();
    await master.stop();
    await slave.start({}, ...asMaster, nobody);
  }));
