// SPDX-License-Identifier: Apache-2.0
/** The operator, who has only the command line, and does one thing at a time. */
import { Buffer } from "node:buffer";
import { run } from "../../../../src/cli/run.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { type Process, sleep } from "./runtime/process.ts";
import { ROOT } from "./servers.ts";
import type { World } from "./world.ts";

/** The answer to a repeated creation. */
export const EXISTS = /already exists|The user is existed/;

/** Holds the password of every user. */
export const PASSWORD_FILE = "/store/password";
const MAX_TRIES = 100;

export interface Outcome {
  readonly isDone: boolean;
  readonly out: string;
  readonly err: string;
}

export function filesWithPassword(): MemoryFiles {
  const files = new MemoryFiles();
  files.makeDirectory("/store");
  files.replace(PASSWORD_FILE, Buffer.from(ROOT.secretKey));
  return files;
}

export class Operator {
  readonly process: Process;
  /** The commands that create users, topics and groups, in a form that can be repeated for a new set. */
  readonly definitions: string[] = [];
  readonly #world: World;
  #isBusy = false;

  constructor(world: World) {
    this.#world = world;
    this.process = world.spawn("operator", () => {}, filesWithPassword());
  }

  get isBusy(): boolean {
    return this.#isBusy;
  }

  /** Does nothing while the last task lasts. */
  begin(task: () => Promise<unknown>): void {
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.#world.work(this.process, () => task().finally(() => this.#isBusy = false));
  }

  /**
   * Runs a command that changes something, and agrees to its question.
   * @param onQuestion gets all that the command has shown by then
   */
  async change(command: string, onQuestion: (shown: string) => void = () => {}): Promise<Outcome> {
    this.#world.tell(`rmq ${command}`);
    const outcome = await this.#run(command, onQuestion);
    if (!outcome.isDone) this.#world.tell(`  fails: ${outcome.err.trim().split("\n")[0]}`);
    return outcome;
  }

  /** Repeats a command until it succeeds on all brokers, or says `unless`. */
  async insist(command: string, unless?: RegExp): Promise<void> {
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      await this.#world.servers.untilRegistered();
      const { isDone, err } = await this.#run(command, () => {});
      // The pause lets an earlier try arrive that a partition has held back.
      if (isDone || unless?.test(err)) return await sleep(tries === 0 ? 1 : 1000);
      if (tries === MAX_TRIES - 1) this.#world.model.fail("stuck", `rmq ${command} never succeeds: ${err}`);
      await sleep(2000);
    }
  }

  async define(command: string): Promise<void> {
    this.definitions.push(command);
    await this.insist(command, EXISTS);
  }

  /**
   * @param empty an error that stands for an empty result
   * @returns the JSON output; undefined unless all brokers have answered
   */
  // deno-lint-ignore no-explicit-any
  async read(command: string, empty?: RegExp): Promise<any> {
    const { isDone, out, err } = await this.#run(`${command} --json`, () => {});
    if (isDone) return JSON.parse(out);
    return empty?.test(err) ? {} : undefined;
  }

  async #run(command: string, onQuestion: (shown: string) => void): Promise<Outcome> {
    let [out, err] = ["", ""];
    // Contexts have keys of their own.
    const login = this.#world.has("access control") && !command.includes("--contexts")
      ? ["--access-key", ROOT.accessKey, "--secret-key-file", PASSWORD_FILE]
      : [];
    const status = await run([...command.split(" "), ...login], {
      print: (text) => void (out += text),
      complain: (text) => void (err += text),
      ask: async (question) => {
        onQuestion(out + question);
        await sleep(this.process.random.between(1, 300));
        return "yes";
      },
      stopRequested: new Promise(() => {}),
      environment: { NAMESRV_ADDR: this.#world.servers.nameServers },
    });
    if (status === 2) throw new Error(`rmq ${command}: ${err}`);
    return { isDone: status === 0, out, err };
  }
}
