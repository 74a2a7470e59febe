// SPDX-License-Identifier: Apache-2.0
/** The hosts that one command works on: how it reaches them, and its locks on them. */
import { hostname } from "node:os";
import process from "node:process";
import { parseDuration } from "../base/text/time_text.ts";
import { UsageError } from "../base/usage_error.ts";
import type { Options } from "../cli/command/args.ts";
import type { Surroundings } from "../cli/command/command.ts";
import type { Output } from "../cli/command/output.ts";
import { type Context, yesOption } from "../cli/admin/command.ts";
import { ROUTE_POLL_MS } from "./description.ts";
import { Host } from "./host.ts";
import { type HostState, inspect, type Survey } from "./host_state.ts";
import type { Site } from "./site.ts";
import { onEach, Ssh, sshOptions, UnreachableError } from "./ssh.ts";

export const folderOperand = { name: "FOLDER" } as const;

export const fleetOptions = {
  ...sshOptions,
  wait: { value: "TIME", help: "How long one step may take, such as catching up (default 5m)" },
  ...yesOption,
} as const satisfies Options;

export const rolloutOptions = {
  ...fleetOptions,
  pause: {
    value: "TIME",
    help: "Time that clients get to poll their routes after a master\nhas moved (default 35s)",
  },
} as const satisfies Options;

export const executableOption = {
  executable: { value: "FILE", help: "The rmq executable for the hosts (default: this one)" },
} as const satisfies Options;

export const dryRunOption = {
  "dry-run": { help: "Only check the hosts and show the plan" },
} as const satisfies Options;

type FleetContext = Pick<Context<typeof fleetOptions>, "given" | "out" | "surroundings"> & {
  readonly given: { readonly pause?: string | undefined; readonly "dry-run"?: boolean };
};

function durationOption(option: string, text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms > 86_400_000) {
    throw new UsageError(`${option} takes a time such as 30s, up to a day, not ${text}.`);
  }
  return ms;
}

export async function withFleet<T>(context: FleetContext, use: (fleet: Fleet) => Promise<T>): Promise<T> {
  const fleet = new Fleet(context);
  try {
    return await use(fleet);
  } finally {
    await fleet.unlock();
  }
}

export class Fleet {
  readonly ssh: Ssh;
  readonly waitMs: number;
  readonly pauseMs: number;
  readonly out: Output;
  readonly surroundings: Surroundings;
  readonly #stop = new AbortController();
  readonly #isDryRun: boolean;
  readonly #locks = new Map<string, () => Promise<void>>();
  /** Such a host is not tried again, because each attempt takes its time. */
  readonly #unreachable = new Map<string, string>();

  constructor({ given, out, surroundings }: FleetContext) {
    this.waitMs = durationOption("--wait", given.wait ?? "5m");
    this.pauseMs = given.pause === undefined ? ROUTE_POLL_MS : durationOption("--pause", given.pause);
    this.out = out;
    this.surroundings = surroundings;
    this.#isDryRun = given["dry-run"] ?? false;
    this.ssh = new Ssh(given, surroundings, this.waitMs, this.#stop.signal);
    void surroundings.stopRequested.then(() => this.#interrupt("interrupted"));
  }

  /** Ends every wait with its reason. */
  get stop(): AbortSignal {
    return this.#stop.signal;
  }

  host(site: Site, name: string): Host {
    return new Host(site, name, this.ssh);
  }

  warn(text: string): void {
    this.surroundings.complain(`warning: ${text}\n`);
  }

  /** Locks and inspects the hosts. A dry run takes no lock. @throws Error if another command holds one */
  async survey(site: Site, hosts: readonly string[] = site.description.hosts): Promise<Survey> {
    const found = await onEach(hosts, (host) => this.#look(site, host));
    return {
      states: new Map(hosts.flatMap((host, index) => found[index] ? [[host, found[index]] as const] : [])),
      unreachable: new Map([...this.#unreachable].filter(([host]) => hosts.includes(host))),
    };
  }

  async unlock(): Promise<void> {
    await Promise.all(Array.from(this.#locks.values(), (release) => release()));
  }

  async #look(site: Site, host: string): Promise<HostState | undefined> {
    if (this.#unreachable.has(host)) return undefined;
    try {
      if (!this.#isDryRun && !this.#locks.has(host)) {
        const owner = `process ${process.pid} on ${hostname()}, since ${new Date().toISOString()}`;
        const onLost = () => this.#interrupt(`the connection to ${host} was lost`);
        this.#locks.set(
          host,
          await this.ssh.lock(host, `/run/rmq-${site.description.name}.lock`, owner, onLost),
        );
      }
      return await inspect(this.ssh, site, host);
    } catch (error) {
      if (!(error instanceof UnreachableError)) throw error;
      this.#unreachable.set(host, error.message);
      return undefined;
    }
  }

  #interrupt(reason: string): void {
    this.#stop.abort(new Error(`${reason}. Repeat the command to go on.`));
  }
}
