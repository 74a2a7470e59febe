// SPDX-License-Identifier: Apache-2.0
/** Random consumers, operators and faults on one broker, judged by the reference model after every step. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { BrokerPartsOptions } from "../../../harness/broker_parts.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyOf } from "../../../harness/requests.ts";
import { SEED, SeededRandom } from "../../../harness/seeded_random.ts";
import { type Delivery, Model, type Pop, type Rules } from "./model.ts";
import { messagesOf, placeOf, PopParts, type PoppedMessage } from "./parts.ts";

const STEPS = 300;
const QUEUE_IDS = [0, 1];
const TICK_MS = 250;
const LEASE_MS = 4 * TICK_MS;
/** Small log files make the journal write snapshots. */
const PAIRS = ["mappedFileSizeCommitLog=16384", "maxMessageSize=4096", "flushDiskType=SYNC_FLUSH"];

async function open(options: Pick<BrokerPartsOptions, "files" | "clock">): Promise<PopParts> {
  const parts = await PopParts.open({ ...options, pairs: PAIRS });
  const { retention } = parts.parts.store;
  retention.rules = { ...retention.rules, isDelivered: (topic) => !topic.startsWith("%DLQ%") };
  return parts;
}

interface Held {
  readonly message: PoppedMessage;
  readonly delivery: Delivery;
}

class Run {
  readonly history: string[] = [];
  readonly #random: SeededRandom;
  readonly #rules: Rules;
  readonly #model: Model;
  #parts: PopParts;
  #held: Held[] = [];
  /** Dead letters from before a rewind. */
  readonly #formerDead: string[] = [];
  #sentCount = 0;

  constructor(parts: PopParts, rules: Rules, seed: number) {
    this.#parts = parts;
    this.#rules = rules;
    this.#model = new Model(rules);
    this.#random = new SeededRandom(seed);
    this.#model.passTo(parts.parts.clock.nowMs());
  }

