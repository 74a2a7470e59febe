// SPDX-License-Identifier: Apache-2.0
/** `rmq store import` on stores that Apache 5.5.0 wrote. RMQ_LONG=1 adds more layouts and more kills. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { storeImportCommand } from "../../src/cli/store/import/command.ts";
import { adminPeer } from "../../src/requests/ask.ts";
import { deleteGroup, groupConfigs, putGroup } from "../../src/requests/groups.ts";
import { createUser } from "../../src/admin/users.ts";
import { AdminApi, Producer } from "../../src/client/mod.ts";
import { groupConfig } from "../../src/protocol/bodies/subscription_group.ts";
import { decodeRecords } from "../../src/protocol/message/records.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { diskFiles } from "../../src/store/files/disk_files.ts";
import type { Files } from "../../src/store/files/files.ts";
import { pullCommand } from "../harness/requests.ts";
import { eventually } from "../harness/until.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { spawnRmq } from "../harness/processes/rmq.ts";
import {
  type BrokerSite,
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
  writeBrokerConfig,
} from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

type Keys = Record<string, string | number | boolean>;

const IS_LONG = process.env.RMQ_LONG === "1";
const OPTIONS = { needs: ["5.5.0"], onlyRmq: true, isLong: true } as const;
const COMMON = {
  bindAddress: "127.0.0.1",
  enableLmq: true,
  enableMultiDispatch: true,
  recallMessageEnable: true,
  mappedFileSizeCommitLog: 1 << 20,
  maxMessageSize: 1 << 19,
  mappedFileSizeTimerLog: 52 * 2000,
};
const IN_MESSAGE_DATABASE = {
  timerRocksDBEnable: true,
  transRocksDBEnable: true,
  transWriteOriginTransHalfEnable: false,
  indexRocksDBEnable: true,
  indexFileWriteEnable: false,
  popConsumerKVServiceInit: true,
  popConsumerKVServiceEnable: true,
};
/** Apache must be stopped by then. */
const SOON_MS = 12_000;

class World {
  readonly client = new RemotingClient();
  readonly admin: AdminApi;
  readonly pops: PopRequests;
  readonly producer: Producer;
  readonly checked: string[] = [];
  broker: Child | undefined;

  static async create(): Promise<World> {
    const workspace = await Workspace.create();
    const { address: namesrv, child } = await startNameServer("rmq", workspace, { bindAddress: "127.0.0.1" });
    const site = await newBrokerSite(workspace, {
      name: "rocks",
      cluster: "Rocks",
      namesrv,
      properties: COMMON,
    });
    return new World(workspace, site, child);
  }

  constructor(readonly workspace: Workspace, readonly site: BrokerSite, readonly nameServer: Child) {
    this.admin = new AdminApi(site.address, this.client);
    this.pops = new PopRequests(site.address, site.name);
    this.producer = new Producer({
      nameServers: String(site.properties.namesrvAddr),
      group: "senders",
      timeoutMs: PATIENCE_MS,
      decide: ({ body }) => (this.checked.push(new TextDecoder().decode(body)), "COMMIT"),
    });
  }

  get peer() {
    return adminPeer(this.client, this.site.address, PATIENCE_MS);
  }

  with(keys: Keys): BrokerSite {
    return { ...this.site, properties: { ...this.site.properties, ...keys } };
  }

  async start(make: Make, keys: Keys = {}): Promise<void> {
    await this.broker?.stop();
    this.broker = await startBroker(make, this.with(keys), this.workspace);
  }

  async bodies(topic: string, queueId = 0): Promise<string[]> {
    const [found, end] = [[] as string[], await this.admin.maxOffset(topic, queueId)];
    for (let offset = await this.admin.minOffset(topic, queueId); offset < end;) {
      const header = { queueId: String(queueId), queueOffset: String(offset), maxMsgNums: "32" };
      const { code, fields } = pullCommand({ group: "viewers", topic, header });
      const response = await this.pops.ask(code, fields);
      found.push(...decodeRecords([response.body!]).map(({ body }) => String(Buffer.from(body)).trim()));
      offset = Number(response.fields!.nextBeginOffset);
    }
    return found;
  }

