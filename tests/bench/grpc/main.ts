// SPDX-License-Identifier: Apache-2.0
/** Runs rmq and Apache's proxy in turn under the same gRPC load. */
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { count, median, time } from "../figures.ts";
import { machineFacts } from "../machine.ts";
import { rmqPeer } from "../peers.ts";
import { inWorkshop } from "../session.ts";
import { idleConsumerBytes, receive, type Result, send, type Target } from "./loads.ts";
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
const WARM_UP_TOPICS = ["warm-up-1", "warm-up-2", "warm-up-3"];
const WAKE_MS = 300;

type Results = Record<string, Result>;
type Comparison = Partial<Record<Make, Results>>;

interface Plan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly rounds: number;
}

/** A workload on a topic. `backlog` is what the round's first workload has sent. */
type Workload = (server: Target, topic: string, seconds: number, backlog: number) => Promise<Result>;

const WORKLOADS: Record<string, Workload> = {
  "send, 8 × 32": (server, topic, seconds) => send(server, topic, MANY, seconds),
  "send, 1 × 1": (server, topic, seconds) => send(server, topic, SINGLE, seconds),
  "receive, ack together, 8 × 1": (server, topic, seconds, backlog) =>
    receive(server, topic, RECEIVERS, seconds, backlog, BATCH_SIZE),
  "receive, ack in turn, 8 × 8": (server, topic, seconds, backlog) =>
    receive(server, topic, RECEIVER_THREADS, seconds, backlog, 1),
};

/** Runs `load` with only this server awake. Its overdue periodic work is not measured. */
async function awake(server: Target, load: () => Promise<Result>): Promise<Result> {
  process.kill(server.pid, "SIGCONT");
  await delay(WAKE_MS);
  const result = await load();
  process.kill(server.pid, "SIGSTOP");
  return result;
}

/** The servers take turns with each workload, because a host's speed changes from minute to minute. */
async function runRound(
  servers: ReadonlyMap<Make, Target>,
  topic: string,
  seconds: number,
): Promise<Comparison> {
  const round: Comparison = {};
  for (const [name, workload] of Object.entries(WORKLOADS)) {
    for (const [make, server] of servers) {
      const results = round[make] ??= {};
      const backlog = Object.values(results)[0]?.okCount ?? 0;
      results[name] = await awake(server, () => workload(server, topic, seconds, backlog));
    }
  }
  for (const [make, results] of Object.entries(round)) {
    const rates = Object.values(results).map((result) => count(result.messagesPerSecond));
    console.log(`${topic}, ${make}: ${rates.join(", ")} msgs/s`);
  }
  return round;
}

/** The medians of the rounds. Failed calls are summed. */
function mediansOf(rounds: readonly Results[]): Results {
  return Object.fromEntries(
    Object.keys(WORKLOADS).map((name) => {
      const runs = rounds.map((round) => round[name]);
      return [name, { ...median(runs), failedCount: runs.reduce((sum, run) => sum + run.failedCount, 0) }];
    }),
  );
}

async function measure(makes: readonly Make[], directory: string, plan: Plan): Promise<Comparison> {
  const topics = Array.from({ length: plan.rounds }, (_, round) => `round-${round + 1}`);
  const servers = new Map<Make, Target>();
  await using stack = new AsyncDisposableStack();
  for (const make of makes) {
    const server = stack.use(await startServer(make, join(directory, make), [...WARM_UP_TOPICS, ...topics]));
    stack.defer(() => void process.kill(server.pid, "SIGCONT"));
    process.kill(server.pid, "SIGSTOP");
    servers.set(make, server);
  }
  const stepSeconds = plan.warmUpSeconds / WARM_UP_TOPICS.length / Object.keys(WORKLOADS).length;
  for (const topic of WARM_UP_TOPICS) await runRound(servers, topic, stepSeconds);
  const rounds: Comparison[] = [];
  for (const topic of topics) rounds.push(await runRound(servers, topic, plan.seconds));
  return Object.fromEntries(makes.map((make) => [make, mediansOf(rounds.map((round) => round[make]!))]));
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

function table({ rmq, apache }: Comparison): string {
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
  const makes = (options.peers === "none" ? [] : options.peers.split(",")).map((make): Make => {
    if (make !== "rmq" && make !== "apache") throw new Error(`unknown peer "${make}"; use rmq or apache`);
    return make;
  });
  if (makes.length > 0) console.log(table(await measure(makes, directory, plan)));
  if (Number(options.consumers) === 0) return;
  await using server = await startServer("rmq", join(directory, "idle"), ["idle"]);
  const bytes = await idleConsumerBytes(server, "idle", Number(options.consumers));
  console.log(`${options.consumers} idle consumers on rmq: ${(bytes / 1000).toFixed(1)} KB each`);
}

await inWorkshop(join(ROOT, "dist"), main);
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
