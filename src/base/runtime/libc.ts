// SPDX-License-Identifier: Apache-2.0
/** System calls that the `node:` modules lack, through each runtime's FFI. */
import { createRequire } from "node:module";
import process from "node:process";
import { runtimeName } from "./name.ts";

/** Returns 0, or -1 on failure. `lock` is read and written. */
export type Fcntl = (descriptor: number, command: number, lock: Uint8Array) => number;

/** glibc; musl under the name that Alpine gives it. */
const LIBRARIES: Record<string, readonly string[]> = {
  linux: ["libc.so.6", `libc.musl-${process.arch === "arm64" ? "aarch64" : "x86_64"}.so.1`],
  darwin: ["/usr/lib/libSystem.B.dylib"],
};

/**
 * Apple's arm64 ABI passes variadic arguments on the stack. Six dummy arguments fill the registers, so that
 * the lock goes where `fcntl` expects it.
 */
const idleArguments = process.platform === "darwin" && process.arch === "arm64" ? 6 : 0;

type Parameter = "i32" | "u64" | "buffer";
/** A C function that returns an `int`. */
type CFunction = (...values: unknown[]) => number;

let fcntl: Promise<Fcntl> | undefined;

/** Loads `fcntl` from the C library. @throws if the C library can't be called */
export function loadFcntl(): Promise<Fcntl> {
  const idle = Array<Parameter>(idleArguments).fill("u64");
  const zeros = idle.map(() => 0n);
  fcntl ??= load("fcntl", ["i32", "i32", ...idle, "buffer"])
    .then((call): Fcntl => (descriptor, command, lock) => call(descriptor, command, ...zeros, lock));
  return fcntl;
}

/** Loads `fcntl` for commands without an argument, synchronously. @throws on other runtimes than Bun */
export function loadBunFcntl(): (descriptor: number, command: number) => number {
  const { dlopen } = createRequire(import.meta.url)("bun:ffi");
  return dlopen(LIBRARIES[process.platform][0], { fcntl: { args: ["i32", "i32"], returns: "i32" } }).symbols
    .fcntl;
}

/** Loads `syncfs(descriptor)`, which returns 0, or -1 on a write error. @throws if missing, as on macOS */
export function loadSyncfs(): Promise<(descriptor: number) => number> {
  return load("syncfs", ["i32"]);
}

let listen: Promise<CFunction> | undefined;

/** Loads `listen(descriptor, backlog)`. @throws if the C library can't be called */
export function loadListen(): Promise<(descriptor: number, backlog: number) => number> {
  listen ??= load("listen", ["i32", "i32"]);
  return listen;
}

/** Loads `preadv2(descriptor, vectors, count, position, flags)`, for less than 2 GiB. @throws if missing */
export function loadPreadv2(): Promise<CFunction> {
  return load("preadv2", ["i32", "buffer", "i32", "u64", "i32"]);
}

/** Loads a function that tells where bytes are in memory. Use the address at once. @throws on Node.js */
export async function loadAddressOf(): Promise<(bytes: Uint8Array) => bigint> {
  if (runtimeName === "deno") {
    return (bytes) => Deno.UnsafePointer.value(Deno.UnsafePointer.of(bytes as Uint8Array<ArrayBuffer>));
  }
  const { ptr } = await importBunFfi();
  // Asking for the buffer pins the bytes of a small array, which would otherwise lie in the collected heap.
  return (bytes) => BigInt(ptr(bytes.buffer) + bytes.byteOffset);
}

/** @throws Error that names the alternatives, on a system where a broker can't lock its store */
export function requireBrokerPlatform(platform: string = process.platform): void {
  if (platform in LIBRARIES) return;
  throw new Error(
    platform === "win32"
      ? "a broker does not run on Windows itself: start it in WSL 2 or in a container (docs/start/install.md)"
      : `a broker runs on Linux and macOS, not on ${platform}: start it in a container or a virtual machine`,
  );
}

async function load(name: string, parameters: Parameter[]): Promise<CFunction> {
  requireBrokerPlatform();
  const bind = await { deno: denoBinder, bun: bunBinder, node: nodeBinder }[runtimeName]();
  const errors: unknown[] = [];
  for (const library of LIBRARIES[process.platform]) {
    try {
      return bind(library, name, parameters);
    } catch (error) {
      errors.push(error);
    }
  }
  throw new AggregateError(errors, `the C library can't be called: ${errors.map(String).join("; ")}`);
}

type Binder = (library: string, name: string, parameters: Parameter[]) => CFunction;

function denoBinder(): Binder {
  return (library, name, parameters) =>
    Deno.dlopen(library, { call: { name, parameters, result: "i32" } }).symbols.call as CFunction;
}

function importBunFfi() {
  // A variable keeps Deno's type checker from resolving the module.
  const module = "bun:ffi";
  return import(module);
}

async function bunBinder(): Promise<Binder> {
  const { dlopen } = await importBunFfi();
  return (library, name, parameters) => {
    const args = parameters.map((type) => type === "buffer" ? "ptr" : type);
    return dlopen(library, { [name]: { args, returns: "i32" } }).symbols[name];
  };
}

/** Node.js has no FFI of its own. The npm package brings Koffi as an optional dependency. */
function nodeBinder(): Binder {
  const types = { i32: "int", u64: "uint64_t", buffer: "void *" };
  try {
    const koffi = createRequire(import.meta.url)("koffi");
    return (library, name, parameters) =>
      koffi.load(library).func(name, "int", parameters.map((type) => types[type]));
  } catch (cause) {
    throw new Error(
      "on Node.js, locking a store needs the optional package koffi, which can't be loaded: " +
        "run `npm install --include=optional`, or use Bun, Deno or the rmq executable",
      { cause },
    );
  }
}
