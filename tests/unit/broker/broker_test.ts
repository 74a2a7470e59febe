// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { after, afterEach, describe, test } from "node:test";
import type { Clock, Timer } from "../../../src/base/loop/clock.ts";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { type RunningBroker, startBroker } from "../../../src/broker/broker.ts";
import { liveConfig } from "../../../src/cli/server/live_config.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { loadNameServerConfiguration } from "../../../src/config/name_server_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { startNameServer } from "../../../src/namesrv/name_server.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { PullSysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { Command } from "../../../src/remoting/command.ts";
import { diskFiles } from "../../../src/store/files/disk_files.ts";
import type { Files } from "../../../src/store/files/files.ts";
import { pullCommand, type Sending, sendRequest } from "../../harness/requests.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { temporaryDirectory } from "../../harness/store.ts";
import { RawPeer, type RawRequest } from "../remoting/raw_peer.ts";
import { eventually, settled, until } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";

/** The system's clock, with its timers counted. */
class CountingClock implements Clock {
  readonly live = new Set<Timer>();

  nowMs = () => systemClock.nowMs();
  monotonicMs = () => systemClock.monotonicMs();

  after(delayMs: number, callback: () => void): Timer {
    const timer = systemClock.after(delayMs, () => {
      this.live.delete(counted);
      callback();
    });
    const counted = this.#counted(timer);
    return counted;
  }

  every(periodMs: number, callback: () => void): Timer {
    return this.#counted(systemClock.every(periodMs, callback));
  }

  #counted(timer: Timer): Timer {
    const counted = {
      cancel: () => {
        this.live.delete(counted);
        timer.cancel();
      },
    };
    this.live.add(counted);
    return counted;
  }
}

interface Machine {
  files: Files;
  clock: CountingClock;
  start(...pairs: string[]): Promise<RunningBroker>;
}

const running = new Set<RunningBroker>();
const directories: { remove(): void }[] = [];
afterEach(async () => {
  for (const broker of running) await broker.stop().catch(() => {});
  running.clear();
});
after(() => directories.forEach((directory) => directory.remove()));

function machine(files: Files, directory: string): Machine {
  const clock = new CountingClock();
  return {
    files,
    clock,
    async start(...pairs) {
      const { configuration } = loadBrokerConfiguration({
        overriding: [sourceOfPairs("test", [
          "listenPort=0",
          "bindAddress=127.0.0.1",
          "brokerIP1=127.0.0.1",
          "brokerName=broker-a",
          `storePathRootDir=${directory}`,
          "mappedFileSizeCommitLog=1048576",
          "maxHashSlotNum=100",
          "maxIndexNum=400",
          "diskSpaceWarningLevelRatio=99",
          ...pairs,
        ])],
      });
      const broker = await startBroker({
        settings: () => configuration.settings,
        config: liveConfig(configuration, clock.nowMs),
        configBlackList: configuration.blackList,
        files,
        clock,
      });
      running.add(broker);
      return broker;
    },
  };
}

function inMemory(): Machine & { files: MemoryFiles } {
  return machine(new MemoryFiles(), "/store") as Machine & { files: MemoryFiles };
}

function onDisk(): Machine & { directory: string } {
  const directory = temporaryDirectory();
  directories.push(directory);
  return { ...machine(diskFiles, directory.path), directory: directory.path };
}

/** Asserts that no timer or open file has leaked. */
function assertNothingLeft({ files, clock }: Machine): void {
  assert.equal(clock.live.size, 0, "no timer is left");
  if (files instanceof MemoryFiles) assert.deepEqual(files.openPaths, []);
}

/** A client that waits for each answer. */
class Client {
  #opaque = 0;

  private constructor(readonly peer: RawPeer) {}

  static async connect({ port }: { readonly port: number }): Promise<Client> {
    return new Client(await RawPeer.connect(port));
  }

  async ask(request: RawRequest): Promise<Command> {
    return await this.askLater(request);
  }