  position(group: string, topic: string, commitOffset?: number) {
    const code = commitOffset === undefined
      ? RequestCode.QUERY_CONSUMER_OFFSET
      : RequestCode.UPDATE_CONSUMER_OFFSET;
    const fields = { consumerGroup: group, topic, queueId: "0", commitOffset: String(commitOffset) };
    return this.pops.ask(code, { ...fields, setZeroIfNotFound: "false" }).then(({ fields }) =>
      fields?.offset
    );
  }

  /** Topics, groups, offsets and queues. The first log file holds all messages of Idle. */
  async fill(): Promise<void> {
    for (const topic of ["Orders", "Idle", "Gone", "Timed", "Payments", "Jobs"]) {
      await this.admin.createTopic(topic, 1);
    }
    await this.pops.send("Idle", ["a", "b", "c"]);
    await this.pops.send("Orders", ["1", "2", "3"].map((text) => text.padEnd(400_000)));
    await this.pops.send("Gone", ["x"]);
    await this.pops.send("Orders", ["4", "5"], { KEYS: "key", INNER_MULTI_DISPATCH: "%LMQ%phone" });
    await eventually(async () => await this.admin.maxOffset("%LMQ%phone", 0) === 2);
    await this.admin.deleteTopic("Gone");
    for (const group of ["billing", "former"]) {
      await putGroup(this.peer, groupConfig(group, { retryMaxTimes: 3 }));
    }
    for (const group of ["billing", "former"]) await this.position(group, "Orders", 4);
    await this.position("%LMQ%app", "%LMQ%phone", 1);
    await deleteGroup(this.peer, "former", true);
  }

  async assertFilled(): Promise<void> {
    assert.deepEqual(await this.bodies("Orders"), ["3", "4", "5"]);
    assert.deepEqual(await this.bodies("%LMQ%phone"), ["4", "5"]);
    assert.equal(await this.admin.maxOffset("Idle", 0), 3);
    const groups = await groupConfigs(this.peer);
    assert.deepEqual([groups.get("billing")?.retryMaxTimes, groups.has("former")], [3, false]);
    const positions = [["billing", "Orders"], ["former", "Orders"], ["%LMQ%app", "%LMQ%phone"]];
    assert.deepEqual(await Promise.all(positions.map(([a, b]) => this.position(a, b))), [
      "4",
      undefined,
      "1",
    ]);
    assert.equal((await this.admin.queryByKey("Orders", "key")).length, 2);
  }

  expireFirstFile(): void {
    rmSync(join(this.site.storePath, "commitlog", "0".repeat(20)));
  }

  async [Symbol.asyncDispose]() {
    this.producer.stop();
    this.pops.close();
    this.client.close();
    await Promise.all([this.broker?.kill(), this.nameServer.kill()]);
    await this.workspace.remove();
  }
}

async function runImport(args: string[], files = diskFiles): Promise<string> {
  let output = "";
  const print = (text: string) => void (output += text);
  await storeImportCommand(files).run(args, { print, complain: print, stopRequested: new Promise(() => {}) });
  return output;
}

const CHANGES = /^(create|replace|rename|remove|makeDirectory|writeAt|truncate)/;

/** The disk of a process that dies before its change number `limit`. Syncs are skipped: no power is cut. */
function mortal(limit: number) {
  const changes: string[] = [];
  const guard = <T extends object>(target: T): T =>
    new Proxy(target, {
      get(object, name: string) {
        const member = object[name];
        return typeof member !== "function" ? member : (...args: unknown[]) => {
          if (name.startsWith("sync")) return Promise.resolve(true);
          if (CHANGES.test(name) && changes.push(`${name} ${args[0]}`) > limit) throw new Error("killed");
          const result = member.apply(object, args);
          return name === "open" || name === "create" ? guard(result) : result;
        };
      },
    });
  return { files: guard<Files>(diskFiles), changes };
}

async function run(...args: string[]): Promise<[end: string, output: string]> {
  const child = spawnRmq(args, "rmq");
  let output = "";
  child.onLine((line) => output += `${line}\n`);
  return [await child.ended, output || child.tail()];
}

