// SPDX-License-Identifier: Apache-2.0
/** TCP between simulated processes, behind the part of `node:net` that the product uses. Buffers are unlimited. */
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import type { MemoryFiles } from "../../../../harness/memory_files.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import type { Process } from "./process.ts";
import type { Scheduler } from "./scheduler.ts";

/** The port that a server gets if it asks for any. */
export const ANY_PORT = 9876;

/** The directory that stands for object storage. */
export const BUCKET = "/bucket";

/** One direction of a connection. It keeps the order of its packets. */
interface Wire {
  readonly from: string;
  readonly to: string;
  readonly packets: (() => void)[];
  lastArrivalMs: number;
}

export class Network {
  /** The longest time that a packet takes. */
  maxLatencyMs = 2;
  /** The files below `BUCKET`, which all hosts share. */
  readonly bucket: MemoryFiles;
  isBucketAway = false;
  readonly servers = new Map<string, Server>();
  readonly sockets = new Set<Socket>();
  /** The addresses of machines without power. */
  readonly #off = new Set<string>();
  readonly #partitions = new Set<(from: string, to: string) => boolean>();
  readonly #stalled = new Set<Wire>();
  #lastPort = 32_768;

  constructor(readonly scheduler: Scheduler, readonly random: SeededRandom, bucket: MemoryFiles) {
    this.bucket = bucket;
  }

  /** Holds back the packets that `blocks` selects, as TCP does by sending them again. @returns the repair */
  partition(blocks: (from: string, to: string) => boolean): () => void {
    this.#partitions.add(blocks);
    return () => {
      this.#partitions.delete(blocks);
      this.#retransmit();
    };
  }

