// SPDX-License-Identifier: Apache-2.0
/**
 * A topic that stores each batch as one record (`queue.type=BatchCQ`), with stock clients. Apache and rmq
 * take turns on the store.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { run } from "../../src/cli/run.ts";
import { Driver, type Line } from "./driver.ts";
import {
  type BrokerSite,
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { eventually } from "../harness/until.ts";
import { newPair } from "./replica.ts";
import { interopTest, lazily } from "./suite.ts";

const isLong = process.env.RMQ_LONG === "1";
/** Batches in a round of `SendBatches`: of 1 to 4 messages, and a single one after each. */
const BATCHES = 4;
const ROUND_MESSAGES = 10 + BATCHES;
const ROUND_UNITS = 2 * BATCHES;
/** Small enough that files roll. */
const UNITS_PER_FILE = 10;
const MAKES: readonly Make[] = ["rmq", "apache-5.5.0", "rmq", "apache-5.5.0"];
const UNIT_BYTES = 46;

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const [driver, nameServer] = await Promise.all([
    Driver.start("5.5.0", workspace, { "rocketmq.client.rebalance.waitInterval": "1000" }),
    startNameServer("rmq", workspace),
  ]);
  return { workspace, driver, nameServer };
});

/** What one broker shows of the store. */
interface Looked {
  readonly lines: readonly Line[];
  /** What mqadmin prints, by command. */
  readonly printed: Readonly<Record<string, string[]>>;
}

/** A broker's turn with the store: what it found, what it was sent, what it shows then and leaves behind. */
interface Turn {
  readonly found: Looked | undefined;
  readonly sent: readonly Line[];
  readonly left: Looked;
  readonly units: readonly string[];
  readonly dump: readonly string[];
}

/** Each broker in turn opens the store and adds a round of batches. Those in the middle are killed. */
async function chain(): Promise<Turn[]> {
  const { workspace, driver, nameServer } = await world.get();
  const name = "batches";
  const namesrv = nameServer.address;
  const properties = {
    mappedFileSizeCommitLog: 1 << 20,
    mapperFileSizeBatchConsumeQueue: UNIT_BYTES * UNITS_PER_FILE,
    maxHashSlotNum: 100,
    maxIndexNum: 500,
  };
  const site = await newBrokerSite(workspace, { name, cluster: "ClusterB", namesrv, properties });
  const topic = `T_${name}`;
  const turns: Turn[] = [];
  let batch = { msgId: "", offsetMsgId: "" };
  const look = async (expect: number): Promise<Looked> => {
    const { lines } = await driver.mustRun("LookAtBatches", { namesrv, topic, group: "lookers", expect });
    const commands = {
      topicStatus: ["topicStatus", "-t", topic],
      queryMsgByUniqueKey: ["queryMsgByUniqueKey", "-t", topic, "-i", batch.msgId],
      queryMsgById: ["queryMsgById", "-t", topic, "-i", batch.offsetMsgId],
      queryMsgByOffset: ["queryMsgByOffset", "-t", topic, "-b", name, "-i", "0", "-o", "5"],
      queryCq: ["queryCq", "-t", topic, "-q", "0", "-i", "0", "-c", "5", "-b", site.address],
    };
    const printed: Record<string, string[]> = {};
    for (const [command, words] of Object.entries(commands)) {
      printed[command] = comparable(await driver.admin(...words, "-n", namesrv));
    }
    return { lines, printed };
  };
  for (const [turn, make] of MAKES.entries()) {
    const broker = await startBroker(make, site, workspace);
    try {
      await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
      if (turn === 0) {
        const words = ["-r", "1", "-w", "1", "-a", "+queue.type=BatchCQ"];
        await driver.admin("updateTopic", "-n", namesrv, "-b", site.address, "-t", topic, ...words);
      }
      const found = turn === 0 ? undefined : await look(ROUND_MESSAGES * turn);
      const sends = { namesrv, topic, group: "senders", count: BATCHES, prefix: `t${turn}` };
      const { lines: sent } = await driver.mustRun("SendBatches", sends);
      if (turn === 0) batch = sent[2].fields as typeof batch;
      const left = await look(ROUND_MESSAGES * (turn + 1));
      const isKilled = turn === 1 || turn === 2;
      // Queues are written in the background, and the comparison needs some units on disk.
      if (isKilled) await eventually(async () => unitsOf(site, topic).length > 0);
      await (isKilled ? broker.kill() : broker.stop());
      turns.push({ found, sent, left, units: unitsOf(site, topic), dump: await dump(site) });
    } finally {
      if (broker.isRunning) await broker.kill();
    }
  }
  return turns;
}

