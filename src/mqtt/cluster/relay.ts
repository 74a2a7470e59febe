// SPDX-License-Identifier: Apache-2.0
/** Joins a client's connection to the master that has its session. That master does all but TLS and WebSocket. */
import type { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import type { Clock } from "../../base/loop/clock.ts";
import type { Frame } from "../wire/framer.ts";
import { Output } from "../wire/output.ts";

/** How long the other master gets to read the last packets. */
const LINGER_MS = 10_000;

export interface RelayedClient {
  readonly output: Output;
  readonly isOpen: boolean;
  /** Continues to read packets. */
  resume(): void;
  close(): void;
}

export class Relay {
  readonly #socket: Socket;
  readonly #output: Output;

  constructor(client: RelayedClient, socket: Socket) {
    this.#socket = socket;
    this.#output = new Output(socket, { onRoom: () => client.resume() });
    socket.on("data", (chunk: Buffer) => {
      if (!client.isOpen) return;
      client.output.write(chunk);
      if (!client.output.hasRoom) socket.pause();
    }).on("close", () => {
      this.#output.discard();
      client.close();
    });
  }

  get hasRoom(): boolean {
    return this.#output.hasRoom;
  }

  send({ bytes, start, end }: Frame): void {
    this.#output.write(bytes.subarray(start, end));
  }

  /** The client takes more. */
  onRoom(): void {
    this.#socket.resume();
  }

  close(clock: Clock): void {
    this.#output.close(clock, LINGER_MS);
  }
}
