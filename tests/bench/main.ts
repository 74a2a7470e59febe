// SPDX-License-Identifier: Apache-2.0
/** `deno task bench NAME [options]` runs one benchmark. Without a name, it lists them. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { bunPath, RUNTIME } from "../harness/runtime.ts";

interface Benchmark {
  readonly script: string;
  readonly about: string;
  /** It measures in its own process, so it needs the runtime of the executable. */
  readonly isOnBun?: true;
  readonly needsPackage?: true;
}

const BENCHMARKS: Record<string, Benchmark> = {
  "carry": {
    script: "carry.ts",
    about: "Pauses and memory while a million timers are carried out of a log file",
    isOnBun: true,
  },
  "check": {
    script: "check.ts",
    about: "Fails where rmq, measured against Apache, is slower than recorded on this machine",
  },
  "client": {
    script: "client/main.ts",
    about: "The TypeScript client and the official one for Node.js under the same load",
    needsPackage: true,
  },
  "compare": {
    script: "comparison/main.ts",
    about: "rmq beside Apache, NATS and Kafka; writes the figures of the manual and the READMEs",
  },
  "console": {
    script: "console.ts",
    about: "How fast the pages of a large cluster come, and what being watched costs a broker",
    isOnBun: true,
  },
  "dedup": { script: "dedup.ts", about: "What a topic's dedup window costs a send, and a restart" },
  "failover": {
    script: "failover.ts",
    about: "How long a failover takes, whether overload causes one, and what a broker set costs senders",
  },
  "growth": { script: "growth/main.ts", about: "What large tables and groups cost, at two sizes" },
  "grpc": {
    script: "grpc/main.ts",
    about: "rmq and the proxy of Apache RocketMQ 5.5.0 under the same gRPC load",
  },
  "hot-keys": {
    script: "grpc/hot_keys.ts",
    about: "What an ordered receive costs behind a backlog of one key",
    isOnBun: true,
  },
  "limits": {
    script: "limits/main.ts",
    about: "How long one client can hold a broker's event loop, and how much memory it can take",
  },
  "mirror": {
    script: "mirror/main.ts",
    about: "How fast a mirror copies, near, far and limited, and what that costs each process",
  },
  "mqtt": { script: "mqtt/main.ts", about: "rmq, Mosquitto and NATS under the same MQTT load" },
  "quotas": {
    script: "quotas.ts",
    about: "One user at ten times its quota beside another, and the cost of a quota",
  },
  "replication": {
    script: "replication.ts",
    about: "What a slave costs its master's senders, and how fast it catches up",
  },
  "security": {
    script: "security.ts",
    about: "What TLS and access control cost, and 1,000 clients that reconnect at once",
  },
  "soak": { script: "soak.ts", about: "A steady load for an hour: whether memory or latency grows" },
  "tiers": { script: "tiers.ts", about: "What tiered storage costs per message", isOnBun: true },
  "workloads": {
    script: "bench.ts",
    about: "rmq and Apache RocketMQ 5.5.0 under the same load, with ratios",
  },
};

/** Exits with the script's status if it fails. */
async function run([program, ...first]: readonly string[], script: string, args: readonly string[] = []) {
  const path = fileURLToPath(new URL(script, import.meta.url));
  const child = spawn(program, [...first, path, ...args], { stdio: "inherit" });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal));
  const [status] = await once(child, "exit");
  if (status !== 0) process.exit(status ?? 1);
}

const [name = "--help", ...args] = process.argv.slice(2);
if (Object.hasOwn(BENCHMARKS, name)) {
  const { script, isOnBun, needsPackage } = BENCHMARKS[name];
  if (needsPackage) await run(RUNTIME, "../../packaging/npm_package.ts");
  await run(isOnBun ? [bunPath()] : RUNTIME, script, args);
} else {
  if (name !== "--help") {
    console.error(`unknown benchmark "${name}"\n`);
    process.exitCode = 2;
  }
  console.log("deno task bench NAME [options]\n");
  for (const [name, { about }] of Object.entries(BENCHMARKS)) console.log(`  ${name.padEnd(13)}${about}`);
}
