// SPDX-License-Identifier: Apache-2.0
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";
import { Child } from "../../harness/processes/child.ts";

/** A machine: this one, or a network namespace. */
export interface Host {
  readonly ip: string;
  /** Runs a command there, as the same process. */
  readonly prefix: readonly string[];
}

export const LOCAL: Host = { ip: "127.0.0.1", prefix: [] };

export function isOnPath(program: string): boolean {
  return (process.env.PATH ?? "").split(delimiter).some((directory) => existsSync(join(directory, program)));
}

export function spawnOn({ prefix }: Host, name: string, command: readonly string[]): Child {
  const [program, ...args] = [...prefix, ...command];
  return new Child(program, args, { name });
}

/** A process that can be killed, frozen and started again. */
export class Server {
  readonly #launch: () => Promise<Child>;
  #child: Child | undefined;
  #isFrozen = false;
  #isMeantToRun = false;
  #formerLog = "";

  constructor(
    readonly name: string,
    readonly host: Host,
    readonly port: number,
    launch: () => Promise<Child>,
  ) {
    this.#launch = launch;
  }

  get address(): string {
    return `${this.host.ip}:${this.port}`;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** It ended without being told to. */
  get hasCrashed(): boolean {
    return this.#isMeantToRun && !this.#child!.isRunning;
  }

  /** The last lines of this process and of its predecessor. */
  get log(): string {
    return `${this.#formerLog}\n${this.#child?.tail() ?? ""}`;
  }

  /** Starts or thaws it; does nothing if it runs. */
  async start(): Promise<void> {
    if (this.#isFrozen) this.#signal("SIGCONT");
    this.#isFrozen = false;
    if (this.#isMeantToRun) return;
    this.#formerLog = this.#child?.tail() ?? "";
    this.#child = await this.#launch();
    this.#isMeantToRun = true;
  }

  freeze(): void {
    this.#isFrozen = this.#isMeantToRun;
    this.#signal("SIGSTOP");
  }

  /** `kill -9`. */
  async kill(): Promise<void> {
    this.#isMeantToRun = this.#isFrozen = false;
    await this.#child?.kill();
  }

  /** SIGTERM. */
  async stop(): Promise<void> {
    this.#isMeantToRun = false;
    await this.#child?.stop();
  }

  #signal(signal: "SIGSTOP" | "SIGCONT"): void {
    if (this.#child?.isRunning) process.kill(this.#child.pid, signal);
  }
}
