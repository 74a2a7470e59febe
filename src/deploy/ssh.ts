// SPDX-License-Identifier: Apache-2.0
/** Runs scripts as root on other hosts, through the system's `ssh`. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createReadStream } from "node:fs";
import { PassThrough, Readable } from "node:stream";
import { printable } from "../base/text/printable.ts";

/** The exit status of `ssh` when it fails itself. */
const SSH_FAILED = 255;
const KEPT_CHARACTERS = 16 << 20;
const SHOWN_LINES = 20;
const AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec "$@"; else exec sudo -n "$@"; fi';

/** The order in which systemd looks for a program. */
const PATH = "PATH=/usr/local/sbin:/usr/local/bin:$PATH:/usr/sbin:/sbin";
const LOCK_RENEWAL_MS = 20_000;
/** Ends, and so frees the lock, when its input ends or stays silent for two minutes. */
const HOLD_LOCK = `exec 9>>"$1"
flock -n 9 || { echo "another command is changing this cluster: $(cat "$1")" >&2; exit 1; }
echo "$2" >"$1"; echo locked
while timeout 120 head -n 1 | grep -q .; do :; done`;

/** `ssh` itself has failed: the host is down, or does not admit this user. */
export class UnreachableError extends Error {
  override name = "UnreachableError";
}

export interface SshLogin {
  readonly user?: string | undefined;
  /** Replaces `~/.ssh/config`. */
  readonly config?: string | undefined;
  readonly environment?: Readonly<NodeJS.ProcessEnv> | undefined;
}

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
  readonly #environment: SshLogin["environment"];

  /** @param stop ends running commands with its reason */
  constructor(
    { user, config, environment }: SshLogin,
    readonly timeoutMs: number,
    readonly stop: AbortSignal,
  ) {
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
  run(host: string, lines: readonly string[], timeoutMs = this.timeoutMs): Promise<string> {
    const script = ["{", "set -eu", PATH, ...lines, "} </dev/null\n"];
    return this.#call(host, ["sh", "-s"], () => Readable.from([script.join("\n")]), timeoutMs);
  }

  /** @param from a file of this machine, or of another host */
  async upload(host: string, from: { file: string; host?: string | undefined }, path: string): Promise<void> {
    const source = from.host === undefined ? undefined : this.#spawn(from.host, ["cat", from.file]);
    // The caller compares digests, which also shows a source that has failed.
    source?.on("error", () => {}).stdin.end();
    const input = () => source?.stdout ?? createReadStream(from.file);
    await this.#call(host, ["dd", "bs=64k", `of=${path}`], input, this.timeoutMs).finally(() =>
      source?.kill()
    );
  }

  /**
   * Locks a file on a host for as long as this process keeps the connection, so no lock is ever left behind.
   * @returns a function that frees the lock @throws Error that names the owner, if it is taken
   */
  lock(host: string, path: string, owner: string, onLost: () => void): Promise<() => Promise<void>> {
    const input = new PassThrough();
    const renewal = setInterval(() => input.write("held\n"), LOCK_RENEWAL_MS);
    let isHeld = false;
    return new Promise((resolve, reject) => {
      const release = async () => {
        isHeld = false;
        clearInterval(renewal);
        input.end();
        await ended;
      };
      const onLocked = () => {
        isHeld = true;
        resolve(release);
      };
      const words = ["sh", "-c", HOLD_LOCK, "sh", path, owner];
      const ended = this.#call(host, words, () => input, Infinity, onLocked).catch(reject).then(() => {
        clearInterval(renewal);
        if (isHeld) onLost();
        reject(new Error(`${host}: ${path} can't be locked.`));
      });
    });
  }

  #spawn(host: string, words: readonly string[]): ChildProcessWithoutNullStreams {
    return spawn("ssh", [...this.#options, "--", host, sh`sh -c ${AS_ROOT} sh ${words}`], {
      env: this.#environment,
    });
  }

  async #call(
    host: string,
    words: readonly string[],
    input: () => Readable,
    timeoutMs: number,
    onLocked?: () => void,
  ): Promise<string> {
    this.stop.throwIfAborted();
    const child = this.#spawn(host, words);
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const onTimeout = () => reject(new Error(`${host}: a step did not end within ${timeoutMs / 1000} s.`));
    const timer = timeoutMs === Infinity ? undefined : setTimeout(onTimeout, timeoutMs);
    const onStop = () => reject(this.stop.reason);
    this.stop.addEventListener("abort", onStop);
    const printed = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"] as const) {
      child[name].setEncoding("utf8").on("data", (text) => {
        printed[name] = (printed[name] + text).slice(-KEPT_CHARACTERS);
        if (name === "stdout" && /^locked$/m.test(text)) onLocked?.();
      });
    }
    const source = input().on("error", reject);
    // The exit status tells why ssh stopped reading.
    source.pipe(child.stdin.on("error", () => {}));
    child.on("error", ({ message }) => reject(new Error(`cannot run ssh: ${message}`)));
    child.on("close", (status) => {
      if (status === 0) resolve(printed.stdout);
      else {reject(
          new (status === SSH_FAILED ? UnreachableError : Error)(failureText(host, status, printed.stderr)),
        );}
    });
    return await promise.finally(() => {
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
