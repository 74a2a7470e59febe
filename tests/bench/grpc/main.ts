// SPDX-License-Identifier: Apache-2.0
/** Runs rmq and Apache's proxy in turn under the same gRPC load. */
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { count, median, time } from "../figures.ts";
import { machineFacts } from "../machine.ts";
import { rmqPeer } from "../peers.ts";
import { inWorkshop } from "../session.ts";
import { idleConsumerBytes, receive, type Result, send, type Shape, type Target } from "./loads.ts";
import { BATCH_SIZE } from "./messages.ts";
import { type Make, startServer } from "./servers.ts";

const HELP = `deno task bench:grpc [options]

  --peers NAME,…    Servers to load: rmq apache, or none (default: both)
  --seconds N       Measured time of each workload (3)
  --rounds N        Repeat the workloads N times and report medians (5)
  --warm-up N       Seconds of load on each server before measuring (100)
  --consumers N     Idle consumers on rmq (10000); must be below \`ulimit -n\`
  --executable FILE Measure this rmq instead of building dist/rmq
`;

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const MANY = { connections: 8, window: 32 };
const SINGLE = { connections: 1, window: 1 };
const RECEIVERS = { connections: 8, window: 1 };
const RECEIVER_THREADS = { connections: 8, window: 8 };
/** The warm-up runs every workload, because each makes both runtimes compile other code. */
const WORKLOAD_COUNT = 4;
const WARM_UP_ROUNDS = 2;

type Results = Record<string, Result>;

interface Plan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly rounds: number;
}

/** Every workload once, on an empty topic. */
async function runRound(server: Target, topic: string, seconds: number): Promise<Results> {
  const many = await send(server, topic, MANY, seconds);
  const read = (shape: Shape, acksInFlight: number) =>
    receive(server, topic, shape, seconds, many.okCount, acksInFlight);
  return {
    "send, 8 × 32": many,
    "send, 1 × 1": await send(server, topic, SINGLE, seconds),
    "receive, ack together, 8 × 1": await read(RECEIVERS, BATCH_SIZE),
    "receive, ack in turn, 8 × 8": await read(RECEIVER_THREADS, 1),
  };
}

/** The medians of the rounds. Failed calls are summed. */
async function measure(make: Make, directory: string, plan: Plan): Promise<Results> {
  const topics = Array.from({ length: WARM_UP_ROUNDS + plan.rounds }, (_, round) => `round-${round}`);
  await using server = await startServer(make, join(directory, make), topics);
  const rounds: Results[] = [];
  for (const [round, topic] of topics.entries()) {
    const isWarmUp = round < WARM_UP_ROUNDS;
    const seconds = isWarmUp ? plan.warmUpSeconds / WARM_UP_ROUNDS / WORKLOAD_COUNT : plan.seconds;
    const results = await runRound(server, topic, seconds);
    const rates = Object.values(results).map((result) => count(result.messagesPerSecond));
    console.log(`${make}, ${isWarmUp ? "warm-up" : "measured"}: ${rates.join(", ")} msgs/s`);
    if (!isWarmUp) rounds.push(results);
  }
  return Object.fromEntries(
    Object.keys(rounds[0]).map((name) => {
      const runs = rounds.map((round) => round[name]);
      return [name, { ...median(runs), failedCount: runs.reduce((sum, run) => sum + run.failedCount, 0) }];
    }),
  );
}

function cells(result: Result): string[] {
  const { messagesPerSecond, serverMicros, p50Micros, p99Micros, generatorMicros, failedCount } = result;
  return [
    count(messagesPerSecond),
    serverMicros.toFixed(1),
    time(p50Micros),
    time(p99Micros),
    generatorMicros.toFixed(1),
    `${failedCount}`,
  ];
}

function ratios(own: Result, other: Result): string[] {
  const costs = (["serverMicros", "p50Micros", "p99Micros"] as const).map((key) => other[key] / own[key]);
  return [own.messagesPerSecond / other.messagesPerSecond, ...costs].map((ratio) => `${ratio.toFixed(1)}×`);
}

function table({ rmq, apache }: Partial<Record<Make, Results>>): string {
  const rows = [["workload", "", "msgs/s", "µs CPU/msg", "p50", "p99", "generator's µs", "failed"]];
  for (const name of Object.keys({ ...rmq, ...apache })) {
    if (rmq) rows.push([name, "rmq", ...cells(rmq[name])]);
    if (apache) rows.push([rmq ? "" : name, "Apache", ...cells(apache[name])]);
    if (rmq && apache) rows.push(["", "ratio", ...ratios(rmq[name], apache[name])]);
  }
  return markdownTable(rows);
}

async function main(directory: string): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      peers: { type: "string", default: "rmq,apache" },
      seconds: { type: "string", default: "3" },
      rounds: { type: "string", default: "5" },
      "warm-up": { type: "string", default: "100" },
      consumers: { type: "string", default: "10000" },
      executable: { type: "string" },
      help: { type: "boolean", short: "h" },
    },
  });
  if (options.help) return console.log(HELP);
  const { version } = await rmqPeer(ROOT, options.executable);
  process.env.RMQ_EXECUTABLE = options.executable ?? join(ROOT, "dist", "rmq");
  console.log([version, ...machineFacts(directory)].join("\n"));
  const plan = {
    seconds: Number(options.seconds),
    warmUpSeconds: Number(options["warm-up"]),
    rounds: Number(options.rounds),
  };
  const results: Partial<Record<Make, Results>> = {};
  for (const make of options.peers === "none" ? [] : options.peers.split(",")) {
    if (make !== "rmq" && make !== "apache") throw new Error(`unknown peer "${make}"; use rmq or apache`);
    results[make] = await measure(make, directory, plan);
  }
  if (options.peers !== "none") console.log(table(results));
  if (Number(options.consumers) === 0) return;
  await using server = await startServer("rmq", join(directory, "idle"), ["idle"]);
  const bytes = await idleConsumerBytes(server, "idle", Number(options.consumers));
  console.log(`${options.consumers} idle consumers on rmq: ${(bytes / 1000).toFixed(1)} KB each`);
}

await inWorkshop(join(ROOT, "dist"), main);
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
