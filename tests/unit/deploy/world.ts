// SPDX-License-Identifier: Apache-2.0
/**
 * The real `rmq cluster` commands on hosts and servers in memory. Nothing opens a socket or runs `ssh`.
 * `tests/system/failover/deployment` does the same on real hosts, in minutes.
 */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { parseDocument } from "yaml";
import { Cluster } from "../../../src/admin/cluster.ts";
import { Fleet } from "../../../src/deploy/fleet.ts";
import type { Server } from "../../../src/deploy/servers.ts";
import { Ssh, UnreachableError } from "../../../src/deploy/ssh.ts";
import { Gateway } from "../../../src/controller/etcd/gateway.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import type { Credentials } from "../../../src/remoting/signature.ts";
import type { Surroundings } from "../../../src/cli/command/command.ts";
import { type Outcome, Rmq } from "../cli/admin/rmq.ts";
import { type Folder, inFolder } from "./folder.ts";
import { Machine, ModelHost, type Process } from "./machine.ts";
import { ModelServers, type Request } from "./model_servers.ts";

interface EtcdMember {
  readonly ID: string;
  readonly name?: string;
  readonly peerURLs: string[];
  readonly clientURLs?: string[];
}

/** The options of each command that keep it from asking and pausing. */
const UNATTENDED: Record<string, string[]> = { backup: [], fetch: ["--yes"], destroy: ["--yes"] };

export class World {
  readonly servers = new ModelServers(this);
  /** What the last command has done to the hosts, such as `a: restart namesrv`. */
  events: string[] = [];
  etcdMembers: EtcdMember[] = ["a", "b", "c"].map((host, at) => (
    { ID: host, name: `etcd-${at + 1}`, peerURLs: [`https://${host}:9880`], clientURLs: [] }
  ));
  failsToStart = (_server: Server, _process: Process) => false;
  /** The next event that matches throws, as if the operator's machine had died before it. */
  interruptsAt: RegExp | undefined;
  readonly #machines = new Map<string, Machine>();
  #signer: Credentials | undefined;

  constructor(readonly folder: Folder) {}

