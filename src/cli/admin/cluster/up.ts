// SPDX-License-Identifier: Apache-2.0
import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { ownCommand } from "../../../base/runtime/own_command.ts";
import { replaceFile } from "../../../base/os/replace_file.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { Surroundings } from "../../command/command.ts";
import type { Output } from "../../command/output.ts";
import { adminCommand, numberOption } from "../command.ts";
import { isPortInUse } from "../doctor/running.ts";
import { accessFacts, asAdministrator } from "../../../deploy/administrator.ts";
import { hasOwnEtcd, portsOf, readDescription } from "../../../deploy/description.ts";
import { ETCD_ENVIRONMENT, withEtcdTimerSlack } from "../../../deploy/etcd_process.ts";
import { generate, writeGenerated } from "../../../deploy/generate.ts";
import { ETCD_PACKAGES, localEtcd } from "../../../deploy/programs.ts";
import { RunningCluster, showWait } from "../../../deploy/readiness.ts";
import { argumentsOf, type Server, serversOf, titleOf } from "../../../deploy/servers.ts";
import { localSite, type Site } from "../../../deploy/site.ts";
import { saveContext } from "./save_context.ts";

const DEFAULT_FIRST_PORT = 19_000;
const PATIENCE_MS = 180_000;
const STOP_TIMEOUT_MS = 30_000;
const SHOWN_LINES = 5;

export const upCommand = adminCommand({
  name: "up",
  summary: "Run a described cluster on this machine, to try it",
  help:
    "Runs every server of FOLDER/cluster.yml on 127.0.0.1, until Ctrl-C. The trial has its own secrets, " +
    "data and etcd under FOLDER/local, and the context NAME-local. A server that you kill stays down until " +
    "the next start.",
  isLocal: true,
  operands: [{ name: "FOLDER" }],
  options: {
    local: { help: "Run on this machine (required)" },
    port: {
      value: "PORT",
      help:
        `The first of the consecutive ports to use (default ${DEFAULT_FIRST_PORT}, or that of the last run)`,
    },
  },
  examples: [["cluster up prod --local", "Run the cluster of `rmq cluster init prod` here"]],
  async run({ given, operands: [folder], out, surroundings }) {
    if (!given.local) {
      throw new UsageError(
        "--local is required. To start the cluster on its hosts, run `rmq cluster deploy`.",
      );
    }
    const portFile = join(folder, "local", "first-port");
    const description = readDescription(folder);
    const lastPort = existsSync(portFile) ? Number(readFileSync(portFile, "utf8")) : undefined;
    const bounds = { min: 1024, max: 60_000 };
    const firstPort = numberOption("--port", given.port, lastPort ?? DEFAULT_FIRST_PORT, bounds);
    if (lastPort !== undefined && firstPort !== lastPort) {
      throw new Error(`etcd remembers port ${lastPort}. To use others, delete ${join(folder, "local")}.`);
    }
    const site = localSite(folder, description, firstPort);
    if (hasOwnEtcd(site.description) && localEtcd(surroundings) === undefined) {
      throw new Error(`failover needs etcd, which is too old or not on the PATH. ${ETCD_PACKAGES}.`);
    }
    await requireFreePorts(site);
    writeGenerated(site, await generate(site));
    replaceFile(portFile, `${firstPort}\n`);
    saveContext(site, surroundings);
    await runServers(site, out, surroundings);
  },
});

async function requireFreePorts(site: Site): Promise<void> {
  for (const use of portsOf(site.description)) {
    const port = site.port(use.host, use.port);
    if (!await isPortInUse(port)) continue;
    throw new Error(
      `port ${port} is in use. Stop the cluster if it runs, or choose other ports with --port.`,
    );
  }
}

