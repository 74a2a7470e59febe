// SPDX-License-Identifier: Apache-2.0
/** What `dedup.window` costs a broker: processor time per message, and the wait of sends after a restart. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import process from "node:process";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { adminPeer } from "../../src/requests/ask.ts";
import { putTopic } from "../../src/requests/topics.ts";
import { topicConfig } from "../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { sendRequest } from "../harness/requests.ts";
import { count } from "./figures.ts";
import { generator, runLoad } from "./generator.ts";
import { rmqPeer, type RunningPeer } from "./peers.ts";

const { values: options } = parseArgs({
  options: {
    executable: { type: "string" },
    rounds: { type: "string", default: "15" },
  },
});

const TIMEOUT_MS = 120_000;
const TOPICS = { off: new Map(), on: new Map([["+dedup.window", "1h"]]) };
const LOADS = {
  "8 × 64, 256 B": "--conns 8 --window 64 --size 256 --count 150000",
  "8 × 4, batches of 32 × 256 B": "--conns 8 --window 4 --size 256 --batch 32 --count 200000",
};
const WARM_UP_ROUNDS = 2;

const program = await generator();
const peer = await rmqPeer(fileURLToPath(new URL("../..", import.meta.url)), options.executable);
const directory = mkdtempSync(join(tmpdir(), "rmq-bench-"));
const client = new RemotingClient();
let storedCount = 0;

async function microsPerMessage({ address, pid }: RunningPeer, topic: string, load: string): Promise<number> {
  const target = ["--addr", address, "--pid", `${pid}`, "--topic", topic, "--no-create"];
  const report = await runLoad(program, ["send", ...target, ...load.split(" ")]);
  if (!report.succeeded || report.error_count > 0) throw new Error(JSON.stringify(report.errors));
  storedCount += report.send!.acked;
  return report.cost.target!.cpu_us_per_msg!;
}

/** The lower quartile, the median and the upper quartile. */
function quartiles(values: readonly number[]): number[] {
  const sorted = values.toSorted((a, b) => a - b);
  return [0.25, 0.5, 0.75].map((share) => sorted[Math.round(share * (sorted.length - 1))]);
}

/** The two topics take turns, and alternate in going first. */
async function compare(broker: RunningPeer, load: string): Promise<string[]> {
  const rounds: Record<string, number>[] = [];
  for (let round = -WARM_UP_ROUNDS; round < Number(options.rounds); round++) {
    const micros: Record<string, number> = {};
    for (const topic of round % 2 === 0 ? ["off", "on"] : ["on", "off"]) {
      micros[topic] = await microsPerMessage(broker, topic, load);
    }
    if (round >= 0) rounds.push(micros);
  }
  const [low, added, high] = quartiles(rounds.map(({ on, off }) => Math.round(100 * (on / off - 1))));
  const medianOf = (topic: string) => quartiles(rounds.map((micros) => micros[topic]))[1].toFixed(2);
  return [medianOf("off"), medianOf("on"), `${added} % (${low} to ${high})`];
}

let broker = await peer.start(directory, "ASYNC_FLUSH");
try {
  for (const [topic, attributes] of Object.entries(TOPICS)) {
    const config = topicConfig(topic, { readQueueNums: 8, writeQueueNums: 8 });
    await putTopic(adminPeer(client, broker.address, TIMEOUT_MS), config, attributes);
  }
  const rows = [["load", "µs CPU/msg, off", "on", "added, within a round (quartiles)"]];
  for (const [name, load] of Object.entries(LOADS)) rows.push([name, ...await compare(broker, load)]);
  console.log(markdownTable(rows));

  await broker.stop();
  broker = await peer.start(directory, "ASYNC_FLUSH");
  const startMs = performance.now();
  const { code, fields, body } = sendRequest({ topic: "on" });
  await client.request(broker.address, { code, fields, body: body! }, TIMEOUT_MS);
  const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
  console.log(
    `After a restart with ${count(storedCount)} messages in the window, a send waited ${seconds} s.`,
  );
} finally {
  client.close();
  await broker.stop();
  rmSync(directory, { recursive: true, force: true });
}
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
