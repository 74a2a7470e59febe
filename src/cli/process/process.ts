// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import process from "node:process";
import { createInterface } from "node:readline";
import { isUnderNohup } from "../../base/runtime/nohup.ts";
import type { Surroundings, Terminal } from "../command/command.ts";
import { usualLogDirectory } from "./logging.ts";
import { notifyReady } from "./systemd.ts";

/** ANSI: erase to the end of the line. */
const ERASE_REST = "\x1b[K";

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
/** One ctrl-c may arrive twice: from the terminal, and forwarded by the parent (`deno task`, `npx`). */
const SAME_SIGNAL_MS = 500;

export interface ProcessSurroundings extends Surroundings {
  /** Ends the process once everything is written out. */
  exit(status: number): Promise<void>;
}

/**
 * The real process. The first SIGTERM or SIGINT requests an orderly stop. A second one exits immediately:
 * acknowledged messages are safe, and the next start recovers.
 */
export function processSurroundings(): ProcessSurroundings {
  // A closed pipe (`rmq broker -p | head`) is not a failure.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  const stopRequested = stopRequest();
  const { stdin, stdout, stderr } = process;
  const [out, errors] = [new OutputStream(stdout), new OutputStream(stderr)];
  return {
    terminal: stdout.isTTY ? terminalOf(stdout) : undefined,
    environment: process.env,
    ask: stdin.isTTY && stderr.isTTY ? (question) => ask(question, stopRequested) : undefined,
    readInput: stdin.isTTY ? undefined : readInput,
    readKeys: stdin.isTTY ? readKeys : undefined,
    print: (text) => void out.write(text).catch(() => {}),
    printOut: (text) => out.write(text),
    showProgress: process.stderr.isTTY
      ? (text) => void errors.write(`\r${text}${ERASE_REST}${text === "" ? "" : "\r"}`).catch(() => {})
      : undefined,
    logDirectory: usualLogDirectory(),
    ready: notifyReady,
    complain: (text) => void errors.write(text).catch(() => {}),
    stopRequested,
    async exit(status) {
      await Promise.allSettled([out.written(), errors.written()]);
      process.exit(status === 0 && out.hasLost ? 1 : status);
    },
  };
}

function stopRequest(): Promise<void> {
  return new Promise((resolve) => {
    // As in a JVM. A closing terminal never counts as the second signal.
    process.on("SIGHUP", isUnderNohup() ? () => {} : () => resolve());
    let requestedMs: number | undefined;
    for (const signal of SIGNALS) {
      process.on(signal, () => {
        const nowMs = performance.now();
        requestedMs ??= nowMs;
        if (nowMs - requestedMs > SAME_SIGNAL_MS) process.exit(1);
        resolve();
      });
    }
  });
}

/** Error codes that mean the reader has closed the pipe (`| head`). */
const GONE = new Set(["EPIPE", "ECONNRESET", "ERR_STREAM_DESTROYED"]);

/** Standard output or standard error, tolerating a full disk and a closed pipe. */
class OutputStream {
  /** Whether a write failed for a reason other than a closed pipe. */
  hasLost = false;
  readonly #stream: NodeJS.WriteStream;
  #isBroken = false;

  constructor(stream: NodeJS.WriteStream) {
    this.#stream = stream;
  }

  /** Resolves once the text is written. @returns false if the pipe is closed @throws on other errors */
  write(text: string | Uint8Array): Promise<boolean> {
    return new Promise((resolve, reject) => {
      // One runtime never calls back for a stream that has thrown.
      if (this.#isBroken) return resolve(false);
      const settle = (error?: (Error & { code?: string }) | null) => {
        if (!error) return resolve(true);
        this.#isBroken = true;
        if (GONE.has(error.code ?? "")) return resolve(false);
        this.hasLost = true;
        reject(new Error(`the output can't be written: ${error.message}`, { cause: error }));
      };
      try {
        this.#stream.write(text, settle);
      } catch (error) {
        settle(error as Error);
      }
    });
  }

  /** Resolves once all earlier writes have finished or failed. */
  async written(): Promise<void> {
    await this.write("");
  }
}

/** The width of a terminal that reports no size. */
const DEFAULT_COLUMNS = 80;
const DEFAULT_ROWS = 24;

/** https://no-color.org: any value of NO_COLOR disables colours. */
function terminalOf(stream: NodeJS.WriteStream): Terminal {
  const { NO_COLOR, TERM } = process.env;
  return {
    get columns() {
      return stream.columns || DEFAULT_COLUMNS;
    },
    get rows() {
      return stream.rows || DEFAULT_ROWS;
    },
    hasColours: !NO_COLOR && TERM !== "dumb",
  };
}

/** Prompts on standard error, which stays visible when output is redirected. End of input gives "". */
function ask(question: string, stopRequested: Promise<void>): Promise<string> {
  return new Promise((resolve) => {
    const lines = createInterface({ input: process.stdin, terminal: false });
    const answer = (text: string) => {
      // Resolve first: closing resolves with "".
      resolve(text);
      lines.close();
    };
    lines.once("line", answer);
    lines.once("close", () => resolve(""));
    void stopRequested.then(() => answer(""));
    process.stderr.write(question);
  });
}

async function readInput(): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of process.stdin) chunks.push(chunk);
  return Buffer.concat(chunks);
}

function readKeys(onKey: (key: string) => void): () => void {
  const { stdin } = process;
  const onData = (data: Uint8Array) => onKey(new TextDecoder().decode(data));
  stdin.setRawMode(true);
  stdin.on("data", onData);
  stdin.resume();
  return () => {
    stdin.off("data", onData);
    stdin.setRawMode(false);
    stdin.pause();
  };
}
