// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

/** The faults that the proxy injects. */
export interface Weather {
  /** Forwarding delay. With `pieceBytes`, the delay between pieces. */
  delayMs?: number;
  /** Maximum size of a piece. By default chunks are forwarded whole. */
  pieceBytes?: number;
  /** Drops a connection after this many bytes in either direction. */
  cutAfterBytes?: number;
  /** Silently stops forwarding. */
  isHalfOpen?: boolean;
}

/** A TCP proxy that simulates a bad network. */
export class TcpProxy {
  weather: Weather = {};
  #server: Server;
  #target: { host: string; port: number };
  #sockets = new Set<Socket>();
  /** Total number of accepted connections. */
  connectionCount = 0;

  static async listen(target: { host: string; port: number }): Promise<TcpProxy> {
    const proxy = new TcpProxy(target);
    await new Promise<void>((resolve) => proxy.#server.listen(0, "127.0.0.1", resolve));
    return proxy;
  }

  private constructor(target: { host: string; port: number }) {
    this.#target = target;
    this.#server = createServer({ noDelay: true }, (near) => this.#onConnection(near));
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Connections that are open now. */
  get openCount(): number {
    return this.#sockets.size / 2;
  }

  /** Drops all connections, and keeps accepting new ones. */
  cut(): void {
    for (const socket of [...this.#sockets]) socket.destroy();
  }

  async close(): Promise<void> {
    this.cut();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  #onConnection(near: Socket): void {
    this.connectionCount++;
    const far = connect({ ...this.#target, noDelay: true });
    const budget = { bytes: this.weather.cutAfterBytes ?? Infinity };
    for (const [from, to] of [[near, far], [far, near]]) {
      this.#sockets.add(from);
      from.on("error", () => {});
      from.on("close", () => {
        this.#sockets.delete(from);
        to.destroy();
      });
      this.#pass(from, to, budget);
    }
  }

  /** Passes pieces on, one after the other. */
  #pass(from: Socket, to: Socket, budget: { bytes: number }): void {
    let last: Promise<unknown> = Promise.resolve();
    from.on("data", (bytes: Uint8Array) => {
      const whole = Buffer.from(bytes);
      // A paused socket is read chunk by chunk. A plain delay must not accumulate over earlier chunks.
      if (this.weather.pieceBytes !== undefined) from.pause();
      const cameMs = performance.now();
      const step = this.weather.pieceBytes ?? whole.length;
      for (let at = 0; at < whole.length; at += step) {
        const piece = whole.subarray(at, at + step);
        last = last.then(() => this.#send(piece, cameMs, from, to, budget));
      }
      last = last.then(() => from.resume());
    });
  }

  async #send(
    piece: Buffer,
    cameMs: number,
    from: Socket,
    to: Socket,
    budget: { bytes: number },
  ): Promise<void> {
    const { delayMs = 0, pieceBytes, isHalfOpen } = this.weather;
    const waitMs = pieceBytes === undefined ? cameMs + delayMs - performance.now() : delayMs;
    if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs));
    if (isHalfOpen || to.destroyed) return;
    const allowed = Math.min(piece.length, budget.bytes);
    budget.bytes -= allowed;
    if (allowed > 0) {
      await new Promise<void>((resolve) => to.write(piece.subarray(0, allowed), () => resolve()));
    }
    if (budget.bytes === 0) from.destroy();
  }
}
