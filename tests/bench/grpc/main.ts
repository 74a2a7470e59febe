// SPDX-License-Identifier: Apache-2.0
/** Runs rmq and Apache's proxy in turn under the same gRPC load, and NATS JetStream under its like. */
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { count, median, time } from "../figures.ts";
import { comesToRest, machineFacts, processCpuSeconds } from "../machine.ts";
import { findNats } from "../nats.ts";
import { rmqPeer } from "../peers.ts";
import { inWorkshop } from "../session.ts";
import { idleConsumerBytes, type Load, type Server, type Shape } from "./loads.ts";
import { BATCH_SIZE, INVISIBLE_SECONDS } from "./messages.ts";
import { startNatsServer } from "./nats_server.ts";
import { startServer } from "./servers.ts";

const HELP = `deno task bench grpc [options]

  --peers NAME,…    Servers to load: rmq apache nats, or none (default: all)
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
const MAX_DEFERRED_MS = 60_000;

const NAMES = { rmq: "rmq", apache: "Apache", nats: "NATS" };

type Make = keyof typeof NAMES;

/** A load, and what each of its messages cost the server. */
interface Result extends Load {
  readonly serverMicros: number;
  readonly logBytes: number | undefined;
}

type Results = Record<string, Result>;
type Comparison = Partial<Record<Make, Results>>;

interface Plan {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly rounds: number;
}

interface Workload {
  /** `backlog` is what the round's first workload has sent. */
  run(server: Server, topic: string, seconds: number, backlog: number): Promise<Load>;
  /** Whether it leaves the server work for the end of the invisible time. */
  readonly leases: boolean;
}

function sending(shape: Shape): Workload {
  return { run: (server, topic, seconds) => server.send(topic, shape, seconds), leases: false };
}

function receiving(shape: Shape, acksInFlight: number): Workload {
  return {
    run: (server, topic, seconds, backlog) => server.receive(topic, shape, seconds, backlog, acksInFlight),
    leases: true,
  };
}

/** The single sends come last, because each send workload replaces the stream of NATS. */
const WORKLOADS: Record<string, Workload> = {
  "send, 8 × 32": sending(MANY),
  "receive, ack together, 8 × 1": receiving(RECEIVERS, BATCH_SIZE),
  "receive, ack in turn, 8 × 8": receiving(RECEIVER_THREADS, 1),
  "receive, ack in turn, 1 × 1": receiving(SINGLE, 1),
  "send, 1 × 1": sending(SINGLE),
};

/** Waits until the last invisible time has ended, and the server has come to rest. */
async function deferredWork({ pid }: Server): Promise<void> {
  await delay(INVISIBLE_SECONDS * 1000);
  if (await comesToRest(pid, MAX_DEFERRED_MS)) return;
  console.warn(`a server is still busy ${MAX_DEFERRED_MS} ms after its load; the rest is not counted`);
}

/** Runs `load` with only this server awake. Its overdue periodic work is not measured. */
async function awake(server: Server, load: () => Promise<Load>): Promise<Result> {
  process.kill(server.pid, "SIGCONT");
  await delay(WAKE_MS);
  const logStart = await server.logBytes?.() ?? 0;
  const cpuSeconds = processCpuSeconds(server.pid);
  const seen = await load();
  const serverMicros = (processCpuSeconds(server.pid) - cpuSeconds) * 1e6 / seen.okCount;
  const logEnd = await server.logBytes?.();
  process.kill(server.pid, "SIGSTOP");
  const logBytes = logEnd === undefined ? undefined : (logEnd - logStart) / seen.okCount;
  return { ...seen, serverMicros, logBytes };
}

/** The servers take turns with each workload, because a host's speed changes from minute to minute. */
async function runRound(
  servers: ReadonlyMap<Make, Server>,
  topic: string,
  seconds: number,
  awaitsDeferredWork = true,
): Promise<Comparison> {
  const round: Comparison = {};
  for (const [name, workload] of Object.entries(WORKLOADS)) {
    for (const [make, server] of servers) {
      const results = round[make] ??= {};
      const backlog = Object.values(results)[0]?.okCount ?? 0;
      results[name] = await awake(server, async () => {
        const seen = await workload.run(server, topic, seconds, backlog);
        if (workload.leases && awaitsDeferredWork) await deferredWork(server);
        return seen;
      });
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
  const servers = new Map<Make, Server>();
  await using stack = new AsyncDisposableStack();
  for (const make of makes) {
    const store = join(directory, make);
    const server = stack.use(
      make === "nats"
        ? await startNatsServer(store)
        : await startServer(make, store, [...WARM_UP_TOPICS, ...topics]),
    );
    stack.defer(() => void process.kill(server.pid, "SIGCONT"));
    process.kill(server.pid, "SIGSTOP");
    servers.set(make, server);
  }
  const stepSeconds = plan.warmUpSeconds / WARM_UP_TOPICS.length / Object.keys(WORKLOADS).length;
  for (const topic of WARM_UP_TOPICS) {
    await runRound(servers, topic, stepSeconds, topic === WARM_UP_TOPICS.at(-1));
  }
  const rounds: Comparison[] = [];
  for (const topic of topics) rounds.push(await runRound(servers, topic, plan.seconds));
  return Object.fromEntries(makes.map((make) => [make, mediansOf(rounds.map((round) => round[make]!))]));
}

function cells(result: Result): string[] {
  const { messagesPerSecond, serverMicros, logBytes, p50Micros, p99Micros, generatorMicros } = result;
  return [
    count(messagesPerSecond),
    serverMicros.toFixed(1),
    logBytes?.toFixed(0) ?? "",
    ...[p50Micros, p99Micros].map((micros) => micros === undefined ? "" : time(micros)),
    generatorMicros?.toFixed(1) ?? "",
    `${result.failedCount}`,
  ];
}

function ratios(own: Result, other: Result): string[] {
  return (["messagesPerSecond", "serverMicros", "logBytes", "p50Micros", "p99Micros"] as const).map((key) => {
    const ratio = (own[key] ?? NaN) / (other[key] ?? NaN);
    return Number.isFinite(ratio) ? ratio.toFixed(2) : "";
  });
}

function table(comparison: Comparison, makes: readonly Make[]): string {
  const rows = [
    ["workload", "", "msgs/s", "µs CPU/msg", "log bytes/msg", "p50", "p99", "generator's µs", "failed"],
  ];
  for (const name of Object.keys(WORKLOADS)) {
    for (const make of makes) {
      const result = comparison[make]![name];
      rows.push([make === makes[0] ? name : "", NAMES[make], ...cells(result)]);
      if (make === "rmq" || comparison.rmq === undefined) continue;
      rows.push(["", `rmq / ${NAMES[make]}`, ...ratios(comparison.rmq[name], result)]);
    }
  }
  return markdownTable(rows);
}

async function main(directory: string): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      peers: { type: "string", default: "rmq,apache,nats" },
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
    if (!Object.hasOwn(NAMES, make)) throw new Error(`unknown peer "${make}"; use rmq, apache or nats`);
    return make as Make;
  });
  if (makes.includes("nats")) console.log((await findNats()).version);
  if (makes.length > 0) console.log(table(await measure(makes, directory, plan), makes));
  if (Number(options.consumers) === 0) return;
  await using server = await startServer("rmq", join(directory, "idle"), ["idle"]);
  const bytes = await idleConsumerBytes(server, "idle", Number(options.consumers));
  console.log(`${options.consumers} idle consumers on rmq: ${(bytes / 1000).toFixed(1)} KB each`);
}

await inWorkshop(join(ROOT, "dist"), main);
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
