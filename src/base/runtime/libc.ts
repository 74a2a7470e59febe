// SPDX-License-Identifier: Apache-2.0
/** System calls that `node:fs` lacks, through each runtime's FFI: `fcntl` for record locks, and `syncfs`. */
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

let fcntl: Promise<Fcntl> | undefined;

/** Loads `fcntl` from the C library. @throws if no known C library is found */
export function loadFcntl(): Promise<Fcntl> {
  fcntl ??= load();
  return fcntl;
}

/** Loads `syncfs(descriptor)`, which returns 0, or -1 on a write error. @throws if missing, as on macOS */
export function loadSyncfs(): Promise<(descriptor: number) => number> {
  return loadWith(async (name) => {
    if (runtimeName === "deno") {
      return Deno.dlopen(name, { syncfs: { parameters: ["i32"], result: "i32" } }).symbols.syncfs;
    }
    const module = "bun:ffi";
    const { dlopen } = await import(module);
    return dlopen(name, { syncfs: { args: ["i32"], returns: "i32" } }).symbols.syncfs;
  });
}

function load(): Promise<Fcntl> {
  return loadWith((name) => runtimeName === "deno" ? openOnDeno(name) : openOnBun(name));
}

async function loadWith<T>(open: (library: string) => T | Promise<T>): Promise<T> {
  const names = LIBRARIES[process.platform];
  if (names === undefined) {
    throw new Error(`files can't be locked on ${process.platform} yet, only on Linux and macOS`);
  }
  const errors: unknown[] = [];
  for (const name of names) {
    try {
      return await open(name);
    } catch (error) {
      errors.push(error);
    }
  }
  throw new AggregateError(errors, `the C library can't be called: ${errors.map(String).join("; ")}`);
}

function openOnDeno(name: string): Fcntl {
  const idle = Array<"u64">(idleArguments).fill("u64");
  const library = Deno.dlopen(name, {
    fcntl: { parameters: ["i32", "i32", ...idle, "buffer"], result: "i32" },
  });
  const call = library.symbols.fcntl as (...values: unknown[]) => number;
  const zeros = idle.map(() => 0n);
  return (descriptor, command, lock) => call(descriptor, command, ...zeros, lock);
}

async function openOnBun(name: string): Promise<Fcntl> {
  // A variable keeps Deno's type checker from resolving the module.
  const module = "bun:ffi";
  const { dlopen } = await import(module);
  const idle = Array<"u64">(idleArguments).fill("u64");
  const { symbols } = dlopen(name, { fcntl: { args: ["i32", "i32", ...idle, "ptr"], returns: "i32" } });
  const zeros = idle.map(() => 0n);
  return (descriptor, command, lock) => symbols.fcntl(descriptor, command, ...zeros, lock);
}
