// SPDX-License-Identifier: Apache-2.0
/** The hosts that one command works on: how it reaches them, and its locks on them. */
import { hostname } from "node:os";
import process from "node:process";
import { Host } from "./host.ts";
import { type HostState, inspect, type Survey } from "./host_state.ts";
import type { Operator } from "./operator.ts";
import type { Site } from "./site.ts";
import { onEach, Ssh, type SshLogin, UnreachableError } from "./ssh.ts";

export interface FleetOptions {
  readonly login: SshLogin;
  /** How long one step may take. */
  readonly waitMs: number;
  /** The time that clients get to poll their routes after a master has moved. */
  readonly pauseMs: number;
  readonly isDryRun: boolean;
}

export class Fleet {
  readonly ssh: Ssh;
  readonly waitMs: number;
  readonly pauseMs: number;
  readonly isDryRun: boolean;
  readonly #stop = new AbortController();
  readonly #locks = new Map<string, () => Promise<void>>();
  /** Such a host is not tried again, because each attempt takes its time. */
  readonly #unreachable = new Map<string, string>();

  constructor({ login, waitMs, pauseMs, isDryRun }: FleetOptions, readonly operator: Operator) {
    this.waitMs = waitMs;
    this.pauseMs = pauseMs;
    this.isDryRun = isDryRun;
    this.ssh = new Ssh(login, waitMs, this.#stop.signal);
    void operator.stopRequested.then(() => this.#interrupt("interrupted"));
  }

  /** Ends every wait with its reason. */
  get stop(): AbortSignal {
    return this.#stop.signal;
  }

  host(site: Site, name: string): Host {
    return new Host(site, name, this.ssh);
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
      if (!this.isDryRun && !this.#locks.has(host)) {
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