/** Kills imports of copies of the store, and compares what a second run makes of them. */
async function assertResumable(world: World, configFile: string): Promise<void> {
  const copy = join(world.workspace.path, "copy");
  const args = [copy, "-c", configFile, "--commitlog", join(copy, "commitlog"), "--yes"];
  const outcomeAfter = async (limit: number) => {
    rmSync(copy, { recursive: true, force: true });
    execFileSync("cp", ["-a", world.site.storePath, copy]);
    const { files, changes } = mortal(limit);
    await runImport(args, files).catch((error) => assert.ok(changes.length > limit, error));
    await runImport(args, mortal(Infinity).files);
    const list = (path: string) => readdirSync(join(copy, path), { recursive: true }).map(String).sort();
    const entryCount = (path: string) =>
      readFileSync(join(copy, "consumequeue", path)).findLastIndex((byte) => byte !== 0) / 20 | 0;
    return {
      changes,
      outcome: {
        // Crash recovery restores the queues of a deleted topic, but not the topic.
        queues: list("consumequeue").filter((path) => /^(?!Gone).*\d{20}$/.test(path)).map((
          path,
        ) => [path, entryCount(path)]),
        kept: list("rocksdb-imported"),
        tables: ["topics", "subscriptionGroup", "lmqConsumerOffset"]
          .map((name) => readFileSync(join(copy, "config", `${name}.json`), "utf8")),
        timerProgress: readFileSync(join(copy, "config", "timercheck")).subarray(8, 32),
        isUnfinished: diskFiles.list(join(copy, "rmq-import")).length > 0,
      },
    };
  };
  const { changes, outcome } = await outcomeAfter(Infinity);
  assert.equal(outcome.isUnfinished, false);
  for (let limit = changes.length - 1; limit > 0; limit -= IS_LONG ? 1 : 23) {
    assert.deepEqual((await outcomeAfter(limit)).outcome, outcome, `killed before ${changes[limit]}`);
  }
}