/** Drops rates and the paths of saved bodies. */
function comparable(printed: string): string[] {
  return printed.split("\n").map((line) => line.trim().replace(/\s+/g, " "))
    .filter((line) => line !== "" && !/Body Path|TPS/i.test(line));
}

/** The queue's units as hexadecimal digits. */
function unitsOf(site: BrokerSite, topic: string): string[] {
  assert.ok(!existsSync(join(site.storePath, "consumequeue", topic)), "queues of the other kind");
  const directory = join(site.storePath, "batchconsumequeue", topic, "0");
  const bytes = Buffer.concat(
    readdirSync(directory).sort().map((file) => readFileSync(join(directory, file))),
  );
  const units = Array.from({ length: bytes.length / UNIT_BYTES }, (_, at) => {
    return bytes.toString("hex", at * UNIT_BYTES, (at + 1) * UNIT_BYTES);
  });
  return units.filter((unit) => !/^0*$/.test(unit));
}

/** Every record of the log, one line each. */
async function dump(site: BrokerSite): Promise<string[]> {
  let out = "";
  await run(["store", "dump", site.storePath, "--json"], {
    print: (text) => void (out += text),
    complain: (text) => void (out += text),
    stopRequested: new Promise(() => {}),
  });
  return out.trim().split("\n");
}

/** The part of the output on which Apache and rmq agree. */
function answers({ lines }: Looked): unknown[] {
  return lines.map(({ kind, fields }) => [kind, fields]);
}

const TURNS = lazily(chain);
const chainTest = (name: string, check: (turns: Turn[]) => void) =>
  interopTest(
    `batch queues, ours and Apache's in turn: ${name}`,
    { needs: ["5.5.0"], isLong: true },
    async () => {
      check(await TURNS.get());
    },
  );

chainTest("a batch is one record, and its sender is told one id of it", (turns) => {
  for (const [turn, { sent }] of turns.entries()) {
    let next = ROUND_MESSAGES * turn;
    let size = 0;
    for (const { kind, fields } of sent) {
      const { ids, offsetIds, queueOffset } = fields;
      assert.deepEqual([ids, offsetIds, queueOffset], ["1", "1", String(next)], `${kind} of turn ${turn}`);
      next += kind === "BATCH" ? ++size : 1;
    }
  }
});
chainTest("what comes next shows the same messages from every offset, and in every tool", (turns) => {
  for (const [turn, { found }] of turns.entries()) {
    if (found === undefined) continue;
    const { left } = turns[turn - 1];
    assert.deepEqual(answers(found), answers(left));
    assert.deepEqual(found.printed, left.printed);
  }
});
chainTest("units and records of the others stay as they are, and new ones look alike", (turns) => {
  const { units: all, dump: log } = turns[turns.length - 1];
  assert.equal(all.length, ROUND_UNITS * turns.length);
  for (const { units, dump } of turns) {
    // A killed broker may not have written all units.
    assert.ok(units.length > 0);
    assert.deepEqual(all.slice(0, units.length), units);
    assert.deepEqual(log.slice(0, dump.length), dump);
  }
  const shape = (unit: string) => unit.slice(72);
  const ofTurn = (turn: number) => all.slice(ROUND_UNITS * turn, ROUND_UNITS * (turn + 1)).map(shape);
  for (const turn of [1, 2, 3]) assert.deepEqual(ofTurn(turn), ofTurn(0));
});

