// SPDX-License-Identifier: Apache-2.0
/**
 * Shortcuts from a `node:net` or `node:tls` socket to Bun's own socket beneath it. The stream layer between them
 * schedules several callbacks for each read and each write, which costs as much as serving a small request.
 *
 * A shortcut is taken only while the stream holds no bytes. Accepting, TLS, backpressure, half-close and errors stay
 * with the stream, as does everything on other runtimes.
 */
import type { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import type { Duplex, Writable } from "node:stream";
import { runtimeName } from "./name.ts";

/** [Bun.Socket] */
interface OwnSocket {
  /** Buffers nothing. @returns the number of bytes that were taken; negative if the socket is closed */
  write(bytes: Uint8Array): number;
  readonly bytesWritten: number;
  /** A stream has a string here. */
  readonly readyState: number;
}

function ownSocketOf(socket: Writable): OwnSocket | undefined {
  if (runtimeName !== "bun") return undefined;
  // The client library runs on any version of Bun, where this private field may hold something else.
  const { _handle: handle } = socket as { _handle?: Partial<OwnSocket> | null };
  return typeof handle?.readyState === "number" && handle.write !== undefined
    ? handle as OwnSocket
    : undefined;
}

/** Like `socket.on("data", listener)`, for the socket's only reader. The listener owns each chunk. */
export function onData(socket: Duplex, listener: (chunk: Buffer) => void): void {
  socket.on("data", listener);
  if (ownSocketOf(socket) === undefined) return;
  const push = socket.push;
  socket.push = (chunk: Buffer | null) => {
    const isNext = chunk !== null && socket.readableFlowing === true && socket.readableLength === 0;
    if (!isNext || socket.destroyed) return push.call(socket, chunk);
    listener(chunk);
    return true;
  };
}

/**
 * Like `socket.write(bytes, onTaken)`.
 * @returns true if the kernel has taken all bytes already; `onTaken` is then not called
 */
export function writeAtOnce(
  socket: Writable,
  bytes: Uint8Array,
  onTaken?: (error?: Error | null) => void,
): boolean {
  const own = ownSocketOf(socket);
  const takenBytes = own !== undefined && socket.writable && socket.writableLength === 0
    ? own.write(bytes)
    : -1;
  if (takenBytes === bytes.length) return true;
  // After a failure, this write fails too, and the stream reports it.
  socket.write(takenBytes > 0 ? bytes.subarray(takenBytes) : bytes, onTaken);
  return false;
}

/** The socket's running counts. Its own `bytesWritten` misses what `writeAtOnce` has written. */
export function trafficOf(socket: Socket): Pick<Socket, "bytesRead" | "bytesWritten"> {
  return {
    get bytesRead() {
      return socket.bytesRead;
    },
    get bytesWritten() {
      return (ownSocketOf(socket) ?? socket).bytesWritten;
    },
  };
}