  powerOn(ip: string): void {
    if (this.#off.delete(ip)) this.#retransmit();
  }

  onDeath(process: Process, isSilent: boolean): void {
    if (isSilent) this.#off.add(process.host.ip);
    for (const [address, server] of this.servers) {
      if (server.process === process) this.servers.delete(address);
    }
    for (const socket of this.sockets) if (socket.process === process) socket.abandon(isSilent);
  }

  connect(process: Process, host: string, port: number, allowHalfOpen: boolean): Socket {
    const near = new Socket(process, ++this.#lastPort, host, port, allowHalfOpen);
    this.send(near.wire, () => {
      const server = this.servers.get(`${host}:${port}`);
      if (near.destroyed) return;
      if (server === undefined) {
        return this.send(wireOf(host, process.host.ip), () => near.fail("ECONNREFUSED"));
      }
      const far = new Socket(server.process, port, process.host.ip, near.localPort, server.allowHalfOpen);
      near.peer = far;
      far.peer = near;
      server.accept(far);
      this.send(far.wire, () => process.post(() => near.destroyed || near.emit("connect")));
    });
    return near;
  }

  send(wire: Wire, onArrival: () => void): void {
    const { elapsedMs } = this.scheduler;
    wire.lastArrivalMs = Math.max(wire.lastArrivalMs, elapsedMs + this.random.between(1, this.maxLatencyMs));
    this.scheduler.after(wire.lastArrivalMs - elapsedMs, () => {
      wire.packets.push(onArrival);
      this.#pass(wire);
    });
  }

  #pass(wire: Wire): void {
    const { from, to, packets } = wire;
    if (this.#off.has(to) || this.#partitions.values().some((blocks) => blocks(from, to))) {
      this.#stalled.add(wire);
    } else {
      for (const onArrival of packets.splice(0)) onArrival();
    }
  }

  #retransmit(): void {
    const wires = [...this.#stalled];
    this.#stalled.clear();
    for (const wire of wires) this.scheduler.after(this.random.between(1, 200), () => this.#pass(wire));
  }
}

function wireOf(from: string, to: string): Wire {
  return { from, to, packets: [], lastArrivalMs: 0 };
}

export class Server extends EventEmitter {
  listening = false;
  #port = 0;
  #openCount = 0;

  constructor(readonly process: Process, readonly allowHalfOpen: boolean) {
    super();
  }

  listen({ port }: { port: number }): this {
    const { network, host } = this.process;
    this.#port = port || ANY_PORT;
    const address = `${host.ip}:${this.#port}`;
    if (network.servers.has(address)) {
      this.process.post(() => this.emit("error", systemError("EADDRINUSE")));
    } else if (!this.process.isDead) {
      network.servers.set(address, this);
      this.listening = true;
      this.process.post(() => this.emit("listening"));
    }
    return this;
  }

  address(): { port: number } {
    return { port: this.#port };
  }

  getConnections(callback: (error: null, count: number) => void): void {
    callback(null, this.#openCount);
  }

  accept(socket: Socket): void {
    this.process.post(() => {
      if (!this.listening) return void socket.destroy();
      this.#openCount++;
      socket.once("close", () => {
        this.#openCount--;
        this.#closeIfDone();
      });
      this.emit("connection", socket);
    });
  }

  close(onClosed?: () => void): this {
    const { network, host } = this.process;
    if (this.listening && !this.process.isDead) network.servers.delete(`${host.ip}:${this.#port}`);
    this.listening = false;
    if (onClosed !== undefined) this.once("close", onClosed);
    this.#closeIfDone();
    return this;
  }

  #closeIfDone(): void {
    if (!this.listening && this.#openCount === 0) this.process.post(() => this.emit("close"));
  }
}

export class Socket extends EventEmitter {
  readonly writableLength = 0;
  readonly localAddress: string;
  readonly wire: Wire;
  peer: Socket | undefined;
  destroyed = false;
  writable = true;
  /** Null is the end of the stream. */
  readonly #unread: [packet: Buffer | null, sentMs: number][] = [];
  #isPaused = false;
  #hasReadEnd = false;

  constructor(
    readonly process: Process,
    readonly localPort: number,
    readonly remoteAddress: string,
    readonly remotePort: number,
    public allowHalfOpen: boolean,
  ) {
    super();
    this.localAddress = process.host.ip;
    this.wire = wireOf(this.localAddress, remoteAddress);
    if (process.isDead) this.destroyed = true;
    else process.network.sockets.add(this);
  }

  // deno-lint-ignore no-explicit-any
  override on(event: string, listener: (...values: any[]) => void): this {
    if (event === "data") this.#readSoon();
    return super.on(event, listener);
  }

  write(bytes: Uint8Array, onTaken?: () => void): boolean {
    if (!this.writable || this.process.isDead) return false;
    // A buffer of its own, because a receiver may detach it.
    this.#send(Buffer.from(new Uint8Array(bytes).buffer));
    if (onTaken !== undefined) queueMicrotask(onTaken);
    return true;
  }

  end(): this {
    if (this.writable && !this.process.isDead) this.#send(null);
    this.writable = false;
    if (this.#hasReadEnd) this.destroy();
    return this;
  }

  destroy(error?: Error): this {
    if (this.destroyed || this.process.isDead) return this;
    this.#close(false);
    this.process.post(() => {
      if (error !== undefined) this.emit("error", error);
      this.emit("close");
    });
    return this;
  }

  /** Its process has died. The "close" event only releases what the process has counted in shared modules. */
  abandon(isSilent: boolean): void {
    this.#close(isSilent);
    if (isSilent) this.wire.packets.length = 0;
    this.process.scheduler.after(0, () => this.emit("close"), this.process);
  }

  fail(code: string): void {
    this.process.post(() => {
      this.writable = false;
      this.destroy(systemError(code));
    });
  }

  unshift(bytes: Buffer): void {
    this.#unread.unshift([bytes, this.process.scheduler.wallMs]);
  }

  isPaused(): boolean {
    return this.#isPaused;
  }

  pause(): this {
    this.#isPaused = true;
    return this;
  }

  resume(): this {
    this.#isPaused = false;
    this.#readSoon();
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(_isOn: boolean, periodMs: number): this {
    const probes = this.process.every(periodMs, () => this.#send(Buffer.alloc(0)));
    return this.once("close", () => probes.cancel());
  }

  #close(isSilent: boolean): void {
    if (this.writable && !isSilent) this.#send(null);
    this.destroyed = true;
    this.writable = false;
    this.process.network.sockets.delete(this);
  }

  #send(packet: Buffer | null): void {
    const { network, scheduler: { wallMs } } = this.process;
    network.send(this.wire, () => {
      const { peer } = this;
      if (peer === undefined) return;
      if (peer.destroyed) return network.send(peer.wire, () => this.fail("ECONNRESET"));
      if (packet?.length === 0) return;
      peer.#unread.push([packet, wallMs]);
      peer.#readSoon();
    });
  }

  #readSoon(): void {
    if (this.#unread.length > 0) this.process.post(() => this.#read());
  }

  #read(): void {
    while (this.#unread.length > 0 && !this.destroyed && !this.#isPaused && this.listenerCount("data") > 0) {
      const [packet, sentMs] = this.#unread.shift()!;
      if (packet !== null) {
        this.process.onPacket?.(packet, sentMs);
        this.emit("data", packet);
        continue;
      }
      this.#hasReadEnd = true;
      this.emit("end");
      if (!this.allowHalfOpen || !this.writable) this.end();
    }
  }
}

function systemError(code: string): Error {
  return Object.assign(new Error(code), { code });
}
