// SPDX-License-Identifier: Apache-2.0
import { isProxyId } from "../../requests/heartbeats.ts";
import type { Output } from "../command/output.ts";

/** Follows a table of a group's clients, in which brokers can name only the proxy. */
export async function noteProxies(out: Output, clients: readonly { clientId: string }[]): Promise<void> {
  if (!clients.some(({ clientId }) => isProxyId(clientId))) return;
  await out.line();
  await out.line(
    "A client that ends in @proxy is a proxy. See its clients with `rmq client list --protocol grpc`.",
  );
}
