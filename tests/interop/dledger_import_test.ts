// SPDX-License-Identifier: Apache-2.0
/** `rmq store import` on stores that Apache brokers wrote in DLedger mode. Stock clients go on where they stopped. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { readTables } from "../../src/cli/store/tables.ts";
import { AdminApi } from "../../src/client/admin_api.ts";
import { NameServerApi } from "../../src/requests/name_server_api.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { diskReader } from "../../src/store/inspect/reader.ts";
import { digestsOf } from "../unit/cli/store/dledger_steps.ts";
import { eventually } from "../harness/until.ts";
import { type ApacheVersion, compileJava, type Launcher } from "../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../harness/processes/child.ts";
import { Driver } from "./driver.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { freePort } from "../harness/processes/ports.ts";
import { spawnRmq } from "../harness/processes/rmq.ts";
import {
  type BrokerSite,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
  writeBrokerConfig,
} from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const NAME = "raft";
const COMMON = {
  bindAddress: "127.0.0.1",
  mappedFileSizeCommitLog: 1 << 20,
  maxMessageSize: 1 << 19,
  mappedFileSizeTimerLog: 52 * 2000,
  flushConsumerOffsetInterval: 200,
  flushDelayOffsetInterval: 200,
  timerFlushIntervalMs: 3000,
  // The second level stays pending under Apache; rmq then gets a shorter one.
  messageDelayLevel: "1s 1h",
  transactionCheckInterval: 3_600_000,
};
const UNDER_RMQ = { messageDelayLevel: "1s 1s", transactionTimeOut: 500, transactionCheckInterval: 500 };

class Group {
  readonly #client = new RemotingClient();
  readonly #children: Child[] = [];

  static async create(version: ApacheVersion, size: number): Promise<Group> {
    const workspace = await Workspace.create();
    const nameServer = await startNameServer("rmq", workspace, { bindAddress: "127.0.0.1" });
    const sites: BrokerSite[] = [];
    const peers: string[] = [];
    // The last site is rmq's.
    for (let index = 0; index <= size; index++) {
      const options = { name: NAME, cluster: "Raft", namesrv: nameServer.address, properties: COMMON };
      sites.push(await newBrokerSite(workspace, options));
      if (index < size) peers.push(`n${index}-127.0.0.1:${await freePort()}`);
    }
    const members = sites.slice(0, size).map((site, index) =>
      withKeys(site, {
        enableDLegerCommitLog: true,
        dLegerGroup: NAME,
        dLegerPeers: peers.join(";"),
        dLegerSelfId: `n${index}`,
      })
    );
    const driver = await Driver.start(version, workspace);
    const group = new Group(workspace, nameServer.address, members, sites[size], driver);
    group.#children.push(nameServer.child);
    return group;
  }

  constructor(
    readonly workspace: Workspace,
    readonly namesrv: string,
    readonly members: readonly BrokerSite[],
    readonly target: BrokerSite,
    readonly driver: Driver,
  ) {}

  async start(site: BrokerSite, launcher?: Launcher): Promise<Child> {
    const make = site.storePath === this.target.storePath ? "rmq" : `apache-${this.driver.version}` as const;
    const child = await startBroker(make, site, this.workspace, launcher);
    this.#children.push(child);
    return child;
  }

  admin({ address }: BrokerSite): AdminApi {
    return new AdminApi(address, this.#client);
  }

  /** Waits until all members have accepted one leader. A member without a role has no id, or a negative one. */
  async leader(): Promise<BrokerSite> {
    const nameServer = new NameServerApi(await this.#client.connection(this.namesrv), PATIENCE_MS);
    let leader: BrokerSite | undefined;
    await eventually(async () => {
      const { brokerAddrTable } = await nameServer.clusterInfo();
      const addresses = brokerAddrTable.get(NAME)?.brokerAddrs ?? new Map<number, string>();
      leader = this.members.find(({ address }) => address === addresses.get(0));
      return leader !== undefined &&
        [...addresses.keys()].filter((id) => id >= 0).length === this.members.length;
    }, PATIENCE_MS);
    return leader!;
  }

  run(scenario: string, topic: string, args: Record<string, string | number> = {}) {
    const common = {
      namesrv: this.namesrv,
      topic,
      group: `g_${topic}`,
      broker: NAME,
      producerGroup: "payers",
    };
    return this.driver.mustRun(scenario, { ...common, ...args });
  }

  async consume(topic: string, expect: number): Promise<string[]> {
    return (await this.run("ConsumeSome", topic, { expect })).column("RECV", "keys").sort();
  }

  /** Consumes some messages, and leaves others, a delayed one and open transactions behind. */
  async fill(leader: BrokerSite): Promise<void> {
    for (const topic of ["Orders", "Delayed", "Payments", "Batches"]) {
      await this.admin(leader).createTopic(topic, 2);
    }
    await this.run("SendMany", "Orders", { prefix: "read", count: 8, bytes: 200_000 });
    await this.run("SendMany", "Delayed", { prefix: "due", count: 1, delayLevel: 1 });
    await Promise.all([this.consume("Orders", 8), this.consume("Delayed", 1)]);
    await this.run("SendMany", "Delayed", { prefix: "pending", count: 1, delayLevel: 2 });
    await this.run("LeaveTransactions", "Payments", { prefix: "old", count: 2 });
    await this.run("SendBatch", "Batches");
    await this.run("SendMany", "Orders", { prefix: "unread", count: 2 });
  }

  /** @returns what the command prints with `--json` */
  async import(): Promise<{ logFrom: string; warnings: string[] }> {
    const stores = this.members.map(({ storePath }) => storePath);
    const before = stores.map(digestsOf);
    const file = await writeBrokerConfig(withKeys(this.members[0], UNDER_RMQ), this.workspace);
    const to = ["--to", this.target.storePath];
    const { dledger } = JSON.parse(
      await rmq("store", "import", ...stores, "-c", file, ...to, "--yes", "--json"),
    );
    assert.deepEqual(stores.map(digestsOf), before);
    await rmq("store", "verify", this.target.storePath);
    await this.start(withKeys(this.target, UNDER_RMQ));
    return dledger;
  }

  async assertGoesOn(...more: string[]): Promise<void> {
    const unread = ["unread-0", "unread-1", ...more].sort();
    assert.deepEqual(await this.consume("Orders", unread.length), unread);
    assert.deepEqual(await this.consume("Delayed", 1), ["pending-0"]);
    const decided = await this.run("DecideTransactions", "Payments", { questions: 2, expect: 4 });
    assert.deepEqual(decided.column("RECV", "keys").map((key) => key.split("-")[0]).sort(), [
      "commit",
      "commit",
      "open",
      "open",
    ]);
    assert.equal((await this.admin(this.target).queryByKey("Orders", "read-7")).length, 1);
  }

  async [Symbol.asyncDispose]() {
    this.#client.close();
    await Promise.all([this.driver.stop(), ...this.#children.map((child) => child.kill())]);
    await this.workspace.remove();
  }
}

function withKeys(site: BrokerSite, keys: BrokerSite["properties"]): BrokerSite {
  return { ...site, properties: { ...site.properties, ...keys } };
}

/** Apache saves progress periodically, and a kill would repeat the rest. */
async function progressSaved({ storePath }: BrokerSite, sinceMs: number): Promise<void> {
  const expected = { consumedCount: 9, delayOffset: 1, areTimersDone: true };
  const saved = () => {
    const { consumerOffsets, delayOffsets } = readTables(diskReader(), storePath);
    const consumed = consumerOffsets.filter(({ topic }) => topic === "Orders" || topic === "Delayed");
    const timersDoneMs = readFileSync(join(storePath, "config", "timercheck")).readBigInt64BE();
    const consumedCount = consumed.reduce((sum, { offset }) => sum + offset, 0);
    return { consumedCount, delayOffset: delayOffsets.get(1), areTimersDone: timersDoneMs > sinceMs };
  };
  await eventually(() => Promise.resolve(isDeepStrictEqual(saved(), expected)), PATIENCE_MS).catch(() =>
    assert.deepEqual(saved(), expected)
  );
}

async function patientMember(): Promise<Launcher> {
  const source = fileURLToPath(new URL("java/dledger/PatientMember.java", import.meta.url));
  return { mainClass: "dledger.PatientMember", classes: await compileJava("5.5.0", [source]) };
}

async function rmq(...args: string[]): Promise<string> {
  const child = spawnRmq(args, "rmq");
  const lines: string[] = [];
  child.onLine((line) => lines.push(line));
  assert.equal(await child.ended, "exit code 0", child.tail());
  return lines.join("\n");
}

interopTest(
  "the store of a 4.9.7 broker that turned to DLedger is imported with both parts of its log",
  { needs: ["4.9.7"], onlyRmq: true },
  async () => {
    await using group = await Group.create("4.9.7", 1);
    const [site] = group.members;
    const ordinary = await group.start(withKeys(site, { enableDLegerCommitLog: false }));
    await group.admin(site).createTopic("Early", 2);
    await group.run("SendMany", "Early", { prefix: "ordinary", count: 2 });
    await ordinary.stop();
    const member = await group.start(site);
    await group.fill(await group.leader());
    await group.run("SendMany", "Early", { prefix: "raft", count: 2 });
    await member.stop();

    assert.deepEqual((await group.import()).warnings, []);
    await group.assertGoesOn();
    assert.deepEqual(await group.consume("Early", 4), ["ordinary-0", "ordinary-1", "raft-0", "raft-1"]);
  },
);

interopTest(
  "of three 5.5.0 members, one with every acknowledged message is imported",
  { needs: ["5.5.0"], onlyRmq: true, isLong: true },
  async () => {
    await using group = await Group.create("5.5.0", 3);
    const launcher = await patientMember();
    const children = await Promise.all(group.members.map((site) => group.start(site, launcher)));
    const leader = await group.leader();
    await group.fill(leader);
    await group.admin(leader).createTopic("Timed", 1);
    await group.run("TimerSend", "Timed", { prefix: "due", delaysMs: "1500" });
    await group.run("TimerArrivals", "Timed", { expect: "due-0" });
    await progressSaved(leader, Date.now());
    const behind = group.members.findIndex((site) => site !== leader);
    await children[behind].kill();
    await group.run("SendMany", "Orders", { prefix: "last", count: 2 });
    await group.run("TimerSend", "Timed", { prefix: "pending", delaysMs: "15000" });
    await Promise.all(children.map((child) => child.kill()));

    const { logFrom } = await group.import();
    assert.notEqual(logFrom, group.members[behind].storePath);
    await group.assertGoesOn("last-0", "last-1");
    const arrivals = await group.run("TimerArrivals", "Timed", { expect: "pending-0" });
    assert.deepEqual(arrivals.column("CAME", "name"), ["due-0", "pending-0"]);
  },
);

interopTest(
  "a group that pops goes on: only its unacknowledged messages come again, and their receipts still work",
  { needs: ["5.5.0"], onlyRmq: true, isLong: true },
  async () => {
    await using group = await Group.create("5.5.0", 1);
    const [site] = group.members;
    const member = await group.start(site);
    await group.admin(await group.leader()).createTopic("Jobs", 1);
    const [old, moved] = [site, group.target].map(({ address }) => new PopRequests(address, NAME));
    using _ = { [Symbol.dispose]: () => [old, moved].forEach((pops) => pops.close()) };
    await old.send("Jobs", ["done", "pending", "extended", "late"]);
    const [done, , extended, late] = await old.popAll("Jobs", "workers", 4, { invisibleTime: "60000" });
    await old.ack(done, "workers");
    await old.changeInvisibleTime(extended, "workers", 65_000);
    // Apache commits a pop's offset with the next pop.
    await old.pop("Jobs", "workers");
    await old.send("Jobs", ["unread"]);
    await member.stop();

    await group.import();
    assert.equal((await moved.ack(late, "workers")).code, 0);
    const again = await moved.popAll("Jobs", "workers", 3, { invisibleTime: "600000" }, PATIENCE_MS);
    assert.deepEqual(again.map(({ body, reconsumeTimes }) => `${body} ${reconsumeTimes}`).sort(), [
      "extended 1",
      "pending 1",
      "unread 0",
    ]);
    assert.deepEqual((await moved.pop("Jobs", "workers", { pollTime: "3000" })).messages, []);
  },
);
