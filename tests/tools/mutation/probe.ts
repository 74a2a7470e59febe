// SPDX-License-Identifier: Apache-2.0
/** Preloaded by Bun: before the result of each test case, prints which mutants it reached. `reach.ts` reads that. */
import { afterEach, beforeEach } from "bun:test";
import process from "node:process";

const reached = new Set<number>();
Object.assign(globalThis, {
  reachMutants(...indexes: number[]) {
    for (const index of indexes) reached.add(index);
  },
});

let lastCpuMs = 0;
function print(kind: "setup" | "case"): void {
  const { user, system } = process.cpuUsage();
  const cpuMs = Math.round((user + system) / 1000);
  console.error(`\n(${kind}) ${cpuMs - lastCpuMs} ${JSON.stringify([...reached])}`);
  lastCpuMs = cpuMs;
  reached.clear();
}

beforeEach(() => print("setup"));
afterEach(() => print("case"));
