// SPDX-License-Identifier: Apache-2.0
/**
 * Machines as network namespaces on a bridge. The bridge and the test's own process live in one more namespace,
 * so the network of the real machine is never touched.
 */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { atExit } from "../../harness/processes/child.ts";
import { type Host, isOnPath } from "./server.ts";
import { RUNTIME } from "../../harness/runtime.ts";

const SUBNET = "10.99.0";
/** The address of the test's own process. */
export const OWN_IP = `${SUBNET}.254`;
const VARIABLE = "RMQ_TEST_NETWORK";

const ip = (line: string) => execFileSync("ip", line.split(" "), { stdio: "pipe" });

/** Why this machine can't have partitions, if so. */
export function networkMissing(): string | undefined {
  const absent = ["ip", "nft"].find((program) => !isOnPath(program));
  if (absent !== undefined) return `${absent} is not installed`;
  const name = `rmq-${process.pid}-probe`;
  try {
    ip(`netns add ${name}`);
    ip(`-n ${name} link add bridge0 type bridge`);
    ip(`netns exec ${name} nft add table ip probe`);
    return undefined;
  } catch {
    return "this user or kernel can't make network namespaces with a bridge and nftables";
  } finally {
    spawnSync("ip", ["netns", "delete", name]);
  }
}

export class Network {
  readonly hosts: readonly Host[];

  private constructor(name: string, machines: readonly number[]) {
    this.hosts = machines.map((n) => ({
      ip: `${SUBNET}.${n}`,
      prefix: ["ip", "netns", "exec", `${name}-${n}`],
    }));
  }

  /** Runs `script` again inside a new network and exits with its status. In that second run it returns. */
  static async enter(script: string, machineCount = 3): Promise<Network> {
    const machines = Array.from({ length: machineCount }, (_, index) => index + 1);
    const entered = process.env[VARIABLE];
    if (entered !== undefined) return new Network(entered, machines);
    const name = `rmq-${process.pid}`;
    build(name, machines);
    const child = spawn("ip", ["netns", "exec", name, ...RUNTIME, script, ...process.argv.slice(2)], {
      env: { ...process.env, [VARIABLE]: name },
      stdio: "inherit",
    });
    atExit(() => child.kill("SIGTERM"));
    const [status] = await once(child, "exit");
    process.exit(status ?? 1);
  }

  /** `to` silently drops the packets of `from`, or only those of connections to `port` on either side. */
  drop(from: Host, to: Host, port?: number): void {
    const filters = port === undefined ? [""] : [`tcp dport ${port}`, `tcp sport ${port}`];
    this.#nft(
      to,
      filters.map((filter) => `add rule ip faults input ip saddr ${from.ip} ${filter} drop`).join("\n"),
    );
  }

  cut(one: Host, other: Host, port?: number): void {
    this.drop(one, other, port);
    this.drop(other, one, port);
  }

  /** Clients still reach the machine. */
  isolate(host: Host): void {
    for (const other of this.others(host)) this.cut(host, other);
  }

  others(host: Host): Host[] {
    return this.hosts.filter((other) => other !== host);
  }

  heal(): void {
    for (const host of this.hosts) this.#nft(host, "flush chain ip faults input");
  }

  #nft({ prefix: [program, ...args] }: Host, commands: string): void {
    execFileSync(program, [...args, "nft", commands]);
  }
}

function build(name: string, machines: readonly number[]): void {
  const namespaces = [name, ...machines.map((n) => `${name}-${n}`)];
  atExit(() => namespaces.forEach((namespace) => spawnSync("ip", ["netns", "delete", namespace])));
  for (const namespace of namespaces) ip(`netns add ${namespace}`), ip(`-n ${namespace} link set lo up`);
  ip(`-n ${name} link add bridge0 type bridge`);
  ip(`-n ${name} address add ${OWN_IP}/24 dev bridge0`);
  ip(`-n ${name} link set bridge0 up`);
  for (const n of machines) {
    const machine = `${name}-${n}`;
    ip(`-n ${name} link add port${n} type veth peer name eth0 netns ${machine}`);
    ip(`-n ${name} link set port${n} master bridge0 up`);
    ip(`-n ${machine} address add ${SUBNET}.${n}/24 dev eth0`);
    ip(`-n ${machine} link set eth0 up`);
    ip(`netns exec ${machine} nft add table ip faults`);
    ip(`netns exec ${machine} nft add chain ip faults input { type filter hook input priority 0 ; }`);
  }
}

/** Makes Ctrl-C run the clean-ups, which end the servers and remove the namespaces. */
export function exitOnSignals(): void {
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(1));
}
