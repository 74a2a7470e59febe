// SPDX-License-Identifier: Apache-2.0
/** Runs a benchmark against a cluster: senders, consumers or both, on a topic that exists. */
import { BENCH_GROUP_PREFIX } from "../../protocol/topic_name.ts";
import { randomInt } from "node:crypto";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { systemClock } from "../../base/loop/system_clock.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { readableQueueCount, writableQueueCount } from "../../protocol/topic_rules.ts";
import type { Broker, Cluster } from "../cluster.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { BenchConsumers, type ConsumeLoad } from "./consuming.ts";
import { type BrokerCost, costsOf, takeReadings } from "./costs.ts";
import { Meter, type Throughput } from "./meter.ts";
import { Pace } from "./pace.ts";
import { BenchSenders, type SendLoad } from "./sending.ts";
import { readStamp } from "./stamp.ts";

const PROGRESS_MS = 250;
const MAX_TIMER_MS = 2 ** 31 - 1;

export interface Plan {
  readonly topic: string;
  /** The masters that have the topic. */
  readonly masters: readonly (readonly [Broker, TopicConfig])[];
  readonly send: SendLoad | undefined;
  readonly consume: ConsumeLoad | undefined;
  /** The limits apply to the senders if there are any. Each may be Infinity. */
  readonly perSecond: number;
  readonly maxCount: number;
  readonly durationMs: number;
  readonly warmUpMs: number;
  /** Ends the run early, with a result. */
  readonly stopRequested: Promise<void>;
  onProgress(sentCount: number, consumedCount: number): void;
}

export interface BenchResult {
  readonly measuredMs: number;
  readonly send: (Throughput & { readonly errors: { error: string; messages: number }[] }) | null;
  /** `missing` counts confirmed messages that did not arrive; it is null without senders. */
  readonly consume: (Throughput & { readonly missing: number | null }) | null;
  readonly brokers: readonly BrokerCost[];
  /** The processor time of the benchmark itself; 1 is one core. */
  readonly clientCores: number;
}

export class Bench {
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #runId = randomInt(2 ** 32);
  readonly #pace: Pace;
  readonly #sent = new Meter();
  readonly #consumed = new Meter();
  readonly #timers = new AbortController();
  /** Resolves when the consumers have `#expectedCount` messages. */
  readonly #caughtUp = Promise.withResolvers<void>();
  #expectedCount = Infinity;

