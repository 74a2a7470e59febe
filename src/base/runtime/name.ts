// SPDX-License-Identifier: Apache-2.0

/** The current runtime. All code that depends on it lives in this folder. */
export const runtimeName: "bun" | "deno" = "Deno" in globalThis ? "deno" : "bun";
