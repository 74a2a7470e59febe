// SPDX-License-Identifier: Apache-2.0
/** The feeds of an AMQP worker and a broker in memory, on one manual clock. Consumers stand in for links. */
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { postable, type ServiceCall, type TopicInfo } from "../../../src/amqp/channel.ts";
import { AmqpCluster } from "../../../src/amqp/cluster/cluster.ts";
import { SessionSender } from "../../../src/amqp/cluster/sender.ts";
import type { Context } from "../../../src/amqp/context.ts";
import { noCounts } from "../../../src/amqp/counts.ts";
import type { UnsettledMessage } from "../../../src/amqp/delivery/feed.ts";
import { Feeds } from "../../../src/amqp/delivery/feeds.ts";
import { commit } from "../../../src/amqp/endpoint/commit.ts";
import { putTopic } from "../../../src/requests/topics.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig } from "../../harness/memory_broker.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { turns } from "../../harness/until.ts";

const ADDRESS = "127.0.0.1:10911";
const TOPIC = "q";
const INFO: TopicInfo = {
  masters: [{ name: "broker-a", address: ADDRESS, readQueueCount: 1, writeQueueCount: 1 }],
  isStatic: false,
  attributes: new Map(),
};
const QUEUE = {
  address: TOPIC,
  isTopic: false,
  isDynamic: false,
  isDurable: false,
  isShared: false,
  isGlobal: false,
  isBrowser: false,
  selector: "",
  noLocal: false,
};
const TICK_MS = 500;
const STEP_MS = 250;
/** Enough for a few requests, one after another. */
const TURNS_PER_STEP = 10;

export const bodyOf = ({ message }: UnsettledMessage) => Buffer.from(message.body).toString();

export async function startFeedWorld(
  broker: Pick<MemoryBroker, "ask">,
  clock: ManualClock,
  { settings }: ReturnType<typeof memoryBrokerConfig>,
) {
  let pullCount = 0;
  const request = async (request: OutgoingRequest) => {
    if (request.code === RequestCode.PULL_MESSAGE) pullCount++;
    const { code, remark = null, fields = null, body } = (await broker.ask(request))!;
    return { code, remark, fields, body: body ? postable([body].flat()) : null };
  };
  const ask =
    (async (service: string, question: OutgoingRequest) =>
      service === "request" ? await request(question) : INFO) as ServiceCall;
  const workerSettings = () => ({ ...settings, address: ADDRESS, clientTls: undefined });
  const cluster = new AmqpCluster(clock, ask, workerSettings);
  const context: Context = { clock, settings: workerSettings, cluster, counts: noCounts(), log() {} };
  const feeds = new Feeds(context);
  const sender = new SessionSender(context);
  const admin = cluster.peer(ADDRESS);
  clock.every(TICK_MS, () => feeds.tick());
  await putTopic(admin, topicConfig(TOPIC, { readQueueNums: 1, writeQueueNums: 1 }));
  return {
    admin,
    clock,
    counts: context.counts.messagesOut,
    async send(...bodies: string[]) {
      for (const body of bodies) {
        const draft = { body: Buffer.from(body), properties: "", bornTimestampMs: clock.nowMs() };
        await sender.store(sender.place(TOPIC, INFO.masters, draft));
      }
    },
    /** Adds a consumer of the queue `q` that always has room. */
    async consume(deliver: (held: UnsettledMessage) => void) {
      const client = { clientId: "app", async authorize() {} };
      const consumer = { room: 100, filter: undefined, deliver };
      await feeds.attach({ client, source: QUEUE, name: "", consumer, onError() {} });
      return consumer;
    },
    commit: (held: UnsettledMessage) => commit(context, [], [[held, "accepted"]]),
    get pullCount() {
      return pullCount;
    },
    async publish(body: string, properties: Record<string, string>) {
      const text = encodeProperties(new Map(Object.entries(properties)));
      const draft = { body: Buffer.from(body), properties: text, bornTimestampMs: clock.nowMs() };
      await sender.store(sender.place(TOPIC, INFO.masters, draft));
    },
    /** Adds a non-durable subscriber of `q`, which accepts each message. @returns it, to change its `room` */
    async subscribe(selector: string, onMessage: (held: UnsettledMessage) => void) {
      const client = { clientId: "app", async authorize() {} };
      const deliver = (held: UnsettledMessage) => {
        onMessage(held);
        void held.feed.settle(held, "accepted");
      };
      const consumer = { room: 100, filter: undefined, deliver };
      await feeds.attach({
        client,
        source: { ...QUEUE, isTopic: true, selector },
        name: "",
        consumer,
        onError() {},
      });
      return consumer;
    },
    async advance(ms: number) {
      await turns(TURNS_PER_STEP);
      for (let leftMs = ms; leftMs > 0; leftMs -= STEP_MS) {
        clock.advance(Math.min(STEP_MS, leftMs));
        await turns(TURNS_PER_STEP);
      }
    },
  };
}

export type FeedWorld = Awaited<ReturnType<typeof startFeedWorld>>;

export function feedTest(
  name: string,
  run: (world: FeedWorld) => Promise<void>,
): void {
  test(name, { timeout: 120_000 }, async () => {
    const clock = new ManualClock();
    const config = memoryBrokerConfig();
    const broker = (await MemoryBroker.start(config, new MemoryFiles(), clock))!;
    try {
      await run(await startFeedWorld(broker, clock, config));
    } finally {
      await broker.stop();
    }
  });
}