  /** The request is sent when this returns. */
  askLater(request: RawRequest): Promise<Command> {
    const opaque = ++this.#opaque;
    this.peer.send({ ...request, opaque });
    const answer = () => this.peer.received.find((command) => command.opaque === opaque);
    return until(() => answer() !== undefined || this.peer.closed).then(() => {
      const command = answer();
      if (command === undefined) throw new Error("the connection was closed without an answer");
      return command;
    });
  }

  send(sending: Partial<Sending> = {}): Promise<Command> {
    const { code, fields, body } = sendRequest({ topic: "T", ...sending });
    return this.askLater({ code, fields, body: body ?? undefined });
  }

  pull(queueOffset = 0, sysFlag: number = PullSysFlag.SUBSCRIPTION): Promise<Command> {
    const header = { queueOffset: String(queueOffset), sysFlag: String(sysFlag) };
    return this.askLater(pullCommand({ group: "g", topic: "T", header }));
  }
}

/** Occupies a port. */
async function takenPort(): Promise<{ port: number; free(): Promise<void> }> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const free = () => new Promise<void>((resolve) => server.close(() => resolve()));
  return { port: (server.address() as AddressInfo).port, free };
}

describe("a broker that starts and stops", () => {
  test("leaves no port, timer or open file, and a clean store", async () => {
    const one = inMemory();
    const broker = await one.start();
    assert.ok(one.files.stat("/store/abort"));
    const client = await Client.connect(broker);
    assert.equal((await client.send()).code, ResponseCode.SUCCESS);
    await broker.stop();
    assertNothingLeft(one);
    assert.equal(one.files.stat("/store/abort"), undefined);
    await until(() => client.peer.closed);
    await assert.rejects(RawPeer.connect(broker.port));
  });

  test("serves stored messages after a restart", async () => {
    const one = inMemory();
    const first = await one.start();
    const sent = await (await Client.connect(first)).send();
    await first.stop();
    const client = await Client.connect(await one.start());
    const pulled = await client.pull();
    assert.equal(pulled.code, ResponseCode.SUCCESS);
    assert.equal(pulled.fields!.nextBeginOffset, "1");
    assert.equal((await client.send()).fields!.queueOffset, String(Number(sent.fields!.queueOffset) + 1));
  });

  test("answers held pulls when it stops", async () => {
    const one = inMemory();
    const broker = await one.start();
    const client = await Client.connect(broker);
    await client.send();
    const waiting = client.pull(1, PullSysFlag.SUBSCRIPTION | PullSysFlag.SUSPEND);
    await settled(() => client.peer.received.length, 50);
    await broker.stop();
    assert.equal((await waiting).code, ResponseCode.PULL_NOT_FOUND);
  });

  test("treats repeated calls of stop() as one", async () => {
    const one = inMemory();
    const broker = await one.start();
    const first = broker.stop();
    await broker.stop();
    assertNothingLeft(one);
    await first;
  });

  test("releases everything and reports the error if a write fails", async () => {
    const one = inMemory();
    const broker = await one.start();
    const client = await Client.connect(broker);
    await client.send();
    const fields = { consumerGroup: "g", topic: "T", queueId: "0", commitOffset: "1" };
    await client.pull();
    assert.equal(
      (await client.ask({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields })).code,
      ResponseCode.SUCCESS,
    );
    one.files.fail({ operation: "create", code: "ENOSPC", path: /consumerOffset/, times: 100 });
    await assert.rejects(broker.stop(), /consumerOffset/);
    assertNothingLeft(one);
    assert.equal(one.files.stat("/store/abort"), undefined);
  });

  test("serves and stops although its name server is unreachable", async () => {
    const port = await freePort();
    const one = inMemory();
    const broker = await one.start(`namesrvAddr=127.0.0.1:${port}`);
    assert.equal((await (await Client.connect(broker)).send()).code, ResponseCode.SUCCESS);
    await broker.stop();
    assertNothingLeft(one);
  });
});

