// SPDX-License-Identifier: Apache-2.0
/**
 * Runs rmq and Apache RocketMQ in turn, under many loads and on the same disk.
 *
 * Servers run as in production: the compiled executable, and a warmed-up JVM. The generator shares the
 * machine, so with few cores CPU time per message is the fairer comparison.
 */
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import process from "node:process";
import { parseArgs } from "node:util";
import { lifeTable, type PeerResults, type ScenarioRow, scenarioTable, workloadTable } from "./figures.ts";
import { generator, generatorLimit } from "./generator.ts";
import { loadAverage, machineFacts } from "./machine.ts";
import { apachePeer, type Peer, rmqPeer, type RunningPeer } from "./peers.ts";
import { chooseScenarios, type Scenario, SCENARIOS } from "./scenarios.ts";
import { inDirectory, inWorkshop, measureAll, note, orNote, type Session, warmUp } from "./session.ts";
import { chooseWorkloads, hasLimit, WORKLOADS } from "./workloads.ts";

const HELP = `deno task bench workloads [options]

  --only NAME,…     Only these workloads: ${WORKLOADS.map((workload) => workload.name).join(" ")}
                    and scenarios: ${SCENARIOS.map((scenario) => scenario.name).join(" ")}
  --peers NAME,…    Servers to measure: rmq apache (default: both)
  --seconds N       Measured time of each workload (6)
  --warm-up N       Seconds of load on a fresh server before measuring (15)
  --rounds N        Repeat N times, alternating servers, and report medians (1)
  --connections N   Idle connections and groups (10000); must be below \`ulimit -n\`
  --topics N        Number of topics in the scenarios with many topics (10000)
  --gigabytes N     Store size in the start scenario (1)
  --executable FILE Measure this rmq instead of building dist/rmq
  --directory DIR   Directory for stores, on the disk to measure (dist/)

Set RMQ_LOAD to use a prebuilt load generator.
`;

const root = resolve(fileURLToPath(new URL("../..", import.meta.url)));

async function main(): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      only: { type: "string" },
      peers: { type: "string" },
      seconds: { type: "string", default: "6" },
      "warm-up": { type: "string", default: "15" },
      rounds: { type: "string", default: "1" },
      connections: { type: "string", default: "10000" },
      topics: { type: "string", default: "10000" },
      gigabytes: { type: "string", default: "1" },
      executable: { type: "string" },
      directory: { type: "string", default: join(root, "dist") },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP);
  const chosen = (options.peers ?? "rmq,apache").split(",");
  const { workloads, scenarios } = choose(options.only);
  const sizes = {
    connections: positive("--connections", options.connections),
    topics: positive("--topics", options.topics),
    gigabytes: positive("--gigabytes", options.gigabytes),
  };
  const rounds = positive("--rounds", options.rounds);
  const seconds = positive("--seconds", options.seconds);
  const warmUpSeconds = positive("--warm-up", options["warm-up"]);
  const notes: string[] = [];
  const peers: Peer[] = [];
  if (chosen.includes("rmq")) {
    peers.push(await rmqPeer(root, options.executable && resolve(options.executable)));
  }
  if (chosen.includes("apache")) peers.push(await apachePeer());
  if (peers.length === 0) throw new Error("--peers must name rmq, apache or both");
  const program = await generator();
  const heading = `Load average before the run ${loadAverage().toFixed(2)}; ${seconds} s per workload, ${
    rounds === 1 ? "one round" : `medians of ${rounds} rounds`
  }`;

  await inWorkshop(options.directory, async (directory) => {
    const session: Session = { generator: program, workloads, directory, seconds, warmUpSeconds, notes };
    const results = await measureAll(session, peers, rounds);
    const found = await runScenarios(session, peers, scenarios, sizes);
    const limits = await findLimits(session, results[0]);
    const versions = peers.map((peer) => peer.version);
    const text = [
      [...machineFacts(directory), heading, ...versions].map((line) => `- ${line}`).join("\n"),
      ...(workloads.length > 0
        ? [workloadTable(workloads, results[0], results[1], limits), lifeTable(results)]
        : []),
      ...(found.some(({ rows }) => rows.length > 0) ? [scenarioTable(found)] : []),
      ...(notes.length > 0 ? [notes.map((line) => `- ${line}`).join("\n")] : []),
    ].join("\n\n");
    console.log(`\n${text}`);
  });
}

/** Selects workloads and scenarios by name, or all if no names are given. */
function choose(only: string | undefined) {
  const names = only?.split(",");
  const isScenario = (name: string) => SCENARIOS.some((scenario) => scenario.name === name);
  return {
    workloads: chooseWorkloads(names?.filter((name) => !isScenario(name))),
    scenarios: chooseScenarios(names?.filter(isScenario)),
  };
}

/** Runs each scenario on a fresh server and store. */
async function runScenarios(
  session: Session,
  peers: readonly Peer[],
  scenarios: readonly Scenario[],
  sizes: Parameters<Scenario["run"]>[0]["sizes"],
): Promise<{ name: string; rows: ScenarioRow[] }[]> {
  const found: { name: string; rows: ScenarioRow[] }[] = [];
  for (const peer of peers) {
    const rows: ScenarioRow[] = [];
    found.push({ name: peer.name, rows });
    for (const scenario of scenarios.filter((candidate) => candidate.suits(peer))) {
      const what = `${peer.name}, ${scenario.name}`;
      await inDirectory(session, peer.name, async (directory) => {
        const { generator, seconds } = session;
        const context = {
          peer,
          directory,
          generator,
          seconds,
          sizes,
          // Shorter than for workloads, because a scenario's setup also warms the server up.
          warmUp: (server: RunningPeer) =>
            warmUp({ ...session, warmUpSeconds: session.warmUpSeconds / 3 }, server),
          note: (text: string) => note(session, `${what}: ${text}`),
        };
        const more = await orNote(session, what, () => scenario.run(context)) ?? [];
        for (const { what, value } of more) console.log(`${peer.name.padEnd(8)}${what}: ${value}`);
        rows.push(...more);
      });
    }
  }
  return found;
}

const LIMIT_SECONDS = 2;

/** The generator's maximum rate for each measured workload, against a server that stores nothing. */
async function findLimits(
  session: Session,
  results: PeerResults,
): Promise<Map<string, number>> {
  const limits = new Map<string, number>();
  for (
    const workload of session.workloads.filter((candidate) =>
      hasLimit(candidate) && results.runs.has(candidate.name)
    )
  ) {
    const limit = await orNote(
      session,
      `the generator's limit, ${workload.name}`,
      () => generatorLimit(session.generator, workload, LIMIT_SECONDS),
    );
    if (limit !== undefined) limits.set(workload.name, limit);
  }
  return limits;
}

function positive(name: string, text: string): number {
  const value = Number(text);
  if (!(value > 0)) throw new Error(`${name} ${text} is not a positive number`);
  return value;
}

await main();
// Deno may wait for the pipes of processes that have ended.
process.exit();
