// SPDX-License-Identifier: Apache-2.0
/** Two clusters in this process, `east` and `west`, and the mirror's commands between them. */
import assert from "node:assert/strict";
import { closeSync, fstatSync, ftruncateSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Cluster, type ClusterOptions } from "../../../src/admin/cluster.ts";
import { type SavedOptions, writeContexts } from "../../../src/cli/admin/contexts.ts";
import { groupConfig } from "../../../src/protocol/bodies/subscription_group.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { type AdminPeer, answerTo, ask } from "../../../src/requests/ask.ts";
import { putGroup } from "../../../src/requests/groups.ts";
import { pull } from "../../../src/requests/messages.ts";
import { consumeStats, writeOffset } from "../../../src/requests/offsets.ts";
import type { ReceivedMessage } from "../../../src/requests/received_message.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { assertDocumented, type Outcome, Rmq } from "../cli/admin/rmq.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { type Sending, sendRequest } from "../../harness/requests.ts";
import { sparingly } from "../../harness/until.ts";

const TIMEOUT_MS = 60_000;

/** The rights that the manual lists, for the topic `orders`. */
export const SOURCE_RIGHTS = {
  "Cluster:*": "Get",
  "Topic:orders": "Sub,Get,Create",
  "Topic:SCHEDULE_TOPIC_XXXX": "Sub,Get",
  "Topic:rmq_sys_wheel_timer": "Sub,Get",
  "Group:*": "Sub,Get",
};
export const TARGET_RIGHTS = {
  "Cluster:*": "Get,Update",
  "Topic:orders": "Pub,Get,Create",
  "Group:*": "Sub,Get,Create,Update",
};

export const bodiesOf = (messages: readonly ReceivedMessage[]) =>
  messages.map(({ body }) => new TextDecoder().decode(body));

export const numbered = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => `${prefix}${index}`);

/** The messages of a queue from `offset` on. */
export async function readQueue(master: AdminPeer, topic: string, queueId: number, offset = 0) {
  const messages: ReceivedMessage[] = [];
  for (;;) {
    const pulled = await pull(master, { topic, queueId, offset, maxCount: 1000 });
    messages.push(...pulled.messages);
    if (pulled.nextOffset >= pulled.maxOffset) return messages;
    offset = pulled.nextOffset;
  }
}

/** Every queue of a topic, by master and queue id. With `group`, only what that group has not consumed. */
export async function readTopic(options: Omit<ClusterOptions, "timeoutMs">, topic: string, group?: string) {
  const cluster = new Cluster({ ...options, timeoutMs: TIMEOUT_MS });
  try {
    const queues: ReceivedMessage[][] = [];
    for (const master of await cluster.masters()) {
      const count = (await topicConfigOf(master, topic))?.readQueueNums ?? 0;
      const table = group && count > 0 ? (await consumeStats(master, group, topic)).offsetTable : [];
      for (let queueId = 0; queueId < count; queueId++) {
        const offset = table.find(([queue]) => queue.queueId === queueId)?.[1].consumerOffset;
        queues.push(await readQueue(master, topic, queueId, offset));
      }
    }
    return queues;
  } finally {
    cluster.close();
  }
}

/** Runs `rmq mirror` with saved contexts. */
export class Mirrors {
  readonly environment = { XDG_CONFIG_HOME: mkdtempSync(join(tmpdir(), "rmq-mirror-")) };
  /** What all runs have printed. */
  log = "";
  readonly #stops: (() => Promise<void>)[] = [];

  constructor(contexts: Record<string, SavedOptions>) {
    writeContexts(this.environment, { current: undefined, contexts: new Map(Object.entries(contexts)) });
  }

  /** @returns a function that stops the mirror */
  run(topics: string, { from = "east", to = "west", more = [] as string[] } = {}): () => Promise<void> {
    const { promise: stopRequested, resolve } = Promise.withResolvers<void>();
    const args = ["mirror", "run", "--from", from, "--to", to, "--topics", topics, ...more];
    const print = (text: string) => void (this.log += text);
    const ended = new Rmq("").run(args, { environment: this.environment, stopRequested, print });
    const stop = async () => {
      resolve();
      assert.deepEqual(await ended, { status: 0, out: "", err: "" });
    };
    this.#stops.push(stop);
    return stop;
  }

  command(name: string, more: readonly string[] = [], { from = "east", to = "west" } = {}): Promise<Outcome> {
    return new Rmq("").run(["mirror", name, "--from", from, "--to", to, ...more], {
      environment: this.environment,
    });
  }

  async json(name: string, more: readonly string[] = [], way = {}) {
    const { status, out, err } = await this.command(name, [...more, "--json"], way);
    assert.deepEqual([status, err], [0, ""], this.log);
    await assertDocumented(["mirror", name], JSON.parse(out));
    return JSON.parse(out);
  }

  /** Runs a mirror until it has caught up. */
  async copy(topics: string, way = {}, setCount = 1): Promise<void> {
    const stop = this.run(topics, way);
    await this.caughtUp(way, setCount);
    await stop();
  }