  constructor(cluster: Cluster, plan: Plan) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#pace = new Pace(systemClock, plan.perSecond, plan.maxCount);
  }

  async run(): Promise<BenchResult> {
    const { consume, maxCount, topic, onProgress } = this.#plan;
    const sending = this.#newSending();
    const consuming = this.#newConsuming();
    const progress = setInterval(
      () => onProgress(this.#sent.totalCount, this.#consumed.totalCount),
      PROGRESS_MS,
    );
    try {
      await sending?.connect();
      const backlogCount = await consuming?.prepare() ?? 0;
      if (sending === undefined) {
        this.#expectedCount = Math.min(maxCount, consume!.from === "first" ? backlogCount : Infinity);
        if (this.#expectedCount === 0) {
          throw new Error(`${topic} has no messages; run \`rmq bench send\` first.`);
        }
      }
      return await this.#measure(sending, consuming);
    } finally {
      clearInterval(progress);
      this.#timers.abort();
      this.#pace.stop();
      sending?.close();
      await consuming?.close();
    }
  }

  async #measure(
    sending: BenchSenders | undefined,
    consuming: BenchConsumers | undefined,
  ): Promise<BenchResult> {
    const { masters, warmUpMs, durationMs, stopRequested } = this.#plan;
    const brokers = (await this.#cluster.brokers()).filter(({ name }) =>
      masters.some(([master]) => master.name === name)
    );
    let before = await takeReadings(brokers);
    let [startMs, startCpu] = [performance.now(), process.cpuUsage()];
    await consuming?.start();
    const working = sending?.run() ?? this.#caughtUp.promise;
    const interrupted = Promise.race([working, stopRequested]).then(() => true);
    if (warmUpMs > 0 && !await Promise.race([interrupted, this.#pause(warmUpMs)])) {
      before = await takeReadings(brokers);
      [startMs, startCpu] = [performance.now(), process.cpuUsage()];
      this.#sent.restart();
      this.#consumed.restart();
    }
    await Promise.race([interrupted, this.#pause(durationMs)]);
    this.#pace.stop();
    if (sending !== undefined) await working;
    const send = sending && { ...this.#sent.over(performance.now() - startMs), errors: errorsOf(sending) };
    if (sending && consuming) await this.#awaitConsumers();
    const measuredMs = performance.now() - startMs;
    const missing = sending ? Math.max(0, this.#sent.totalCount - this.#consumed.totalCount) : null;
    const consume = consuming && { ...this.#consumed.over(measuredMs), missing };
    const { user, system } = process.cpuUsage(startCpu);
    return {
      measuredMs,
      send: send ?? null,
      consume: consume ?? null,
      brokers: costsOf(brokers, before, await takeReadings(brokers), sending ? "stored" : "delivered"),
      clientCores: (user + system) / 1000 / measuredMs,
    };
  }

  /** Waits until the consumers have all that was sent, or get nothing for a request's timeout. */
  async #awaitConsumers(): Promise<void> {
    const { masters: [[{ timeoutMs }]], stopRequested } = this.#plan;
    this.#expectedCount = this.#sent.totalCount;
    const ended = Promise.race([this.#caughtUp.promise, stopRequested]).then(() => true);
    for (
      let count = -1;
      this.#consumed.totalCount > count && this.#consumed.totalCount < this.#expectedCount;
    ) {
      count = this.#consumed.totalCount;
      if (await Promise.race([ended, this.#pause(timeoutMs)])) return;
    }
  }

  async #onMessages(messages: ReceivedMessage[]): Promise<void> {
    const { send, consume } = this.#plan;
    const count = send ? messages.length : (await this.#pace.take(messages.length))?.count ?? 0;
    for (const { body } of messages.slice(0, count)) {
      const stamp = readStamp(body);
      if (send && stamp?.runId !== this.#runId) continue;
      // The age of a backlog is no latency.
      this.#consumed.add(1, body.length, consume!.from === "last" ? stamp?.ageMs : undefined);
    }
    if (this.#consumed.totalCount >= this.#expectedCount) this.#caughtUp.resolve();
  }

  /** Ends with the run at the latest. */
  #pause(ms: number): Promise<void> {
    return setTimeout(Math.min(ms, MAX_TIMER_MS), undefined, { signal: this.#timers.signal }).catch(() => {});
  }

  #newSending(): BenchSenders | undefined {
    const { send, topic } = this.#plan;
    if (send === undefined) return undefined;
    const masters = this.#mastersWith(
      (queues) => writableQueueCount(queues),
      "written",
    );
    return new BenchSenders({
      ...send,
      ...this.#cluster.producerOptions,
      topic,
      runId: this.#runId,
      masters: masters.map(([{ address }, queueCount]) => ({ address, queueCount })),
      pace: this.#pace,
      meter: this.#sent,
    });
  }

  #newConsuming(): BenchConsumers | undefined {
    const { consume, topic } = this.#plan;
    return consume && new BenchConsumers({
      ...consume,
      cluster: this.#cluster,
      topic,
      group: `${BENCH_GROUP_PREFIX}${this.#runId.toString(16)}`,
      masters: this.#mastersWith((queues) => readableQueueCount(queues), "read"),
      onMessages: (messages) => this.#onMessages(messages),
    });
  }

  #mastersWith(queueCountOf: (config: TopicConfig) => number, use: string): [Broker, number][] {
    const masters = this.#plan.masters.map((
      [broker, config],
    ): [Broker, number] => [broker, queueCountOf(config)]);
    const usable = masters.filter(([, queueCount]) => queueCount > 0);
    if (usable.length === 0) throw new Error(`${this.#plan.topic} has no queue that can be ${use}.`);
    return usable;
  }
}

function errorsOf({ failures }: BenchSenders): { error: string; messages: number }[] {
  return Array.from(failures, ([error, messages]) => ({ error, messages }));
}
