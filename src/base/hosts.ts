// SPDX-License-Identifier: Apache-2.0
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { Server } from "node:net";

/** Strips the brackets of an IPv6 address. Apache writes them even when no port follows. */
export function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, "$1");
}

/**
 * Opens a port. As in Java, 0.0.0.0 means every address of this machine, including IPv6.
 * @throws Error if the port is not available
 */
export async function listenOn(
  server: Server,
  options: { host: string; port: number; backlog?: number },
): Promise<void> {
  if (options.host === "0.0.0.0" && isDualStack()) {
    try {
      return await listenAt(server, { ...options, host: "::" });
    } catch (error) {
      // Other errors may mean that systemd (RestrictAddressFamilies) or a container forbids IPv6 sockets.
      if ((error as { code?: string }).code === "EADDRINUSE") throw error;
    }
  }
  await listenAt(server, options);
}

async function listenAt(server: Server, options: { host: string; port: number }): Promise<void> {
  const listening = once(server, "listening");
  server.listen(options);
  await listening;
}

/** Whether an IPv6 socket accepts IPv4 connections. The file is missing if the kernel has no IPv6. */
function isDualStack(): boolean {
  try {
    return readFileSync("/proc/sys/net/ipv6/bindv6only", "latin1").trim() === "0";
  } catch {
    return false;
  }
}
