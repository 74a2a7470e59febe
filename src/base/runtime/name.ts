// SPDX-License-Identifier: Apache-2.0
import process from "node:process";

/** The current runtime. All code that depends on it lives in this folder. */
export const runtimeName: "bun" | "deno" | "node" = "Deno" in globalThis
  ? "deno"
  : "Bun" in globalThis
  ? "bun"
  : "node";

/** For people: `Bun 1.4.5`. */
export const runtimeTitle = `${{ bun: "Bun", deno: "Deno", node: "Node.js" }[runtimeName]} ${
  process.versions[runtimeName]
}`;