  /** Resolves once the target has all that the source has now. */
  async caughtUp(way = {}, setCount = 1): Promise<void> {
    const sinceMs = Date.now();
    await sparingly(async () => {
      const sets: { completeMs: number }[] =
        JSON.parse((await this.command("status", ["--json"], way)).out).sets;
      return sets.length === setCount && sets.every(({ completeMs }) => completeMs > sinceMs);
    }).catch((cause) => {
      throw new Error(`the mirror has not caught up:\n${this.log}`, { cause });
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#stops.map((stop) => stop()));
    rmSync(this.environment.XDG_CONFIG_HOME, { recursive: true });
  }
}

/** A cluster whose sets each have one broker. */
export class TestSite {
  readonly rmq: Rmq;
  readonly #cluster: Cluster;

  static async start(setNames: readonly string[], ...pairs: string[]): Promise<TestSite> {
    const set = await newBrokerSet(
      "messageDelayLevel=1s 1h",
      "timerPrecisionMs=100",
      "flushCommitLogLeastPages=0",
      ...pairs,
    );
    const members: Member[] = [];
    for (const name of setNames) members.push(await set.member(name, `brokerName=${name}`));
    await Promise.all(members.map((member) => member.start()));
    return new TestSite(set, members, set.nameServer.address);
  }

  private constructor(
    readonly set: BrokerSet,
    readonly members: readonly Member[],
    readonly nameServers: string,
  ) {
    this.rmq = new Rmq(nameServers);
    this.#cluster = new Cluster({ nameServers, timeoutMs: TIMEOUT_MS });
  }

  master(index = 0): AdminPeer {
    return this.#cluster.at(this.members[index].address);
  }

  /** Each body is also the message's id and key. @returns the fields of the last response */
  async send(topic: string, bodies: readonly string[], sending: Partial<Sending> & { set?: number } = {}) {
    const answers = await Promise.all(bodies.map((text) => {
      const properties = { UNIQ_KEY: text, KEYS: text, ...sending.properties };
      const { code, fields, body } = sendRequest({ topic, body: text, ...sending, properties });
      return answerTo(this.master(sending.set), code, fields, body ?? undefined);
    }));
    for (const { code, remark } of answers) assert.equal(code, ResponseCode.SUCCESS, remark ?? "");
    return answers.at(-1)!.fields!;
  }

  async commit(group: string, topic: string, offset: number, set = 0): Promise<void> {
    await putGroup(this.master(set), groupConfig(group));
    await writeOffset(this.master(set), { group, topic, queueId: 0, offset });
  }

  /** Sends the message at `offset` of the topic's first queue back, as a pull consumer that has failed does. */
  async fail(group: string, topic: string, offset: number, delayLevel: number): Promise<void> {
    const [{ physicalOffset }] = await readQueue(this.master(), topic, 0, offset);
    const fields = {
      group,
      offset: String(physicalOffset),
      delayLevel: String(delayLevel),
      unitMode: "false",
    };
    await ask(this.master(), RequestCode.CONSUMER_SEND_MSG_BACK, fields);
  }

  /** The bodies of all queues, or those that a group has not consumed. */
  async bodies(topic: string, group?: string): Promise<string[]> {
    return bodiesOf((await readTopic(this, topic, group)).flat());
  }

  /** Restarts the first broker without its log from `offset` on, as a crash or an asynchronous slave leaves it. */
  async loseLogFrom(offset: number): Promise<void> {
    const [member] = this.members;
    await member.stop();
    const file = openSync(join(member.store, "commitlog", "0".repeat(20)), "r+");
    const { size } = fstatSync(file);
    ftruncateSync(file, offset);
    ftruncateSync(file, size);
    closeSync(file);
    for (
      const name of [
        "consumequeue",
        "index",
        "checkpoint",
        "rmq/clean_stop.json",
        "rmq/queues.json",
        "rmq/settled",
      ]
    ) {
      rmSync(join(member.store, name), { recursive: true, force: true });
    }
    writeFileSync(join(member.store, "abort"), "");
    await member.start();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#cluster.close();
    await this.set.stop();
  }
}

/** `east` has the topic `orders`, with one queue on each set. */
export async function twoSites(
  { eastSets = ["east-a"], westSets = ["west-a"], eastPairs = [] as string[], westPairs = [] as string[] } =
    {},
) {
  const [east, west] = await Promise.all([
    TestSite.start(eastSets, ...eastPairs),
    TestSite.start(westSets, ...westPairs),
  ]);
  const mirrors = new Mirrors({ east: { namesrv: east.nameServers }, west: { namesrv: west.nameServers } });
  await east.rmq.ok("topic", "create", "orders", "--queues", "1");
  return {
    east,
    west,
    mirrors,
    async [Symbol.asyncDispose]() {
      for (const one of [mirrors, east, west]) await one[Symbol.asyncDispose]();
    },
  };
}
