// SPDX-License-Identifier: Apache-2.0
/** Counts a long payload in the clients' buffers once, however many sockets wait to send it. */
import type { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { BufferUsage } from "../../base/memory/client_buffers.ts";

class WaitingPayload {
  /** The waiting sockets, and how often each has queued the payload. */
  readonly sockets = new Map<Socket, number>();
  readonly holding = new BufferUsage("responses", this);
  destroyed = false;

  get remoteAddress(): string | undefined {
    return this.sockets.keys().next().value?.remoteAddress;
  }

  /** The memory is free only once all of them have gone. */
  destroy(): void {
    this.destroyed = true;
    for (const socket of this.sockets.keys()) socket.destroy();
  }
}

const waiting = new Map<Buffer, WaitingPayload>();

export function holdPayload(bytes: Buffer, socket: Socket): void {
  let payload = waiting.get(bytes);
  if (payload === undefined || payload.destroyed) {
    payload = new WaitingPayload();
    waiting.set(bytes, payload);
  }
  payload.sockets.set(socket, (payload.sockets.get(socket) ?? 0) + 1);
  payload.holding.set(bytes.length);
}

export function releasePayload(bytes: Buffer, socket: Socket): void {
  const payload = waiting.get(bytes);
  const count = payload?.sockets.get(socket);
  if (payload === undefined || count === undefined) return;
  if (count > 1) payload.sockets.set(socket, count - 1);
  else payload.sockets.delete(socket);
  if (payload.sockets.size > 0) return;
  payload.holding.set(0);
  waiting.delete(bytes);
}
