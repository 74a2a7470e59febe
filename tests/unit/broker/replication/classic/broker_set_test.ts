// SPDX-License-Identifier: Apache-2.0
/** A master and a slave over real sockets: one is killed, comes back, or loses its disk. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Consumer } from "../../../../../src/client/consumer.ts";
import { messagesOf } from "../../../../../src/requests/received_message.ts";
import { Producer } from "../../../../../src/client/producer.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { NameServerApi } from "../../../../../src/requests/name_server_api.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { decodeTimerCheckpoint } from "../../../../../src/store/timer/timer_checkpoint.ts";
import { loadNameServerConfiguration } from "../../../../../src/config/name_server_config.ts";
import { sourceOfPairs } from "../../../../../src/config/sources.ts";
import { startNameServer } from "../../../../../src/namesrv/name_server.ts";
import { Perm } from "../../../../../src/protocol/bodies/topic_config.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { bodiesAt, copyTables, pull, send, TIMEOUT_MS, withSet } from "./set_steps.ts";

test(
  "a slave has its master's messages, topics, groups and consumer offsets",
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
  "consumers fail over to the slave and return to the master",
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
        nameServers: nameServer.address,
        group: "g",
        subscriptions: { T: "*" },
        from: "first",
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
  "a topic can be read at the slave even if its metadata was not copied in time",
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
      assert.equal((await set.send(master, "T")).code, ResponseCode.SUCCESS, "no other broker is running");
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
      assert.equal((await route()).queueDatas[0].perm, Perm.READ, "producers must not send there");
      await eventually(isActive);
      const body = encodeJson({
        clientId: "c",
        consumerGroup: "g",
        onlyThisBroker: false,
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
