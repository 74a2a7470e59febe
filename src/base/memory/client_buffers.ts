// SPDX-License-Identifier: Apache-2.0
/**
 * The memory for bytes in transit, which the connections of all ports share. While it is short, consumers with a
 * backlog get no more messages. When it is full, the connections that have held memory longest are closed: a client
 * that works completes its requests and reads its responses, and so starts anew each time.
 */
import { setImmediate } from "node:timers";
import { getLogger } from "@logtape/logtape";
import { type MemoryBudget, memoryBudget } from "./memory_budget.ts";

const logger = getLogger(["rmq", "base"]);

/** The largest remoting frame must fit, however small the budget is. */
const MIN_BYTES = 67_108_864;
/** The part for the bodies of requests that wait for the disk or a slave. They are never a reason to close. */
const STORING_SHARE = 1 / 4;
/** Up to this, a holding is part of what any connection costs. */
const UNCOUNTED_BYTES = 4096;
/** Closing waits for the end of the turn, whose writes free most responses, unless the excess is this large. */
const URGENT_FACTOR = 1.5;
const WARNING_INTERVAL_MS = 1000;

export type BufferDirection = "requests" | "responses";

interface HoldingSocket {
  readonly destroyed: boolean;
  readonly remoteAddress?: string | undefined;
  destroy(): void;
}

export interface BufferOwner {
  /** Called when the owner's socket is destroyed. Memory can't wait for the "close" event: thousands may come first. */
  dropInput(): void;
}

export class ClientBuffers {
  limitBytes = 0;
  readonly heldBytes: Record<BufferDirection, number> = { requests: 0, responses: 0 };
  storingBytes = 0;
  closedCount = 0;
  /** Oldest first. */
  readonly #holdings = new Set<BufferUsage>();
  readonly #storingWaiters = new Set<() => void>();
  #maxHeldBytes = 0;
  #maxStoringBytes = 0;
  #isReclaimDue = false;
  #quietUntilMs = 0;

  constructor(budget: MemoryBudget) {
    this.resize(budget);
  }

  resize({ bytesFor }: MemoryBudget): void {
    this.limitBytes = Math.max(MIN_BYTES, bytesFor.buffers);
    this.#maxStoringBytes = Math.floor(this.limitBytes * STORING_SHARE);
    this.#maxHeldBytes = this.limitBytes - this.#maxStoringBytes;
  }

  /** What one kind of use may take, so that the others keep room. */
  get halfBytes(): number {
    return Math.floor(this.limitBytes / 2);
  }

  get isShort(): boolean {
    return this.#allHeldBytes > this.#maxHeldBytes / 2;
  }

  get isFull(): boolean {
    return this.#allHeldBytes > this.#maxHeldBytes;
  }

  get isStoringFull(): boolean {
    return this.storingBytes > this.#maxStoringBytes;
  }

  get #allHeldBytes(): number {
    return this.heldBytes.requests + this.heldBytes.responses;
  }

  endStoring(bytes: number): void {
    this.storingBytes -= bytes;
    if (this.#storingWaiters.size === 0 || this.isStoringFull) return;
    for (const waiter of this.#storingWaiters) setImmediate(waiter);
    this.#storingWaiters.clear();
  }

  /** Calls `waiter` once, after `isStoringFull` has ended. */
  whenStored(waiter: () => void): void {
    this.#storingWaiters.add(waiter);
  }

  /** Only `BufferUsage` calls this. */
  onChange(holding: BufferUsage, moreBytes: number): void {
    this.heldBytes[holding.use] += moreBytes;
    if (holding.bytes === 0) this.#holdings.delete(holding);
    else this.#holdings.add(holding);
    if (moreBytes < 0 || !this.isFull) return;
    if (this.#allHeldBytes > this.#maxHeldBytes * URGENT_FACTOR) return this.#reclaim();
    if (this.#isReclaimDue) return;
    this.#isReclaimDue = true;
    setImmediate(() => {
      this.#isReclaimDue = false;
      this.#reclaim();
    });
  }

  #reclaim(): void {
    for (const holding of this.#holdings) {
      if (!this.isFull) return;
      const { socket } = holding;
      if (!socket.destroyed) {
        this.#warn(holding);
        this.closedCount++;
        socket.destroy();
        holding.owner?.dropInput();
      }
      holding.set(0);
    }
  }

  #warn({ socket, bytes, use }: BufferUsage): void {
    if (performance.now() < this.#quietUntilMs) return;
    this.#quietUntilMs = performance.now() + WARNING_INTERVAL_MS;
    logger.warn(
      "closing connections: the buffers for clients are full (maxMemoryBytes); one of {host} holds {bytes} bytes of {what}",
      {
        host: socket.remoteAddress,
        bytes,
        what: use === "requests" ? "incomplete requests" : "unread responses",
      },
    );
  }
}

/** The buffers of this thread. */
export const clientBuffers = new ClientBuffers(memoryBudget());

/** What one connection holds in one direction. Its owner sets it to 0 when the socket has closed. */
export class BufferUsage {
  bytes = 0;

  constructor(
    readonly use: BufferDirection,
    readonly socket: HoldingSocket,
    readonly owner?: BufferOwner,
    readonly buffers = clientBuffers,
  ) {}

  /** May destroy this socket or others, which their owners learn from the "close" event. */
  set(bytes: number): void {
    if (bytes <= UNCOUNTED_BYTES || this.socket.destroyed) bytes = 0;
    const moreBytes = bytes - this.bytes;
    if (moreBytes === 0) return;
    this.bytes = bytes;
    this.buffers.onChange(this, moreBytes);
  }
}
