// SPDX-License-Identifier: Apache-2.0
/**
 * Messages that a SYNC_MASTER acknowledged are on its slave after a kill, with Apache or rmq in either role.
 * Whichever is killed, the logs end up identical.
 *
 * Starts of Apache brokers take their time: pairs with 4.9.7 are tried with RMQ_LONG=1 only.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { Producer } from "../../src/client/producer.ts";
import { eventually, until } from "../harness/until.ts";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import { newPair, type Pair } from "./replica.ts";
import { type Make, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest, lazily, VERSIONS } from "./suite.ts";

const SENDERS = 8;

const world = lazily(async () => {
  const workspace = await Workspace.create();
  return { workspace, nameServer: await startNameServer("rmq", workspace) };
});

/** Producers that send until stopped, and record the results. */
class Load {
  readonly #producer: Producer;
  readonly #topic: string;
  #sentCount = 0;
  #isOver = false;
  #running: Promise<unknown>;
  /** Bodies that were acknowledged as being on a slave. */
  readonly acknowledged: string[] = [];

  constructor(nameServers: string, topic: string) {
    this.#producer = new Producer({ nameServers, group: "load", retries: 0, timeoutMs: 8000 });
    this.#topic = topic;
    this.#running = Promise.all(Array.from({ length: SENDERS }, () => this.#send()));
  }

  async #send(): Promise<void> {
    while (!this.#isOver) {
      const body = `<${this.#topic} ${++this.#sentCount} ${"x".repeat(this.#sentCount % 700)}>`;
      try {
        const { status } = await this.#producer.send({ topic: this.#topic, body });
        if (status === "SEND_OK") this.acknowledged.push(body);
        else await setTimeout(50);
      } catch {
        await setTimeout(50);
      }
      await setTimeout(2);
    }
  }

  /** Resolves when the given number of further messages has been acknowledged. */
  async more(count: number): Promise<void> {
    const target = this.acknowledged.length + count;
    await until(() => this.acknowledged.length >= target);
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    this.#producer.stop();
    await this.#running;
  }
}

async function withPair(
  makes: { master: Make; slave: Make },
  use: (pair: Pair, load: Load) => Promise<void>,
): Promise<void> {
  const { workspace, nameServer } = await world.get();
  const name = `sync_${makes.master}_${makes.slave}`.replaceAll(/[.-]/g, "_");
  const pair = await newPair(workspace, {
    name,
    cluster: "C",
    namesrv: nameServer.address,
    properties: { registerNameServerPeriod: 10_000 },
    // Without this, an Apache 5.x master does not wait for slaves.
    master: {
      brokerRole: "SYNC_MASTER",
      ...(makes.master === "apache-5.5.0" ? { inSyncReplicas: 2, totalReplicas: 2 } : {}),
    },
  });
  let load: Load | undefined;
  try {
    await pair.master.start(makes.master);
    await pair.slave.start(makes.slave);
    load = new Load(nameServer.address, `Sync_${name}`);
    await use(pair, load);
  } finally {
    await load?.stop();
    await pair.stop();
  }
}

async function checkAcknowledged(pair: Pair, load: Load): Promise<void> {
  const log = (await pair.slave.logBytes(Infinity)).toString("latin1");
  const there = new Set(log.match(/<Sync_\w+ [0-9]+ x*>/g));
  const missing = load.acknowledged.filter((body) => !there.has(body));
  assert.deepEqual(missing.slice(0, 3), [], `${missing.length} of ${load.acknowledged.length} are missing`);
}

async function checkSameLog(pair: Pair): Promise<void> {
  await pair.caughtUp();
  const { maxOffset } = await pair.master.api(pair.client).log();
  const [theirs, ours] = await Promise.all([pair.master.logBytes(maxOffset), pair.slave.logBytes(maxOffset)]);
  const at = theirs.findIndex((byte, index) => byte !== ours[index]);
  assert.equal(Buffer.compare(theirs, ours), 0, `the logs differ at ${at}`);
}

function pairing(master: Make, slave: Make, needs: ApacheVersion[]): void {
  interopTest(`what ${master} as SYNC_MASTER has acknowledged is on its slave, ${slave}`, {
    needs,
    onlyRmq: true,
    isLong: slave !== "rmq",
  }, () =>
    withPair({ master, slave }, async (pair, load) => {
      await load.more(200);
      await pair.slave.kill();
      await pair.slave.start(slave);
      await load.more(400);
      await pair.master.kill();
      await checkAcknowledged(pair, load);
      await pair.master.start(master);
      await load.more(200);
      await load.stop();
      await checkAcknowledged(pair, load);
      await checkSameLog(pair);
    }));
}

pairing("rmq", "rmq", []);
for (const version of VERSIONS) {
  if (version === "4.9.7" && process.env.RMQ_LONG !== "1") continue;
  pairing("rmq", `apache-${version}`, [version]);
  pairing(`apache-${version}`, "rmq", [version]);
}

interopTest("a SYNC_MASTER without a slave tells so at once, and stores all the same", {
  needs: [],
  onlyRmq: true,
}, async () => {
  const { workspace, nameServer } = await world.get();
  const namesrv = nameServer.address;
  const properties = { brokerRole: "SYNC_MASTER" };
  const pair = await newPair(workspace, { name: "alone", cluster: "C", namesrv, master: properties });
  const producer = new Producer({ nameServers: namesrv, group: "alone", retries: 0 });
  try {
    await pair.master.start("rmq");
    await eventually(async () => {
      const startMs = performance.now();
      // it serves before the name server knows it
      const sent = await producer.send({ topic: "Alone", body: "x", queueId: 0 }).catch((error: Error) =>
        error
      );
      if (sent instanceof Error) return assert.match(sent.message, /no writable queue/), false;
      assert.equal(sent.status, "SLAVE_NOT_AVAILABLE");
      return sent.queueOffset >= 0 && performance.now() - startMs < 1000;
    });
  } finally {
    producer.stop();
    await pair.stop();
  }
});

world.teardown(async (started) => {
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
