// SPDX-License-Identifier: Apache-2.0
/** Measures `rmq` beside Apache RocketMQ, NATS and Kafka, saves the data, and writes the pages from it. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism, cpus, totalmem } from "node:os";
import { dirname, join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { generator } from "../generator.ts";
import { findProxyJars } from "../grpc/servers.ts";
import { findKafka, KAFKA_VERSION } from "../kafka.ts";
import { lineOf } from "../machine.ts";
import { findNats, NATS_VERSION } from "../nats.ts";
import { APACHE_VERSION, apachePeer, rmqPeer } from "../peers.ts";
import { inWorkshop } from "../session.ts";
import { pagesOf } from "./pages.ts";
import { PARTS } from "./parts.ts";
import {
  formatResults,
  type Part,
  PART_NAMES,
  type PartName,
  type Results,
  RESULTS_FILE,
} from "./results.ts";
import { Site } from "./site.ts";
import type { Context, Plan } from "./turns.ts";

const HELP = `deno task bench compare [options]

Saves each part in ${RESULTS_FILE} when it ends, and rewrites the tables, the chart and the READMEs.

  --only PART,…     Only these parts; the others keep their data
  --minutes N       Cut warm-ups short to end in this time (40)
  --trial           A very short run that writes to dist/trial instead; its figures mean nothing
  --pages           Measure nothing, and write the pages from the saved data
  --executable FILE Measure this rmq instead of building dist/rmq

The parts, with the seconds that each needs on two idle cores:
  ${PART_NAMES.map((name) => `${name} ${PARTS[name].leastSeconds}`).join(", ")}

Exit status: 1 if a part failed.
`;

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const FULL: Plan = {
  rounds: 3,
  roundSeconds: 1.5,
  windowSeconds: 1,
  latencySeconds: 60,
  backlogCount: 2_400_000,
};
const TRIAL: Plan = {
  rounds: 1,
  roundSeconds: 0.5,
  windowSeconds: 0.5,
  latencySeconds: 1,
  backlogCount: 32_000,
};
/** Enough for the fewest windows that can show a steady rate. */
const LEAST_WARM_UP_WINDOWS = 9;
/** The most that one warm-up may take of the time that its part has left. */
const WARM_UP_SHARE = 0.6;
/** A part that takes this many times its least time is stuck. */
const STUCK_FACTOR = 2.5;

const { values: options } = parseArgs({
  options: {
    only: { type: "string", default: PART_NAMES.join() },
    minutes: { type: "string", default: "40" },
    trial: { type: "boolean", default: false },
    pages: { type: "boolean", default: false },
    executable: { type: "string" },
    help: { type: "boolean", short: "h", default: false },
  },
});
const output = options.trial ? join(ROOT, "dist", "trial") : ROOT;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(output, path)), { recursive: true });
  writeFileSync(join(output, path), text);
}

function savedResults(): Results {
  const file = join(output, RESULTS_FILE);
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : {};
}

/** The pages come from the file, in which numbers are rounded. */
function writePages(): void {
  const read = (path: string) => readFileSync(join(ROOT, path), "utf8");
  for (const [path, text] of pagesOf(savedResults(), read)) write(path, text);
}

function chooseParts(names: readonly string[]): PartName[] {
  const unknown = names.find((name) => !Object.hasOwn(PARTS, name));
  if (unknown !== undefined) throw new Error(`no part "${unknown}"; there are ${PART_NAMES.join(", ")}`);
  return PART_NAMES.filter((name) => names.includes(name));
}

/** Fetches and builds what the parts need, so that nothing of it runs beside a measurement. */
async function prepare(parts: readonly PartName[]) {
  const has = (...names: PartName[]) => names.some((name) => parts.includes(name));
  if (has("sends", "grpc", "set-nats")) await findNats();
  if (has("sends", "backlog", "set-kafka")) await findKafka();
  if (has("grpc")) await findProxyJars();
  process.env.RMQ_EXECUTABLE = resolve(options.executable ?? join(ROOT, "dist", "rmq"));
  const peers = { rmq: await rmqPeer(ROOT, options.executable), Apache: await apachePeer() };
  return { peers, generator: await generator() };
}

function describeRun(): Pick<Part, "date" | "machine" | "versions"> {
  const commit = lineOf("git", ["-C", ROOT, "rev-parse", "--short", "HEAD"]);
  return {
    date: new Date().toISOString().slice(0, 10),
    machine: `${availableParallelism()} cores (${cpus()[0].model}), ${(totalmem() / 2 ** 30).toFixed(0)} GiB`,
    versions: { rmq: commit, Apache: APACHE_VERSION, NATS: NATS_VERSION, Kafka: KAFKA_VERSION },
  };
}

/** @param endMs when the part should end, by `performance.now()` */
async function runPart(name: PartName, site: Site, generator: string, endMs: number): Promise<Part> {
  const { run, leastSeconds } = PARTS[name];
  const plan = options.trial ? TRIAL : FULL;
  const notes = new Set<string>();
  const startMs = performance.now();
  const giveUpMs = Math.max(leastSeconds * STUCK_FACTOR * 1000, endMs - startMs);
  const context: Context = {
    site,
    plan,
    generator,
    note: (text) => notes.add(text),
    allowance(seconds) {
      if (options.trial) return 0;
      const spareSeconds = (endMs - performance.now()) / 1000 * WARM_UP_SHARE;
      return Math.min(seconds, Math.max(spareSeconds, LEAST_WARM_UP_WINDOWS * plan.windowSeconds));
    },
  };
  const stuck = delay(giveUpMs).then(() => Promise.reject(new Error(`stuck for ${giveUpMs.toFixed(0)} ms`)));
  return { ...describeRun(), rows: await Promise.race([run(context), stuck]), notes: [...notes] };
}

/** @returns the parts that failed */
async function runParts(parts: readonly PartName[], directory: string): Promise<PartName[]> {
  const { peers, generator } = await prepare(parts);
  const failed: PartName[] = [];
  await using site = new Site(directory, peers);
  for (const [index, name] of parts.entries()) {
    console.log(`${name}, at ${(performance.now() / 1000).toFixed(0)} s`);
    if (!PARTS[name].sharesServers) await site[Symbol.asyncDispose]();
    const laterSeconds = parts.slice(index + 1).reduce((sum, later) => sum + PARTS[later].leastSeconds, 0);
    try {
      const part = await runPart(name, site, generator, (Number(options.minutes) * 60 - laterSeconds) * 1000);
      write(RESULTS_FILE, formatResults({ ...savedResults(), [name]: part }));
      writePages();
      await site.endPart();
    } catch (error) {
      console.error(`${name} failed:`, error);
      failed.push(name);
      await site[Symbol.asyncDispose]();
    }
  }
  return failed;
}

async function main(): Promise<number> {
  if (options.help) return console.log(HELP), 0;
  if (options.pages) return writePages(), 0;
  if (!(Number(options.minutes) > 0)) {
    throw new Error(`--minutes ${options.minutes} is not a positive number`);
  }
  const parts = chooseParts(options.only.split(","));
  const failed = await inWorkshop(join(ROOT, "dist"), (directory) => runParts(parts, directory));
  console.log(`ended at ${(performance.now() / 1000).toFixed(0)} s; see ${join(output, RESULTS_FILE)}`);
  if (failed.length === 0) return 0;
  console.error(`To repeat what failed: deno task bench compare --only ${failed.join()}`);
  return 1;
}

// Exit explicitly: Deno may wait for the pipes of processes that have ended.
process.exit(await main());