  async step(): Promise<void> {
    const actions: [weight: number, act: () => Promise<unknown>][] = [
      [16, () => this.#send()],
      [28, () => this.#pop()],
      [18, () => this.#ack()],
      [6, () => this.#change("report")],
      [4, () => this.#change("release")],
      [4, () => this.#change("renewal")],
      [3, () => this.#ackLate()],
      [16, () => this.#pass(this.#random.between(1, 4) * TICK_MS)],
      [2, () => this.#restart()],
      [0.5, () => this.#rewind()],
    ];
    let dice = this.#random.next() * actions.reduce((sum, [weight]) => sum + weight, 0);
    await actions.find(([weight]) => (dice -= weight) < 0)![1]();
    await this.#compare();
  }

  /** Acknowledges all that is left. Nothing may stay behind. */
  async drain(): Promise<void> {
    for (let round = 0; this.#model.open.length > 0; round++) {
      assert.ok(round < 1000, `${this.#model.open} never came`);
      if (await this.#pop() === 0) await this.#pass(LEASE_MS);
      while (this.#holding.length > 0) await this.#ack();
    }
    await this.#pass(4 * LEASE_MS);
    assert.equal(await this.#pop(), 0);
    await this.#compare();
    assert.equal(this.#parts.pop.cursors.pendingCount, 0);
    await this.#parts.close();
  }

  get #nowMs(): number {
    return this.#parts.parts.clock.nowMs();
  }

  get #holding(): Held[] {
    return this.#held.filter(({ message, delivery }) => this.#model.isHeld(message.body, delivery));
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.between(0, items.length - 1)];
  }

  async #send(): Promise<void> {
    const [key, queueId] = [this.#pick(["a", "a", "b", "c"]), this.#pick(QUEUE_IDS)];
    const body = `${key}${this.#sentCount++}`;
    // A time to live ends between two ticks, so that it never ties with a lease.
    const ttlMs = this.#rules.order !== "QUEUE" && this.#random.next() < 0.15
      ? this.#random.between(1, 16) * TICK_MS + 100
      : Infinity;
    const properties = { __SHARDINGKEY: key, ...ttlMs < Infinity && { TTL_MS: `${ttlMs}` } };
    const { code } = await this.#parts.parts.send({
      topic: "T",
      body,
      properties,
      header: { queueId: `${queueId}` },
    });
    assert.equal(code, ResponseCode.SUCCESS);
    this.history.push(`send ${body} to ${queueId}, to live ${ttlMs}`);
    this.#model.send({ body, queueId, key, expiryMs: this.#nowMs + ttlMs });
  }

  async #pop(): Promise<number> {
    const { order, maxAttempts, isRenewed } = this.#rules;
    const pop: Pop = {
      receiver: this.#pick(["x", "y"]),
      maxCount: this.#pick([1, 2, 5, 32]),
      isOneKey: order === "KEY" && this.#random.next() < 0.3,
      leaseMs: LEASE_MS,
    };
    const response = await this.#parts.popRaw({
      header: {
        maxMsgNums: `${pop.maxCount}`,
        invisibleTime: `${LEASE_MS}`,
        order: `${order !== "NONE"}`,
        orderByKey: `${order === "KEY"}`,
        oneKey: `${pop.isOneKey}`,
        renewed: `${isRenewed}`,
        receiver: pop.receiver,
        maxAttempts: maxAttempts < Infinity ? `${maxAttempts}` : undefined,
      },
    });
    const messages = messagesOf(response);
    const counts = response.fields!.orderCountInfo?.split(";") ?? [];
    const got = messages.map(({ body, queueId, queueOffset, reconsumeTimes }) => {
      const item = counts.find((one) => one.startsWith(`0 qo${queueId}%${queueOffset} `));
      return [body, 1 + Number(item?.split(" ")[2] ?? reconsumeTimes)] as const;
    });
    this.history.push(`pop ${JSON.stringify(pop)}: ${got.join(" ")}`);
    this.#held.push(
      ...this.#model.judge(pop, got).map((delivery, at) => ({ message: messages[at], delivery })),
    );
    return got.length;
  }

  async #ack(): Promise<void> {
    const held = this.#pick(this.#holding);
    if (held === undefined) return;
    this.history.push(`ack ${held.message.body}`);
    assert.equal((await this.#parts.ack(held.message)).code, ResponseCode.SUCCESS);
    this.#model.ack(held.message.body);
  }

  /** The receipt of a delivery that another has followed changes nothing. */
  async #ackLate(): Promise<void> {
    const current = this.#pick(this.#holding);
    const late = this.#held.find((one) => one.message.body === current?.message.body && one !== current);
    if (late === undefined) return;
    this.history.push(`late ack ${late.message.body}`);
    await this.#parts.ack(late.message);
  }

  async #change(kind: "report" | "release" | "renewal"): Promise<void> {
    const { isRenewed } = this.#rules;
    const held = this.#pick(this.#holding.filter(({ delivery }) => delivery.end === "silence"));
    if (held === undefined) return;
    const { message, delivery } = held;
    const invisibleMs = kind === "renewal" ? LEASE_MS : this.#random.between(1, 8) * TICK_MS;
    const { topic, queueId } = placeOf(message, "G");
    this.history.push(`${kind} ${message.body} for ${invisibleMs}`);
    const { code } = await this.#parts.ask(RequestCode.CHANGE_MESSAGE_INVISIBLETIME, {
      consumerGroup: "G",
      topic,
      queueId: `${queueId}`,
      offset: `${message.queueOffset}`,
      extraInfo: message.receipt,
      invisibleTime: `${invisibleMs}`,
      suspend: `${kind === "release"}`,
      renewal: `${kind === "renewal" && isRenewed}`,
    });
    assert.equal(code, ResponseCode.SUCCESS);
    delivery.deadlineMs = this.#nowMs + invisibleMs;
    if (kind === "release" || (kind === "report" && isRenewed)) delivery.end = kind;
  }

  async #pass(ms: number): Promise<void> {
    this.history.push(`pass ${ms}`);
    for (let passedMs = 0; passedMs < ms; passedMs += TICK_MS) {
      await this.#parts.pass(TICK_MS);
      // The copies of one tick wake the deadlines once more.
      this.#parts.parts.clock.advance(0);
      await this.#parts.settled();
      this.#model.passTo(this.#nowMs);
    }
  }

  async #restart(): Promise<void> {
    const { parts } = this.#parts;
    const how = this.#pick(["kill", "stop"]);
    // A start extends renewed leases. Their consumers are gone by then, so that the model need not know by how much.
    if (this.#rules.isRenewed) await this.#pass(LEASE_MS);
    this.history.push(how);
    if (how === "stop") await this.#parts.close();
    const files = how === "stop" ? parts.files : parts.files.kill();
    this.#parts = await open({ files, clock: new ManualClock(this.#nowMs) });
    this.#model.restart();
    await this.#pass(this.#rules.isRenewed ? LEASE_MS : TICK_MS);
  }

  /** Only for ordered groups: what a reset does with the copies of retries is tested with resets. */
  async #rewind(): Promise<void> {
    if (this.#rules.order === "NONE") return;
    this.history.push("rewind");
    for (const queueId of QUEUE_IDS) this.#parts.parts.offsets.reset("G", "T", queueId, 0);
    await this.#parts.pop.cursors.flushMoves();
    await this.#parts.parts.offsets.flush();
    this.#formerDead.push(...this.#model.dead);
    this.#model.rewind();
  }

  async #compare(): Promise<void> {
    await this.#parts.settled();
    const { parts: { store, offsets }, pop: { cursors } } = this.#parts;
    let lag = 0;
    for (const [topic, queueId] of [["T", 0], ["T", 1], ["%RETRY%G_T", 0]] as const) {
      const cursor = cursors.find(topic, "G", queueId);
      const next = Math.max(0, cursors.nextOf(topic, "G", queueId));
      lag += store.maxOffset(topic, queueId) - next + (cursor?.pending.size ?? 0);
      assert.ok(
        offsets.query("G", topic, queueId) <= (cursor?.floor ?? next),
        "the offset has passed a message",
      );
    }
    const { open, expiredCount, dead } = this.#model;
    assert.ok(lag >= open.length && lag <= open.length + 2 * expiredCount, `a lag of ${lag} for ${open}`);
    const letters: string[] = [];
    while (letters.length < store.maxOffset("%DLQ%G", 0)) {
      const { records } = await store.getMessages("%DLQ%G", 0, letters.length, { maxCount: 32 });
      letters.push(...decodeRecords(records).map(bodyOf));
    }
    assert.deepEqual(letters.sort(), [...this.#formerDead, ...dead].sort());
  }
}

const CASES: Rules[] = [
  { order: "NONE", maxAttempts: Infinity, isRenewed: false },
  { order: "NONE", maxAttempts: 3, isRenewed: false },
  { order: "NONE", maxAttempts: 2, isRenewed: true },
  { order: "NONE", maxAttempts: 1, isRenewed: true },
  { order: "QUEUE", maxAttempts: Infinity, isRenewed: false },
  { order: "KEY", maxAttempts: 1, isRenewed: false },
  { order: "KEY", maxAttempts: 4, isRenewed: false },
  { order: "KEY", maxAttempts: 3, isRenewed: true },
];

for (const [index, rules] of CASES.entries()) {
  const { order, maxAttempts, isRenewed } = rules;
  test(`the broker agrees with the model: order ${order}, ${maxAttempts} attempts, renewed ${isRenewed}`, async () => {
    const parts = await open({});
    parts.parts.createTopic("T", QUEUE_IDS.length);
    const run = new Run(parts, rules, SEED + index);
    // The broker draws the queue that a pop reads first.
    const [draws, { random }] = [new SeededRandom(SEED), Math];
    Math.random = () => draws.next();
    try {
      for (let step = 0; step < STEPS; step++) await run.step();
      await run.drain();
    } catch (error) {
      throw new Error(`RMQ_SEED=${SEED}, after:\n${run.history.slice(-25).join("\n")}\n${error}`, {
        cause: error,
      });
    } finally {
      Math.random = random;
    }
  });
}
