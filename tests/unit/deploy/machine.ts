// SPDX-License-Identifier: Apache-2.0
/** A host in memory. `host_test.ts` checks the real scripts, whose effects `ModelHost` imitates. */
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import type { HostFile } from "../../../src/deploy/generate.ts";
import { Host } from "../../../src/deploy/host.ts";
import { markOf, type Need } from "../../../src/deploy/host_state.ts";
import { digestOf, type Program } from "../../../src/deploy/programs.ts";
import { configFileOf, type Server } from "../../../src/deploy/servers.ts";
import type { Site } from "../../../src/deploy/site.ts";
import { unitNameOf } from "../../../src/deploy/units.ts";
import type { World } from "./world.ts";

/** What a server has read at its start. */
export interface Process {
  readonly configuration: string;
  readonly executable: string;
}

export class Machine {
  isUp = true;
  isLocked = false;
  hasFailedBackup = false;
  readonly files = { config: new Map<string, string>(), systemd: new Map<string, string>() };
  /** The text of an executable is the line that it prints for `--version`. */
  readonly executables: { current?: string; staged?: string; former?: string } = {};
  readonly running = new Map<string, Process>();
  /** The servers that have data here. */
  readonly stores = new Set<string>();
  readonly foreignStores = new Set<string>();
  /** The stores whose `brokerIdentity` was deleted. */
  readonly storesWithoutIdentity = new Set<string>();
  readonly lastMasters = new Set<string>();
  readonly timers = new Set<string>();

  /** What the script of `inspect` prints. */
  inspection(): string {
    const { current } = this.executables;
    const brokers = [...this.stores].filter((name) => name.startsWith("broker"));
    return [
      `time ${Math.floor(Date.now() / 1000)}`,
      ...["cores 8", "has systemd", "etcd-version 3.5.0", "etcd-path /usr/bin/etcd", "etcd-digest 35"],
      ...this.stores.has("etcd") ? ["has etcd-data"] : [],
      ...current === undefined ? [] : [`rmq-digest ${digestOf(current)}`, current],
      ...Object.entries(this.files).flatMap(([place, files]) =>
        [...files].map(([name, text]) => `${place} ${name} ${Buffer.from(text).toString("base64")}`)
      ),
      ...[...this.running.keys()].map((name) => `active ${name}`),
      ...brokers.map((name) => `log ${name}`),
      ...[...this.lastMasters].map((name) => `last-master ${name}`),
      ...brokers.filter((name) => !this.storesWithoutIdentity.has(name))
        .map((name) => `${this.foreignStores.has(name) ? "foreign" : "identity"} ${name}`),
    ].join("\n");
  }
}

export class ModelHost extends Host {
  readonly #world: World;
  readonly #machine: Machine;

