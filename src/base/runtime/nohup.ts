// SPDX-License-Identifier: Apache-2.0
import { isatty } from "node:tty";
import { readSystemFile } from "../os/system_file.ts";
import { runtimeName } from "./name.ts";

const SIGHUP_BIT = 1n;

/** Whether the process was started with SIGHUP ignored. Call it before listening for that signal. */
export function isUnderNohup(): boolean {
  const status = readSystemFile("/proc/self/status");
  // Node.js resets ignored signals, and so does Deno if it has waited for a lock at its start.
  if (status !== undefined && runtimeName !== "node" && !hasSighup(status, "SigCgt")) {
    return hasSighup(status, "SigIgn");
  }
  // macOS has no /proc. But nohup also takes the output off the terminal.
  return !isatty(1) && !isatty(2);
}

function hasSighup(status: string, mask: "SigIgn" | "SigCgt"): boolean {
  const [, bits = "0"] = new RegExp(`^${mask}:\\s*(\\w+)$`, "m").exec(status) ?? [];
  return (BigInt(`0x${bits}`) & SIGHUP_BIT) !== 0n;
}
