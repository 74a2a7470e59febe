// SPDX-License-Identifier: Apache-2.0
import type { Server } from "node:net";
import { loadListen } from "./libc.ts";
import { runtimeName } from "./name.ts";

/**
 * Bun ignores the `backlog` option and uses 512. A second `listen` call on the socket changes the backlog.
 * @returns undefined where the option works, or the C library is out of reach
 */
export async function loadBacklogSetter(): Promise<((server: Server, backlog: number) => void) | undefined> {
  const listen = runtimeName === "bun" ? await loadListen().catch(() => undefined) : undefined;
  return listen && ((server, backlog) => {
    const descriptor = (server as { _handle?: { fd?: number } })._handle?.fd;
    if (descriptor !== undefined) listen(descriptor, backlog);
  });
}
