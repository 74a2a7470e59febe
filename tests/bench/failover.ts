// SPDX-License-Identifier: Apache-2.0
/** Measures automatic failover on one machine: outages, late work, losses, false failovers, and the cost for senders. */
import { availableParallelism } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { etcdMissing } from "../system/failover/etcd.ts";
import { type Fault, networkFaults, PROCESS_FAULTS, suffer } from "../system/failover/faults.ts";
import { Load, type Verdict } from "../system/failover/load.ts";
import { exitOnSignals, Network, networkMissing } from "../system/failover/network.ts";
import { BROKER_FILES, Site, type SiteOptions } from "../system/failover/site.ts";
import { Child, runToEnd } from "../harness/processes/child.ts";
import { newBrokerSite, startBroker } from "../harness/processes/servers.ts";
import { median } from "./figures.ts";
import { generator, runLoad, type Target } from "./generator.ts";
import { loadAverage } from "./machine.ts";
import { age, type Takeover, takeOver } from "./takeover.ts";

const HELP = `deno task bench failover [options]

  --parts NAME,…     outages, takeover, cost, soak, apache (default: all but apache)
  --repeats N        How often each fault and each load is measured (3)
  --seconds N        Duration of each load in cost (2)
  --soak-seconds N   Duration of soak (15); an hour writes about 4 GB
  --history N        The smaller history in takeover (6000); the larger is 100 times that
  --executable FILE  Measure this rmq instead of building dist/rmq

apache measures the outages of Apache 5.4.0's brokers and controller. Needs etcd; partitions also need root,
iproute2 and nftables. Set RMQ_LOAD to use a prebuilt load generator.
`;

const { values: options } = parseArgs({
  options: {
    parts: { type: "string", default: "outages,takeover,cost,soak" },
    repeats: { type: "string", default: "3" },
    seconds: { type: "string", default: "2" },
    "soak-seconds": { type: "string", default: "15" },
    history: { type: "string", default: "6000" },
    executable: { type: "string" },
    help: { type: "boolean", short: "h", default: false },
  },
});
const repeats = Number(options.repeats);
const THREE: SiteOptions = { brokers: ["rmq", "rmq", "rmq"] };
const BURST_PERIOD_MS = 30_000;

type Row = [measure: string, result: string];

const seconds = (ms: number) => `${(ms / 1000).toFixed(2)} s`;

function safety(name: string, { acknowledged, lost, outOfTurn }: Verdict): Row {
  if (name !== "Apache" && lost + outOfTurn > 0) process.exitCode = 1;
  return [`${name}: lost · acknowledged by a second master`, `${lost} · ${outOfTurn} of ${acknowledged}`];
}

function outages(
  maker: string,
  layout: SiteOptions,
  faults: Record<string, Fault>,
  network?: Network,
): Promise<Row[]> {
  return Site.with(layout, async (site) => {
    const load = new Load(site);
    const rows: Row[] = [];
    for (const [name, fault] of Object.entries(faults)) {
      const gaps = [];
      while (gaps.length < repeats) gaps.push({ ms: await suffer(site, load, fault, network) });
      const longestMs = Math.max(...gaps.map(({ ms }) => ms));
      rows.push([
        `${maker}: no acknowledgement after ${name}`,
        `median ${seconds(median(gaps).ms)}, longest ${seconds(longestMs)}`,
      ]);
    }
    return [...rows, safety(maker, await load.verdict())];
  });
}

/** Two sets fail over in turn, so that a drift of the machine affects both. */
function takeovers(count: number): Promise<Row[]> {
  const layout = { ...THREE, size: 1 };
  return Site.with(layout, (young) =>
    Site.with(layout, async (old) => {
      const sets = [{ site: young, count }, { site: old, count: 100 * count }]
        .map((set) => ({ ...set, runs: [] as Takeover[] }));
      for (const { site, count } of sets) await age(site, count);
      for (let round = 0; round < repeats; round++) {
        for (const { site, runs } of sets) runs.push(await takeOver(site, `round${round}`));
      }
      const names = { timerMs: "timer", retryMs: "retry", checkMs: "transaction check" };
      return (Object.keys(names) as (keyof Takeover)[]).flatMap((key) =>
        sets.map(({ count, runs }): Row => [
          `from the election to the first ${names[key]}, after ${count} of each`,
          `median ${seconds(median(runs)[key])}, longest ${
            seconds(Math.max(...runs.map((run) => run[key])))
          }`,
        ])
      );
    }));
}

function send(program: string, { address, pid }: Target, ...more: string[]) {
  return runLoad(program, [
    "send",
    "--addr",
    address,
    "--pid",
    `${pid}`,
    "--topic",
    "Load",
    "--queues",
    "8",
    ...more,
  ]);
}

