// SPDX-License-Identifier: Apache-2.0
import type { NameServerSettings } from "../../config/name_server_settings.ts";

/**
 * For `HttpViews.nameServers`: the configured list, or else `ownPort` at the address the client connected to.
 */
export function nameServerList(
  { nsaddrHttpAddresses }: Pick<NameServerSettings, "nsaddrHttpAddresses">,
  ownPort: number,
): (localHost: string) => readonly string[] {
  if (nsaddrHttpAddresses.length > 0) return () => nsaddrHttpAddresses;
  return (localHost) => [localHost.includes(":") ? `[${localHost}]:${ownPort}` : `${localHost}:${ownPort}`];
}
