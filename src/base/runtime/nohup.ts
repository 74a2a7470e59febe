// SPDX-License-Identifier: Apache-2.0
import { isatty } from "node:tty";
import { readSystemFile } from "../system_file.ts";
import { runtimeName } from "./name.ts";

const SIGHUP_BIT = 1n;

/** Whether the process was started with SIGHUP ignored. Call it before listening for that signal. */
export function isUnderNohup(): boolean {
  const [, ignored] = /^SigIgn:\s*(\w+)$/m.exec(readSystemFile("/proc/self/status") ?? "") ?? [];
  if (ignored !== undefined && runtimeName !== "node") return (BigInt(`0x${ignored}`) & SIGHUP_BIT) !== 0n;
  // Node.js resets ignored signals, and macOS has no /proc. But nohup also takes the output off the terminal.
  return !isatty(1) && !isatty(2);
}
