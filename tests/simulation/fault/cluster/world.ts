// SPDX-License-Identifier: Apache-2.0
/** All that one run consists of: time, network, servers, applications, the operator and the model. */
import { crc32 } from "node:zlib";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import type { Feature } from "./feature.ts";
import type { Group } from "./group.ts";
import { Model } from "./model/model.ts";
import { Operator } from "./operator.ts";
import { Outages } from "./outages.ts";
import { Network } from "./runtime/network.ts";
import { type Host, Process, running } from "./runtime/process.ts";
import { Scheduler } from "./runtime/scheduler.ts";
import { Servers } from "./servers.ts";

export const MAX_FAULT_SECONDS = 25;

export class World {
  readonly story: string[] = [];
  readonly scheduler = new Scheduler((process, error) => this.onError(process, error));
  readonly model = new Model(this.scheduler);
  readonly outages: Outages = new Outages(this);
  readonly network: Network;
  readonly servers: Servers;
  readonly operator: Operator;
  readonly groups: Group[] = [];
  readonly processes = new Set<Process>();
  /** Set once no step follows. Handlers succeed from then on. */
  isHealing = false;
  /** How often the check of progress had to bring a lost member back. */
  soleHolderCount = 0;
  /** Faults that have not healed, and work that has not ended. */
  readonly pending = new Set<{ readonly name: string }>();
  readonly #hosts = new Map<string, Host>();
  readonly #states = new Map<unknown, unknown>();

  constructor(readonly seed: number, readonly features: readonly Feature[]) {
    this.network = new Network(this.scheduler, this.randomFor("network"), new MemoryFiles());
    this.servers = new Servers(this);
    this.operator = new Operator(this);
  }

  has(name: string): boolean {
    return this.features.some((feature) => feature.name === name);
  }

  tell(event: string): void {
    this.story.push(`${this.model.stamp} ${event}`);
  }

  /** Numbers of its own for each purpose, so that leaving out a step changes little else. */
  randomFor(purpose: string): SeededRandom {
    return new SeededRandom(crc32(`${this.seed} ${purpose}`));
  }

  /** The one instance of a class that features share within a run. */
  the<T>(kind: new (world: World) => T): T {
    if (!this.#states.has(kind)) this.#states.set(kind, new kind(this));
    return this.#states.get(kind) as T;
  }

  host(name: string): Host {
    if (!this.#hosts.has(name)) {
      this.#hosts.set(name, { ip: `127.0.1.${this.#hosts.size + 1}`, skewMs: 0, bootCount: 0 });
    }
    return this.#hosts.get(name)!;
  }

  /** Starts a process on the host of that name. A rejection of `main` is a violation. */
  spawn(name: string, main: (process: Process) => unknown, files?: MemoryFiles): Process {
    const { scheduler, network } = this;
    const host = this.host(name);
    const random = this.randomFor(`${name} ${scheduler.elapsedMs}`);
    const process = new Process({ name, host, scheduler, network, random, files });
    this.processes.add(process);
    network.powerOn(host.ip);
    process.post(() => main(process));
    return process;
  }

  /** Runs `work` in a process. The run does not end before it has, or the process has died. */
  work(process: Process, work: () => Promise<unknown>): void {
    const entry = { name: `work of ${process.name}` };
    this.pending.add(entry);
    process.post(() => work().finally(() => this.pending.delete(entry)));
  }

  /** Runs `work` in another process, and waits for it in the running one. */
  call(process: Process, work: () => Promise<unknown>): Promise<void> {
    const caller = running();
    return new Promise((resolve) => this.work(process, () => work().then(() => caller.post(resolve))));
  }

  /** Tells of a fault, and ends it after a random time. */
  lasts(fault: string, random: SeededRandom, repair: () => void): void {
    const seconds = random.between(1, random.next() < 0.5 ? 5 : MAX_FAULT_SECONDS);
    this.tell(`${fault} for ${seconds} s`);
    this.later(fault, seconds * 1000, repair);
  }

  /** Calls `action` outside every process. The run does not end before that. */
  later(name: string, delayMs: number, action: () => void): void {
    const entry = { name };
    this.pending.add(entry);
    this.scheduler.after(delayMs, () => {
      this.pending.delete(entry);
      action();
    });
  }

  onError(process: Process, error: unknown): void {
    if (!process.isDead) this.model.fail("exception", `${process.name}: ${(error as Error)?.stack ?? error}`);
  }
}
