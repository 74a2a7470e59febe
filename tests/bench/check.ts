// SPDX-License-Identifier: Apache-2.0
/**
 * Detects performance regressions with a short run of rmq and Apache. It compares ratios with a baseline,
 * because ratios within one run vary much less than absolute figures.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism, cpus, homedir, totalmem } from "node:os";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import {
  type Baseline,
  compare,
  compareRounds,
  LEAST_SHARE,
  LEAST_SHARE_OF_BUILD,
  parseBaseline,
  type Ratios,
  ratiosOf,
} from "./baseline.ts";
import { type Figures, median, type PeerResults } from "./figures.ts";
import { generator } from "./generator.ts";
import { loadAverage } from "./machine.ts";
import { apachePeer, rmqPeer } from "./peers.ts";
import { inWorkshop, measureAll, measureInTurns, type Session } from "./session.ts";
import { chooseWorkloads } from "./workloads.ts";

const HELP = `deno task bench check [options]

Compares rmq's ratios to Apache with those recorded on this machine; fails below ${LEAST_SHARE} of them.

  --against FILE    Compare with this rmq executable instead, which needs no baseline and no Apache;
                    fails below ${LEAST_SHARE_OF_BUILD}. The defaults are then 50 rounds of 0.5 s after 8 s.
  --record          Save the current ratios as the baseline
  --baseline FILE   Baseline file (~/.cache/rmq-bench/baseline.json)
  --only NAME,…     Only these workloads of the benchmark (1x1,8x64,backlog)
  --seconds N       Measured time of each workload (4)
  --warm-up N       Seconds of load on a fresh server before measuring (12)
  --rounds N        Repeat N times and compare medians (2)
  --executable FILE Measure this rmq instead of building dist/rmq
  --directory DIR   Where the stores go, by default dist/

Exit status: 0 if not slower or after --record; 1 if slower or without a baseline.
`;

const BESIDE_APACHE = { seconds: 4, warmUpSeconds: 12, rounds: 2, leadInSeconds: undefined };
/** Many short turns follow a changing host best. */
const BESIDE_BUILD = { seconds: 0.5, warmUpSeconds: 8, rounds: 50, leadInSeconds: 0.1 };

const root = resolve(fileURLToPath(new URL("../..", import.meta.url)));

async function main(): Promise<number> {
  const { values: options } = parseArgs({
    options: {
      record: { type: "boolean", default: false },
      baseline: { type: "string", default: join(homedir(), ".cache", "rmq-bench", "baseline.json") },
      only: { type: "string", default: "1x1,8x64,backlog" },
      against: { type: "string" },
      seconds: { type: "string" },
      "warm-up": { type: "string" },
      rounds: { type: "string" },
      executable: { type: "string" },
      directory: { type: "string", default: join(root, "dist") },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP), 0;
  const machine = `${availableParallelism()} × ${cpus()[0].model}, ${(totalmem() / 2 ** 30).toFixed(0)} GiB`;
  const { against } = options;
  if (against !== undefined && options.record) {
    throw new Error("--against records no baseline; leave out --record");
  }
  const defaults = against === undefined ? BESIDE_APACHE : BESIDE_BUILD;
  const recorded = options.record || against !== undefined
    ? undefined
    : readBaseline(options.baseline, machine);
  const peers = [
    await rmqPeer(root, options.executable),
    against === undefined ? await apachePeer() : { ...await rmqPeer(root, against), name: "other" },
  ];
  const workloads = chooseWorkloads(options.only.split(","));
  const program = await generator();
  console.log(`Load average before the run ${loadAverage().toFixed(2)}`);
  const [own, reference] = await inWorkshop(options.directory, async (directory) => {
    const session: Session = {
      generator: program,
      workloads,
      directory,
      notes: [],
      onlyWorkloads: true,
      leadInSeconds: defaults.leadInSeconds,
      seconds: Number(options.seconds ?? defaults.seconds),
      warmUpSeconds: Number(options["warm-up"] ?? defaults.warmUpSeconds),
    };
    const rounds = Number(options.rounds ?? defaults.rounds);
    if (against !== undefined) return await measureInTurns(session, peers, rounds);
    return await measureAll(session, peers, rounds);
  });
  if (against !== undefined) {
    const verdicts = workloads.map(({ name }) =>
      compareRounds(name, own.runs.get(name) ?? [], reference.runs.get(name) ?? [])
    );
    const isWorse = verdicts.some((verdict) => verdict.isWorse);
    console.log(
      [...verdicts.flatMap(({ lines }) => lines), `${isWorse ? "" : "not "}slower than ${against}`].join(
        "\n",
      ),
    );
    return isWorse ? 1 : 0;
  }
  const now: Record<string, Ratios> = {};
  for (const { name } of workloads) now[name] = ratiosOf(figures(own, name), figures(reference, name));

  const verdict = compare(recorded?.workloads ?? {}, now);
  console.log(verdict.lines.join("\n"));
  if (recorded !== undefined) {
    console.log(verdict.isWorse ? `slower than ${recorded.recorded}` : "not slower than recorded");
    return verdict.isWorse ? 1 : 0;
  }
  const date = new Date().toISOString().slice(0, 10);
  const baseline: Baseline = { machine, recorded: `${date}, ${peers[0].version}`, workloads: now };
  mkdirSync(dirname(options.baseline), { recursive: true });
  writeFileSync(options.baseline, `${JSON.stringify(baseline, undefined, 2)}\n`);
  console.log(`recorded in ${options.baseline}`);
  return 0;
}

/** @throws if this machine has no baseline */
function readBaseline(file: string, machine: string): Baseline {
  if (!existsSync(file)) throw new Error(`no ${file}: record one with --record, on a quiet machine`);
  const baseline = parseBaseline(readFileSync(file, "utf8"));
  if (baseline.machine !== machine) {
    throw new Error(`${file} was recorded on another machine (${baseline.machine}); this one: ${machine}`);
  }
  return baseline;
}

function figures(peer: PeerResults, workload: string): Figures | undefined {
  const runs = peer.runs.get(workload);
  return runs && median(runs);
}

// Exit explicitly: Deno may wait for the pipes of processes that have ended.
process.exit(await main());