async function runServers(site: Site, out: Output, surroundings: Surroundings): Promise<void> {
  const stop = new AbortController();
  const interrupted = new Error("interrupted");
  const stopRequested = surroundings.stopRequested.then(() => stop.abort(interrupted));
  const processes: LocalProcess[] = [];
  let onEnd = (problem: string) => stop.abort(new Error(problem));
  try {
    await out.line(`Starting ${serversOf(site).length} servers. Logs are in ${join(site.folder, "logs")}.`);
    for (const server of serversOf(site)) {
      processes.push(new LocalProcess(site, server, surroundings, (problem) => onEnd(problem)));
    }
    await asAdministrator(site, async (cluster) => {
      const running = new RunningCluster(site, cluster, PATIENCE_MS, stop.signal);
      await showWait(surroundings, (onWait) => running.untilWhole(onWait));
      for (const set of site.description.sets) {
        if (await running.masterOf(set) !== set.hosts[0]) await running.moveMaster(set, set.hosts[0]);
      }
    });
    onEnd = (problem) => surroundings.complain(`${problem}\n`);
    await printReady(site, processes, out);
    await stopRequested;
  } catch (error) {
    if (error !== interrupted) throw error;
  } finally {
    // Brokers stop first, while their controllers still answer.
    for (const kind of ["broker", "namesrv"]) {
      await Promise.all(processes.filter(({ server }) => server.kind === kind).map((one) => one.stop()));
    }
    // An etcd that leads waits for a successor, so they stop one by one.
    for (const one of processes) await one.stop();
  }
}

async function printReady(site: Site, processes: readonly LocalProcess[], out: Output): Promise<void> {
  await out.line();
  await out.table({
    columns: [{ head: "SERVER" }, { head: "FOR-HOST" }, { head: "PID", isNumber: true }, { head: "ROLE" }],
    rows: processes.map(({ server: { name, host, set }, pid }) => {
      const role = set?.hosts[0] === host ? "master" : "slave";
      return [name, host, pid ?? "-", set ? role : "-"];
    }),
  });
  await out.line();
  await out.facts(accessFacts(site));
  await out.line("\nThe cluster is ready. Press Ctrl-C to stop. The data is kept.");
}

class LocalProcess {
  readonly #child: ChildProcess;
  readonly #ended: Promise<void>;
  #isStopping = false;

  /** @param onEnd called if the server ends by itself */
  constructor(
    site: Site,
    readonly server: Server,
    surroundings: Surroundings,
    onEnd: (problem: string) => void,
  ) {
    const isEtcd = server.kind === "etcd";
    const [program, ...first] = isEtcd ? ["etcd"] : ownCommand(surroundings.program);
    const { logs } = site.directories(server.host);
    mkdirSync(logs, { recursive: true });
    const outputFile = join(logs, `${server.name}.out`);
    const output = openSync(outputFile, "w");
    // In this process group, so that no server outlives a second Ctrl-C.
    const start = () =>
      spawn(program, [...first, ...argumentsOf(site, server)], {
        stdio: ["ignore", output, output],
        env: { ...isEtcd && ETCD_ENVIRONMENT, ...surroundings.environment ?? process.env },
      });
    this.#child = isEtcd ? withEtcdTimerSlack(start) : start();
    closeSync(output);
    this.#ended = new Promise<string | undefined>((resolve) => {
      this.#child.once("error", ({ message }) => resolve(message));
      this.#child.once("exit", (status, signal) => {
        // The terminal's Ctrl-C also reaches the servers.
        resolve(signal === "SIGINT" || status === 0 ? undefined : signal ?? `status ${status}`);
      });
    }).then((cause) => {
      if (this.#isStopping || cause === undefined) return;
      const lines = readFileSync(outputFile, "utf8").trimEnd().split("\n").slice(-SHOWN_LINES);
      onEnd([`${titleOf(server)} ended (${cause}). Its last output:`, ...lines].join("\n  "));
    });
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    const kill = setTimeout(() => this.#child.kill("SIGKILL"), STOP_TIMEOUT_MS);
    this.#child.kill("SIGTERM");
    await this.#ended;
    clearTimeout(kill);
  }
}
