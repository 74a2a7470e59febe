// SPDX-License-Identifier: Apache-2.0
/** A real slave that is promoted, and the master that it replaces. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Producer } from "../../../../../src/client/producer.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { NameServerApi } from "../../../../../src/requests/name_server_api.ts";
import { DataVersion } from "../../../../../src/protocol/bodies/data_version.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { decodeTimerCheckpoint } from "../../../../../src/store/timer/timer_checkpoint.ts";
import { logged } from "../../../../harness/logged.ts";
import { TcpProxy } from "../../../../harness/tcp_proxy.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { bodiesAt, copyTables, send, startWithMessages, TIMEOUT_MS, withSet } from "./set_steps.ts";
import { DEAD_ADDRESS } from "../../../../harness/dead_address.ts";
import { aheadClock } from "../../retention/steps.ts";

/** Outlasts the test, so that only a clock that is set ahead makes a message due. */
const PENDING_MS = TIMEOUT_MS;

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
      await send("delayed", { delayLevel: 2 });
      await send("timed", { delayMs: PENDING_MS });
      await set.caughtUp();
      await eventually(async () => {
        await copyTables(set);
        const [delays, timers] = await Promise.all([slave.api.delayOffsets(), slave.api.timerCheckpoint()]);
        return JSON.stringify(delays.offsetTable) === '{"1":1}' &&
          decodeTimerCheckpoint(Buffer.from(timers)).masterQueueOffset === 2;
      });
      await master.stop();
      await slave.stop();

      const clock = aheadClock();
      await slave.start({ clock }, "brokerRole=ASYNC_MASTER", "brokerId=0");
      clock.aheadMs = PENDING_MS;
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
    `messageDelayLevel=1s ${PENDING_MS / 1000}s`,
  ));

test(
  "a slave that starts without a name server still follows its master",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      await startWithMessages(set);
      await set.slave.stop();
      assert.equal((await set.send(set.master, "T")).code, ResponseCode.SUCCESS);
      await set.slave.start({}, `namesrvAddr=${DEAD_ADDRESS}`);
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

test("a master with a new disk starts beside its promoted slave only under another name", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    await master.stop();
    await slave.stop();
    master.loseStore();
    await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    await assert.rejects(
      master.start(),
      /is the master of broker-a now, and there can't be two.* give this broker a different brokerName/,
    );
    await master.start({}, "brokerName=broker-b");
  }));

test(
  "a slave with the wrong log file size follows once it is corrected, without further errors",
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
  "a former master starts without its successor only after following it as a slave",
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
  "old messages of a recreated topic do not reappear at the slave",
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
  "a group misses no message of a recreated topic at the slave",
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
      assert.equal(
        (await set.send(master, "T")).code,
        ResponseCode.SUCCESS,
        "the master has not noticed yet",
      );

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
            brokerName: "broker-a",
            brokerAddr: slave.address,
            clusterName: "DefaultCluster",
            brokerId: 1,
            haServerAddr: "",
            heartbeatTimeoutMillis: undefined,
            enableActingMaster: false,
            __ZONE_NAME: undefined,
          },
          {
            dataVersion: DataVersion.ZERO,
            topicConfigTable: new Map(),
            filterServerList: [],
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
    const noNameServer = `namesrvAddr=${DEAD_ADDRESS}`;
    await assert.rejects(slave.start({}, ...asMaster, noNameServer), /is the master of broker-a now/);
    await slave.start();
    await eventually(async () => (await set.haStatus(slave)).haClientRuntimeInfo.lastReadTimestamp > 0);
    await slave.stop();
    await master.stop();
    await slave.start({}, ...asMaster, noNameServer);
  }));
