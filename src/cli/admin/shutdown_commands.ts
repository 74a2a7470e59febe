// SPDX-License-Identifier: Apache-2.0
import { basename, dirname, join, resolve } from "node:path";
import { readdirSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { loadBrokerConfiguration } from "../../config/broker_config.ts";
import { loadNameServerConfiguration } from "../../config/name_server_config.ts";
import type { Options } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import { nameServerRunDirectory, processOf } from "../process/running.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { adminCommand, type Context, numberOption } from "./command.ts";
import process from "node:process";

const DEFAULT_WAIT_MS = 60_000;
const POLL_MS = 50;

const waitOption = {
  "wait-time": { value: "TIME", help: "How long to wait for the process to exit (default 60s)" },
} as const satisfies Options;

const fileOption = {
  configFile: { short: "c", value: "FILE", help: "Configuration file that the server was started with" },
} as const satisfies Options;

const broker = adminCommand({
  name: "broker",
  summary: "Stop a broker on this machine and wait for it to exit",
  help: "Finds the broker, rmq or Apache, by the lock on its store. The broker unregisters, finishes " +
    "requests in flight and flushes to disk. Other brokers in the same process stop too. The process " +
    "ID is also in STORE/rmq/broker.pid.",
  options: {
    ...fileOption,
    store: { value: "DIR", help: "Store directory (default: storePathRootDir of --configFile, or ~/store)" },
    ...waitOption,
  },
  examples: [
    ["shutdown broker", "Stop the broker that uses ~/store"],
    ["shutdown broker -c /etc/rmq/broker-a.properties", "Stop the broker started with this file"],
  ],
  isLocal: true,
  json: `{"role", "pid", "lock"}`,
  async run(context) {
    const { given } = context;
    if (given.store !== undefined && given.configFile !== undefined) {
      throw new UsageError("--store and --configFile cannot be used together.");
    }
    const store = given.store !== undefined
      ? resolve(given.store)
      : loadBrokerConfiguration({ file: given.configFile }).configuration.settings.storeDirectory;
    const lock = join(store, "lock");
    const pid = await processOf(lock);
    if (pid === undefined) {
      throw new Error(`no broker is using the store ${store}. Select one with --store or --configFile.`);
    }
    return await stop(context, "broker", pid, lock, given["wait-time"]);
  },
});

const namesrv = adminCommand({
  name: "namesrv",
  summary: "Stop a name server on this machine and wait for it to exit",
  help: "Finds the name server by its lock in the directory rmq-namesrv-PORT next to kvConfigPath, which " +
    "also holds its process ID. Apache name servers have no such lock and are not found.",
  options: {
    ...fileOption,
    port: { value: "PORT", help: "Port of the name server, if several share the kvConfigPath directory" },
    ...waitOption,
  },
  examples: [
    ["shutdown namesrv", "Stop the name server with the default configuration"],
    ["shutdown namesrv --port 9877", "Stop one of several"],
  ],
  isLocal: true,
  json: `{"role", "pid", "lock"}`,
  async run(context) {
    const { given } = context;
    const { settings } = loadNameServerConfiguration({ file: given.configFile }).configuration;
    const port = given.port === undefined
      ? undefined
      : numberOption("--port", given.port, 0, { max: 65_535 });
    const running = [];
    for (const candidate of port === undefined ? portsIn(settings.kvTableFile) : [port]) {
      const lock = join(nameServerRunDirectory(settings.kvTableFile, candidate), "lock");
      const pid = await processOf(lock);
      if (pid !== undefined) running.push({ port: candidate, pid, lock });
    }
    if (running.length > 1) {
      const ports = running.map((one) => one.port).join(", ");
      throw new UsageError(`name servers are running on ports ${ports}; select one with --port.`);
    }
    if (running.length === 0) {
      const which = port === undefined ? "name server" : `name server on port ${port}`;
      throw new Error(`no ${which} is using ${settings.kvTableFile}. Select one with --configFile.`);
    }
    return await stop(context, "name server", running[0].pid, running[0].lock, given["wait-time"]);
  },
});

/** The ports of name servers that have a run directory next to the KV file. */
function portsIn(kvTableFile: string): number[] {
  try {
    return readdirSync(dirname(kvTableFile)).flatMap((name) => {
      const port = /-([0-9]+)$/.exec(name)?.[1];
      const isMark = port !== undefined &&
        basename(nameServerRunDirectory(kvTableFile, Number(port))) === name;
      return isMark ? [Number(port)] : [];
    });
  } catch {
    return [];
  }
}

async function stop(
  { out, surroundings }: Pick<Context, "out" | "surroundings">,
  role: string,
  pid: number,
  lock: string,
  waitTime: string | undefined,
): Promise<void> {
  const waitMs = waitTime === undefined ? DEFAULT_WAIT_MS : parseDuration(waitTime);
  if (waitMs === undefined) throw new UsageError(`--wait-time takes a time such as 60s, not ${waitTime}.`);
  if (pid <= 0) {
    throw new Error(`${lock} is held by a process that is not visible here, possibly in another container.`);
  }
  if (pid === process.pid) throw new Error(`cannot stop the ${role}: it runs in this process.`);
  signal(role, pid, "SIGTERM");
  const endMs = performance.now() + waitMs;
  while (signal(role, pid, 0)) {
    if (performance.now() >= endMs) {
      throw new Error(`the ${role} (process ${pid}) is still running ${waitMs / 1000} s after SIGTERM.`);
    }
    surroundings.showProgress?.(`waiting for process ${pid} to exit`);
    await setTimeout(POLL_MS);
  }
  surroundings.showProgress?.("");
  if (out.isJson) await out.json({ role, pid, lock });
  else await out.line(`Stopped the ${role} (process ${pid}).`);
}

/** @returns false if the process does not exist */
function signal(role: string, pid: number, what: "SIGTERM" | 0): boolean {
  try {
    process.kill(pid, what);
    return true;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ESRCH") return false;
    if (code === "EPERM") {
      throw new Error(`the ${role} (process ${pid}) belongs to another user; stop it as that user.`);
    }
    throw error;
  }
}

export const shutdownCommands = [broker, namesrv];
