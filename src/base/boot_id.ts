// SPDX-License-Identifier: Apache-2.0
import { readFileSync } from "node:fs";

/** An id that changes with each boot of the machine. Undefined if the system has none. */
export function bootId(): string | undefined {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim() || undefined;
  } catch {
    return undefined;
  }
}
