// SPDX-License-Identifier: Apache-2.0
/** Each run of tests is a process group, so that the servers of a crashed test can be killed with it. */
import process from "node:process";

/** The leaders of the groups that run. */
export const groups = new Set<number>();

export function killGroup(pid: number): void {
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // The group is already empty.
  }
}

export function killGroupsAtExit(): void {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) process.on(signal, () => process.exit(1));
  process.on("exit", () => groups.forEach(killGroup));
}
