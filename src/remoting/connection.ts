// SPDX-License-Identifier: Apache-2.0
import type { Library } from "../protocol/bodies/connected_clients.ts";
import { clientBuffers } from "../base/memory/client_buffers.ts";
import type { Command, OutgoingRequest, Response } from "./command.ts";

export const MANY_UNSENT_BYTES = 33_554_432;
/** Replaces `MANY_UNSENT_BYTES` while the memory for all clients is short. */
const FEW_UNSENT_BYTES = 65_536;

/**
 * A congested consumer gets no more messages and has to retry. Many requests can be served before the first
 * response is sent, and a connection with too large a backlog is closed.
 */
export function isCongested({ unsentBytes }: Pick<Connection, "unsentBytes">): boolean {
  if (!clientBuffers.isShort) return unsentBytes > MANY_UNSENT_BYTES;
  return unsentBytes > FEW_UNSENT_BYTES || clientBuffers.isFull;
}

/** One end of a TCP connection. */
export interface HostAddress {
  /** Text form; an IPv4 address mapped into IPv6 is given as plain IPv4. */
  readonly host: string;
  readonly port: number;
  /** The address as stored in messages: 4 or 16 bytes. */
  readonly ip: Uint8Array;
}

/** A handler's view of a peer. It hides the socket so that tests need none. */
export interface Connection {
  /** Unique in this process. */
  readonly id: number;
  /** The peer, or the client that a trusted proxy has named. */
  readonly remote: HostAddress;
  readonly local: HostAddress;
  /** True over TLS. */
  readonly isSecure?: boolean;
  /** Absent for remoting. */
  readonly protocol?: string;
  /** Set if the language and version of a remoting header would not tell it. */
  readonly library?: Library | undefined;
  /** In remoting: the user that its requests name. */
  readonly introduction?: { readonly username: string | undefined };
  /** Whose quotas its calls count against. In remoting, each request has its own. */
  readonly user?: string | undefined;
  readonly closed: boolean;
  /** Bytes that wait for the peer to read them. */
  readonly unsentBytes: number;
  /** Does nothing once closed. */
  respond(request: Command, response: Response): void;
  /** @throws RemotingIoError if sending fails, the connection closes or the request times out */
  request(request: OutgoingRequest, timeoutMs: number): Promise<Command>;
  /** Sends a one-way request. Does nothing once closed. */
  notify(request: OutgoingRequest): void;
  /** Whether the peer can be asked about transactions in a topic. Absent if it can for every topic. */
  producesTo?(topic: string): boolean;
  /** Serves no further requests until the returned function is called, once. */
  pause?(): () => void;
  /** Reads nothing for a moment after the current chunk. A flood costs far less in a few large reads. */
  restSoon?(): void;
  /** For `Request.dropBody`. */
  onBodyDropped?(bodyBytes: number): void;
  /** Closes immediately; responses already written are still sent. */
  close(): void;
  /** Calls `listener` once when either side closes the connection, or immediately if it is closed. */
  onClose(listener: () => void): void;
}

/** `host:port`, IPv6 hosts in brackets. */
export function formatAddress(address: { host: string; port: number }): string {
  return address.host.includes(":") ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}
