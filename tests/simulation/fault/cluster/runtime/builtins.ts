// SPDX-License-Identifier: Apache-2.0
/**
 * Puts the simulation in place of the runtime's sockets, timers, clocks and random numbers, so that servers, clients
 * and commands run unchanged. It can't be undone, and must come before any other module of the product is loaded.
 */
import { Buffer } from "node:buffer";
import module from "node:module";
import { SeededRandom } from "../../../../harness/seeded_random.ts";
import { Server } from "./network.ts";
import { running } from "./process.ts";
import { Scheduler } from "./scheduler.ts";
import { parentPort, Worker } from "./threads.ts";

const require = module.createRequire(import.meta.url);
const BOOT_ID = "/proc/sys/kernel/random/boot_id";

type Callback = (...values: unknown[]) => void;
type Cancellable = { cancel(): void };

/** For modules that draw a number as they load. */
const loadingRandom = new SeededRandom(0);
const random = () => (Scheduler.running?.random ?? loadingRandom).next();
const randomBytes = (count: number) => Buffer.from(Array.from({ length: count }, () => random() * 256));

function handleOf({ cancel }: Cancellable) {
  const handle = { cancel, ref: () => handle, unref: () => handle };
  return handle;
}

const timers = {
  setTimeout: (callback: Callback, ms = 0, ...values: unknown[]) =>
    handleOf(running().after(ms, () => callback(...values))),
  setInterval: (callback: Callback, ms = 0) => handleOf(running().every(ms, callback)),
  setImmediate: (callback: Callback, ...values: unknown[]) =>
    running().scheduler.immediate(() => callback(...values)),
  clearTimeout: (handle?: Cancellable) => handle?.cancel(),
  clearInterval: (handle?: Cancellable) => handle?.cancel(),
};

function timeoutPromise(ms: number, value?: unknown, { signal }: { signal?: AbortSignal } = {}) {
  return new Promise((resolve, reject) => {
    const abort = () => {
      timer.cancel();
      reject(new DOMException("The operation was aborted", "AbortError"));
    };
    const timer = running().after(ms, () => {
      signal?.removeEventListener("abort", abort);
      resolve(value);
    });
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort, { once: true });
  });
}

const net = {
  connect(to: { host: string; port: number; allowHalfOpen?: boolean }, onReady: () => void) {
    const process = running();
    return process.network.connect(process, to.host, to.port, to.allowHalfOpen ?? false).once(
      "connect",
      onReady,
    );
  },
  createServer: ({ allowHalfOpen = false }, onSocket: Callback) =>
    new Server(running(), allowHalfOpen).on("connection", onSocket),
};

const isSimulated = (path: unknown) => typeof path === "string" && path.startsWith("/store/");
const { readFileSync, statSync, chmodSync } = require("node:fs");
const { promisify } = require("node:util");
const zlib = require("node:zlib");
/** Work in other threads would end at a time that no seed decides. */
const WITHOUT_THREADS = new Map([[zlib.gzip, zlib.gzipSync], [zlib.gunzip, zlib.gunzipSync]]);

const REPLACEMENTS: Record<string, object> = {
  "node:net": net,
  "node:worker_threads": { Worker, parentPort },
  "node:timers": timers,
  "node:timers/promises": {
    setTimeout: timeoutPromise,
    setImmediate: () => new Promise((resolve) => timers.setImmediate(resolve)),
  },
  "node:crypto": {
    randomBytes,
    randomInt: (end: number) => Math.floor(random() * end),
    randomUUID: () => randomBytes(16).toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"),
  },
  "node:fs": {
    readFileSync(path: string, ...rest: unknown[]) {
      if (path === BOOT_ID) return String(running().host.bootCount);
      return isSimulated(path) ? Buffer.from(running().files!.read(path)) : readFileSync(path, ...rest);
    },
    statSync(path: string, ...rest: unknown[]) {
      if (!isSimulated(path)) return statSync(path, ...rest);
      const found = running().files!.stat(path);
      if (found === undefined) throw Object.assign(new Error(`ENOENT: ${path}`), { code: "ENOENT" });
      return { mode: 0o600, mtimeMs: found.modifiedMs, size: found.sizeBytes };
    },
    chmodSync: (path: string, mode: number) => isSimulated(path) || chmodSync(path, mode),
  },
  "node:fs/promises": {
    writeFile: async (path: string, text: string) => running().files!.replace(path, Buffer.from(text)),
  },
  "node:util": {
    promisify: (call: unknown) => {
      const direct = WITHOUT_THREADS.get(call);
      return direct === undefined ? promisify(call) : async (...values: unknown[]) => direct(...values);
    },
  },
};

/** @throws if an `import` would still get the runtime's own sockets */
export async function replaceBuiltins(): Promise<void> {
  for (const [name, members] of Object.entries(REPLACEMENTS)) Object.assign(require(name), members);
  if ("Deno" in globalThis) redirectImports();
  else module.syncBuiltinESMExports();
  Object.assign(globalThis, timers);
  Math.random = random;
  Date.now = () => Scheduler.running?.nowMs() ?? 0;
  performance.now = () => Scheduler.running?.monotonicMs() ?? 0;
  const { connect } = await import("node:net");
  if (connect as unknown !== net.connect) throw new Error("this runtime does not let node:net be replaced");
}

/** Deno does not update the named exports of most built-in modules. */
function redirectImports(): void {
  module.registerHooks({
    resolve(name, context, next) {
      if (!(name in REPLACEMENTS) || !context.parentURL?.startsWith("file:")) return next(name, context);
      const source = `import all from "${name}"; export * from "${name}"; export default all; ` +
        `export const { ${Object.keys(REPLACEMENTS[name])} } = all;`;
      return { shortCircuit: true, url: `data:text/javascript,${encodeURIComponent(source)}` };
    },
  });
}
