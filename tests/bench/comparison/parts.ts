// SPDX-License-Identifier: Apache-2.0
/** The parts of the comparison. Each starts the servers that it needs, and can run alone. */
import { median } from "../figures.ts";
import { aim, startStandIn } from "../generator.ts";
import type { Server as GrpcServer } from "../grpc/loads.ts";
import { startNatsServer } from "../grpc/nats_server.ts";
import { startServer } from "../grpc/servers.ts";
import type { Kafka } from "../kafka.ts";
import { processMemory } from "../machine.ts";
import { dropFromPageCache, filesBelow, shareInPageCache } from "../page_cache.ts";
import { GRPC_SENDERS, receiver, sampling } from "./grpc_loads.ts";
import {
  productionOfApache,
  productionOfKafka,
  productionOfNats,
  productionOfRmq,
} from "./production/part.ts";
import { type Backlog, fill, loading, reading, sending, type Server } from "./remoting_loads.ts";
import type { Figures, PartName, Row, ServerName } from "./results.ts";
import type { Broker } from "./site.ts";
import { compare, type Contender, type Context, measure, type Sample, warmUp } from "./turns.ts";

type Rows = Record<string, Row>;

export interface PartRunner {
  run(context: Context): Promise<Rows>;
  /** What it needs with usual warm-ups, on two idle cores. Earlier parts leave it this time. */
  readonly leastSeconds: number;
  /** Whether it uses the Apache broker of the parts before it. */
  readonly sharesServers: boolean;
}

export const PARTS: Record<PartName, PartRunner> = {
  start: { run: start, leastSeconds: 20, sharesServers: false },
  sends: { run: sends, leastSeconds: 280, sharesServers: true },
  backlog: { run: backlog, leastSeconds: 165, sharesServers: true },
  latency: { run: latency, leastSeconds: 280, sharesServers: true },
  cold: { run: cold, leastSeconds: 90, sharesServers: true },
  grpc: { run: grpc, leastSeconds: 260, sharesServers: false },
  sync: { run: sync, leastSeconds: 110, sharesServers: false },
  "set-rmq": { run: productionOfRmq, leastSeconds: 160, sharesServers: false },
  "set-nats": { run: productionOfNats, leastSeconds: 80, sharesServers: false },
  "set-kafka": { run: productionOfKafka, leastSeconds: 400, sharesServers: false },
  "set-apache": { run: productionOfApache, leastSeconds: 540, sharesServers: false },
};

async function start({ site, plan }: Context): Promise<Rows> {
  const empty: Row = {};
  for (const name of ["rmq", "Apache"] as const) {
    const rounds: Figures[] = [];
    while (rounds.length < plan.rounds) {
      const { startMs, pid } = await site.newBroker(name, "ASYNC_FLUSH");
      rounds.push({ startMs, residentBytes: processMemory(pid).residentBytes });
      await site.endPart();
    }
    empty[name] = { ...median(rounds), rounds };
  }
  return { empty };
}

async function sends(context: Context): Promise<Rows> {
  const { site } = context;
  const brokers = await site.brokers();
  const nats = await site.start(startNatsServer);
  const ofBrokers = (workload: string) => brokers.map((broker) => sending(context, broker, workload));
  const ofNats = (connections: number, window: number) =>
    sampling("NATS", nats, (seconds) => nats.send("sent", { connections, window }, seconds));
  return {
    "8x64": await compare(context, [...ofBrokers("8x64"), ofNats(8, 64)]),
    "1x1": await compare(context, [...ofBrokers("1x1"), ofNats(1, 1)]),
    "batch-32": await compare(context, [
      ...ofBrokers("batch-32"),
      ofKafka(await site.kafka(), "send", "sent"),
    ]),
  };
}

async function sync(context: Context): Promise<Rows> {
  const contenders: Contender[] = [];
  for (const name of ["rmq", "Apache"] as const) {
    contenders.push(sending(context, await context.site.newBroker(name, "SYNC_FLUSH"), "8x64"));
  }
  return { "8x64": await compare(context, contenders) };
}

function ofKafka(kafka: Kafka, act: "send" | "read", topic: string, maxCount?: number): Contender {
  return { name: "Kafka", pid: kafka.pid, run: (seconds) => kafka.run(act, topic, seconds, maxCount) };
}

const MAX_FILL_SECONDS = 120;