interopTest(
  "all that Apache keeps in RocksDB is imported, even if the import is killed",
  OPTIONS,
  async () => {
    await using world = await World.create();
    const { admin, pops, producer, site } = world;
    const keys = {
      storeType: "defaultRocksDB",
      ...IN_MESSAGE_DATABASE,
      ...accessControlKeys({ accessKey: "", secretKey: "" }),
      innerClientAuthenticationCredentials: "",
      authenticationEnabled: false,
      authorizationEnabled: false,
    };
    await world.start("apache-5.5.0", keys);
    await world.fill();
    await createUser(world.peer, { username: "ann", password: "password-of-ann", userType: "Normal" });
    for (const decision of ["COMMIT", "ROLLBACK", "UNKNOWN"] as const) {
      await producer.sendInTransaction({ topic: "Payments", body: decision }, () => decision);
    }
    const far = { topic: "Timed", delayMs: 60 * 3_600_000 };
    await producer.send({ ...far, body: "far" });
    await producer.recall("Timed", await producer.send({ ...far, body: "recalled" }));
    await producer.send({ topic: "Timed", body: "delivered", delayMs: 2000 });
    await eventually(async () => await admin.maxOffset("Timed", 0) === 1);
    // A second start turns the write-ahead logs into compressed tables.
    if (IS_LONG) await world.start("apache-5.5.0", keys);
    await pops.send("Jobs", ["done", "pending"]);
    const [done] = await pops.popAll("Jobs", "workers", 2, { invisibleTime: String(SOON_MS) });
    await pops.ack(done, "workers");
    // Apache commits a pop's offset with the next pop.
    await pops.pop("Jobs", "workers");
    await producer.send({ topic: "Timed", body: "soon", delayMs: SOON_MS });
    await world.broker!.stop();
    world.expireFirstFile();

    const configFile = await writeBrokerConfig(world.with(keys), world.workspace);
    await assert.rejects(startBroker("rmq", world.with(keys), world.workspace), /rmq store import/);
    await assert.rejects(startBroker("rmq", site, world.workspace), /rmq store import \//);
    const { found } = JSON.parse(await runImport([site.storePath, "--dry-run", "--json", "-c", configFile]));
    assert.deepEqual([found.transactionCount, found.userCount, found.rebuildsIndex, found.warnings], [
      1,
      1,
      true,
      [],
    ]);
    await assert.rejects(runImport([site.storePath, "--yes"]), /only a master.*--configFile/);
    const slave = await writeBrokerConfig(world.with({ brokerRole: "SLAVE", brokerId: 1 }), world.workspace);
    await assert.rejects(runImport([site.storePath, "--yes", "-c", slave]), /only a master.*this slave/);
    await assert.rejects(runImport([site.storePath, "-c", configFile]), /pass --yes/);
    assert.equal(existsSync(join(site.storePath, "rmq-import")), false);
    await assertResumable(world, configFile);

    await assert.rejects(runImport([site.storePath, "-c", configFile, "--yes"], mortal(40).files), /killed/);
    await assert.rejects(startBroker("rmq", site, world.workspace), /an import was interrupted/);
    const [end, output] = await run("store", "import", site.storePath, "-c", configFile, "--yes");
    assert.equal(end, "exit code 0", output);
    assert.match(await runImport([site.storePath]), /no RocksDB to import/);
    assert.match(readFileSync(join(site.storePath, "config", "users.json"), "utf8"), /"ann"/);
    const verified = await run("store", "verify", site.storePath);
    assert.equal(verified[0], "exit code 0", verified[1]);

    await world.start("rmq", {
      transactionTimeOut: 500,
      transactionCheckInterval: 500,
      transactionCheckMax: 9999,
    });
    await world.assertFilled();
    assert.equal(await admin.maxOffset("Gone", 0), 0);
    await producer.sendInTransaction({ topic: "Payments", body: "new" }, () => "ROLLBACK");
    const again = await pops.popAll("Jobs", "workers", 1);
    assert.deepEqual(again.map(({ body, reconsumeTimes }) => [body, reconsumeTimes]), [["pending", 1]]);
    await eventually(async () =>
      await admin.maxOffset("Timed", 0) + await admin.maxOffset("Payments", 0) >= 4
    );
    assert.deepEqual(await world.bodies("Timed"), ["delivered", "soon"]);
    assert.deepEqual(await world.bodies("Payments"), ["COMMIT", "UNKNOWN"]);
    assert.deepEqual([...new Set(world.checked)].filter((body) => body !== "new"), ["UNKNOWN"]);
    assert.equal(
      (await admin.runtimeInfo()).get("timerCongestNum") !== "0",
      true,
      "the distant message is pending",
    );
    if (!IS_LONG) return;
    await world.start("apache-5.5.0");
    await world.assertFilled();
  },
);

const LAYOUTS: Record<string, Keys> = {
  "version 2 metadata and queues in a directory of their own": {
    storeType: "defaultRocksDB",
    configManagerVersion: "v2",
    useSeparateStorePathForRocksdbCQ: true,
  },
  "a single metadata database": {
    storeType: "defaultRocksDB",
    useSingleRocksDBForAllConfigs: true,
    // Otherwise Apache loses the latest offsets: it closes this database before it saves them.
    persistConsumerOffsetIncrementally: true,
  },
  "light queues alone in RocksDB": {
    rocksdbCQDoubleWriteEnable: true,
    combineCQUseRocksdbForLmq: true,
    useSeparateStorePathForRocksdbCQ: true,
  },
};

for (const [name, keys] of IS_LONG ? Object.entries(LAYOUTS) : []) {
  interopTest(`a store is imported after it left files for ${name}, and crashed`, OPTIONS, async () => {
    await using world = await World.create();
    const { admin, pops, producer, site } = world;
    await world.start("apache-5.5.0");
    await admin.createTopic("Timed", 1);
    await producer.send({ topic: "Timed", body: "in the wheel", delayMs: 50_000 });
    // Apache fails this request during its first second.
    await eventually(() =>
      admin.runtimeInfo().then((info) => info.get("timerCongestNum") === "1", () => false)
    );
    await world.start("apache-5.5.0", { ...keys, timerRocksDBEnable: true });
    await world.fill();
    await producer.send({ topic: "Timed", body: "in RocksDB", delayMs: 50_000 });
    await world.start("apache-5.5.0", { ...keys, timerRocksDBEnable: true });
    await pops.send("Jobs", ["last"]);
    await world.broker!.kill();
    const configFile = await writeBrokerConfig(world.with(keys), world.workspace);
    assert.match(await runImport([site.storePath, "-c", configFile, "--yes"]), /did not stop cleanly/);
    await world.start("rmq");
    assert.deepEqual(await world.bodies("Jobs"), ["last"]);
    await eventually(async () => await admin.maxOffset("Timed", 0) >= 2);
    assert.deepEqual(await world.bodies("Timed"), ["in the wheel", "in RocksDB"]);
    await world.broker!.stop();
    world.expireFirstFile();
    await world.start("rmq");
    await world.assertFilled();
  });
}