interopTest("push consumers get each message of a batch", { needs: ["5.5.0"], isLong: true }, async () => {
  const { workspace, driver, nameServer } = await world.get();
  const namesrv = nameServer.address;
  const name = "consume-batches";
  const site = await newBrokerSite(workspace, { name, cluster: "ClusterB", namesrv });
  const broker = await startBroker(underTest, site, workspace);
  const consume = async (topic: string, args: Record<string, string | number>) => {
    const words = ["-r", "1", "-w", "1", "-a", "+queue.type=BatchCQ"];
    await driver.admin("updateTopic", "-n", namesrv, "-b", site.address, "-t", topic, ...words);
    const result = await driver.mustRun("ConsumeBatches", { namesrv, topic, group: `g_${topic}`, ...args });
    return result.all("DELIVERY").map(({ body, reconsumeTimes, tags }) =>
      [body, reconsumeTimes, tags].join(" / ")
    ).sort();
  };
  const expected = (numbers: readonly number[]) =>
    [0, 1].flatMap((round) =>
      numbers.flatMap((at) => {
        const of = (times: number) => `round${round} ${at} / ${times} / ${at % 2 === 0 ? "even" : "odd"}`;
        return at === 1 ? [of(0), of(1)] : [of(0)];
      })
    ).sort();
  try {
    await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
    assert.deepEqual(
      await consume("All", {}),
      expected([0, 1, 2, 3, 4, 5]),
      "a refused one comes again alone",
    );
    // Apache's queue has no tags for a batch, so such a consumer receives nothing.
    if (underTest === "rmq") {
      assert.deepEqual(await consume("Odd", { tags: "odd", wanted: 3 }), expected([1, 3, 5]));
    }
  } finally {
    await broker.stop();
  }
});

const masters: readonly Make[] = isLong ? ["rmq", "apache-5.5.0"] : ["rmq"];
for (const make of masters) {
  interopTest(`a slave of ${make} has the same batch queue, also of a topic that it learns of late`, {
    needs: ["5.5.0"],
    isLong: true,
  }, async () => {
    const { workspace, driver, nameServer } = await world.get();
    const namesrv = nameServer.address;
    const name = `batches-of-${make.replaceAll(".", "_")}`;
    const topic = `S_${name}`;
    const properties = { mapperFileSizeBatchConsumeQueue: UNIT_BYTES * UNITS_PER_FILE };
    const pair = await newPair(workspace, { name, cluster: "ClusterB", namesrv, properties });
    try {
      await Promise.all([pair.master.start(make), pair.slave.start("rmq")]);
      await driver.mustRun("AwaitQueues", { namesrv, topic: name, count: 1 });
      const { address } = pair.master.site;
      const words = ["-r", "1", "-w", "1", "-a", "+queue.type=BatchCQ"];
      await driver.admin("updateTopic", "-n", namesrv, "-b", address, "-t", topic, ...words);
      // A single message comes first, because its record does not reveal the queue's type.
      await driver.mustRun("SendMany", { namesrv, topic, group: "g", prefix: "first", count: 1 });
      await driver.mustRun("SendBatches", { namesrv, topic, group: "g", count: BATCHES, prefix: "s" });
      await pair.caughtUp();
      await eventually(async () => {
        return (await pair.slave.api(pair.client).topics()).topics.get(topic)?.attributes.size === 1;
      });
    } finally {
      await pair.stop();
    }
    const units = unitsOf(pair.slave.site, topic);
    assert.equal(units.length, 1 + ROUND_UNITS);
    assert.deepEqual(units, unitsOf(pair.master.site, topic));
  });
}

world.teardown(async (started) => {
  await started.driver.stop();
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