async function backlog(context: Context): Promise<Rows> {
  const { site, generator, plan: { backlogCount } } = context;
  const [rmq, apache] = await site.brokers();
  const readers = async (wanted: Backlog, pullCount: number) => {
    const [ofApache, ofRmq] = [await fill(context, apache, wanted), await fill(context, rmq, wanted)];
    const floor = await site.start(() =>
      startStandIn(generator, "floor", "--log", rmq.log, "--topic", wanted.topic)
    );
    return [
      reading(context, rmq, ofRmq, pullCount),
      reading(context, apache, ofApache, pullCount),
      reading(context, { ...floor, name: "floor" }, ofRmq, pullCount),
    ];
  };
  const singles = { topic: "singles", queueCount: 8, messageCount: backlogCount / 2, workload: "8x64" };
  const batches = { topic: "batches", queueCount: 8, messageCount: backlogCount, workload: "batch-32" };
  const small = await compare(context, await readers(singles, 32));
  const kafka = await site.kafka();
  await kafka.run("send", batches.topic, MAX_FILL_SECONDS, backlogCount);
  const kafkaReader = ofKafka(kafka, "read", batches.topic, backlogCount);
  return {
    "pull-32": small,
    "pull-512": await compare(context, [...await readers(batches, 512), kafkaReader]),
  };
}

function atRate(rate: number): string[] {
  return ["--size", "256", "--rate", `${rate}`];
}

async function latency(context: Context): Promise<Rows> {
  // An idle Kafka still wakes up, which would show in the others' p99.
  await context.site.endKafka();
  const rows = { 2000: {} as Row, 10000: {} as Row };
  for (const broker of await context.site.brokers()) {
    const at = (rate: number) => loading(context, broker, ["e2e", ...aim(broker, "live"), ...atRate(rate)]);
    const warm = await warmUp(context, at(10_000));
    for (const rate of [10_000, 2000] as const) {
      rows[rate][broker.name] = {
        ...await measure(context, at(rate), context.plan.latencySeconds),
        warmUp: warm,
      };
    }
  }
  return rows;
}

const COLD_SEND_RATE = 5000;
/** The reader starts this much before the sender, and ends as much later. */
const COLD_MARGIN_SECONDS = 0.2;

/** Sends at a fixed rate, first alone and then while a backlog is read from the disk. */
async function cold(context: Context): Promise<Rows> {
  const { site, generator, plan } = context;
  const [rmq, apache] = await site.brokers();
  const sink = await site.start(() => startStandIn(generator, "sink"));
  const wanted = { topic: "cold", queueCount: 1, messageCount: plan.backlogCount, workload: "batch-32" };
  const rows = { quiet: {} as Row, disturbed: {} as Row, reader: {} as Row };
  const measureBeside = async (server: Server, broker: Broker, reader: Contender) => {
    const sender = loading(context, server, ["send", ...aim(server, "live"), ...atRate(COLD_SEND_RATE)]);
    const warm = await warmUp(context, sender);
    const rounds = { quiet: [] as Figures[], disturbed: [] as Figures[], reader: [] as Figures[] };
    for (let round = 0; round < plan.rounds; round++) {
      if (!dropFromPageCache(broker.log)) throw new Error("the log can't be evicted from the page cache");
      const cachedShare = shareInPageCache(filesBelow(broker.log));
      await site.wake(server.pid, broker.pid);
      rounds.quiet.push(latencyOf(await sender.run(plan.roundSeconds)));
      const [read, sent] = await Promise.all([
        reader.run(plan.roundSeconds + COLD_MARGIN_SECONDS),
        sender.run(plan.roundSeconds),
      ]);
      if (sent.troubles?.length) context.note(`${server.name} failed some requests or checks.`);
      rounds.disturbed.push(latencyOf(sent));
      rounds.reader.push({
        messagesPerSecond: read.messagesPerSecond,
        ...cachedShare !== undefined && { cachedShare },
      });
    }
    for (const name of ["quiet", "disturbed", "reader"] as const) {
      rows[name][server.name] = {
        ...median(rounds[name]),
        rounds: rounds[name],
        ...name === "quiet" && { warmUp: warm },
      };
    }
  };
  for (const broker of [rmq, apache]) {
    const reader = reading(context, broker, await fill(context, broker, wanted), 32);
    await reader.run(plan.roundSeconds);
    await measureBeside(broker, broker, reader);
    if (broker === rmq) await measureBeside({ ...sink, name: "floor" }, rmq, reader);
  }
  return rows;
}

function latencyOf({ p50Micros, p99Micros }: Sample): Figures {
  return { p50Micros: p50Micros!, p99Micros: p99Micros! };
}

async function grpc(context: Context): Promise<Rows> {
  const { site } = context;
  const topics = ["sent", "received"];
  const servers: [ServerName, GrpcServer][] = [
    ["rmq", await site.start((directory) => startServer("rmq", directory, topics))],
    ["Apache", await site.start((directory) => startServer("apache", directory, topics))],
    ["NATS", await site.start(startNatsServer)],
  ];
  const send = await compare(
    context,
    servers.map(([name, server]) =>
      sampling(name, server, (seconds) => server.send("sent", GRPC_SENDERS, seconds))
    ),
  );
  const receivers: Contender[] = [];
  for (const [name, server] of servers) receivers.push(await receiver(context, name, server, "received"));
  return { send, receive: await compare(context, receivers) };
}
