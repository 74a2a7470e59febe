// SPDX-License-Identifier: Apache-2.0
/** A cluster on test machines, with its operator's folder and an application. */
import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import { readDescription } from "../../../../src/deploy/description.ts";
import { Folder } from "../../../unit/deploy/folder.ts";
import { atExit, Child } from "../../../harness/processes/child.ts";
import type { Host } from "../server.ts";
import { Ledger } from "./ledger.ts";
import { Machines } from "./machines.ts";

export const CONTEXT = ["--context", "prod", "--timeout", "30s"];
/** The cluster's directories are below this one. */
export const ODD = "/srv/my \"disk\" %n $HOME `id` 'a' \\ 数据";

export class Life {
  readonly folder = new Folder();
  readonly machines = new Machines(this.folder.home);
  readonly ledger = new Ledger();
  /** The program that runs the commands, and deploys itself. */
  program: string;
  /** What commands get beside this process's environment. */
  environment: Record<string, string> = {};
  /** The time that clients get to poll their routes. The ledger's producer asks again after an error. */
  pause = "2s";
  sshUser = "root";
  readonly stopsAtEnd: (() => Promise<void>)[] = [];
  readonly #all: readonly Host[];
  readonly #unused: Host[];
  #password = "";

  constructor(readonly executable: string, hosts: readonly Host[]) {
    this.program = executable;
    this.#all = hosts;
    this.#unused = [...hosts];
    atExit(() => rmSync(this.folder.home, { recursive: true, force: true }));
  }

  /** The hosts of the description. */
  get hosts(): Host[] {
    return readDescription(this.folder.path).hosts.map((ip) => this.#all.find((host) => host.ip === ip)!);
  }

  /** Boots empty machines at addresses that were never used. */
  async newMachines(count: number): Promise<Host[]> {
    const hosts = this.#unused.splice(0, count);
    for (const host of hosts) await this.machines.boot(host);
    return hosts;
  }

  /** Starts `rmq cluster COMMAND FOLDER`. */
  start(command: string, options: readonly string[] = [], folder = this.folder.path): Child {
    const common = [
      ...["--ssh-config", this.machines.sshConfig, "--ssh-user", this.sshUser],
      ...command === "backup" ? [] : ["--yes"],
      ...["backup", "fetch", "destroy"].includes(command) ? [] : ["--pause", this.pause],
    ];
    console.log(`$ rmq cluster ${command} ${options.join(" ")}`);
    const child = new Child(this.program, ["cluster", command, folder, ...common, ...options], {
      name: command,
      env: {
        XDG_CONFIG_HOME: join(this.folder.home, ".config"),
        PATH: process.env.PATH!,
        ...this.environment,
      },
    });
    child.onLine(console.log);
    return child;
  }

  /** Whether a command succeeded, and what it printed. */
  async outcomeOf(child: Child): Promise<{ isOk: boolean; output: string }> {
    const isOk = await child.ended === "exit code 0";
    return { isOk, output: child.tail().replaceAll(`  ${child.name}| `, "") };
  }

  async succeeds(command: string, ...options: string[]): Promise<string> {
    const { isOk, output } = await this.outcomeOf(this.start(command, options));
    assert.ok(isOk, output);
    return output;
  }

  async fails(error: RegExp, command: string, ...options: string[]): Promise<string> {
    const { isOk, output } = await this.outcomeOf(this.start(command, options));
    assert.ok(!isOk, output);
    assert.match(output, error);
    return output;
  }

  /** Interrupts a command once it prints `line`, and repeats it. @returns the output of the second run */
  async succeedsWhenRepeated(line: RegExp, command: string, ...options: string[]): Promise<string> {
    const child = this.start(command, options);
    await child.waitForLine(line, 600_000);
    assert.equal(await child.stop(), "exit code 1");
    return await this.succeeds(command, ...options);
  }

  async isUpToDate(): Promise<void> {
    const output = await this.succeeds("deploy", "--dry-run");
    assert.equal(output.match(/: up to date$/gm)?.length, this.hosts.length, output);
  }

  rmq(...args: string[]): Promise<string> {
    return this.folder.ok(...args, ...CONTEXT);
  }

  /** The addresses of the sets' masters. */
  async masters(): Promise<string[]> {
    const { out } = await this.folder.run("broker", "set", ...CONTEXT);
    return Array.from(out.matchAll(/([\d.]+):\d+ +master/g), ([, ip]) => ip);
  }

  /** Creates the topic and the application's user, and starts the application. */
  async openShop(): Promise<void> {
    await this.rmq("topic", "create", "orders", "--queues", "2");
    this.#password = crypto.randomUUID();
    await this.rmq("user", "create", "shop", "--password-file", this.write("shop.secret", this.#password));
    await this.rmq("acl", "allow", "shop", "--send", "orders");
    await this.restartShop();
  }

  /** Starts the application with the folder's name servers and authority, of which it keeps a copy. */
  async restartShop(): Promise<void> {
    await this.ledger.stop();
    await this.ledger.start({
      nameServers: readDescription(this.folder.path).nameServers.map((ip) => `${ip}:9876`).join(";"),
      credentials: { accessKey: "shop", secretKey: this.#password },
      tls: { trustCertPath: this.write("shop-ca.pem", this.folder.read("ca.pem")), verifiesHostname: true },
    });
  }

  async storedBodies(): Promise<Set<string>> {
    const { out } = await this.folder.run("message", "tail", "orders", "--count", "1000000", ...CONTEXT);
    return new Set(out.match(/order-\w+/g));
  }

  async missesNothing(): Promise<void> {
    const acknowledged = [...this.ledger.acknowledged];
    const stored = await this.storedBodies();
    assert.deepEqual(acknowledged.filter((body) => !stored.has(body)), []);
    console.log(`All ${acknowledged.length} acknowledged messages are stored.`);
  }

  /** Writes an executable file in the operator's home. @returns its path */
  write(name: string, content: string): string {
    const path = join(this.folder.home, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content, { mode: 0o700 });
    return path;
  }
}
