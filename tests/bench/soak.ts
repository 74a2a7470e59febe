// SPDX-License-Identifier: Apache-2.0
/**
 * Checks whether memory or latency grows under a long, steady load. Producers and consumers reconnect at
 * each step, and each step prints one line.
 */
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { generator, runLoad } from "./generator.ts";
import { loadAverage, machineFacts, processCpuSeconds, processMemory } from "./machine.ts";
import { rmqPeer } from "./peers.ts";
import { inWorkshop } from "./session.ts";
import { drift, type Step } from "./soak_drift.ts";

const HELP = `deno task bench soak [options]

  --minutes N       Duration (60)
  --rate N          Messages per second (20000)
  --step N          Seconds per output line (60)
  --bytes N         Body size (256)
  --executable FILE Measure this rmq instead of building dist/rmq
  --directory DIR   Where the store goes, by default dist/; an hour of the defaults takes 36 GB
  --markdown FILE   Also write the table into FILE

Fails if memory or latency grows by more than 20 % from the first half to the second, or if a message is
lost, duplicated or corrupt. Set RMQ_LOAD to use a prebuilt load generator.
`;

const root = resolve(fileURLToPath(new URL("../..", import.meta.url)));

async function main(): Promise<void> {
  const { values: options } = parseArgs({
    options: {
      minutes: { type: "string", default: "60" },
      rate: { type: "string", default: "20000" },
      step: { type: "string", default: "60" },
      bytes: { type: "string", default: "256" },
      executable: { type: "string" },
      directory: { type: "string", default: join(root, "dist") },
      markdown: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (options.help) return console.log(HELP);
  const { rate, step, bytes } = options;
  const program = await generator();
  const peer = await rmqPeer(root, options.executable && resolve(options.executable));
  await inWorkshop(options.directory, async (directory) => {
    const steps: Step[] = [];
    const troubles: string[] = [];
    const server = await peer.start(directory, "ASYNC_FLUSH");
    try {
      const target = ["--addr", server.address, "--pid", `${server.pid}`, "--topic", "soak"];
      const load = ["--conns", "8", "--window", "1024", "--rate", rate, "--size", bytes, "--duration", step];
      for (let minute = 0; minute < Number(options.minutes) * 60; minute += Number(step)) {
        const before = processCpuSeconds(server.pid);
        const report = await runLoad(program, ["e2e", ...target, ...load]);
        const { residentBytes, anonymousBytes } = processMemory(server.pid);
        const { msgs_per_s: messagesPerSecond, messages } = report.send!.throughput;
        const latency = report.receive?.end_to_end;
        const cpuMicrosPerMessage = (processCpuSeconds(server.pid) - before) * 1e6 / messages;
        steps.push({
          messagesPerSecond,
          cpuMicrosPerMessage,
          residentBytes,
          anonymousBytes,
          p50Micros: latency?.p50_us ?? NaN,
          p99Micros: latency?.p99_us ?? NaN,
          otherLoad: loadAverage(),
        });
        console.log(line(steps.length, steps.at(-1)!).join("  "));
        if (!report.sound) troubles.push(`step ${steps.length}: ${JSON.stringify(report.receive?.checks)}`);
      }
    } finally {
      await server.stop();
    }
    const facts = [...machineFacts(directory), `${rate} messages of ${bytes} bytes a second`, peer.version];
    const text = [
      facts.map((fact) => `- ${fact}`).join("\n"),
      markdownTable([HEAD, ...steps.map((each, index) => line(index + 1, each))], { align: "r" }),
      ...[...drift(steps), ...troubles].map((trouble) => `- ${trouble}`),
    ].join("\n\n");
    console.log(`\n${text}`);
    if (options.markdown) writeFileSync(options.markdown, `${text}\n`);
    if (troubles.length > 0 || drift(steps).length > 0) process.exitCode = 1;
  });
}

const HEAD = ["step", "msgs/s", "µs CPU/msg", "MB", "MB anonymous", "p50 µs", "p99 µs", "load average"];

function line(number: number, step: Step): string[] {
  const mega = (bytes: number) => (bytes / 2 ** 20).toFixed(0);
  return [
    `${number}`,
    step.messagesPerSecond.toFixed(0),
    step.cpuMicrosPerMessage.toFixed(1),
    mega(step.residentBytes),
    mega(step.anonymousBytes),
    step.p50Micros.toFixed(0),
    step.p99Micros.toFixed(0),
    step.otherLoad.toFixed(1),
  ];
}

await main();
// Exit explicitly: Deno may wait for the pipes of processes that have ended.
process.exit();