/** Both layouts run all the time and are loaded in turn, so that a drift of the machine affects both. */
function cost(program: string): Promise<Row[]> {
  return Site.with(THREE, async (site) => {
    const classic: (Target & { child: Child })[] = [];
    try {
      for (const brokerId of [0, 1, 2]) {
        const role = {
          brokerId,
          brokerRole: brokerId === 0 ? "SYNC_MASTER" : "SLAVE",
          totalReplicas: 3,
          inSyncReplicas: 3,
        };
        const properties = { ...BROKER_FILES, ...role, bindAddress: "127.0.0.1" };
        const place = await newBrokerSite(site.workspace, {
          name: "classic",
          cluster: "Classic",
          namesrv: site.namesrvAddr,
          properties,
        });
        const child = await startBroker("rmq", place, site.workspace);
        classic.push({ child, address: place.address, pid: child.pid });
      }
      const master = await site.inSync();
      const targets = [classic[0], { address: master.address, pid: master.pid! }];
      const measure = async (target: Target, conns: number, window: number) => {
        const shape = ["--conns", `${conns}`, "--window", `${window}`, "--size", "256"];
        const report = await send(program, target, ...shape, "--duration", options.seconds);
        const rate = report.send?.throughput.msgs_per_s ?? 0;
        return { rate, cpuUs: report.cost.target?.cpu_us_per_msg ?? NaN, errors: report.error_count };
      };
      // The warm-up, repeated until the classic master has its slaves.
      for (const target of targets) {
        await site.until("a load without errors", async () => (await measure(target, 8, 64)).errors === 0);
      }
      const rows: Row[] = [];
      for (const [conns, window] of [[1, 1], [8, 64]]) {
        const runs = targets.map(() => [] as Awaited<ReturnType<typeof measure>>[]);
        for (let round = 0; round < repeats; round++) {
          for (const index of round % 2 === 0 ? [0, 1] : [1, 0]) {
            runs[index].push(await measure(targets[index], conns, window));
          }
        }
        const [base, own] = runs.map(median);
        const errors = runs.flat().reduce((sum, run) => sum + run.errors, 0);
        rows.push([
          `${conns} × ${window} senders: set against SYNC_MASTER, two slaves each`,
          `${(own.rate / base.rate).toFixed(2)} × the messages (${Math.round(own.rate)}/s), ` +
          `${(own.cpuUs / base.cpuUs).toFixed(2)} × the master's CPU per message, ${errors} errors`,
        ]);
      }
      return rows;
    } finally {
      await Promise.all(classic.map(({ child }) => child.kill()));
    }
  });
}

/** Three busy processes per core compete with the servers, which also get a steady load and bursts. */
function soak(program: string, durationMs: number): Promise<Row[]> {
  return Site.with(THREE, async (site) => {
    const before = (await site.state())!;
    const load = new Load(site, { senders: 4, pauseMs: 10 });
    await load.served();
    const startMs = performance.now();
    const busy = Array.from(
      { length: 3 * availableParallelism() },
      () => new Child("sh", ["-c", "while :; do :; done"], { name: "busy" }),
    );
    try {
      for (let dueMs = 0; dueMs < durationMs; dueMs += BURST_PERIOD_MS) {
        const { address, pid } = await site.master();
        await send(
          program,
          { address, pid: pid! },
          "--conns",
          "8",
          "--window",
          "64",
          "--size",
          "64",
          "--count",
          "50000",
        );
        await setTimeout(
          Math.max(0, startMs + Math.min(durationMs, dueMs + BURST_PERIOD_MS) - performance.now()),
        );
      }
    } finally {
      await Promise.all(busy.map((child) => child.kill()));
    }
    await site.inSync();
    const after = (await site.state())!;
    const elections = after.masterEpoch - before.masterEpoch;
    if (elections > 0) process.exitCode = 1;
    return [
      [
        `failovers in ${durationMs / 1000} s beside ${busy.length} busy processes`,
        `${elections}; ${after.syncStateSetEpoch - before.syncStateSetEpoch} changes of the in-sync set, ` +
        `longest pause ${seconds(load.longestGapMs(startMs))}`,
      ],
      safety("overload", await load.verdict()),
    ];
  });
}

if (options.help || etcdMissing) {
  console.log(options.help ? HELP : etcdMissing);
  process.exit(options.help ? 0 : 2);
}
exitOnSignals();
const parts = options.parts.split(",");
// Both are set before entering the network, where nothing can be downloaded.
if (parts.includes("cost") || parts.includes("soak")) process.env.RMQ_LOAD = await generator();
if (options.executable === undefined && process.env.RMQ_EXECUTABLE === undefined) {
  const root = fileURLToPath(new URL("../..", import.meta.url));
  await runToEnd(process.execPath, [..."Deno" in globalThis ? ["run", "-A"] : [], "build.ts"], {
    name: "build",
    cwd: root,
  });
  process.env.RMQ_EXECUTABLE = join(root, "dist", "rmq");
}
process.env.RMQ_EXECUTABLE = resolve(options.executable ?? process.env.RMQ_EXECUTABLE!);
const hasNetwork = parts.includes("outages") && networkMissing() === undefined;
const network = hasNetwork ? await Network.enter(fileURLToPath(import.meta.url)) : undefined;

const killed = { "kill -9 of the master": PROCESS_FAULTS["kill -9 of the master"] };
const measures: Record<string, () => Promise<Row[]>> = {
  outages: () =>
    outages("rmq", { ...THREE, hosts: network?.hosts ?? [] }, {
      ...killed,
      "its machine freezes": PROCESS_FAULTS["the master's machine freezes, with its etcd and name server"],
      ...network && { "its machine is cut off": networkFaults(network)["the master's machine is cut off"] },
    }, network),
  apache: () =>
    outages("Apache", { brokers: ["apache-5.4.0", "apache-5.4.0"], size: 1, hasApacheController: true }, {
      ...killed,
      "the master freezes": PROCESS_FAULTS["the master freezes"],
    }),
  takeover: () => takeovers(Number(options.history)),
  cost: () => cost(process.env.RMQ_LOAD!),
  soak: () => soak(process.env.RMQ_LOAD!, Number(options["soak-seconds"]) * 1000),
};
const unknown = parts.find((part) => !Object.hasOwn(measures, part));
if (unknown !== undefined) {
  throw new Error(`unknown part ${unknown}; use ${Object.keys(measures).join(", ")}`);
}
console.log(`${availableParallelism()} cores, load average before the run ${loadAverage().toFixed(2)}\n`);
const rows: Row[] = [["measure", "result"]];
for (const part of parts) rows.push(...await measures[part]());
console.log(markdownTable(rows));
// The sockets that reserve ports keep Deno alive.
process.exit();
