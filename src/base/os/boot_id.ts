// SPDX-License-Identifier: Apache-2.0
import { readSystemFile } from "./system_file.ts";

/** An id that changes with each boot of the machine. Undefined if the system has none. */
export function bootId(): string | undefined {
  return readSystemFile("/proc/sys/kernel/random/boot_id") || undefined;
}
