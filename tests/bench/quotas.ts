// SPDX-License-Identifier: Apache-2.0
/** What one user at ten times its quota does to another, and what a quota costs while it is not reached. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { type AdminPeer, adminPeer } from "../../src/requests/ask.ts";
import { changeQuota } from "../../src/admin/quotas.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { allow, passwordOf } from "../unit/access/closed_broker.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { count, median, time } from "./figures.ts";
import { generator, runLoad } from "./generator.ts";
import { machineFacts } from "./machine.ts";
import { rmqPeer, type RunningPeer } from "./peers.ts";
import { inWorkshop } from "./session.ts";

const { values: options } = parseArgs({
  options: {
    executable: { type: "string" },
    seconds: { type: "string", default: "3" },
    rounds: { type: "string", default: "5" },
    /** Messages a second. */
    quota: { type: "string", default: "1000" },
    rate: { type: "string", default: "5000" },
  },
});

const ADMIN = { accessKey: "operator", secretKey: "the operator's password" };
const QUOTA = Number(options.quota);
const UNREACHED = 1e9;
const TIMEOUT_MS = 60_000;
const program = await generator();

interface Broker {
  readonly server: RunningPeer;
  readonly admin: AdminPeer;
}

function send({ address, pid }: RunningPeer, user: string, ...args: string[]) {
  const target = [
    "--addr",
    address,
    "--pid",
    `${pid}`,
    "--topic",
    user,
    "--user",
    `${user}=${passwordOf(user)}`,
  ];
  const load = ["send", ...target, "--size", "256", "--duration", options.seconds, ...args];
  // The noisy client would have a machine of its own, so it must not take the processor from the measured ones.
  return user === "noisy" ? runLoad("nice", ["-n", "19", program, ...load]) : runLoad(program, load);
}

function limit(admin: AdminPeer, name: string, sendMessages: number | null): Promise<void> {
  return changeQuota(admin, { type: "User", name, limits: { sendMessages } });
}

/** The cases alternate, so that a change in the machine's speed affects all of them. The first round warms up. */
async function medians<T extends object>(cases: Record<string, () => Promise<T>>): Promise<[string, T][]> {
  const rows = Object.entries(cases).map(([name, run]) => ({ name, run, runs: [] as T[] }));
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const { run, runs } of rows) runs.push(await run());
  }
  return rows.map(({ name, runs }) => [name, median(runs.slice(1))]);
}

async function neighbours(own: Broker, second: Broker): Promise<string> {
  const beside = ({ server, admin }: Broker, quota: number | null, ...noisy: string[]) => async () => {
    // Each round starts without a debt, and with a second saved up.
    await limit(admin, "noisy", null);
    await limit(admin, "noisy", quota);
    const [quiet, other] = await Promise.all([
      send(own.server, "quiet", "--rate", options.rate, "--conns", "4", "--window", "256"),
      noisy.length === 0 ? undefined : send(server, "noisy", ...noisy),
    ]);
    const { throughput, latency } = quiet.send!;
    // The generator divides the broker's processor time by its own messages.
    const coreShare = quiet.cost.target!.cpu_us_per_msg! * throughput.msgs_per_s / 1e6;
    return { rate: throughput.msgs_per_s, p99: latency!.p99_us, coreShare, stored: other?.send?.acked ?? 0 };
  };
  const tenfold = ["--rate", `${10 * QUOTA}`, "--conns", "4", "--window", "4096"];
  const rows = await medians({
    "alone": beside(own, null),
    "the other at its quota": beside(own, QUOTA, "--rate", `${QUOTA}`, "--window", "256"),
    "the other at ten times its quota": beside(own, QUOTA, ...tenfold),
    "the same on a second broker, which shares only the cores": beside(second, QUOTA, ...tenfold),
    "the same load without a quota": beside(own, null, ...tenfold),
    "the other as fast as it can, 8 × 64": beside(own, QUOTA, "--conns", "8", "--window", "64"),
  });
  await limit(own.admin, "noisy", null);
  const [[, alone]] = rows;
  return markdownTable([
    [
      `a user at ${count(Number(options.rate))} msgs/s`,
      "msgs/s",
      "p99",
      "ratio of p99",
      "broker's CPU",
      "stored of the other",
    ],
    ...rows.map((
      [name, { rate, p99, coreShare, stored }],
    ) => [
      name,
      count(rate),
      time(p99),
      (p99 / alone.p99).toFixed(2),
      `${(coreShare * 100).toFixed()} %`,
      count(stored),
    ]),
  ]);
}

async function costs({ server, admin }: Broker): Promise<string> {
  const withLimit = (sendMessages: number | null) => async () => {
    await limit(admin, "quiet", sendMessages);
    const { send: sent, cost } = await send(server, "quiet", "--conns", "8", "--window", "64");
    return { rate: sent!.throughput.msgs_per_s, cpuMicros: cost.target!.cpu_us_per_msg! };
  };
  const rows = await medians({
    "no quota": withLimit(null),
    "a quota that is not reached": withLimit(UNREACHED),
  });
  return markdownTable([
    ["8 × 64, 256 B", "msgs/s", "µs CPU per message"],
    ...rows.map(([name, { rate, cpuMicros }]) => [name, count(rate), cpuMicros.toFixed(2)]),
  ]);
}

const root = fileURLToPath(new URL("../..", import.meta.url));
await inWorkshop(join(root, "dist"), async (directory) => {
  const peer = await rmqPeer(root, options.executable);
  const client = new RemotingClient({ credentials: ADMIN });
  const brokers: Broker[] = [];
  try {
    for (const name of ["own", "second"]) {
      mkdirSync(join(directory, name));
      const server = await peer.start(join(directory, name), "ASYNC_FLUSH", accessControlKeys(ADMIN));
      const admin = adminPeer(client, server.address, TIMEOUT_MS);
      brokers.push({ server, admin });
      for (const username of ["quiet", "noisy"]) {
        await createUser(admin, { username, password: passwordOf(username) });
        await putRules(admin, { username, rules: [allow(`Topic:${username}`, "Pub", "Create", "Get")] });
      }
    }
    console.log([...machineFacts(directory), peer.version].join("\n"));
    console.log(`\n${await neighbours(brokers[0], brokers[1])}`);
    console.log(`\n${await costs(brokers[0])}`);
  } finally {
    client.close();
    for (const { server } of brokers) await server.stop();
  }
});
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
