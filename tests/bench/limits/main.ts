// SPDX-License-Identifier: Apache-2.0
/** Runs each load against a new broker on Bun, and prints its longest turn and its peak memory. */
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { findBun, installDependencies, runQuietly } from "../../../packaging/tools.ts";
import { messageOf } from "../../../src/base/message_of.ts";
import { LOADS } from "./loads.ts";
import { type Load, MIB, Target } from "./target.ts";

const HELP = `deno task bench limits [options]

Prints how long one client can hold the event loop, in processor time, and the broker's peak resident memory.

  --only NAME,…   Only these loads: ${LOADS.map(({ name }) => name).join(" ")}
  --memory MIB    The broker's maxMemoryBytes (512)
  --together      All loads at once, on one broker
`;

/** Lets the broker finish what it has put off. */
const AFTERMATH_MS = 500;

async function measure(load: Load, runtime: string[], memoryBytes: number): Promise<string[]> {
  const target = await Target.start(runtime, memoryBytes);
  try {
    await target.requireService();
    await setTimeout(AFTERMATH_MS);
    target.resetTurns();
    const outcome = await load.run(target);
    await setTimeout(AFTERMATH_MS);
    await target.requireService();
    const { broker, worker } = target.longestTurnMs;
    return [
      load.what,
      ...[broker, worker, target.peakBytes / MIB].map((one) => one.toFixed()),
      outcome ?? "",
    ];
  } catch (error) {
    process.exitCode = 1;
    return [load.what, "", "", "", `failed: ${messageOf(error)}`];
  } finally {
    await target.stop();
  }
}

async function main(): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      only: { type: "string" },
      memory: { type: "string", default: "512" },
      together: { type: "boolean", default: false },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP);
  const chosen = LOADS.filter(({ name }) => options.only?.split(",").includes(name) ?? true);
  const all: Load = {
    name: "all",
    what: `${chosen.length} loads together`,
    async run(target) {
      const results = await Promise.allSettled(chosen.map((load) => load.run(target)));
      const starved = chosen.filter((_, at) => results[at].status === "rejected");
      return starved.length === 0 ? "" : `did not complete: ${starved.map(({ name }) => name).join(" ")}`;
    },
  };
  installDependencies();
  // Not through npx, whose process id is another.
  const runtime = [runQuietly([...findBun(), "--print", "process.execPath"]).trim()];
  const rows = [["load", "longest turn, ms", "of the AMQP worker", "peak MiB", "outcome"]];
  for (const load of options.together ? [all] : chosen) {
    rows.push(await measure(load, runtime, Number(options.memory) * MIB));
    console.error(rows.at(-1)!.join(" | "));
  }
  console.log(markdownTable(rows, { align: ["l", "r", "r", "r", "l"] }));
}

await main();
// Deno keeps running for HTTP/2 streams whose writes never completed.
process.exit();