describe("a broker that can't start says why, and leaves nothing behind", () => {
  test("its port is in use", async () => {
    const taken = await takenPort();
    const one = inMemory();
    await assert.rejects(
      one.start(`listenPort=${taken.port}`, `haListenPort=${await freePort()}`),
      /can't listen on 127\.0\.0\.1:\d+: the port is in use/,
    );
    assertNothingLeft(one);
    assert.equal(one.files.stat("/store/abort"), undefined);
    await taken.free();
    assert.equal((await (await Client.connect(await one.start())).send()).code, ResponseCode.SUCCESS);
  });

  test("the port for older clients is in use", async () => {
    const taken = await takenPort();
    const one = inMemory();
    await assert.rejects(
      one.start(`listenPort=${taken.port + 2}`, `haListenPort=${await freePort()}`),
      /can't listen/,
    );
    assertNothingLeft(one);
    await taken.free();
  });

  test("another broker in this process has locked its store", async () => {
    const one = onDisk();
    const first = await one.start();
    const timersOfFirst = one.clock.live.size;
    await assert.rejects(one.start(), /in use|another/);
    assert.equal(one.clock.live.size, timersOfFirst);
    assert.ok(existsSync(join(one.directory, "abort")));
    assert.equal((await (await Client.connect(first)).send()).code, ResponseCode.SUCCESS);
    await first.stop();
    assert.ok(!existsSync(join(one.directory, "abort")));
    await one.start();
  });

  test("a table can't be read", async () => {
    for (const name of ["topics", "subscriptionGroup", "consumerOffset", "delayOffset"]) {
      const one = inMemory();
      one.files.makeDirectory("/store/config");
      one.files.replace(`/store/config/${name}.json`, new TextEncoder().encode("{ not json"));
      await assert.rejects(one.start(), new RegExp(`${name}\\.json`));
      assertNothingLeft(one);
    }
  });

  test("a table can't be read after a crash; the store stays marked as crashed", async () => {
    const one = inMemory();
    const table = "/store/config/consumerOffset.json";
    one.files.makeDirectory("/store/config");
    one.files.replace("/store/abort", new TextEncoder().encode("1"));
    one.files.replace(table, new TextEncoder().encode("{ not json"));
    await assert.rejects(one.start(), /consumerOffset\.json/);
    assertNothingLeft(one);
    assert.ok(one.files.stat("/store/abort"));
    one.files.replace(table, new TextEncoder().encode("{}"));
    await (await one.start()).stop();
    assert.equal(one.files.stat("/store/abort"), undefined);
  });

  test("its address is invalid", async () => {
    const one = inMemory();
    await assert.rejects(one.start("brokerIP1=no such host"), /brokerIP1/);
    assertNothingLeft(one);
  });
});

describe("a read-only broker", () => {
  test("rejects sends and serves pulls", async () => {
    const one = inMemory();
    const first = await one.start();
    await (await Client.connect(first)).send();
    await first.stop();
    const client = await Client.connect(await one.start(`brokerPermission=${Perm.READ}`));
    assert.equal((await client.send()).code, ResponseCode.NO_PERMISSION);
    assert.equal((await client.pull()).code, ResponseCode.SUCCESS);
  });
});

test("a broker switches name servers when namesrvAddr changes", async () => {
  const cluster = await startTestCluster();
  const { configuration } = loadNameServerConfiguration({
    overriding: [sourceOfPairs("test", [
      ...["listenPort=0", "bindAddress=127.0.0.1"],
      `kvConfigPath=${join(cluster.directory, "other.json")}`,
    ])],
  });
  const other = await startNameServer(configuration.settings);
  try {
    const broker = await Client.connect(cluster.broker);
    const [former, latter] = [await Client.connect(cluster.nameServer), await Client.connect(other)];
    const isKnownTo = async (nameServer: Client) => {
      const { body } = await nameServer.ask({ code: RequestCode.GET_BROKER_CLUSTER_INFO });
      return new TextDecoder().decode(body!).includes("broker-a");
    };
    const change = async (value: string) => {
      const body = new TextEncoder().encode(`namesrvAddr=${value}\n`);
      assert.equal(
        (await broker.ask({ code: RequestCode.UPDATE_BROKER_CONFIG, body })).code,
        ResponseCode.SUCCESS,
      );
    };
    assert.deepEqual([await isKnownTo(former), await isKnownTo(latter)], [true, false]);
    await change(`${cluster.nameServer.address};${other.address}`);
    await eventually(() => isKnownTo(latter));
    assert.ok(await isKnownTo(former));
    await change(other.address);
    await eventually(async () => !await isKnownTo(former));
    assert.ok(await isKnownTo(latter));
  } finally {
    await other.stop();
    await cluster.stop();
  }
});

