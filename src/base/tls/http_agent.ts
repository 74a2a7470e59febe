// SPDX-License-Identifier: Apache-2.0
import { Agent } from "node:http";
import type { Socket } from "node:net";
import { withoutBrackets } from "../net/hosts.ts";
import { type ClientTls, connector, openSocket } from "./connect.ts";

/**
 * Connections to the origin of `url` for `request` of `node:http`, with TLS if it is `https:`. Certificates are
 * checked and reloaded as for all other connections. @throws Error if a file of `tls` is unusable
 */
export function agentFor(
  url: URL,
  tls: ClientTls,
  limits: { maxSockets: number; connectTimeoutMs: number },
): Agent {
  const isSecure = url.protocol === "https:";
  const to = { host: withoutBrackets(url.hostname), port: Number(url.port || (isSecure ? 443 : 80)) };
  const connect = connector(isSecure ? tls : undefined);
  const agent = new Agent({ keepAlive: true, maxSockets: limits.maxSockets });
  agent.createConnection = ((_: unknown, done: (error: Error | null, socket?: Socket) => void) => {
    openSocket(to, limits.connectTimeoutMs, connect).then((socket) => done(null, socket), done);
  }) as never;
  return agent;
}
