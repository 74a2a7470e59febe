// SPDX-License-Identifier: Apache-2.0
/** Opens a broker's ports. */
import { listenProblem } from "../base/net/listen_problem.ts";
import { RequestCode } from "../protocol/request_code.ts";
import type { Dispatch } from "../remoting/dispatch.ts";
import { FrameBudget } from "../remoting/frame_budget.ts";
import { RemotingServer, type RemotingServerOptions } from "../remoting/server.ts";
import type { SocketConnection } from "../remoting/socket_connection.ts";
import type { BrokerContext } from "./context.ts";
import type { Operations } from "./operations.ts";
import { POPS_NOT_ON_VIP_PORT } from "./pop/requests.ts";

/** Clients use the "VIP" port only for sends and administration. */
const NOT_ON_VIP_PORT = [RequestCode.PULL_MESSAGE, RequestCode.LITE_PULL_MESSAGE, ...POPS_NOT_ON_VIP_PORT];

/** A server that accepts requests until it is closed. */
export interface Listening {
  readonly port: number;
  readonly connections?: Iterable<SocketConnection>;
  close(): Promise<void>;
  /** Called in place of `close` when the broker reopens in another role. The next opening takes the port over. */
  pause?(): void;
}

export interface ServerOptions {
  /** Opens a remoting server; by default on a socket. */
  listen?: (options: RemotingServerOptions) => Promise<Listening>;
  /** Servers of other protocols. They open after recovery and close before the store. */
  servers?: readonly ((operations: Operations, dispatch: Dispatch) => Promise<Listening | undefined>)[];
}

export async function openServers(
  { settings, clock, storeHost, onStop, acceptCounts, remotingPorts }: BrokerContext,
  dispatch: Dispatch,
  operations: Operations,
  { listen = RemotingServer.listen, servers = [] }: ServerOptions,
): Promise<void> {
  const { bindAddress: host, listenPort, vipListenPort, connectionMaxIdleMs: idleTimeoutMs } = settings();
  const common = {
    host,
    clock,
    idleTimeoutMs,
    tls: settings().tls,
    acceptCounts,
    frames: new FrameBudget(clock),
  };
  const openPort = async (port: number, dispatch: Dispatch) => {
    const server = await listen({ ...common, port, dispatch }).catch((cause) => {
      throw new Error(`the broker can't listen on ${host}:${port}: ${listenProblem(cause)}`, { cause });
    });
    onStop(() => server.close());
    remotingPorts.push(server);
    return server.port;
  };
  storeHost.port = await openPort(listenPort, dispatch);
  if (vipListenPort > 0) await openPort(vipListenPort, dispatch.without(...NOT_ON_VIP_PORT));
  for (const open of servers) {
    const server = await open(operations, dispatch);
    onStop(() => server?.close());
  }
}
