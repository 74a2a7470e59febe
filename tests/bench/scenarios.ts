// SPDX-License-Identifier: Apache-2.0
/** Scenarios beyond plain workloads: many topics, idle connections, several brokers, startup. */
import { readdirSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { topicConfig, topicConfigToJson } from "../../src/protocol/bodies/topic_config.ts";
import { count, megabytes, type ScenarioRow, time } from "./figures.ts";
import { type LoadReport, runLoad } from "./generator.ts";
import { HeldPulls } from "./held_pulls.ts";
import { processMemory } from "./machine.ts";
import type { Peer, RunningPeer } from "./peers.ts";

export interface ScenarioContext {
  readonly peer: Peer;
  /** An empty directory for the store. */
  readonly directory: string;
  /** The load generator's executable. */
  readonly generator: string;
  readonly seconds: number;
  readonly sizes: {
    readonly connections: number;
    readonly topics: number;
    readonly gigabytes: number;
  };
  warmUp(server: RunningPeer): Promise<void>;
  /** Adds a note below the table. */
  note(text: string): void;
}

export interface Scenario {
  readonly name: string;
  suits(peer: Peer): boolean;
  run(context: ScenarioContext): Promise<ScenarioRow[]>;
}

const isOurs = (peer: Peer) => peer.startSeveral !== undefined;
const everyone = () => true;

export const SCENARIOS: readonly Scenario[] = [
  // Apache maps a file per queue, exceeding the process limit, and rewrites all groups for each new one.
  { name: "many-topics", suits: isOurs, run: manyTopics },
  { name: "idle-connections", suits: everyone, run: (context) => idleConnections(context, false) },
  { name: "idle-groups", suits: isOurs, run: (context) => idleConnections(context, true) },
  { name: "two-brokers", suits: isOurs, run: twoBrokers },
  { name: "start", suits: isOurs, run: startUp },
];

/** Selects scenarios by name, or all if no names are given. */
export function chooseScenarios(names: readonly string[] | undefined): readonly Scenario[] {
  return SCENARIOS.filter(({ name }) => names === undefined || names.includes(name));
}

const QUEUES = 8;
/** Two generators: one can't tell 80,000 queues apart. */
const SHAPE = ["--window", "64", "--size", "256", "--queues", `${QUEUES}`];
const HALF_LOAD = [...SHAPE, "--conns", "4"];

/** Starts the peer, and stops it however `use` ends. */
async function withServer<T>(
  { peer, directory }: ScenarioContext,
  use: (server: RunningPeer) => Promise<T>,
): Promise<T> {
  const server = await peer.start(directory, "ASYNC_FLUSH");
  try {
    return await use(server);
  } finally {
    await server.stop();
  }
}

/** Sends from two generators at once, one to each target. @returns messages per second of both together */
async function sendTwice(
  { generator, seconds, note }: ScenarioContext,
  targets: readonly string[],
  topics: readonly string[][],
): Promise<number> {
  const reports = await Promise.all(topics.map((topic, index) =>
    runLoad(generator, [
      ...["send", "--addr", targets[index % targets.length], ...HALF_LOAD, ...topic],
      ...["--warmup", "1", "--duration", `${seconds}`],
    ])
  ));
  for (const report of reports) noteErrors(report, note);
  return reports.reduce((sum, report) => sum + report.send!.throughput.msgs_per_s, 0);
}

function noteErrors(report: LoadReport, note: (text: string) => void): void {
  if (report.error_count > 0) note(`${report.error_count} errors: ${JSON.stringify(report.errors)}`);
  else if (!report.succeeded || !report.sound) note(`${report.command}: a check failed`);
}

/**
 * Writes topics directly into a new store. Creating them by request would be slow, because the broker
 * persists each change before it responds.
 * @returns the generators' arguments for them
 */
async function writeTopics({ directory, sizes }: ScenarioContext): Promise<string[][]> {
  const half = Math.ceil(sizes.topics / 2);
  const prefixes = ["many-a-", "many-b-"];
  const names = prefixes.flatMap((prefix) => Array.from({ length: half }, (_, index) => `${prefix}${index}`));
  const table = names.map((
    name,
  ) => [name, topicConfigToJson(topicConfig(name, { readQueueNums: QUEUES, writeQueueNums: QUEUES }))]);
  const config = join(directory, "store", "config");
  await mkdir(config, { recursive: true });
  await writeFile(
    join(config, "topics.json"),
    JSON.stringify({
      dataVersion: { counter: names.length, stateVersion: 0, timestamp: Date.now() },
      topicConfigTable: Object.fromEntries(table),
    }),
  );
  return prefixes.map((prefix) => ["--topic", prefix, "--topics", `${half}`, "--no-create"]);
}

/** Sends one message to each queue and waits for the files, to keep file creation out of the measurement. */
async function touchQueues(
  { generator, sizes, note, directory }: ScenarioContext,
  { address }: RunningPeer,
  topics: readonly string[][],
): Promise<void> {
  for (const topic of topics) {
    const once = ["--count", `${Math.ceil(sizes.topics / 2) * QUEUES}`];
    // Use one connection. Several would start their rounds at different queues and miss some.
    const load = ["send", "--addr", address, ...SHAPE, "--conns", "1", ...topic, ...once];
    noteErrors(await runLoad(generator, load), note);
  }
  const queues = join(directory, "store", "consumequeue");
  for (let tries = 0; tries < MAX_WAIT_S; tries++) {
    if (readdirSync(queues, { recursive: true }).length >= sizes.topics * (1 + 2 * QUEUES)) return;
    await delay(1000);
  }
  note(`not all queues have their files after ${MAX_WAIT_S} s`);
}

const MAX_WAIT_S = 120;

async function manyTopics(context: ScenarioContext): Promise<ScenarioRow[]> {
  const many = await writeTopics(context);
  return await withServer(context, async (server) => {
    await context.warmUp(server);
    const few = await sendTwice(context, [server.address], [["--topic", "one"], ["--topic", "two"]]);
    await touchQueues(context, server, many);
    const spread = await sendTwice(context, [server.address], many);
    const what = `8 × 64, 256 B, spread over ${context.sizes.topics} topics × ${QUEUES} queues`;
    const { residentBytes } = processMemory(server.pid);
    return [
      { what: "8 × 64, 256 B, two topics, by two generators", value: `${count(few)} msgs/s` },
      { what, value: `${count(spread)} msgs/s (${(spread / few * 100).toFixed(0)} %)` },
      { what: "… resident memory", value: `${megabytes(residentBytes)} MB` },
    ];
  });
}

/** Time for garbage collection to run. */
const SETTLE_MS = 3000;

function idleConnections(context: ScenarioContext, ownGroups: boolean): Promise<ScenarioRow[]> {
  const { generator, sizes: { connections } } = context;
  return withServer(context, async (server) => {
    const send = ["send", "--addr", server.address, "--topic", "idle", "--queues", "1", "--count", "1"];
    noteErrors(await runLoad(generator, send), context.note);
    const before = processMemory(server.pid);
    const pulls = new HeldPulls(server.address, "idle", 1);
    try {
      await pulls.open(connections, (index) => ownGroups ? `idle-${index}` : "idle");
      await delay(SETTLE_MS);
      const held = processMemory(server.pid);
      const perConnection = (held.anonymousBytes - before.anonymousBytes) / connections / 1000;
      const beginMs = performance.now();
      const message = runLoad(generator, [...send, "--no-create"]);
      const served = await pulls.allAnswered();
      const millis = performance.now() - beginMs;
      await message;
      const what = `${connections} idle connections with held pulls, ${
        ownGroups ? "a group each" : "one group"
      }`;
      return [
        { what: `${what}: memory of each`, value: `${perConnection.toFixed(1)} KB` },
        { what: `${what}: answered when a message arrives`, value: `${served} in ${time(millis * 1000)}` },
      ];
    } finally {
      pulls.close();
    }
  });
}

async function twoBrokers(context: ScenarioContext): Promise<ScenarioRow[]> {
  const topics = [["--topic", "a"], ["--topic", "b"]];
  const rates: number[] = [];
  for (const brokers of [1, 2]) {
    const server = await context.peer.startSeveral!(join(context.directory, `${brokers}`), brokers);
    try {
      for (const address of server.addresses) await context.warmUp({ ...server, address });
      rates.push(await sendTwice(context, server.addresses, topics));
    } finally {
      await server.stop();
    }
  }
  const [one, two] = rates;
  return [
    { what: "8 × 64, 256 B, by two generators, one broker", value: `${count(one)} msgs/s` },
    {
      what: "… two brokers in one process",
      value: `${count(two)} msgs/s (${(two / one).toFixed(2)}×)`,
    },
  ];
}

const FILL_BODY_BYTES = 4096;
const START_TRIES = 3;
const SENDS_BEFORE_KILL = 1_000_000;

async function startUp(context: ScenarioContext): Promise<ScenarioRow[]> {
  const { generator, sizes: { topics, gigabytes } } = context;
  const empty = await withServer(
    { ...context, directory: join(context.directory, "empty") },
    (server) => Promise.resolve(server.startMs),
  );
  const topicLoads = await writeTopics(context);
  await withServer(context, async (server) => {
    await touchQueues(context, server, topicLoads);
    const fill = ["--topic", "fill", "--conns", "8", "--window", "16", "--size", `${FILL_BODY_BYTES}`];
    const amount = ["--count", `${Math.ceil(gigabytes * 1e9 / FILL_BODY_BYTES)}`];
    noteErrors(
      await runLoad(generator, ["send", "--addr", server.address, ...fill, ...amount]),
      context.note,
    );
  });
  const starts: number[] = [];
  for (let tries = 0; tries < START_TRIES; tries++) {
    starts.push(await withServer(context, (server) => Promise.resolve(server.startMs)));
  }
  const slowest = time(Math.max(...starts) * 1000);
  return [
    { what: "start to first answer, empty store", value: time(empty * 1000) },
    {
      what: `… ${topics} topics and ${gigabytes} GB, after a clean stop (slowest of ${START_TRIES})`,
      value: slowest,
    },
    {
      what: `… after ${SENDS_BEFORE_KILL} more messages and kill -9`,
      value: time(await recoveryMs(context) * 1000),
    },
  ];
}

async function recoveryMs(context: ScenarioContext): Promise<number> {
  const { peer, directory, generator, note } = context;
  const killed = await peer.start(directory, "ASYNC_FLUSH");
  try {
    const load = [...HALF_LOAD, "--topic", "recent", "--count", `${SENDS_BEFORE_KILL}`];
    noteErrors(await runLoad(generator, ["send", "--addr", killed.address, ...load]), note);
  } finally {
    await killed.kill();
  }
  return await withServer(context, (server) => Promise.resolve(server.startMs));
}