describe("a broker with SYNC_FLUSH", () => {
  test("acknowledges and delivers a message only after it is flushed", async () => {
    const one = inMemory();
    const client = await Client.connect(await one.start("flushDiskType=SYNC_FLUSH"));
    await client.send();
    const syncs = one.files.holdSyncs();
    const sent = client.send();
    await until(() => syncs.waitingCount > 0);
    await settled(() => client.peer.received.length, 50);
    assert.equal(client.peer.received.length, 1);
    assert.equal((await client.pull(1)).code, ResponseCode.PULL_NOT_FOUND);
    syncs.release();
    assert.equal((await sent).code, ResponseCode.SUCCESS);
    assert.equal((await client.pull(1)).code, ResponseCode.SUCCESS);
  });

  test("answers FLUSH_DISK_TIMEOUT when the disk takes too long", async () => {
    const one = inMemory();
    const client = await Client.connect(await one.start("flushDiskType=SYNC_FLUSH", "syncFlushTimeout=50"));
    await client.send();
    const syncs = one.files.holdSyncs();
    const answer = await client.send();
    assert.equal(answer.code, ResponseCode.FLUSH_DISK_TIMEOUT);
    assert.equal(answer.fields!.queueOffset, "1");
    syncs.release();
    await eventually(async () => (await client.send()).code === ResponseCode.SUCCESS);
  });

  test("rejects every send after a failed sync, but still serves consumers", async () => {
    const one = inMemory();
    const broker = await one.start("flushDiskType=SYNC_FLUSH");
    const client = await Client.connect(broker);
    await client.send();
    one.files.fail({ operation: "sync", code: "EIO", path: /commitlog/ });
    const answers = await Promise.all([client.send(), client.send()]);
    for (const { code } of answers) assert.equal(code, ResponseCode.SYSTEM_ERROR);
    for (let i = 0; i < 3; i++) {
      const refused = await client.send();
      assert.equal(refused.code, ResponseCode.SERVICE_NOT_AVAILABLE);
      assert.match(refused.remark!, /flush/);
    }
    const pulled = await client.pull();
    assert.deepEqual([pulled.code, pulled.fields!.maxOffset], [ResponseCode.SUCCESS, "1"]);
    await broker.stop();
    assertNothingLeft(one);
    assert.ok(one.files.stat("/store/abort"), "the next start has to check the store");
    const next = await Client.connect(await one.start());
    assert.equal((await next.pull()).code, ResponseCode.SUCCESS);
    assert.equal((await next.send()).code, ResponseCode.SUCCESS);
  });
});

describe("a broker whose disk is full", () => {
  test(
    "rejects sends, serves consumers, and accepts messages again when space is freed",
    { timeout: 300_000 },
    async () => {
      const one = inMemory();
      const client = await Client.connect(await one.start());
      await client.send();
      const full = one.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, times: 1000 });
      const refused = await client.send();
      assert.equal(refused.code, ResponseCode.SERVICE_NOT_AVAILABLE);
      assert.match(refused.remark!, /full/);
      assert.equal((await client.pull()).code, ResponseCode.SUCCESS);
      full.remove();
      let answer = await client.send();
      for (const endMs = Date.now() + 8000; answer.code !== ResponseCode.SUCCESS && Date.now() < endMs;) {
        answer = await client.send();
      }
      assert.equal(answer.code, ResponseCode.SUCCESS);
      assert.equal(answer.fields!.queueOffset, "1", "rejected sends use no offset");
    },
  );
});
