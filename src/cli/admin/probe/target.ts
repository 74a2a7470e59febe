// SPDX-License-Identifier: Apache-2.0
import type { Socket } from "node:net";
import { connector, openSocket } from "../../../base/tls/connect.ts";
import type { Broker, Cluster } from "../../../admin/cluster.ts";

/** One protocol of one master. */
export interface Target {
  readonly cluster: Cluster;
  readonly broker: Broker;
  readonly host: string;
  readonly port: number;
  /** The tag and body of the message. Unique, because several probes may run at once. */
  readonly token: string;
  /** Aborts when the probe has ended or timed out. */
  readonly ended: AbortSignal;
}

/** Sends one message and receives it. @returns the time of both in ms, without the preparation */
export type Probe = (target: Target) => Promise<number>;

/** Connects with the command's TLS options. The socket closes when the probe ends. */
export async function socketTo(target: Target, alpn?: string): Promise<Socket> {
  const { cluster, broker, host, port, ended } = target;
  const to = { host, port, ...alpn && { ALPNProtocols: [alpn] } };
  const socket = await openSocket(to, broker.timeoutMs, connector(cluster.tls));
  if (ended.aborted) socket.destroy();
  ended.throwIfAborted();
  ended.addEventListener("abort", () => socket.destroy());
  return socket;
}
