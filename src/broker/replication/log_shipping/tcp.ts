// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { openSocket } from "../../../base/tls/connect.ts";
import { listenOn } from "../../../base/net/hosts.ts";
import { ReceivedBytes } from "../../../base/memory/received_bytes.ts";
import type { BytePipe, Network, PipeListener, PipeServer } from "./pipe.ts";

const logger = getLogger(["rmq", "replication"]);

/** TCP, through `node:net`. */
export const tcpNetwork: Network = {
  connect: async (address, timeoutMs) => new TcpPipe(await openSocket(splitAddress(address), timeoutMs)),
  listen: (host, port, onPipe) => listenTcp(host, port, (socket) => onPipe(new TcpPipe(socket))),
};

export async function listenTcp(
  host: string,
  port: number,
  onSocket: (socket: Socket) => void,
): Promise<PipeServer> {
  const server = createServer({ noDelay: true }, onSocket);
  await listenOn(server, { host, port });
  server.on("error", (error) => logger.error("can't accept a slave: {error}", { error }));
  return {
    port: (server.address() as AddressInfo).port,
    close: () => new Promise((closed) => server.close(() => closed())),
  };
}

/** Parses `host:port`, with an IPv6 host in brackets. @throws if it is malformed */
export function splitAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([^\]]+)\]|([^:]+)):([0-9]{1,5})$/.exec(address);
  if (match === null) throw new Error(`${JSON.stringify(address)} is not a host:port address`);
  return { host: match[1] ?? match[2], port: Number(match[3]) };
}

export class TcpPipe implements BytePipe {
  readonly remote: string;
  readonly localPort: number | undefined;
  readonly #socket: Socket;
  readonly #first: Buffer | undefined;
  #reason = "closed by the peer";

  /** `first` holds bytes that were read from the socket already. */
  constructor(socket: Socket, first?: Buffer) {
    this.#first = first;
    this.#socket = socket;
    const host = (socket.remoteAddress ?? "0.0.0.0").replace(/^::ffff:(?=[0-9.]+$)/, "");
    this.remote = `${host.includes(":") ? `[${host}]` : host}:${socket.remotePort ?? 0}`;
    this.localPort = socket.localPort;
    socket.setNoDelay(true);
    socket.on("error", (error) => {
      this.#reason = error.message;
    });
  }

  listen(listener: PipeListener): void {
    this.#socket.on("data", (bytes: Uint8Array) => {
      const received = ReceivedBytes.of(bytes);
      listener.onData(bytes instanceof Buffer ? bytes : Buffer.from(bytes));
      received.release();
    });
    this.#socket.on("close", () => listener.onClose(this.#reason));
    if (this.#first?.length) listener.onData(this.#first);
  }

  write(bytes: Buffer, onTaken: () => void): void {
    this.#socket.write(bytes, (error) => {
      if (!error) onTaken();
    });
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  close(): void {
    this.#reason = "closed here";
    this.#socket.destroy();
  }
}
