// SPDX-License-Identifier: Apache-2.0
/** `deno task test:failover everything` */
import { mkdirSync, readdirSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { opensslMissing } from "../../../harness/certificates.ts";
import { Workspace } from "../../../harness/processes/servers.ts";
import { etcdMissing } from "../etcd.ts";
import { exitOnSignals, Network, networkMissing } from "../network.ts";
import { report } from "./checker.ts";
import { History } from "./history.ts";
import { installJavaClients } from "./java_clients.ts";
import { Run } from "./run.ts";
import { LEASE_MS, Stage } from "./stage.ts";
import { STREAMS } from "./streams.ts";

const HELP = `deno task test:failover everything [options]

Runs a broker set with access control, TLS, tiered storage and backups on an aged store. Stock clients of every
protocol use it, an administrator changes it, and faults hit it. A checker then reads the history.

  --minutes N       How long faults go on (60); with 0, each happens once
  --seed N          Decides their order, and the administrator's changes (random)
  --only PATTERN    Only the faults that match
  --released FILE   Begin with this older executable, and upgrade from it
  --set KEY=VALUE   A setting for the brokers; may be repeated
  --pace-ms N       Pause between two messages of each sender (400)
  --past-timers N   Timed messages that are delivered beforehand (200000)
  --keep DIR        Leave the history, the servers' logs and the backups in this empty directory
  --check FILE      Only check a history that was kept

Needs etcd, OpenSSL 3, Java 17 and Maven; partitions and full disks also need root, iproute2 and nftables.
RMQ_EXECUTABLE names an executable to run instead of the sources.
`;

const { values: options } = parseArgs({
  allowPositionals: true,
  options: {
    minutes: { type: "string", default: "60" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
    only: { type: "string", default: "" },
    released: { type: "string" },
    set: { type: "string", multiple: true, default: [] },
    "pace-ms": { type: "string", default: "400" },
    "past-timers": { type: "string", default: "200000" },
    keep: { type: "string" },
    check: { type: "string" },
    help: { type: "boolean", short: "h", default: false },
  },
});
if (options.check !== undefined) process.exit(report(History.read(options.check), console.log) ? 0 : 1);
const toolMissing = etcdMissing ?? opensslMissing;
if (options.help || toolMissing) {
  console.log(options.help ? HELP : toolMissing);
  process.exit(options.help ? 0 : 2);
}
exitOnSignals();
// Nothing can be downloaded inside the network.
await installJavaClients();
const missing = networkMissing();
if (missing !== undefined) console.log(`no partitions and no full disks: ${missing}`);
const network = missing === undefined ? await Network.enter(fileURLToPath(import.meta.url)) : undefined;

const directory = resolve(options.keep ?? (await Workspace.create()).path);
mkdirSync(directory, { recursive: true });
if (readdirSync(directory).length > 0) throw new Error(`${directory} is not empty`);
const history = new History(join(directory, "history.jsonl"));
history.add({ type: "plan", streams: STREAMS, leaseMs: LEASE_MS });

const durationMs = Number(options.minutes) * 60_000;
const clamp = (ms: number, leastMs: number, mostMs: number) => Math.min(Math.max(ms, leastMs), mostMs);
const schedule = {
  seed: Number(options.seed),
  durationMs,
  only: RegExp(options.only),
  pastTimerCount: Number(options["past-timers"]),
  paceMs: Number(options["pace-ms"]),
  longTimerMs: clamp(durationMs / 20, 8000, 60_000),
  backupPauseMs: clamp(durationMs / 100, 5000, 15_000),
};
console.log(`seed ${schedule.seed}`);
const brokerProperties = Object.fromEntries(options.set.map((pair) => pair.split(/=(.*)/, 2)));
const released = options.released && resolve(options.released);
await Stage.with(
  { directory, history, network, released, brokerProperties },
  (stage) => new Run(stage, schedule).run(),
);
// The sockets that reserve ports keep Deno alive.
process.exit(report(history.events, console.log) ? 0 : 1);
