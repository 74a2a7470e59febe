// SPDX-License-Identifier: Apache-2.0
import { once } from "node:events";
import type { Server } from "node:net";
import { loadBacklogSetter } from "../runtime/backlog.ts";
import { readSystemFile } from "../os/system_file.ts";

/** After a restart all clients return at once, and each one beyond the backlog waits a second. */
const DEFAULT_BACKLOG = 4096;

interface ListenOptions {
  host: string;
  port: number;
  backlog?: number;
}

/** Whether only this machine can reach a port bound to `host`. */
export function isLoopback(host: string): boolean {
  return /^(localhost|127(\.\d+){3}|::1)$/.test(withoutBrackets(host));
}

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
  options: ListenOptions,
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

async function listenAt(
  server: Server,
  { host, port, backlog = DEFAULT_BACKLOG }: ListenOptions,
): Promise<void> {
  const setBacklog = await loadBacklogSetter();
  const listening = once(server, "listening");
  server.listen({ host, port, backlog });
  await listening;
  setBacklog?.(server, backlog);
}

/** Whether an IPv6 socket accepts IPv4 connections. The file is missing if the kernel has no IPv6. */
function isDualStack(): boolean {
  return readSystemFile("/proc/sys/net/ipv6/bindv6only") === "0";
}

/** `ip:port`; IPv6 addresses in brackets. */
export function formatHost({ ip, port }: { ip: Uint8Array; port: number }): string {
  if (ip.length === 4) return `${ip[0]}.${ip[1]}.${ip[2]}.${ip[3]}:${port}`;
  const groups = Array.from(
    { length: 8 },
    (_, index) => (ip[index * 2] << 8 | ip[index * 2 + 1]).toString(16),
  );
  return `[${groups.join(":")}]:${port}`;
}
