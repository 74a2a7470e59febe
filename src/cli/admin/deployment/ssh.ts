// SPDX-License-Identifier: Apache-2.0
/** Runs scripts as root on other hosts, through the system's `ssh`. */
import { spawn } from "node:child_process";
import { createReadStream } from "node:fs";
import { Readable } from "node:stream";
import { printable } from "../../../base/text/printable.ts";
import type { Given, Options } from "../../command/args.ts";
import type { Surroundings } from "../../command/command.ts";

/** The exit status of `ssh` when it fails itself. */
const SSH_FAILED = 255;
const KEPT_CHARACTERS = 1 << 20;
const SHOWN_LINES = 20;
const AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec "$@"; else exec sudo -n "$@"; fi';

export const sshOptions = {
  "ssh-user": { value: "NAME", help: "Log in as this user: root, or one with sudo without a password" },
  "ssh-config": { value: "FILE", help: "Use this file instead of ~/.ssh/config" },
} as const satisfies Options;

/** One word for a POSIX shell. */
export function shellWord(text: string): string {
  return `'${text.replaceAll("'", `'"'"'`)}'`;
}

/** A template whose values become single words, and its lists several. */
export function sh(parts: TemplateStringsArray, ...values: (string | readonly string[])[]): string {
  return String.raw(parts, ...values.map((value) => [value].flat().map(shellWord).join(" ")));
}

export class Ssh {
  readonly #options: string[];
  readonly #environment: Surroundings["environment"];

  /** @param stop ends running commands with its reason */
  constructor(
    given: Given<typeof sshOptions>,
    { environment }: Surroundings,
    readonly timeoutMs: number,
    readonly stop: AbortSignal,
  ) {
    const { "ssh-user": user, "ssh-config": config } = given;
    this.#environment = environment;
    this.#options = [
      ...["-T", "-o", "BatchMode=yes", "-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=10"],
      ...user === undefined ? [] : ["-l", user],
      ...config === undefined ? [] : ["-F", config],
    ];
  }

  /**
   * Runs lines until one fails. They travel as input, so no secret appears in a command line, and in braces,
   * so a script that is cut off does nothing.
   * @returns the standard output @throws Error with the host's error output
   */
  run(host: string, lines: readonly string[]): Promise<string> {
    const script = ["{", "set -eu", "PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin", ...lines, "} </dev/null\n"];
    return this.#call(host, ["sh", "-s"], () => Readable.from([script.join("\n")]));
  }

  async upload(host: string, file: string, path: string): Promise<void> {
    await this.#call(host, ["dd", "bs=64k", `of=${path}`], () => createReadStream(file));
  }

  #call(host: string, words: readonly string[], input: () => Readable): Promise<string> {
    this.stop.throwIfAborted();
    const child = spawn("ssh", [...this.#options, "--", host, sh`sh -c ${AS_ROOT} sh ${words}`], {
      env: this.#environment,
    });
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const timer = setTimeout(
      () => reject(new Error(`${host}: a step did not end within ${this.timeoutMs / 1000} s.`)),
      this.timeoutMs,
    );
    const onStop = () => reject(this.stop.reason);
    this.stop.addEventListener("abort", onStop);
    const printed = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const) {
      child[name].setEncoding("utf8").on("data", (text) => {
        printed[name] = (printed[name] + text).slice(-KEPT_CHARACTERS);
      });
    }
    const source = input().on("error", reject);
    // The exit status tells why ssh stopped reading.
    source.pipe(child.stdin.on("error", () => {}));
    child.on("error", ({ message }) => reject(new Error(`cannot run ssh: ${message}`)));
    child.on("close", (status) => {
      if (status === 0) resolve(printed.stdout);
      else reject(new Error(failureText(host, status, printed.stderr)));
    });
    return promise.finally(() => {
      clearTimeout(timer);
      this.stop.removeEventListener("abort", onStop);
      source.destroy();
      child.kill();
    });
  }
}

function failureText(host: string, status: number | null, errors: string): string {
  const lines = errors.split(/\r?\n/).filter((line) => line !== "").slice(-SHOWN_LINES).map(printable);
  if (lines.length === 0) lines.push(`a command ended with status ${status}`);
  if (status === SSH_FAILED) lines.push(`\`ssh ${host} true\` must work without a question.`);
  return `${host}: ${lines.join("\n  ")}`;
}

/** Waits for all hosts, so that every problem is reported at once. @throws Error */
export async function onEach<H, T>(hosts: readonly H[], run: (host: H) => Promise<T>): Promise<T[]> {
  const outcomes = await Promise.allSettled(hosts.map(run));
  const problems = outcomes.flatMap((one) => one.status === "rejected" ? [one.reason as Error] : []);
  if (problems.length > 0) throw new Error([...new Set(problems.map(({ message }) => message))].join("\n"));
  return outcomes.flatMap((one) => one.status === "fulfilled" ? [one.value] : []);
}
