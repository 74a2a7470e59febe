// SPDX-License-Identifier: Apache-2.0
/** Measures each job at two sizes, on the real disk, and prints how its cost per operation grows. */
import { join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { diskFiles } from "../../../src/store/files/disk_files.ts";
import { loadAverage, machineFacts } from "../machine.ts";
import { inWorkshop } from "../session.ts";
import { idleSeconds } from "./idle_cluster.ts";
import { type Job, JOBS } from "./jobs.ts";
import { Site } from "./site.ts";

const IDLE = "idle-cluster";
const IDLE_SETTLE_MS = 300_000;

const HELP = `deno task bench growth [options]

Prints the cost of one operation at a tenth of a size and at the size. A ratio of 1 means no growth.
The job ${IDLE} prints what the cluster of \`rmq cluster up --local\` costs without clients. It needs etcd,
and measures the executable in RMQ_EXECUTABLE, or else the sources.

  --only NAME,…     Only these jobs: ${JOBS.map(({ name }) => name).join(" ")} ${IDLE}
  --short           Use the small sizes of the test
  --directory DIR   Directory for stores (dist/)
`;

/** The cheapest round counts: the others include compilation, garbage collection and noise. */
const ROUNDS = 4;

interface Cost {
  readonly cpuMicros: number;
  /** Written, read and encoded. */
  readonly bytes: number;
}

async function measure(job: Job, size: number, directory: string): Promise<Cost> {
  return await inWorkshop(directory, async (own) => {
    const site = new Site(diskFiles, own);
    const bytes = () => site.counts.writtenBytes + site.counts.readBytes + site.counts.encodedBytes;
    try {
      const work = await job.prepare(site, size);
      const costs: Cost[] = [];
      for (let round = 0; round < (job.rounds ?? ROUNDS); round++) {
        const [cpuBefore, bytesBefore] = [process.cpuUsage(), bytes()];
        const count = await work(round);
        const { user, system } = process.cpuUsage(cpuBefore);
        costs.push({ cpuMicros: (user + system) / count, bytes: (bytes() - bytesBefore) / count });
      }
      return { ...costs.at(-1)!, cpuMicros: Math.min(...costs.map(({ cpuMicros }) => cpuMicros)) };
    } finally {
      await site.close();
    }
  });
}

const figure = (value: number) => value.toLocaleString("en", { maximumSignificantDigits: 3 });

function columns(small: number, large: number): string[] {
  return small === 0 && large === 0
    ? ["", ""]
    : [`${figure(small)} · ${figure(large)}`, (large / small).toFixed(1)];
}

async function idleLine(directory: string, isShort: boolean): Promise<string> {
  console.error(IDLE);
  const seconds = await inWorkshop(directory, (own) => idleSeconds(own, isShort ? 0 : IDLE_SETTLE_MS));
  const total = seconds.values().reduce((sum, value) => sum + value, 0);
  const parts = Array.from(seconds, ([kind, value]) => `${kind} ${value.toFixed(1)}`);
  return `\nAn idle cluster uses ${total.toFixed(1)} s of processor time a minute: ${parts.join(", ")}.`;
}

async function main(): Promise<void> {
  const root = resolve(fileURLToPath(new URL("../../..", import.meta.url)));
  const { values: options } = parseArgs({
    options: {
      only: { type: "string" },
      short: { type: "boolean", default: false },
      directory: { type: "string", default: join(root, "dist") },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP);
  const names = options.only?.split(",");
  const jobs = names?.filter((name) => name !== IDLE).map((name) => {
    const job = JOBS.find((known) => known.name === name);
    if (job === undefined) throw new Error(`no job ${name}; see --help`);
    return job;
  }) ?? JOBS;
  const load = `Load average before the run ${loadAverage().toFixed(2)}`;
  const rows = [["operation", "sizes", "µs CPU", "ratio", "bytes", "ratio"]];
  for (const job of jobs) {
    console.error(job.name);
    const size = options.short ? job.shortSize : job.size;
    // The large size goes first, so that compilation does not make the small one look costly.
    const large = await measure(job, size, options.directory);
    const small = await measure(job, size / 10, options.directory);
    rows.push([
      job.operation,
      `${figure(size / 10)} · ${figure(size)} ${job.unit}`,
      ...columns(small.cpuMicros, large.cpuMicros),
      ...columns(small.bytes, large.bytes),
    ]);
  }
  const measuresIdle = names?.includes(IDLE) ?? true;
  const idle = measuresIdle ? await idleLine(options.directory, options.short) : undefined;
  console.log([...machineFacts(options.directory), load].map((line) => `- ${line}\n`).join(""));
  if (jobs.length > 0) console.log(markdownTable(rows, { align: ["l", "r", "r", "r", "r", "r"] }));
  if (idle !== undefined) console.log(idle);
}

// Each workshop adds its own signal handlers.
process.setMaxListeners(0);
await main();
process.exit();
