// SPDX-License-Identifier: Apache-2.0
import { spawn } from "node:child_process";
import process from "node:process";
import { getLogger } from "@logtape/logtape";

const logger = getLogger(["rmq", "cli"]);

/**
 * Reports readiness to systemd (`Type=notify`). Runs `systemd-notify`, because neither runtime supports Unix
 * datagram sockets.
 */
export function notifyReady(status: string): void {
  if (process.env.NOTIFY_SOCKET === undefined) return;
  const child = spawn("systemd-notify", ["--ready", `--pid=${process.pid}`, `--status=${status}`], {
    stdio: "ignore",
  });
  child.on("error", (error) => logger.warn("cannot report readiness to systemd: {error}", { error }));
  child.unref();
}