  machine(host: string): Machine {
    if (!this.#machines.has(host)) this.#machines.set(host, new Machine());
    return this.#machines.get(host)!;
  }

  /** Replaces a host's disk with an empty one. */
  wipe(host: string): void {
    this.#machines.delete(host);
    this.servers.users.delete(`namesrv on ${host}`);
  }

  note(event: string): void {
    if (this.interruptsAt?.test(event)) {
      this.interruptsAt = undefined;
      throw new Error("interrupted by the test");
    }
    this.events.push(event);
  }

  /** The options that name an executable of this version. */
  executable(version: string): string[] {
    const file = join(this.folder.home, `rmq-${version}`);
    writeFileSync(file, `rmq ${version}`);
    return ["--executable", file];
  }

  /** The servers that run on a host. */
  runningOn(host: string): string[] {
    return [...this.machine(host).running.keys()].sort();
  }

  marksOn(host: string): string[] {
    return [...this.machine(host).files.config.keys()].filter((name) => name.includes(".needs-"));
  }

  /** Runs `rmq cluster COMMAND FOLDER …` with no further option. */
  async run(command: string, args: readonly string[], more: Partial<Surroundings> = {}): Promise<Outcome> {
    this.events = [];
    const surroundings = { environment: { HOME: this.folder.home }, ...more };
    const outcome = await new Rmq("").run(["cluster", command, this.folder.path, ...args], surroundings);
    assert.deepEqual([...this.#machines].filter(([, { isLocked }]) => isLocked), [], "a lock is left");
    return outcome;
  }

  /** Runs a command that must reach its end. The final check fails, because the model stores no message. */
  async ok(command: string, ...args: string[]): Promise<Outcome> {
    const outcome = await this.#runUnattended(command, args);
    assert.doesNotMatch(outcome.err, /^(?!warning: | |$)/m, `${outcome.out}${outcome.err}`);
    return outcome;
  }

  /** @returns the error */
  async fails(command: string, ...args: string[]): Promise<string> {
    const { status, out, err } = await this.#runUnattended(command, args);
    assert.notEqual(status, 0, out);
    return err;
  }

  #runUnattended(command: string, args: string[]): Promise<Outcome> {
    return this.run(command, [...args, ...UNATTENDED[command] ?? ["--yes", "--pause", "0s"]]);
  }

  /** Takes the place of ssh, remoting and etcd. @returns a function that undoes that */
  install(): () => void {
    const { at } = Cluster.prototype;
    const noteSigner = (cluster: Cluster) => this.#signer = cluster.producerOptions.credentials;
    const postToEtcd = (origin: string, path: string, body: EtcdMember) =>
      this.#etcdAnswer(origin, path, body);
    const hostOf = (...[site, name, ssh]: [ModelHost["site"], string, Ssh]) =>
      new ModelHost(site, name, ssh, this);
    const undos = [
      replace(Ssh, "run", async (host: string) => this.#reach(host).inspection()),
      replace(Ssh, "lock", async (host: string) => this.#lock(host)),
      replace(Fleet, "host", function (this: Fleet, site: ModelHost["site"], name: string) {
        return hostOf(site, name, this.ssh);
      }),
      replace(Cluster, "at", function (this: Cluster, ...args: Parameters<typeof at>) {
        noteSigner(this);
        return at.apply(this, args);
      }),
      replace(
        RemotingClient,
        "request",
        async (address: string, request: Request) => this.#ask(address, request),
      ),
      replace(RemotingClient, "connection", () => Promise.reject(new RemotingIoError("there is no network"))),
      replace(Gateway, "post", async function (this: Gateway, path: string, body: EtcdMember) {
        return postToEtcd(this.origin, path, body);
      }),
    ];
    return () => undos.forEach((undo) => undo());
  }

  #reach(host: string): Machine {
    if (!this.machine(host).isUp) throw new UnreachableError(`${host}: no route`);
    return this.machine(host);
  }

  #lock(host: string): () => Promise<void> {
    const machine = this.#reach(host);
    assert.ok(!machine.isLocked, `${host} is locked twice`);
    machine.isLocked = true;
    return async () => void (machine.isLocked = false);
  }

  #ask(address: string, request: Request) {
    const answer = this.servers.answer(address, request, this.#signer);
    if (answer === undefined) throw new RemotingIoError(`${address} refuses connections`);
    return {
      code: answer.code ?? 0,
      remark: answer.remark ?? null,
      fields: answer.fields ?? {},
      body: answer.body ?? null,
    };
  }

  #etcdAnswer(origin: string, path: string, { ID, peerURLs }: EtcdMember) {
    const { isUp, running } = this.machine(new URL(origin).hostname);
    if (!isUp || !running.has("etcd")) throw new Error(`${origin} refuses connections`);
    if (path === "cluster/member/remove") this.etcdMembers = this.etcdMembers.filter((one) => one.ID !== ID);
    if (path === "cluster/member/add") {
      this.etcdMembers.push({ ID: `new ${new URL(peerURLs[0]).hostname}`, peerURLs });
    }
    return { members: [...this.etcdMembers] };
  }
}

export function replace<T>({ prototype }: { prototype: T }, name: keyof T, method: unknown): () => void {
  const original = prototype[name];
  prototype[name] = method as T[keyof T];
  return () => prototype[name] = original;
}

/** The files of each new cluster, by its options, because certificates take a while. */
const initialFiles = new Map<string, Map<string, string>>();

async function initialize(folder: Folder, options: string): Promise<void> {
  for (const [path, text] of initialFiles.get(options) ?? []) {
    mkdirSync(dirname(join(folder.path, path)), { recursive: true });
    writeFileSync(join(folder.path, path), text, { mode: 0o600 });
  }
  if (initialFiles.has(options)) return;
  await folder.init(...options.split(" "));
  // The model has no catalog, so each server keeps its own users.
  const document = parseDocument(folder.read("cluster.yml"));
  document.delete("catalogSet");
  writeFileSync(join(folder.path, "cluster.yml"), document.toString());
  await folder.init();
  initialFiles.set(options, folder.files());
}

/** Declares a test of a described cluster whose hosts are empty. @param options those of `rmq cluster init` */
export function onEmptyHosts(
  name: string,
  run: (world: World) => Promise<void>,
  options = "--hosts a,b,c",
): void {
  test(
    name,
    inFolder(async (folder) => {
      await initialize(folder, options);
      const world = new World(folder);
      const uninstall = world.install();
      await run(world).finally(uninstall);
    }),
  );
}

/** Like `onEmptyHosts`, once the cluster runs with version 0.3.0. */
export function onDeployed(name: string, run: (world: World) => Promise<void>, options?: string): void {
  onEmptyHosts(name, async (world) => {
    await world.ok("deploy", ...world.executable("0.3.0"));
    await run(world);
  }, options);
}
