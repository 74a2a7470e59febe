// SPDX-License-Identifier: Apache-2.0
/** How fast a mirror copies a backlog, near, far and limited; what that costs; and how far it is behind under load. */
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { writeContexts } from "../../../src/cli/admin/contexts.ts";
import { pullRecords } from "../../../src/requests/messages.ts";
import { mirrorLinks } from "../../../src/requests/mirrors.ts";
import { type Authority, withAuthority } from "../../harness/certificates.ts";
import { Child } from "../../harness/processes/child.ts";
import { readQueue } from "../../unit/mirror/sites.ts";
import { count, megabytes } from "../figures.ts";
import { aim, generator, QUEUES, runLoad } from "../generator.ts";
import { comesToRest, machineFacts, processCpuSeconds, processMemory } from "../machine.ts";
import { rmqPeer } from "../peers.ts";
import { ADMIN, BenchCluster } from "./cluster.ts";

const { values: options } = parseArgs({
  options: {
    executable: { type: "string" },
    messages: { type: "string", default: "1000000" },
    /** Any of backlog, limit, lag, far and secure, separated by commas. */
    only: { type: "string" },
  },
});

const BODY_BYTES = 256;
const ROUND_TRIP_MS = 50;
const LIMIT_BYTES_PER_SECOND = 5_000_000;
const LIMIT_SECONDS = 6;
const STEADY = { perSecond: 2000, seconds: 5 };
const POLL_MS = 100;
const MAX_REST_MS = 3000;

const root = fileURLToPath(new URL("../../..", import.meta.url));
const load = await generator();
await rmqPeer(root, options.executable);
const program = resolve(options.executable ?? join(root, "dist", "rmq"));
const backlogCount = Number(options.messages);
const isWanted = (name: string) => options.only?.split(",").includes(name) ?? true;

async function send(source: BenchCluster, topic: string, args: string): Promise<void> {
  const user = source.isSecure ? ["--user", `${ADMIN.accessKey}=${ADMIN.secretKey}`] : [];
  const target = aim({ address: source.master.address, pid: source.pid }, topic);
  const report = await runLoad(load, [
    "send",
    ...target,
    ...user,
    "--size",
    `${BODY_BYTES}`,
    ...args.split(" "),
  ]);
  if (!report.succeeded || report.error_count > 0) throw new Error(JSON.stringify(report.errors));
}

async function sourceWithBacklog(ca: Authority, isSecure: boolean): Promise<BenchCluster> {
  const source = await BenchCluster.start(program, ca, isSecure);
  await send(source, "backlog", `--conns 8 --window 64 --count ${backlogCount}`);
  await comesToRest(source.pid, MAX_REST_MS);
  return source;
}

/** Starts an empty target, and a mirror to it. */
async function startMirror(source: BenchCluster, topic: string, ...more: string[]) {
  const target = await BenchCluster.start(program, source.ca, source.isSecure);
  const env = { XDG_CONFIG_HOME: source.ca.directory };
  const contexts = new Map(Object.entries({ east: source.context, west: target.context }));
  writeContexts(env, { current: undefined, contexts });
  const args = ["mirror", "run", "--from", "east", "--to", "west", "--topics", topic, ...more];
  const mirror = new Child(program, args, { name: "mirror", env });
  const copiedCount = async () =>
    (await mirrorLinks(target.master))!.flatMap(({ streams }) => streams)
      .reduce((sum, { targetNext }) => sum + targetNext, 0);
  return {
    target,
    mirror,
    copiedCount,
    async untilCopied(wanted: number): Promise<void> {
      while (await copiedCount() < wanted) {
        if (!mirror.isRunning || /trying again/.test(mirror.tail())) throw new Error(mirror.tail());
        await delay(POLL_MS);
      }
    },
    [Symbol.asyncDispose]: () => mirror.kill().then(() => target[Symbol.asyncDispose]()),
  };
}

/** Times and costs include the mirror's start. */
async function copyBacklog(name: string, source: BenchCluster): Promise<string[]> {
  await using run = await startMirror(source, "backlog");
  const pids = [source.pid, run.mirror.pid, run.target.pid];
  const [startMs, before] = [performance.now(), pids.map(processCpuSeconds)];
  await run.untilCopied(backlogCount);
  const perSecond = backlogCount / (performance.now() - startMs) * 1000;
  const micros = pids.map((pid, at) => (processCpuSeconds(pid) - before[at]) * 1e6 / backlogCount);
  const costs = [...micros, micros.reduce((sum, one) => sum + one)].map((one) => one.toFixed(1));
  return [name, count(perSecond), ...costs, megabytes(processMemory(run.mirror.pid).peakResidentBytes)];
}

async function limitedRate(source: BenchCluster): Promise<string> {
  const { records } = await pullRecords(source.master, {
    topic: "backlog",
    queueId: 0,
    offset: 0,
    maxCount: 1,
  });
  await using run = await startMirror(
    source,
    "backlog",
    "--max-bytes-per-second",
    `${LIMIT_BYTES_PER_SECOND}`,
  );
  // The first reads are small.
  await run.untilCopied(10_000);
  const [startMs, startCount] = [performance.now(), await run.copiedCount()];
  await delay(LIMIT_SECONDS * 1000);
  const rate = (await run.copiedCount() - startCount) * records!.length / (performance.now() - startMs) *
    1000;
  return `With a limit of ${count(LIMIT_BYTES_PER_SECOND)} bytes a second, it copied ${count(rate)}.`;
}

/** From the birth of each message to its store time on the target. */
async function steadyLag(source: BenchCluster): Promise<string> {
  const { perSecond, seconds } = STEADY;
  await send(source, "steady", `--count ${QUEUES}`);
  await using run = await startMirror(source, "steady");
  await run.untilCopied(QUEUES);
  const startMs = Date.now();
  await send(source, "steady", `--rate ${perSecond} --count ${perSecond * seconds}`);
  await run.untilCopied(QUEUES + perSecond * seconds);
  const queues = await Promise.all(
    Array.from({ length: QUEUES }, (_, id) => readQueue(run.target.master, "steady", id)),
  );
  const lags = queues.flat().filter(({ bornTimestampMs }) => bornTimestampMs >= startMs)
    .map((one) => one.storeTimestampMs - one.bornTimestampMs).sort((a, b) => a - b);
  const median = lags[lags.length >> 1];
  return `At ${count(perSecond)} a second, the target was ${median} ms behind, and at most ${
    lags.at(-1)
  } ms.`;
}

await withAuthority(async (ca) => {
  console.log(machineFacts(ca.directory).join("\n"));
  const head = [
    `${count(backlogCount)} × ${BODY_BYTES} B`,
    "messages/s",
    "µs CPU/msg: source",
    "mirror",
    "target",
  ];
  const rows = [[...head, "in all", "mirror's peak MB"]];
  const lines: string[] = [];
  if (["backlog", "limit", "lag", "far"].some(isWanted)) {
    await using source = await sourceWithBacklog(ca, false);
    if (isWanted("backlog")) rows.push(await copyBacklog("near", source));
    if (isWanted("limit")) lines.push(await limitedRate(source));
    if (isWanted("lag")) lines.push(await steadyLag(source));
    if (isWanted("far")) {
      await source.moveAway(ROUND_TRIP_MS);
      rows.push(await copyBacklog(`source ${ROUND_TRIP_MS} ms away`, source));
    }
  }
  if (isWanted("secure")) {
    await using source = await sourceWithBacklog(ca, true);
    rows.push(await copyBacklog("near, TLS and access control", source));
  }
  console.log([markdownTable(rows), ...lines].join("\n"));
});
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