  constructor(site: Site, name: string, ssh: Host["ssh"], world: World) {
    super(site, name, ssh);
    this.#world = world;
    this.#machine = world.machine(name);
    if (!this.#machine.isUp) throw new Error(`${name} is down, and was not left out`);
  }

  override async stage({ file, host }: Program): Promise<string> {
    const text = host ? this.#world.machine(host).executables.current! : readFileSync(file, "utf8");
    return this.#machine.executables.staged = text;
  }

  override async unstage(): Promise<void> {
    delete this.#machine.executables.staged;
  }

  override async adopt(): Promise<void> {
    this.#machine.executables.current = this.#machine.executables.staged;
    await this.unstage();
  }

  override async switchExecutable(users: readonly Server[]): Promise<void> {
    this.#note("switch executable");
    await this.mark("restart", users);
    this.#machine.executables.former ??= this.#machine.executables.current;
    await this.adopt();
  }

  override async confirmExecutable(): Promise<void> {
    delete this.#machine.executables.former;
  }

  override async revertExecutable(users: readonly Server[], untouched: readonly Server[]): Promise<void> {
    this.#note("revert executable");
    await this.mark("restart", users);
    this.#machine.executables.current = this.#machine.executables.former;
    await this.confirmExecutable();
    await this.unmark("restart", untouched);
  }

  override async prepare(): Promise<void> {}

  override async enableCatchUp(): Promise<void> {
    this.#machine.timers.add("catch-up");
  }

  override async mark(need: Need, servers: readonly Server[]): Promise<void> {
    for (const server of servers) this.#machine.files.config.set(markOf(server, need), "");
  }

  override async unmark(need: Need, servers: readonly Server[]): Promise<void> {
    for (const server of servers) this.#machine.files.config.delete(markOf(server, need));
  }

  override async install(files: readonly HostFile[]): Promise<void> {
    await this.mark("restart", files.flatMap(({ readers }) => readers));
    for (const { place, name, content } of files) this.#machine.files[place].set(name, content);
  }

  override async takeOverStore({ name }: Server): Promise<void> {
    this.#machine.foreignStores.delete(name);
  }

  override async start(servers: readonly Server[]): Promise<void> {
    for (const server of servers) this.#launch("start", server);
    await this.unmark("restart", servers);
  }

  override async restart(server: Server): Promise<void> {
    this.#launch("restart", server);
    if (!await this.isRunning(server)) throw new Error(`${this.name}: ${server.name} has failed`);
    await this.unmark("restart", [server]);
  }

  override async stop(servers: readonly Pick<Server, "name">[]): Promise<void> {
    for (const { name } of servers.filter(({ name }) => this.#machine.running.has(name))) {
      this.#note(`stop ${this.#titleOf(name)}`);
      this.#machine.running.delete(name);
    }
  }

  override async isRunning({ name }: Server): Promise<boolean> {
    return this.#machine.running.has(name);
  }

  override async resetEtcd(etcd: Server): Promise<void> {
    this.#note("reset etcd");
    this.#machine.running.delete(etcd.name);
    this.#machine.stores.delete(etcd.name);
  }

  override async runWithBackups({ name }: Server, args: readonly string[]): Promise<string> {
    this.#note(args.join(" "));
    this.#machine.stores.add(name);
    return `Done with ${name}.\n`;
  }

  override async hasFailedBackup(): Promise<boolean> {
    return this.#machine.hasFailedBackup;
  }

  override async startTimers(timers: readonly string[], changed: readonly string[]): Promise<void> {
    for (const timer of timers) this.#machine.timers.add(timer);
    for (const timer of changed) this.#note(`reload ${timer}`);
  }

  override async removeUnits(units: readonly string[]): Promise<void> {
    for (const unit of units) {
      const [, name] = /^[^.]+\.([^.]+)\.service$/.exec(unit) ?? [];
      await this.stop([{ name }]);
      this.#machine.timers.delete(unit);
      this.#machine.files.systemd.delete(unit);
    }
  }

  override async removeBroker(broker: Server): Promise<void> {
    await this.removeUnits([unitNameOf(this.site, broker)]);
    this.#machine.files.config.delete(configFileOf(broker));
  }

  override async deleteIdentity({ name }: Server, isLastMaster = false): Promise<void> {
    this.#machine.storesWithoutIdentity.add(name);
    if (isLastMaster) this.#machine.lastMasters.add(name);
    else this.#machine.lastMasters.delete(name);
  }

  override async deleteFiles(names: readonly string[]): Promise<void> {
    for (const name of names) this.#machine.files.config.delete(name);
  }

  override async deleteConfiguration(): Promise<void> {
    this.#machine.files.config.clear();
  }

  override async deleteData(): Promise<void> {
    this.#machine.stores.clear();
  }

  #launch(verb: string, server: Server): void {
    const { files, executables, running, stores, foreignStores } = this.#machine;
    this.#note(`${verb} ${this.#titleOf(server.name)}`);
    const process = {
      configuration: files.config.get(configFileOf(server))!,
      executable: executables.current!,
    };
    running.delete(server.name);
    const isInstalled = process.configuration && process.executable &&
      files.systemd.has(unitNameOf(this.site, server));
    if (!isInstalled || foreignStores.has(server.name) || this.#world.failsToStart(server, process)) return;
    running.set(server.name, process);
    stores.add(server.name);
    this.#world.servers.onStart(server, process);
  }

  #titleOf(name: string): string {
    const isMaster = this.#machine.running.has(name) && this.#world.servers.masterOf(name) === this.name;
    return isMaster ? `the master ${name}` : name;
  }

  #note(event: string): void {
    this.#world.note(`${this.name}: ${event}`);
  }
}
